//! What happens to an application, step by step. What Kafka answers to the same is compared in `compat-tests`.

use client::streams::*;
use kafka_protocol::ResponseError;

use super::rig::*;
use crate::group::tests::harness::{GROUP, code};
use crate::group::*;

fn with_topology(change: impl FnOnce(&mut Vec<Subtopology>)) -> StreamsGroupHeartbeatRequest {
    let mut request = joining("a", "one");
    change(&mut request.topology.as_mut().unwrap().subtopologies);
    request
}

fn counts(answer: &StreamsGroupHeartbeatResponse) -> Option<[usize; 2]> {
    told(answer).map(|sets| sets.map(|set| set.len()))
}

#[test]
fn a_group_is_ready_when_its_topics_are() {
    let mut rig = Rig::with(|_| {});
    let answer = rig.send(&joining("a", "one"));
    assert_eq!(statuses(&answer), [Status::MISSING_SOURCE_TOPICS]);
    assert_eq!((answer.heartbeat_interval_ms, rig.make_missing()), (5_000, vec![]));
    rig.topics.grow("lines", 3);
    let answer = rig.confirm(&answer);
    assert_eq!(statuses(&answer), [Status::MISSING_INTERNAL_TOPICS]);

    let Rig { harness, .. } = &mut rig;
    assert_eq!(harness.shard.take_missing_topics(GROUP, harness.now).len(), 2);
    harness.shard.missing_topics_tried(GROUP, Some("no room"));
    let answer = rig.send(&beat("a", answer.member_epoch));
    assert!(answer.status.as_ref().unwrap()[0].status_detail.ends_with("no room"));
    assert_eq!((rig.make_missing(), &*rig.state()), (vec![], "NotReady"));
    rig.harness.pass(2_000);
    assert_eq!(rig.make_missing(), INTERNAL.map(|name| (name.to_owned(), 3)));
    let answer = rig.send(&beat("a", answer.member_epoch));
    assert_eq!((statuses(&answer), counts(&answer)), (vec![], Some([6, 0])));
    assert_eq!(rig.state(), "Stable");

    rig.topics.grow("lines", 1);
    let answer = rig.confirm(&answer);
    assert_eq!(statuses(&answer), [Status::INCORRECTLY_PARTITIONED_TOPICS]);
    assert_eq!(counts(&answer), Some([0, 0]));
}

#[test]
fn a_repartition_topic_follows_what_it_is_joined_with() {
    let joined = |fixed| {
        with_topology(|parts| {
            parts[0].source_topics = vec!["table".into()];
            parts[0].repartition_source_topics[0].partitions = fixed;
            parts[0].copartition_groups = vec![CopartitionGroup {
                source_topics: vec![0],
                repartition_source_topics: vec![0],
                ..CopartitionGroup::default()
            }];
        })
    };
    for (fixed, status) in [
        (0, Status::MISSING_INTERNAL_TOPICS),
        (4, Status::INCORRECTLY_PARTITIONED_TOPICS),
    ] {
        let mut rig = Rig::with(|_| {});
        rig.topics.grow("lines", 2);
        rig.topics.grow("table", 5);
        assert_eq!(statuses(&rig.send(&joined(fixed))), [status]);
        let made: Vec<i32> = rig.make_missing().iter().map(|it| it.1).collect();
        assert_eq!(made, if fixed == 0 { &[5, 5][..] } else { &[] });
    }
}

#[test]
fn a_long_chain_that_runs_backwards_is_laid_out_and_a_loop_is_refused() {
    const LINKS: usize = 2_000;
    let link = |number: usize| Subtopology {
        subtopology_id: number.to_string().into(),
        repartition_source_topics: vec![internal(&format!("r{}", number + 1))],
        repartition_sink_topics: vec![format!("r{number}").into()],
        ..Subtopology::default()
    };
    let mut rig = Rig::ready();
    let looped = with_topology(|parts| {
        *parts = (0..LINKS).map(link).collect();
        parts[0].repartition_sink_topics = vec![format!("r{LINKS}").into()];
    });
    assert_eq!(
        rig.send(&looped).error_code,
        code(ResponseError::StreamsInvalidTopology)
    );
    assert_eq!((rig.harness.shard.group_count(), rig.harness.log.len()), (0, 0));
    rig.send(&with_topology(|parts| {
        *parts = (0..=LINKS).map(link).collect();
        parts[LINKS].repartition_source_topics.clear();
        parts[LINKS].source_topics = vec!["lines".into()];
    }));
    let missing = rig.harness.shard.take_missing_topics(GROUP, rig.harness.now);
    assert!(missing.len() == LINKS && missing.iter().all(|it| it.num_partitions == 2));
}

#[test]
fn those_who_join_in_the_first_seconds_get_their_tasks_together() {
    let mut rig = Rig::ready();
    rig.set("streams.initial.rebalance.delay.ms", "3000");
    rig.set("streams.num.standby.replicas", "1");
    for (member, process) in [("a", "one"), ("b", "two")] {
        let answer = rig.send(&joining(member, process));
        assert_eq!(statuses(&answer), [Status::ASSIGNMENT_DELAYED]);
        assert_eq!((answer.member_epoch, answer.heartbeat_interval_ms), (1, 500));
        rig.harness.pass(1_500);
    }
    for member in ["a", "b"] {
        let answer = rig.send(&beat(member, 1));
        assert_eq!((answer.member_epoch, counts(&answer)), (3, Some([2, 1])));
        // Until it says that it has them.
        assert_eq!(told(&rig.send(&beat(member, 3))), told(&answer));
        assert_eq!(told(&rig.confirm(&answer)), None);
        assert_eq!(told(&rig.send(&beat(member, 3))), None);
    }
}

