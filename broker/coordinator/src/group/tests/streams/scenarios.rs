//! Streams group scenarios. The comparison with Kafka's responses is in `compat-tests`.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::streams_group_heartbeat_request::{CopartitionGroup, Endpoint, Subtopology};
use kafka_protocol::messages::streams_group_heartbeat_response::EndpointToPartitions;
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::rig::*;
use crate::group::streams::status_code;
use crate::group::tests::harness::{GROUP, code, topic_name};
use crate::group::*;

fn with_topology(change: impl FnOnce(&mut Vec<Subtopology>)) -> StreamsGroupHeartbeatRequest {
    let mut request = join_request("a", "one");
    change(&mut request.topology.as_mut().unwrap().subtopologies);
    request
}

fn counts(response: &StreamsGroupHeartbeatResponse) -> Option<[usize; 2]> {
    assignment(response).map(|sets| sets.map(|set| set.len()))
}

#[test]
fn group_is_ready_only_with_all_topics_correctly_partitioned() {
    let mut rig = Rig::with(|_| {});
    let response = rig.send(&join_request("a", "one"));
    assert_eq!(statuses(&response), [status_code::MISSING_SOURCE_TOPICS]);
    assert_eq!(
        (response.heartbeat_interval_ms, rig.create_missing_topics()),
        (5_000, vec![])
    );
    rig.topics.grow("lines", 3);
    let response = rig.confirm(&response);
    assert_eq!(statuses(&response), [status_code::MISSING_INTERNAL_TOPICS]);

    let Rig { harness, .. } = &mut rig;
    assert_eq!(harness.shard.take_missing_topics(GROUP, harness.now).len(), 2);
    harness.shard.missing_topics_tried(GROUP, Some("no room"));
    let response = rig.send(&heartbeat("a", response.member_epoch));
    assert!(response.status.as_ref().unwrap()[0].status_detail.ends_with("no room"));
    assert_eq!((rig.create_missing_topics(), &*rig.state()), (vec![], "NotReady"));
    rig.harness.advance(2_000);
    assert_eq!(rig.create_missing_topics(), INTERNAL.map(|name| (name.to_owned(), 3)));
    let response = rig.send(&heartbeat("a", response.member_epoch));
    assert_eq!((statuses(&response), counts(&response)), (vec![], Some([6, 0])));
    assert_eq!(rig.state(), "Stable");

    rig.topics.grow("lines", 1);
    let response = rig.confirm(&response);
    assert_eq!(statuses(&response), [status_code::INCORRECTLY_PARTITIONED_TOPICS]);
    assert_eq!(counts(&response), Some([0, 0]));
}

#[test]
fn repartition_topic_matches_copartitioned_source() {
    let joined = |fixed| {
        with_topology(|parts| {
            parts[0].source_topics = vec![topic_name("table")];
            parts[0].repartition_source_topics[0].partitions = fixed;
            parts[0].copartition_groups = vec![
                CopartitionGroup::default()
                    .with_source_topics(vec![0])
                    .with_repartition_source_topics(vec![0]),
            ];
        })
    };
    for (fixed, status) in [
        (0, status_code::MISSING_INTERNAL_TOPICS),
        (4, status_code::INCORRECTLY_PARTITIONED_TOPICS),
    ] {
        let mut rig = Rig::with(|_| {});
        rig.topics.grow("lines", 2);
        rig.topics.grow("table", 5);
        assert_eq!(statuses(&rig.send(&joined(fixed))), [status]);
        let made: Vec<i32> = rig.create_missing_topics().iter().map(|it| it.1).collect();
        assert_eq!(made, if fixed == 0 { &[5, 5][..] } else { &[] });
    }
}

#[test]
fn resolves_long_repartition_chain_and_rejects_cycle() {
    const LINKS: usize = 2_000;
    let link = |number: usize| {
        Subtopology::default()
            .with_subtopology_id(number.to_string().into())
            .with_repartition_source_topics(vec![internal(&format!("r{}", number + 1))])
            .with_repartition_sink_topics(vec![topic_name(&format!("r{number}"))])
    };
    let mut rig = Rig::ready();
    let looped = with_topology(|parts| {
        *parts = (0..LINKS).map(link).collect();
        parts[0].repartition_sink_topics = vec![topic_name(&format!("r{LINKS}"))];
    });
    assert_eq!(
        rig.send(&looped).error_code,
        code(ResponseError::StreamsInvalidTopology)
    );
    assert_eq!((rig.harness.shard.group_count(), rig.harness.log.len()), (0, 0));
    rig.send(&with_topology(|parts| {
        *parts = (0..=LINKS).map(link).collect();
        parts[LINKS].repartition_source_topics.clear();
        parts[LINKS].source_topics = vec![topic_name("lines")];
    }));
    let missing = rig.harness.shard.take_missing_topics(GROUP, rig.harness.now);
    assert!(missing.len() == LINKS && missing.iter().all(|it| it.num_partitions == 2));
}

