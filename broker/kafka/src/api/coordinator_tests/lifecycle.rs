//! Group membership, and coordinator restarts, failures and shutdown.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest, SyncGroupRequest,
};
use node::TopicObserver;
use storage::disk::simulated::{CrashOptions, Fault, Keep};
use weir_coordinator::coordinator::test_support;
use weir_metrics::{Collector, Limit, TextWriter};

use super::harness::{GROUP, Harness, TOPIC, commit_request, group_id, join_request, text};
use crate::api::test_node::TestNode;
use crate::live_config::Observers;

const POWER_CUT: CrashOptions = CrashOptions {
    data: Keep::Nothing,
    names: Keep::Nothing,
};

/// Joins and syncs the only member of generation 1.
fn stable_member(harness: &Harness) -> String {
    stable_member_with(harness, "subscription".into())
}

fn stable_member_with(harness: &Harness, metadata: Vec<u8>) -> String {
    let refused = harness.call(9, &join_request(GROUP, ""));
    assert_eq!(refused.error_code, ResponseError::MemberIdRequired.code());
    let member = refused.member_id.to_string();
    let mut request = join_request(GROUP, &member);
    request.protocols[0].metadata = metadata.into();
    let mut join = harness.send(ApiKey::JoinGroup as i16, 9, &request);
    assert!(!harness.poll(&mut join), "an empty group waits for more members");
    harness.advance(3_000);
    let joined = harness.response::<JoinGroupRequest>(join, 9);
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    assert_eq!(joined.leader.as_str(), member);
    let mut sync = harness.send(ApiKey::SyncGroup as i16, 5, &sync_request(&member));
    assert!(!harness.poll(&mut sync), "the assignment is not stored yet");
    harness.flush();
    let synced = harness.response::<SyncGroupRequest>(sync, 5);
    assert_eq!((synced.error_code, &synced.assignment[..]), (0, &b"assignment"[..]));
    member
}

fn sync_request(member: &str) -> SyncGroupRequest {
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(text(member))
        .with_assignment("assignment".into());
    SyncGroupRequest::default()
        .with_group_id(group_id(GROUP))
        .with_generation_id(1)
        .with_member_id(text(member))
        .with_protocol_type(Some(text("consumer")))
        .with_protocol_name(Some(text("range")))
        .with_assignments(vec![assignment])
}

fn heartbeat(harness: &Harness, member: &str) -> i16 {
    let request = HeartbeatRequest::default()
        .with_group_id(group_id(GROUP))
        .with_generation_id(1)
        .with_member_id(text(member));
    harness.call(4, &request).error_code
}

fn state(harness: &Harness) -> String {
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(GROUP)]);
    harness.call(5, &request).groups[0].group_state.to_string()
}

#[test]
fn group_joins_commits_leaves_and_is_deleted() {
    let harness = Harness::start(&[]);
    let member = stable_member(&harness);
    assert_eq!(heartbeat(&harness, &member), 0);
    assert_eq!(state(&harness), "Stable");
    let listed = harness
        .call(
            5,
            &ListGroupsRequest::default().with_states_filter(vec![text("stable")]),
        )
        .groups;
    assert_eq!((listed.len(), listed[0].group_id.as_str()), (1, GROUP));

    let commit = commit_request(GROUP, TOPIC, &[(1, 42)])
        .with_generation_id_or_member_epoch(1)
        .with_member_id(text(&member));
    assert_eq!(harness.call(9, &commit).topics[0].partitions[0].error_code, 0);
    assert_eq!(harness.fetch(GROUP, 1), 42);

    test_support::update_metrics(&harness.context.coordinators);
    let mut out = TextWriter::default();
    harness.context.coordinators.collect(&mut out);
    let metrics = out.finish();
    assert!(metrics.contains("weir_groups{state=\"Stable\"} 1\n"), "{metrics}");
    assert!(metrics.contains("weir_group_committed_offset{group=\"orders\",topic=\"t\",partition=\"1\"} 42\n"));
    assert!(metrics.contains("weir_group_lag{group=\"orders\",topic=\"t\",partition=\"1\"} 0\n"));

    let not_empty = harness.call(
        2,
        &DeleteGroupsRequest::default().with_groups_names(vec![group_id(GROUP)]),
    );
    assert_eq!(not_empty.results[0].error_code, ResponseError::NonEmptyGroup.code());
    let leave = LeaveGroupRequest::default()
        .with_group_id(group_id(GROUP))
        .with_members(vec![MemberIdentity::default().with_member_id(text(&member))]);
    let left = harness.call(5, &leave);
    assert_eq!((left.error_code, left.members[0].error_code), (0, 0));
    assert_eq!(state(&harness), "Empty");
    let missing = group_id("nobody");
    let deleted = harness.call(
        2,
        &DeleteGroupsRequest::default().with_groups_names(vec![group_id(GROUP), missing]),
    );
    let mut results: Vec<_> = deleted
        .results
        .iter()
        .map(|result| (result.group_id.to_string(), result.error_code))
        .collect();
    results.sort();
    assert_eq!(
        results,
        [
            ("nobody".into(), ResponseError::GroupIdNotFound.code()),
            (GROUP.into(), 0)
        ]
    );
    assert_eq!(harness.fetch(GROUP, 1), -1);
}

