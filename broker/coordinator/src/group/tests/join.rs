//! Joining, session expiry and leaving in classic groups.

use kafka_protocol::ResponseError;

use super::harness::{GROUP, Harness, REBALANCE_MS, SESSION_MS, code, subscription, text};
use super::*;

#[test]
fn new_member_gets_member_id_required_then_joins() {
    let mut harness = Harness::new();
    let first_join = harness.join("");
    let response = harness.join_result(first_join);
    assert_eq!(response.error_code, code(ResponseError::MemberIdRequired));
    assert_eq!(response.member_id.as_str(), "app-00000000-0000-0000-0000-000000000001");

    let token = harness.join(&response.member_id);
    assert!(!harness.has_response(token), "the group waits for more members");
    harness.advance(3_000);
    let joined = harness.join_result(token);
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    assert_eq!(joined.leader, joined.member_id);
    assert_eq!(joined.protocol_name.as_deref(), Some("range"));
    assert_eq!(joined.members.len(), 1);
    assert_eq!(joined.members[0].metadata, subscription(&["t"]));
}

#[test]
fn clients_before_version_4_join_without_an_id() {
    let mut harness = Harness::new();
    let token = harness.send_join(3, &Harness::join_request("", None, &[("range", b"")]));
    harness.advance(3_000);
    assert_eq!(harness.join_result(token).generation_id, 1);
}

#[test]
fn unused_member_id_expires_and_group_is_dropped() {
    let mut harness = Harness::new();
    let token = harness.join("");
    let member = harness.join_result(token).member_id.to_string();
    assert_eq!(harness.state(), "Empty");
    harness.advance(SESSION_MS as u64);
    assert_eq!(harness.state(), "Dead");
    let late = harness.join(&member);
    assert_eq!(
        harness.join_result(late).error_code,
        code(ResponseError::UnknownMemberId)
    );
    assert_eq!(harness.shard.metrics().groups, StateCounts::default());
}

#[test]
fn initial_rebalance_delay_extends_while_members_join() {
    let mut harness = Harness::new();
    let (_, first) = harness.join_new_member();
    harness.advance(2_000);
    let (_, second) = harness.join_new_member();
    harness.advance(1_000);
    assert!(!harness.has_response(first), "a new member extends the delay");
    harness.advance(3_000);
    assert_eq!(harness.join_result(first).generation_id, 1);
    assert_eq!(
        harness.join_result(first).members.len(),
        2,
        "the leader gets the member list"
    );
    assert!(
        harness.join_result(second).members.is_empty(),
        "followers get no member list"
    );
}

#[test]
fn initial_rebalance_delay_is_capped_by_rebalance_timeout() {
    let mut harness = Harness::new();
    let (_, first) = harness.join_new_member();
    for _ in 0..(REBALANCE_MS / 1_000) - 1 {
        harness.advance(1_000);
        assert!(!harness.has_response(first));
        harness.join_new_member();
    }
    harness.advance(1_000);
    assert_eq!(harness.join_result(first).generation_id, 1);
}

#[test]
fn rejects_invalid_join_requests() {
    let mut harness = Harness::new();
    let request = Harness::join_request("", None, &[("range", b"")]);
    let mut refused = |request, error| {
        let token = harness.send_join(9, &request);
        assert_eq!(harness.join_result(token).error_code, code(error));
    };
    refused(
        request.clone().with_group_id(text("").into()),
        ResponseError::InvalidGroupId,
    );
    refused(
        request.clone().with_session_timeout_ms(5_999),
        ResponseError::InvalidSessionTimeout,
    );
    refused(
        request.clone().with_session_timeout_ms(1_800_001),
        ResponseError::InvalidSessionTimeout,
    );
    refused(
        request.clone().with_protocols(Vec::new()),
        ResponseError::InconsistentGroupProtocol,
    );
    refused(
        request.clone().with_protocol_type(text("")),
        ResponseError::InconsistentGroupProtocol,
    );
    refused(
        request.clone().with_member_id(text("somebody")),
        ResponseError::UnknownMemberId,
    );
    refused(
        request.with_group_instance_id(Some(text(&"x".repeat(40_000)))),
        ResponseError::InvalidRequest,
    );
    assert_eq!(harness.state(), "Dead", "rejected joins create no group");
}