#[test]
fn members_joining_within_initial_delay_are_assigned_together() {
    let mut rig = Rig::ready();
    rig.set("streams.initial.rebalance.delay.ms", "3000");
    rig.set("streams.num.standby.replicas", "1");
    for (member, process) in [("a", "one"), ("b", "two")] {
        let response = rig.send(&join_request(member, process));
        assert_eq!(statuses(&response), [status_code::ASSIGNMENT_DELAYED]);
        assert_eq!((response.member_epoch, response.heartbeat_interval_ms), (1, 500));
        rig.harness.advance(1_500);
    }
    for member in ["a", "b"] {
        let response = rig.send(&heartbeat(member, 1));
        assert_eq!((response.member_epoch, counts(&response)), (3, Some([2, 1])));
        // The assignment is repeated until the member confirms it.
        assert_eq!(assignment(&rig.send(&heartbeat(member, 3))), assignment(&response));
        assert_eq!(assignment(&rig.confirm(&response)), None);
        assert_eq!(assignment(&rig.send(&heartbeat(member, 3))), None);
    }
}

#[test]
fn revocation_timeout_applies_after_restart() {
    let mut rig = Rig::ready();
    let first = rig.send(&join_request("a", "one"));
    assert_eq!(counts(&rig.send(&join_request("b", "two"))), Some([0, 0]));
    assert_eq!(counts(&rig.confirm(&first)), Some([2, 0]));
    rig.restart();
    rig.harness.advance(14_999);
    assert_eq!(counts(&rig.send(&heartbeat("b", 3))), Some([0, 0]));
    rig.harness.advance(1);
    assert_eq!(counts(&rig.send(&heartbeat("b", 3))), Some([4, 0]));
    assert_eq!(rig.confirm(&first).error_code, code(ResponseError::UnknownMemberId));
}

#[test]
fn task_moves_only_after_its_owner_reports_the_revocation() {
    let mut rig = Rig::ready();
    rig.send(&join_request("a", "one"));
    assert_eq!(counts(&rig.send(&join_request("b", "two"))), Some([0, 0]));
    // A heartbeat that omits the owned tasks acknowledges nothing.
    rig.send(&heartbeat("a", 2));
    let revoking = rig.send(&heartbeat("a", 2));
    assert_eq!(counts(&rig.send(&heartbeat("b", 3))), None);
    rig.confirm(&revoking);
    assert_eq!(counts(&rig.send(&heartbeat("b", 3))), Some([2, 0]));
}

#[test]
fn commit_with_old_epoch_requires_tasks_owned_since_that_epoch() {
    let mut rig = Rig::ready();
    rig.send(&join_request("a", "one"));
    rig.set("streams.num.standby.replicas", "1");
    assert_eq!(rig.send(&heartbeat("a", 2)).member_epoch, 3);
    for (epoch, error) in [(2, 0), (1, code(ResponseError::StaleMemberEpoch))] {
        let token = rig.harness.commit_offset("a", epoch, "lines", 1);
        assert_eq!(rig.harness.commit_error(token), error);
    }
}

#[test]
fn members_receive_endpoint_to_partition_mapping() {
    let mut rig = Rig::ready();
    let with_endpoint = |member: &str, port| {
        join_request(member, member).with_user_endpoint(Some(Endpoint::default().with_host("h".into()).with_port(port)))
    };
    let endpoints = |rig: &mut Rig, known: i32| {
        let response = rig.send(&heartbeat("a", 2).with_endpoint_information_epoch(known));
        let ports = |all: Vec<EndpointToPartitions>| all.iter().map(|it| it.user_endpoint.port).collect::<Vec<_>>();
        (
            response.endpoint_information_epoch,
            response.partitions_by_user_endpoint.map(ports),
        )
    };
    rig.set("streams.assignment.interval.ms", "15000");
    let first = rig.send(&with_endpoint("a", 1)).partitions_by_user_endpoint.unwrap();
    let topics = first[0]
        .active_partitions
        .iter()
        .map(|it| (it.topic.as_str(), &it.partitions[..]));
    assert!(topics.eq([("lines", &[0, 1][..]), ("words", &[0, 1])]));
    assert_eq!(endpoints(&mut rig, 0), (0, None));
    rig.send(&with_endpoint("b", 2));
    assert_eq!(endpoints(&mut rig, 0), (1, Some(vec![1, 2])));
    rig.send(&heartbeat("b", -1));
    assert_eq!(endpoints(&mut rig, 1), (2, Some(vec![1])));
    for known in 0..3 {
        rig.restart();
        assert_eq!(endpoints(&mut rig, known).1, Some(vec![1]));
    }
    // Threads with the same endpoint share one entry.
    let joined = rig.send(&with_endpoint("c", 1)).partitions_by_user_endpoint;
    assert_eq!(joined, Some(first));
}