#[test]
fn member_expires_after_session_timeout() {
    let harness = Harness::start(&[]);
    let member = stable_member(&harness);
    assert!(harness.context.coordinators.next_deadline().is_some());
    harness.advance(9_000);
    assert_eq!(heartbeat(&harness, &member), 0);
    harness.advance(9_000);
    assert_eq!(state(&harness), "Stable");
    harness.advance(1_000);
    harness.flush();
    assert_eq!(state(&harness), "Empty");
    assert_eq!(heartbeat(&harness, &member), ResponseError::UnknownMemberId.code());
}

#[test]
fn members_and_offsets_survive_power_loss() {
    let harness = Harness::start(&[]);
    let member = stable_member(&harness);
    assert_eq!(harness.commit("other", &[(0, 7), (3, 9)]), [0, 0]);
    harness.disk.crash(POWER_CUT);
    let harness = Harness::open(harness.disk.clone(), &[]);
    assert_eq!(harness.fetch("other", 3), 9);
    assert_eq!(heartbeat(&harness, &member), 0);
    assert_eq!(state(&harness), "Stable");
}

#[test]
fn group_apis_respond_at_every_version() {
    let harness = Harness::start(&[]);
    for version in 0..=9 {
        let mut request = join_request("versions", "");
        if version == 0 {
            request.rebalance_timeout_ms = -1;
        }
        let mut pending = harness.send(ApiKey::JoinGroup as i16, version, &request);
        if version >= 4 {
            let response = harness.response::<JoinGroupRequest>(pending, version);
            assert_eq!(response.error_code, ResponseError::MemberIdRequired.code());
        } else {
            assert!(!harness.poll(&mut pending));
        }
    }
    for version in 0..=5 {
        let mut request = sync_request("nobody");
        if version < 5 {
            (request.protocol_type, request.protocol_name) = (None, None);
        }
        assert_eq!(
            harness.call(version, &request).error_code,
            ResponseError::UnknownMemberId.code()
        );
    }
    let unnamed = sync_request("nobody").with_protocol_name(None);
    assert_eq!(
        harness.call(5, &unnamed).error_code,
        ResponseError::InconsistentGroupProtocol.code()
    );
    for version in 0..=4 {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id("no such"))
            .with_member_id(text("m"));
        assert_eq!(
            harness.call(version, &request).error_code,
            ResponseError::UnknownMemberId.code()
        );
        assert_eq!(
            harness.call(version, &HeartbeatRequest::default()).error_code,
            ResponseError::InvalidGroupId.code()
        );
    }
    for version in 0..=5 {
        let request = LeaveGroupRequest::default().with_group_id(group_id("no such"));
        let request = match version {
            0..=2 => request.with_member_id(text("m")),
            _ => request.with_members(vec![MemberIdentity::default().with_member_id(text("m"))]),
        };
        let response = harness.call(version, &request);
        let code = response
            .members
            .first()
            .map_or(response.error_code, |member| member.error_code);
        assert_eq!(code, ResponseError::UnknownMemberId.code());
    }
    for version in 0..=6 {
        let request = DescribeGroupsRequest::default().with_groups(vec![group_id("no such")]);
        let group = &harness.call(version, &request).groups[0];
        let expected = if version >= 6 {
            ResponseError::GroupIdNotFound.code()
        } else {
            0
        };
        assert_eq!((group.error_code, group.group_state.as_str()), (expected, "Dead"));
    }
    for version in 0..=5 {
        assert_eq!(harness.call(version, &ListGroupsRequest::default()).error_code, 0);
    }
    for version in 0..=2 {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id("no such")]);
        assert_eq!(
            harness.call(version, &request).results[0].error_code,
            ResponseError::GroupIdNotFound.code()
        );
    }
}