#[test]
fn rejects_member_with_incompatible_protocol() {
    let mut harness = Harness::new();
    harness.stable_pair();
    let other = Harness::join_request("", None, &[("sticky", b"")]);
    let token = harness.send_join(9, &other);
    assert_eq!(
        harness.join_result(token).error_code,
        code(ResponseError::InconsistentGroupProtocol)
    );
    let token = harness.send_join(9, &other.with_protocol_type(text("connect")));
    assert_eq!(
        harness.join_result(token).error_code,
        code(ResponseError::InconsistentGroupProtocol)
    );
    assert_eq!(harness.state(), "Stable");
}

#[test]
fn selects_most_preferred_common_protocol() {
    let mut harness = Harness::new();
    let mut join = |protocols: &[(&str, &[u8])]| harness.send_join(3, &Harness::join_request("", None, protocols));
    let first = join(&[("exotic", b""), ("range", b""), ("sticky", b"")]);
    join(&[("sticky", b""), ("range", b"")]);
    join(&[("sticky", b""), ("range", b"")]);
    harness.advance(6_000);
    assert_eq!(harness.join_result(first).protocol_name.as_deref(), Some("sticky"));
}

#[test]
fn new_member_triggers_rebalance() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    let (third, third_join) = harness.join_new_member();
    assert_eq!(harness.state(), "PreparingRebalance");
    assert_eq!(
        harness.heartbeat(&first, None, generation),
        code(ResponseError::RebalanceInProgress)
    );
    let first_join = harness.join(&first);
    assert!(!harness.has_response(first_join), "the second member has not rejoined");
    harness.join(&second);
    assert_eq!(harness.join_result(first_join).generation_id, generation + 1);
    assert_eq!(harness.join_result(first_join).members.len(), 3);
    assert_eq!(harness.join_result(third_join).leader.as_str(), first);
    assert_eq!(
        harness.heartbeat(&third, None, generation),
        code(ResponseError::IllegalGeneration)
    );
    assert_eq!(harness.heartbeat(&third, None, generation + 1), 0);
}

#[test]
fn removes_leader_that_misses_rebalance_timeout() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    let (third, third_join) = harness.join_new_member();
    harness.join(&second);
    for _ in 0..REBALANCE_MS / 5_000 {
        harness.heartbeat(&first, None, generation);
        harness.advance(5_000);
    }
    let response = harness.join_result(third_join);
    assert_eq!(response.generation_id, generation + 1);
    assert!([&second, &third].contains(&&response.leader.to_string()));
    assert_eq!(
        harness.heartbeat(&first, None, generation),
        code(ResponseError::UnknownMemberId)
    );
}

#[test]
fn removes_member_after_session_timeout() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    harness.advance(SESSION_MS as u64 - 1);
    assert_eq!(harness.heartbeat(&first, None, generation), 0);
    harness.advance(1);
    assert_eq!(harness.state(), "PreparingRebalance");
    assert_eq!(
        harness.heartbeat(&second, None, generation),
        code(ResponseError::UnknownMemberId)
    );
    let token = harness.join(&first);
    assert_eq!(harness.join_result(token).generation_id, generation + 1);
}

#[test]
fn member_with_pending_join_does_not_expire() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    let token = harness.join(&first);
    for _ in 0..5 {
        harness.advance(SESSION_MS as u64 - 1);
        harness.heartbeat(&second, None, generation);
    }
    assert!(!harness.has_response(token));
    harness.join(&second);
    assert_eq!(harness.join_result(token).error_code, 0);
}

