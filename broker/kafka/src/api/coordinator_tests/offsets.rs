//! Committing and fetching offsets.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    ApiKey, DeleteTopicsRequest, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use node::TopicObserver;
use storage::disk::simulated::CrashOptions;
use uuid::Uuid;
use weir_metrics::Limit;

use super::harness::{GROUP, Harness, PARTITIONS, TOPIC, commit_request, group_id, text, topic_name};
use crate::api::test_node::request;

#[test]
fn commit_is_visible_and_acknowledged_only_after_sync() {
    let harness = Harness::start(&[]);
    assert_eq!(harness.commit(GROUP, &[(0, 5)]), [0]);
    let mut commit = harness.send(ApiKey::OffsetCommit as i16, 9, &commit_request(GROUP, TOPIC, &[(0, 6)]));
    assert!(!harness.poll(&mut commit));
    let fetch = OffsetFetchRequest::default()
        .with_group_id(group_id(GROUP))
        .with_topics(None);
    let shown = harness.send(ApiKey::OffsetFetch as i16, 6, &fetch);
    let shown = harness.response::<OffsetFetchRequest>(shown, 6);
    assert_eq!(shown.topics[0].partitions[0].committed_offset, 5);
    harness.flush();
    assert_eq!(
        harness.response::<OffsetCommitRequest>(commit, 9).topics[0].partitions[0].error_code,
        0
    );
    assert_eq!(harness.fetch(GROUP, 0), 6);
}

#[test]
fn commits_of_one_partition_are_pipelined() {
    let harness = Harness::start(&[]);
    let send = |offset| {
        harness.send(
            ApiKey::OffsetCommit as i16,
            9,
            &commit_request(GROUP, TOPIC, &[(0, offset)]),
        )
    };
    let pending: Vec<_> = (0..100).map(send).collect();
    harness.flush();
    for pending in pending {
        assert_eq!(
            harness.response::<OffsetCommitRequest>(pending, 9).topics[0].partitions[0].error_code,
            0
        );
    }
    assert_eq!(harness.fetch(GROUP, 0), 99);
}

#[test]
fn rejects_invalid_partitions_individually() {
    let harness = Harness::start(&[]);
    let unknown = ResponseError::UnknownTopicOrPartition.code();
    assert_eq!(
        harness.commit(GROUP, &[(PARTITIONS, 1), (2, 8), (-1, 1), (3, 9)]),
        [unknown, 0, unknown, 0]
    );
    assert_eq!((harness.fetch(GROUP, 2), harness.fetch(GROUP, 3)), (8, 9));
    let response = harness.call(9, &commit_request(GROUP, "no such", &[(0, 1)]));
    assert_eq!(response.topics[0].partitions[0].error_code, unknown);
    let too_large = ResponseError::OffsetMetadataTooLarge.code();
    let mut request = commit_request(GROUP, TOPIC, &[(0, 1), (9, 1), (1, 1)]);
    request.topics[0].partitions[0].committed_metadata = Some(text(&"m".repeat(5_000)));
    let partitions = harness.call(9, &request).topics.remove(0).partitions;
    let codes: Vec<_> = partitions.iter().map(|partition| partition.error_code).collect();
    assert_eq!(codes, [too_large, unknown, 0]);
}

#[test]
fn commits_and_fetches_offsets_at_every_version() {
    let harness = Harness::start(&[]);
    for version in 2..=9 {
        let offset = i64::from(version);
        let mut request = commit_request(GROUP, TOPIC, &[(1, offset)]);
        request.topics[0].partitions[0].committed_leader_epoch = if version >= 6 { 3 } else { -1 };
        assert_eq!(harness.call(version, &request).topics[0].partitions[0].error_code, 0);
        assert_eq!(harness.fetch(GROUP, 1), offset);
    }
    for version in 1..=7 {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partition_indexes(vec![1, 2]);
        let request = OffsetFetchRequest::default()
            .with_group_id(group_id(GROUP))
            .with_topics(Some(vec![topic]));
        let response = harness.call(version, &request);
        let offsets: Vec<_> = response.topics[0]
            .partitions
            .iter()
            .map(|partition| partition.committed_offset)
            .collect();
        assert_eq!((response.error_code, offsets), (0, vec![9, -1]), "version {version}");
    }
}

