//! Tests the streams messages against Kafka's schemas and with malformed input.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::*;
use crate::DecodeError;
use crate::schema::{check_request, check_response};

/// Checks that a message has its computed size, matches Kafka's schema and round-trips. Every truncation must be
/// rejected, and corrupt bytes must not panic.
fn check_round_trip<T: Field + Debug + PartialEq>(message: &T, by_schema: impl Fn(&[u8]) -> Result<(), DecodeError>) {
    let mut bytes = BytesMut::new();
    message.write(&mut bytes);
    let bytes = bytes.freeze();
    assert_eq!(bytes.len(), message.size());
    assert_eq!(by_schema(&bytes), Ok(()));
    assert_eq!(T::read(&mut bytes.clone()).as_ref(), Ok(message));
    for end in 0..bytes.len() {
        assert!(by_schema(&bytes[..end]).is_err() && T::read(&mut bytes.slice(..end)).is_err());
        for byte in [0, 1, 0x7f, 0xff] {
            let mut damaged = bytes.to_vec();
            damaged[end] = byte;
            _ = T::read(&mut damaged.into());
        }
    }
}

fn tasks() -> Vec<TaskIds> {
    vec![TaskIds {
        subtopology_id: "0".into(),
        partitions: (0..130).collect(),
    }]
}

fn topics() -> Vec<TopicInfo> {
    vec![TopicInfo {
        name: "counts".into(),
        topic_configs: vec![KeyValue::default()],
        ..TopicInfo::default()
    }]
}

fn endpoint() -> Option<Endpoint> {
    let (host, port) = ("here".into(), 65_000);
    Some(Endpoint { host, port })
}

#[test]
fn heartbeat_messages_match_schema() {
    let subtopologies = vec![Subtopology {
        source_topics: vec!["in".into()],
        state_changelog_topics: topics(),
        repartition_source_topics: topics(),
        copartition_groups: vec![CopartitionGroup {
            source_topics: vec![0],
            ..CopartitionGroup::default()
        }],
        ..Subtopology::default()
    }];
    let request = StreamsGroupHeartbeatRequest {
        rack_id: Some("".into()),
        topology: Some(Topology {
            epoch: 3,
            subtopologies,
        }),
        active_tasks: Some(tasks()),
        standby_tasks: Some(Vec::new()),
        user_endpoint: endpoint(),
        task_offsets: Some(vec![TaskOffset::default()]),
        shutdown_application: true,
        ..StreamsGroupHeartbeatRequest::default()
    };
    for request in [request, StreamsGroupHeartbeatRequest::default()] {
        check_round_trip(&request, |bytes| check_request(STREAMS_GROUP_HEARTBEAT, 0, bytes, 1000));
    }
    let response = StreamsGroupHeartbeatResponse {
        status: Some(vec![Status::default()]),
        standby_tasks: Some(tasks()),
        partitions_by_user_endpoint: Some(vec![EndpointPartitions {
            active_partitions: vec![TopicPartitions::default()],
            ..EndpointPartitions::default()
        }]),
        ..StreamsGroupHeartbeatResponse::default()
    };
    check_round_trip(&response, |bytes| check_response(STREAMS_GROUP_HEARTBEAT, 0, bytes));
}

#[test]
fn describe_messages_match_schema() {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec!["a".into(), "".into()],
        include_authorized_operations: true,
    };
    check_round_trip(&request, |bytes| check_request(STREAMS_GROUP_DESCRIBE, 0, bytes, 1000));
    let subtopologies = Some(vec![DescribedSubtopology {
        state_changelog_topics: topics(),
        ..DescribedSubtopology::default()
    }]);
    let group = DescribedGroup {
        topology: Some(DescribedTopology {
            epoch: 1,
            subtopologies,
        }),
        members: vec![DescribedMember {
            user_endpoint: endpoint(),
            target_assignment: Assignment {
                active_tasks: tasks(),
                ..Assignment::default()
            },
            ..DescribedMember::default()
        }],
        ..DescribedGroup::default()
    };
    let response = StreamsGroupDescribeResponse {
        throttle_time_ms: 0,
        groups: vec![group, DescribedGroup::refused(&"b".into(), 69, Some("no"))],
    };
    check_round_trip(&response, |bytes| check_response(STREAMS_GROUP_DESCRIBE, 0, bytes));
}

#[test]
fn rejects_oversized_array_and_string_lengths() {
    let mut claim = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0x07, 0]);
    let read = Vec::<Subtopology>::read(&mut claim);
    assert!(matches!(read, Err(DecodeError::TooManyElements { .. })));
    let long = [&[0x81, 0x80, 0x02][..], &[b'a'; 32_768]].concat();
    let read = Arc::<str>::read(&mut long.into());
    assert!(matches!(read, Err(DecodeError::TooManyElements { count: 32_768, .. })));
}