#[test]
fn find_coordinator_returns_this_broker_for_valid_keys() {
    let harness = Harness::open(storage::disk::simulated::SimulatedDisk::new(1), &[]);
    for version in 0..=3 {
        let request = FindCoordinatorRequest::default().with_key(text(GROUP));
        let response = harness.call(version, &request);
        assert_eq!((response.error_code, response.node_id.0, response.port), (0, 1, 9092));
        assert_eq!(response.host.as_str(), "test");
    }
    for version in 4..=6 {
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(GROUP), text("")]);
        let response = harness.call(version, &request);
        let found: Vec<_> = response
            .coordinators
            .iter()
            .map(|found| (found.key.as_str(), found.error_code))
            .collect();
        assert_eq!(found, [(GROUP, 0), ("", 0)]);
    }
    let transactional = FindCoordinatorRequest::default().with_key(text("tx")).with_key_type(1);
    let response = harness.call(2, &transactional);
    assert_eq!(
        (response.error_code, response.node_id.0),
        (0, crate::api::test_node::NODE_ID)
    );
    let share = FindCoordinatorRequest::default()
        .with_coordinator_keys(vec![text("s")])
        .with_key_type(2);
    assert_eq!(
        harness.call(6, &share).coordinators[0].error_code,
        ResponseError::InvalidRequest.code()
    );
}

#[test]
fn sync_failure_fails_requests_with_not_coordinator() {
    let harness = Harness::start(&[]);
    let member = stable_member(&harness);
    let mut join = harness.send(ApiKey::JoinGroup as i16, 3, &join_request(GROUP, ""));
    assert!(!harness.poll(&mut join), "a rebalance waits for the member");
    let commit = harness.send(
        ApiKey::OffsetCommit as i16,
        9,
        &commit_request("other", TOPIC, &[(0, 1)]),
    );
    let directory = harness.directory();
    let is_same = harness.context.coordinators.groups.partition_of("other")
        == harness.context.coordinators.groups.partition_of(GROUP);
    assert!(is_same, "choose another name");
    harness.disk.fail_next(Fault::SyncDataError, &directory, 1);
    harness.flush();
    let not_coordinator = ResponseError::NotCoordinator.code();
    assert_eq!(
        harness.response::<OffsetCommitRequest>(commit, 9).topics[0].partitions[0].error_code,
        not_coordinator
    );
    assert_eq!(
        harness.response::<JoinGroupRequest>(join, 3).error_code,
        not_coordinator
    );
    assert_eq!(heartbeat(&harness, &member), not_coordinator);
    assert_eq!(harness.commit("other", &[(0, 1)]), [not_coordinator]);
    assert_eq!(harness.fetch_topics(GROUP, None).groups[0].error_code, not_coordinator);
    let code = harness.find_coordinator(GROUP).coordinators[0].error_code;
    assert_eq!(code, ResponseError::CoordinatorNotAvailable.code());
}

#[test]
fn reassigned_replica_releases_its_coordinator() {
    let harness = Harness::start(&[]);
    let observers = Observers::new(vec![harness.context.coordinators.clone()]);
    let coordinator = Arc::downgrade(&harness.coordinator());
    let partition = harness.coordinator().partition().clone();
    let mut join = harness.send(ApiKey::JoinGroup as i16, 3, &join_request(GROUP, ""));

    let same_index = harness.context.node.topics().partition(TOPIC, partition.id.partition);
    observers.reassigned(&same_index.unwrap());
    assert!(!harness.poll(&mut join), "another topic does not affect the group");

    observers.reassigned(&partition);
    let joined = harness.response::<JoinGroupRequest>(join, 3);
    assert_eq!(joined.error_code, ResponseError::NotCoordinator.code());
    assert_eq!(coordinator.strong_count(), 0, "it would keep the replica's files open");
    assert_eq!(harness.context.coordinators.groups.all().len(), 2);
}