#[test]
fn who_does_not_give_up_a_task_in_time_is_removed_also_after_a_restart() {
    let mut rig = Rig::ready();
    let first = rig.send(&joining("a", "one"));
    assert_eq!(counts(&rig.send(&joining("b", "two"))), Some([0, 0]));
    assert_eq!(counts(&rig.confirm(&first)), Some([2, 0]));
    rig.restart();
    rig.harness.pass(14_999);
    assert_eq!(counts(&rig.send(&beat("b", 3))), Some([0, 0]));
    rig.harness.pass(1);
    assert_eq!(counts(&rig.send(&beat("b", 3))), Some([4, 0]));
    assert_eq!(rig.confirm(&first).error_code, code(ResponseError::UnknownMemberId));
}

#[test]
fn members_hear_whose_endpoint_has_which_partitions() {
    let mut rig = Rig::ready();
    let with_endpoint = |member: &str, port| StreamsGroupHeartbeatRequest {
        user_endpoint: Some(Endpoint { host: "h".into(), port }),
        ..joining(member, member)
    };
    let heard = |rig: &mut Rig, known: i32| {
        let answer = rig.send(&StreamsGroupHeartbeatRequest {
            endpoint_information_epoch: known,
            ..beat("a", 2)
        });
        let ports = |all: Vec<EndpointPartitions>| all.iter().map(|it| it.user_endpoint.port).collect::<Vec<_>>();
        (
            answer.endpoint_information_epoch,
            answer.partitions_by_user_endpoint.map(ports),
        )
    };
    rig.set("streams.assignment.interval.ms", "15000");
    let first = rig.send(&with_endpoint("a", 1)).partitions_by_user_endpoint.unwrap();
    let topics = first[0]
        .active_partitions
        .iter()
        .map(|it| (&*it.topic, &it.partitions[..]));
    assert!(topics.eq([("lines", &[0, 1][..]), ("words", &[0, 1])]));
    assert_eq!(heard(&mut rig, 0), (0, None));
    rig.send(&with_endpoint("b", 2));
    assert_eq!(heard(&mut rig, 0), (1, Some(vec![1, 2])));
    rig.send(&beat("b", -1));
    assert_eq!(heard(&mut rig, 1), (2, Some(vec![1])));
    for known in 0..3 {
        rig.restart();
        assert_eq!(heard(&mut rig, known).1, Some(vec![1]));
    }
    // The threads of an instance are one entry.
    let joined = rig.send(&with_endpoint("c", 1)).partitions_by_user_endpoint;
    assert_eq!(joined, Some(first));
}

#[test]
fn all_are_asked_to_stop_until_the_group_is_empty() {
    let mut rig = Rig::ready();
    rig.send(&joining("a", "one"));
    rig.send(&joining("b", "two"));
    rig.send(&StreamsGroupHeartbeatRequest {
        shutdown_application: true,
        ..beat("a", -1)
    });
    assert_eq!(statuses(&rig.send(&beat("b", 3))), [Status::SHUTDOWN_APPLICATION]);
    rig.send(&beat("b", -1));
    assert_eq!(statuses(&rig.send(&joining("c", "one"))), [0; 0]);
}

#[test]
fn memory_bounds_topologies_members_and_tasks() {
    let refused = code(ResponseError::PolicyViolation);
    let wide = with_topology(|parts| parts[0].source_topics = (0..200).map(|it| format!("t{it}").into()).collect());
    let mut rig = Rig::with(|config| config.offset_memory = OffsetMemory::new(10_000));
    assert_eq!(rig.send(&wide).error_code, refused);

    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(10_000, 20_000));
    assert_eq!(rig.send(&wide).error_code, refused);
    assert_eq!(rig.send(&joining("a", &"p".repeat(6_000))).error_code, refused);
    for name in ["lines", "words", "counts"] {
        rig.topics.grow(name, 100);
    }
    let answer = rig.send(&joining("a", "one"));
    assert_eq!(statuses(&answer), [Status::ASSIGNMENT_DELAYED]);
    let taken = (0..100).take_while(|it| rig.send(&joining(&it.to_string(), "one")).error_code == 0);
    assert!((5..20).contains(&taken.count()));
    rig.harness.pass(45_000);
    assert_eq!((&*rig.state(), rig.config.member_memory.used()), ("Empty", 0));
}

#[test]
fn a_group_without_members_changes_between_classic_and_streams() {
    let mut rig = Rig::ready();
    rig.send(&joining("a", "one"));
    let asked = rig.harness.join("");
    let inconsistent = code(ResponseError::InconsistentGroupProtocol);
    assert_eq!(rig.harness.joined(asked).error_code, inconsistent);
    assert_eq!(
        rig.harness.heartbeat("a", None, 2),
        code(ResponseError::UnknownMemberId)
    );
    rig.send(&beat("a", -1));
    let (member, _) = rig.harness.join_anew();
    assert_eq!(
        rig.send(&joining("a", "one")).error_code,
        code(ResponseError::GroupIdNotFound)
    );
    rig.harness.pass(3_000);
    rig.harness.leave(&[(&member, None)]);
    // Its old topology has gone with it.
    let other = with_topology(|parts| parts[0].state_changelog_topics.clear());
    assert_eq!(counts(&rig.send(&other)), Some([4, 0]));
    rig.restart();
    assert_eq!(rig.state(), "Stable");
    assert_eq!(
        rig.send(&joining("b", "two")).error_code,
        code(ResponseError::InvalidRequest)
    );
}

#[test]
fn names_that_are_repeated_for_each_member_are_short() {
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
        let (mut request, host) = (joining("a", "one"), "h".repeat(255 + more).into());
        request.user_endpoint = Some(Endpoint { host, port: 80 });
        assert_eq!(refusal(&request), is_refused.then_some(ResponseError::InvalidRequest));
    }
}