#[test]
fn unchanged_follower_rejoins_without_rebalance() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    let token = harness.join(&second);
    assert_eq!(harness.join_result(token).generation_id, generation);
    assert_eq!(harness.state(), "Stable");
    harness.join(&first);
    assert_eq!(
        harness.state(),
        "PreparingRebalance",
        "a leader that joins again asks for a rebalance"
    );
}

#[test]
fn follower_with_new_metadata_triggers_rebalance() {
    let mut harness = Harness::new();
    let (_, second, _) = harness.stable_pair();
    harness.send_join(9, &Harness::join_request(&second, None, &[("range", b"other topics")]));
    assert_eq!(harness.state(), "PreparingRebalance");
}

#[test]
fn retried_join_replaces_pending_join() {
    let mut harness = Harness::new();
    let (member, first) = harness.join_new_member();
    let second = harness.join(&member);
    assert_eq!(
        harness.join_result(first).error_code,
        code(ResponseError::RebalanceInProgress)
    );
    harness.advance(6_000);
    assert_eq!(harness.join_result(second).error_code, 0);
}

#[test]
fn rejects_static_join_with_pending_dynamic_member_id() {
    let mut harness = Harness::new();
    let token = harness.join("");
    let member = harness.join_result(token).member_id.to_string();
    let token = harness.join_static(&member, "i1");
    assert_eq!(
        harness.join_result(token).error_code,
        code(ResponseError::InvalidRequest)
    );
}

#[test]
fn rejects_join_at_max_group_size() {
    let mut harness = Harness::with_config(GroupConfig {
        max_size: 2,
        ..GroupConfig::default()
    });
    harness.stable_pair();
    let token = harness.join("");
    assert_eq!(
        harness.join_result(token).error_code,
        code(ResponseError::GroupMaxSizeReached)
    );
    assert_eq!(harness.state(), "Stable");
}

#[test]
fn last_leave_responds_after_empty_group_is_committed() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    let left = harness.leave(&[(&first, None), ("stranger", None)]);
    assert_eq!(harness.leave_errors(left), [0, code(ResponseError::UnknownMemberId)]);
    assert_eq!(harness.state(), "PreparingRebalance");
    let token = harness.join(&second);
    assert_eq!(harness.join_result(token).leader.as_str(), second);

    harness.commits_appends = false;
    let left = harness.leave(&[(&second, None)]);
    assert_eq!(harness.state(), "Empty");
    assert!(!harness.has_response(left), "the empty group is not committed yet");
    harness.commit();
    assert_eq!(harness.leave_errors(left), [0]);
    assert_eq!(
        harness.heartbeat(&second, None, generation + 1),
        code(ResponseError::UnknownMemberId)
    );
    let replayed = harness.replayed();
    assert_eq!(replayed.metrics().groups.empty, 1);
    assert_eq!(replayed.checkpoint(), harness.shard.checkpoint());
}

#[test]
fn leave_before_v3_uses_top_level_member_id_and_error() {
    let mut harness = Harness::new();
    let (first, ..) = harness.stable_pair();
    for (member, error) in [
        (first.as_str(), 0),
        ("stranger", code(ResponseError::UnknownMemberId)),
        ("", code(ResponseError::UnknownMemberId)),
    ] {
        let request = kafka_protocol::messages::LeaveGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(member));
        let token = harness.token();
        harness.shard.leave_group(token, 2, &request, harness.now);
        harness.run();
        let Some(Response::LeaveGroup(response)) = harness.responses.get(&token) else {
            panic!("no answer")
        };
        assert_eq!((response.error_code, response.members.len()), (error, 0));
    }
}

#[test]
fn leave_fails_if_empty_group_cannot_be_stored() {
    let mut harness = Harness::new();
    let (first, second, _) = harness.stable_pair();
    harness.commits_appends = false;
    let left = harness.leave(&[(&first, None), (&second, None)]);
    harness.fail(ResponseError::KafkaStorageError);
    assert_eq!(harness.leave_errors(left), [code(ResponseError::NotCoordinator)]);
    assert_eq!(harness.state(), "Empty");
}