#[test]
fn commits_and_fetches_offsets_by_topic_id() {
    let harness = Harness::start(&[]);
    let id = harness.context.node.image().topic(TOPIC).unwrap().id;
    let unknown = Uuid::from_u128(0xabcd);
    let topics = [(id, &[(1, 77)][..]), (unknown, &[(0, 1)][..])];
    let committed: OffsetCommitResponse = call_v10(&harness, ApiKey::OffsetCommit, commit_v10(&topics));
    let codes: Vec<_> = committed
        .topics
        .iter()
        .map(|topic| (topic.topic_id, topic.partitions[0].error_code))
        .collect();
    assert_eq!(codes, [(id, 0), (unknown, ResponseError::UnknownTopicId.code())]);

    let fetched: OffsetFetchResponse = call_v10(&harness, ApiKey::OffsetFetch, fetch_v10(Some(&[id, unknown])));
    let partitions: Vec<_> = fetched.groups[0]
        .topics
        .iter()
        .map(|topic| {
            (
                topic.topic_id,
                topic.partitions[0].committed_offset,
                topic.partitions[0].error_code,
            )
        })
        .collect();
    assert_eq!(
        partitions,
        [(id, 77, 0), (unknown, -1, ResponseError::UnknownTopicId.code())]
    );

    let all: OffsetFetchResponse = call_v10(&harness, ApiKey::OffsetFetch, fetch_v10(None));
    assert_eq!(all.groups[0].topics.len(), 1);
    assert_eq!(all.groups[0].topics[0].topic_id, id);
}

/// Sends a request of version 10, encoded independently of the codec.
fn call_v10<R: kafka_protocol::protocol::Decodable>(harness: &Harness, key: ApiKey, body: Bytes) -> R {
    let mut request = request(key as i16, 9, &OffsetFetchRequest::default());
    request.header.api_version = 10;
    request.body = body;
    let mut pending = harness.send_raw(request);
    while !harness.poll(&mut pending) {
        harness.flush();
    }
    let mut bytes = pending.into_bytes();
    // Size, correlation id, tagged fields of the header.
    bytes.advance(9);
    R::decode(&mut bytes, 10).unwrap()
}

fn commit_v10(topics: &[(Uuid, &[(i32, i64)])]) -> Bytes {
    let mut body = BytesMut::new();
    put_text(&mut body, GROUP);
    body.put_i32(-1);
    put_text(&mut body, "");
    body.put_u8(0);
    body.put_u8(topics.len() as u8 + 1);
    for (id, partitions) in topics {
        body.put_slice(id.as_bytes());
        body.put_u8(partitions.len() as u8 + 1);
        for (partition, offset) in *partitions {
            body.put_i32(*partition);
            body.put_i64(*offset);
            body.put_i32(-1);
            put_text(&mut body, "m");
            body.put_u8(0);
        }
        body.put_u8(0);
    }
    body.put_u8(0);
    body.freeze()
}

/// Asks for partition 1 of these topics, or for all.
fn fetch_v10(topics: Option<&[Uuid]>) -> Bytes {
    let mut body = BytesMut::new();
    body.put_u8(2);
    put_text(&mut body, GROUP);
    body.put_u8(0);
    body.put_i32(-1);
    body.put_u8(topics.map_or(0, |topics| topics.len() as u8 + 1));
    for id in topics.unwrap_or_default() {
        body.put_slice(id.as_bytes());
        body.put_u8(2);
        body.put_i32(1);
        body.put_u8(0);
    }
    body.put_u8(0);
    body.put_u8(1);
    body.put_u8(0);
    body.freeze()
}

fn put_text(body: &mut BytesMut, text: &str) {
    body.put_u8(text.len() as u8 + 1);
    body.put_slice(text.as_bytes());
}

#[test]
fn deleting_a_topic_deletes_its_offsets() {
    let harness = Harness::start(&[]);
    assert_eq!(harness.commit(GROUP, &[(0, 5)]), [0]);
    let delete = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(TOPIC)])
        .with_timeout_ms(10_000);
    assert_eq!(harness.call(5, &delete).responses[0].error_code, 0);
    harness.flush();
    harness.context.coordinators.housekeep();
    harness.create_topic(TOPIC, PARTITIONS);
    assert_eq!(harness.fetch(GROUP, 0), -1);
}

/// Deletes [`TOPIC`] and creates it again. Returns its former id.
fn recreate_topic(harness: &Harness) -> Uuid {
    let id = harness.context.node.image().topic(TOPIC).unwrap().id;
    let delete = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(TOPIC)])
        .with_timeout_ms(10_000);
    assert_eq!(harness.call(5, &delete).responses[0].error_code, 0);
    harness.create_topic(TOPIC, PARTITIONS);
    id
}