#[test]
fn shutdown_request_persists_until_group_is_empty() {
    let mut rig = Rig::ready();
    rig.send(&join_request("a", "one"));
    rig.send(&join_request("b", "two"));
    rig.send(&heartbeat("a", -1).with_shutdown_application(true));
    assert_eq!(
        statuses(&rig.send(&heartbeat("b", 3))),
        [status_code::SHUTDOWN_APPLICATION]
    );
    rig.send(&heartbeat("b", -1));
    assert_eq!(statuses(&rig.send(&join_request("c", "one"))), [0; 0]);
}

#[test]
fn memory_limits_apply_to_topologies_members_and_tasks() {
    let refused = code(ResponseError::PolicyViolation);
    let wide =
        with_topology(|parts| parts[0].source_topics = (0..200).map(|it| topic_name(&format!("t{it}"))).collect());
    let mut rig = Rig::with(|config| config.offset_memory = OffsetMemory::new(10_000));
    assert_eq!(rig.send(&wide).error_code, refused);

    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(10_000, 20_000));
    assert_eq!(rig.send(&wide).error_code, refused);
    assert_eq!(rig.send(&join_request("a", &"p".repeat(6_000))).error_code, refused);
    for name in ["lines", "words", "counts"] {
        rig.topics.grow(name, 100);
    }
    let response = rig.send(&join_request("a", "one"));
    assert_eq!(statuses(&response), [status_code::ASSIGNMENT_DELAYED]);
    let taken = (0..100).take_while(|it| rig.send(&join_request(&it.to_string(), "one")).error_code == 0);
    assert!((5..20).contains(&taken.count()));
    rig.harness.advance(45_000);
    assert_eq!((&*rig.state(), rig.config.member_memory.used()), ("Empty", 0));
}

#[test]
fn empty_group_converts_between_classic_and_streams() {
    let mut rig = Rig::ready();
    rig.send(&join_request("a", "one"));
    let join = rig.harness.join("");
    let inconsistent = code(ResponseError::InconsistentGroupProtocol);
    assert_eq!(rig.harness.join_result(join).error_code, inconsistent);
    assert_eq!(
        rig.harness.heartbeat("a", None, 2),
        code(ResponseError::UnknownMemberId)
    );
    rig.send(&heartbeat("a", -1));
    let (member, _) = rig.harness.join_new_member();
    assert_eq!(
        rig.send(&join_request("a", "one")).error_code,
        code(ResponseError::GroupIdNotFound)
    );
    rig.harness.advance(3_000);
    rig.harness.leave(&[(&member, None)]);
    // The old topology was deleted with the streams group.
    let other = with_topology(|parts| parts[0].state_changelog_topics.clear());
    assert_eq!(counts(&rig.send(&other)), Some([4, 0]));
    rig.restart();
    assert_eq!(rig.state(), "Stable");
    assert_eq!(
        rig.send(&join_request("b", "two")).error_code,
        code(ResponseError::StreamsInvalidTopologyEpoch)
    );
}

#[test]
fn rejects_overlong_subtopology_id_and_endpoint_host() {
    let refusal = |request: &StreamsGroupHeartbeatRequest| {
        let checked = CheckedStreamsHeartbeat::new(request, crate::group::tests::consumer::rig::CLIENT);
        checked.err().map(|refusal| refusal.error)
    };
    for (more, is_refused) in [(0, false), (1, true)] {
        let request = with_topology(|parts| parts[0].subtopology_id = "s".repeat(64 + more).into());
        assert_eq!(
            refusal(&request),
            is_refused.then_some(ResponseError::StreamsInvalidTopology)
        );
        let (mut request, host) = (join_request("a", "one"), "h".repeat(255 + more).into());
        request.user_endpoint = Some(Endpoint::default().with_host(host).with_port(80));
        assert_eq!(refusal(&request), is_refused.then_some(ResponseError::InvalidRequest));
    }
}