#[test]
fn shutdown_completes_pending_requests() {
    let harness = Harness::start(&[]);
    let mut join = harness.send(ApiKey::JoinGroup as i16, 3, &join_request(GROUP, ""));
    let mut commit = harness.send(
        ApiKey::OffsetCommit as i16,
        9,
        &commit_request("other", TOPIC, &[(0, 1)]),
    );
    harness.context.coordinators.stop();
    assert!(
        !harness.poll(&mut join) && !harness.poll(&mut commit),
        "responses wait for the commit"
    );
    harness.flush();
    assert_eq!(
        harness.response::<OffsetCommitRequest>(commit, 9).topics[0].partitions[0].error_code,
        0
    );
    let not_coordinator = ResponseError::NotCoordinator.code();
    assert_eq!(
        harness.response::<JoinGroupRequest>(join, 3).error_code,
        not_coordinator
    );
    assert_eq!(harness.commit(GROUP, &[(0, 2)]), [not_coordinator]);
    // FindCoordinator still succeeds, because kafkajs gives up if there is no coordinator.
    assert_eq!(harness.find_coordinator(GROUP).coordinators[0].error_code, 0);
}

#[tokio::test]
async fn timer_task_completes_the_initial_rebalance() {
    let properties = [
        ("offsets.topic.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "50"),
    ];
    let node = TestNode::start(&properties);
    let timers = tokio::spawn(node.context.coordinators.clone().run_timers());
    let find = FindCoordinatorRequest::default().with_key(text(GROUP));
    assert_eq!(node.call(2, &find).await.error_code, 0);
    let request = join_request(GROUP, "");
    let joined = tokio::time::timeout(Duration::from_secs(60), node.call(3, &request)).await;
    assert_eq!(joined.unwrap().error_code, 0);
    timers.abort();
}

#[test]
fn repeated_group_is_described_until_response_limit() {
    let harness = Harness::start(&[]);
    // Nearly the maximum member metadata, described more often than fits into a response.
    let member = stable_member_with(&harness, vec![7; 900_000]);
    assert!(!member.is_empty());
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(GROUP); 100]);
    let groups = harness.call(6, &request).groups;
    let answered = groups.iter().take_while(|group| group.error_code == 0).count();
    assert_eq!((answered, groups.len()), (38, 100));
    assert_eq!(harness.context.limits.get(Limit::Answer), 62);
    let no_room = ResponseError::PolicyViolation.code();
    assert!(
        groups[answered..].iter().all(|group| group.error_code == no_room
            && group.group_id.as_str() == GROUP
            && group.error_message.is_some())
    );
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(GROUP); 3]);
    assert_eq!(harness.call(6, &request).groups.len(), 3);
}

#[test]
fn delete_groups_deduplicates_ids() {
    let harness = Harness::start(&[]);
    assert_eq!(harness.commit(GROUP, &[(0, 1), (1, 1)]), [0, 0]);
    let names = [GROUP, "none", GROUP, "none"].map(group_id);
    let request = DeleteGroupsRequest::default().with_groups_names(names.to_vec());
    let mut results: Vec<_> = harness
        .call(2, &request)
        .results
        .into_iter()
        .map(|result| (result.group_id.to_string(), result.error_code))
        .collect();
    results.sort();
    assert_eq!(results, [("none".to_owned(), 69), (GROUP.to_owned(), 0)]);
}

#[test]
fn offsets_topic_supports_small_segments() {
    let harness = Harness::start(&[("offsets.topic.segment.bytes", "2000")]);
    for offset in 0..100 {
        assert_eq!(harness.commit(GROUP, &[(0, offset)]), [0]);
    }
    let coordinator = harness.coordinator();
    assert_eq!(
        test_support::partition(&coordinator).settings().rules.segment_bytes,
        2_000
    );
    harness.disk.crash(POWER_CUT);
    let harness = Harness::open(harness.disk.clone(), &[("offsets.topic.segment.bytes", "2000")]);
    assert_eq!(harness.fetch(GROUP, 0), 99);
}