#[test]
fn offset_that_outlives_its_topic_is_hidden_and_removed_after_a_load() {
    let harness = Harness::start(&[]);
    let mut late = commit_request(GROUP, TOPIC, &[(0, 5)]);
    late.topics[0].topic_id = recreate_topic(&harness);
    let submitted = harness
        .coordinator()
        .call(|shard, token, now| shard.offset_commit(token, 9, &late, now));
    assert!(submitted.is_ok());
    assert_eq!(harness.commit(GROUP, &[(1, 7)]), [0]);

    harness.disk.crash(CrashOptions::default());
    let harness = Harness::open(harness.disk.clone(), &[]);
    for stored in [2, 1] {
        assert_eq!((harness.fetch(GROUP, 0), harness.fetch(GROUP, 1)), (-1, 7));
        assert_eq!(
            harness.fetch_topics(GROUP, None).groups[0].topics[0].partitions.len(),
            1
        );
        assert_eq!(harness.coordinator().read(|shard| shard.metrics().offsets), Ok(stored));
        harness.context.coordinators.housekeep();
        harness.flush();
    }
}

#[test]
fn late_notice_of_a_deletion_keeps_the_offsets_of_the_recreated_topic() {
    let harness = Harness::start(&[]);
    let former_id = recreate_topic(&harness);
    assert_eq!(harness.commit(GROUP, &[(0, 5)]), [0]);
    harness.context.coordinators.removed(TOPIC, former_id);
    harness.context.coordinators.housekeep();
    assert_eq!(harness.fetch(GROUP, 0), 5);
}

#[test]
fn rejects_groups_beyond_the_limit() {
    let harness = Harness::start(&[("weir.max.groups", "2")]);
    assert_eq!(
        (harness.commit("a", &[(0, 1)]), harness.commit("b", &[(0, 1)])),
        (vec![0], vec![0])
    );
    assert_eq!(harness.commit("c", &[(0, 1)]), [ResponseError::PolicyViolation.code()]);
    assert_eq!(harness.context.limits.get(Limit::MaxGroups), 1);
    assert_eq!(harness.commit("a", &[(0, 2)]), [0]);
}

#[test]
fn repeated_offsets_are_fetched_until_response_limit() {
    let harness = Harness::start(&[]);
    let mut request = commit_request(GROUP, TOPIC, &[(0, 5)]);
    let metadata = "m".repeat(4_000);
    request.topics[0].partitions[0].committed_metadata = Some(text(&metadata));
    assert_eq!(harness.call(9, &request).topics[0].partitions[0].error_code, 0);
    let group = |partitions: Option<Vec<i32>>| {
        let topics = partitions.map(|partitions| {
            vec![
                OffsetFetchRequestTopics::default()
                    .with_name(topic_name(TOPIC))
                    .with_partition_indexes(partitions),
            ]
        });
        OffsetFetchRequestGroup::default()
            .with_group_id(group_id(GROUP))
            .with_topics(topics)
    };
    let fetch =
        |groups: Vec<OffsetFetchRequestGroup>| harness.call(8, &OffsetFetchRequest::default().with_groups(groups));
    let response = fetch(vec![group(None), group(Some(vec![0; 3])), group(None)]);
    let counts = response.groups.iter().map(|group| group.topics[0].partitions.len());
    assert_eq!(counts.collect::<Vec<_>>(), [1, 3, 1]);
    let no_room = ResponseError::PolicyViolation.code();
    let response = fetch(vec![group(Some(vec![0; 20_000])), group(Some(vec![0]))]);
    let errors: Vec<_> = response.groups.iter().map(|group| group.error_code).collect();
    assert_eq!(errors, [no_room, 0], "a partition 20,000 times is 80 MB of metadata");
    let response = fetch(vec![group(None); 20_000]);
    let whole = response.groups.iter().take_while(|group| group.error_code == 0).count();
    assert!((2_500..5_000).contains(&whole), "{whole}");
    assert!(response.groups[whole..].iter().all(|group| group.error_code == no_room));
}

#[test]
fn group_records_ignore_max_message_bytes() {
    use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;

    let properties = [("message.max.bytes", "100")];
    let harness = Harness::start(&properties);
    let member = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id(GROUP))
        .with_member_id(text("one"));
    let join = member
        .clone()
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]))
        .with_topic_partitions(Some(Vec::new()));
    let joined = harness.call(1, &join);
    assert_eq!(joined.error_code, 0, "{joined:?}");
    let assigned = joined.assignment.unwrap().topic_partitions;
    assert_eq!(assigned[0].partitions.len(), PARTITIONS as usize);
    assert_eq!(harness.commit("other", &[(0, 1), (1, 1), (2, 1), (3, 1)]), [0; 4]);
}