#[test]
fn enforces_member_metadata_and_group_memory_limits() {
    let limits = [
        ("weir.max.member.metadata.bytes", "1000"),
        ("weir.max.group.memory.bytes", "5200"),
    ];
    let harness = Harness::start(&limits);
    let memory = |harness: &Harness| {
        let mut out = TextWriter::default();
        harness.context.coordinators.collect(&mut out);
        let text = out.finish();
        let line = text.lines().find(|line| line.starts_with("weir_group_member_bytes "));
        line.and_then(|line| line.split(' ').nth(1)?.parse::<usize>().ok())
            .unwrap()
    };
    // Version 3 skips the MEMBER_ID_REQUIRED round trip.
    let join = |group: &str, metadata: usize| {
        let mut request = join_request(group, "");
        request.protocol_type = text("consumer");
        request.protocols[0].metadata = vec![7; metadata].into();
        harness.send(ApiKey::JoinGroup as i16, 3, &request)
    };
    let refused = |pending| harness.response::<JoinGroupRequest>(pending, 3).error_code;
    let policy = ResponseError::PolicyViolation.code();
    assert_eq!(
        refused(join("large", 996)),
        policy,
        "exceeds the member's limit together with its name"
    );
    assert_eq!(memory(&harness), 0);
    let refusal = harness.call(9, &join_request("id", ""));
    assert_eq!(refusal.error_code, ResponseError::MemberIdRequired.code());
    assert!(
        memory(&harness) > refusal.member_id.len(),
        "an id that is handed out counts"
    );
    let leave = LeaveGroupRequest::default()
        .with_group_id(group_id("id"))
        .with_member_id(refusal.member_id);
    harness.call(2, &leave);
    assert_eq!(memory(&harness), 0);
    let mut waiting: Vec<_> = (0..4).map(|group| join(&format!("g{group}"), 990)).collect();
    assert!(waiting.iter_mut().all(|pending| !harness.poll(pending)));
    let used = memory(&harness);
    assert!((4_000..6_000).contains(&used), "{used}");
    assert_eq!(refused(join("g9", 990)), policy, "the memory limit is reached");
    let limits = &harness.context.limits;
    assert_eq!(limits.get(Limit::MaxMemberMetadataBytes), 1);
    assert_eq!(limits.get(Limit::MaxGroupMemoryBytes), 1);
    harness.advance(3_000);
    let joined = harness.response::<JoinGroupRequest>(waiting.remove(0), 3);
    assert_eq!(joined.error_code, 0);
    // An existing member may rejoin with the same or less metadata.
    let mut again = join_request("g0", &joined.member_id);
    again.protocols[0].metadata = vec![8; 900].into();
    let mut pending = harness.send(ApiKey::JoinGroup as i16, 3, &again);
    assert!(harness.poll(&mut pending));
    assert_eq!(harness.response::<JoinGroupRequest>(pending, 3).error_code, 0);
    assert_eq!(memory(&harness), used - 90);
    // Assignments count against the limit too.
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(vec![9; 2_000].into());
    let sync = SyncGroupRequest::default()
        .with_group_id(group_id("g0"))
        .with_generation_id(2)
        .with_member_id(joined.member_id.clone())
        .with_assignments(vec![assignment]);
    assert_eq!(harness.call(2, &sync).error_code, policy);
    // A member that leaves frees its memory.
    let leave = LeaveGroupRequest::default()
        .with_group_id(group_id("g0"))
        .with_member_id(joined.member_id);
    assert_eq!(harness.call(2, &leave).error_code, 0);
    assert!(memory(&harness) < used - 1_000);
    let mut let_in = join("g9", 990);
    assert!(!harness.poll(&mut let_in));
}

#[test]
fn reloaded_members_count_toward_group_memory() {
    let harness = Harness::start(&[]);
    stable_member_with(&harness, vec![7; 5_000]);
    let harness = {
        harness.disk.crash(POWER_CUT);
        Harness::open(harness.disk.clone(), &[])
    };
    let mut out = TextWriter::default();
    harness.context.coordinators.collect(&mut out);
    let text = out.finish();
    assert!(text.contains("weir_group_member_bytes 5"), "{text}");
}
