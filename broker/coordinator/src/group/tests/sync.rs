//! SyncGroup, including failures and concurrent rebalances.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::SyncGroupRequest;

use super::harness::{GROUP, Harness, REBALANCE_MS, code, text};

/// Two members that have joined and not synced.
fn joined_pair(harness: &mut Harness) -> (String, String, i32) {
    let (first, token) = harness.join_new_member();
    let (second, _) = harness.join_new_member();
    harness.advance(6_000);
    let generation = harness.join_result(token).generation_id;
    (first, second, generation)
}

#[test]
fn sync_response_waits_for_assignment_commit() {
    let mut harness = Harness::new();
    let (first, second, generation) = joined_pair(&mut harness);
    harness.commits_appends = false;
    let follower = harness.send_sync(&second, generation, &[]);
    let leader = harness.send_sync(&first, generation, &[(&first, "a"), ("stranger", "x")]);
    assert!(!harness.has_response(leader) && !harness.has_response(follower));
    assert_eq!(harness.state(), "CompletingRebalance");
    harness.commit();
    assert_eq!(harness.sync_result(leader).assignment, "a");
    assert_eq!(
        harness.sync_result(follower).assignment,
        "",
        "the leader assigned nothing to this member"
    );
    assert_eq!(harness.sync_result(leader).protocol_name.as_deref(), Some("range"));
    assert_eq!(harness.state(), "Stable");
    assert_eq!(harness.shard.metrics().completed_rebalances_total, 1);
}

#[test]
fn sync_in_stable_group_returns_current_assignment() {
    let mut harness = Harness::new();
    let (_, second, generation) = harness.stable_pair();
    let token = harness.send_sync(&second, generation, &[]);
    assert_eq!(harness.sync_result(token).assignment, "odd");
}

#[test]
fn sync_rejects_wrong_generation_member_or_protocol() {
    let mut harness = Harness::new();
    let (first, _, generation) = joined_pair(&mut harness);
    let token = harness.send_sync(&first, generation + 1, &[]);
    assert_eq!(
        harness.sync_result(token).error_code,
        code(ResponseError::IllegalGeneration)
    );
    let token = harness.send_sync("stranger", generation, &[]);
    assert_eq!(
        harness.sync_result(token).error_code,
        code(ResponseError::UnknownMemberId)
    );
    let request = SyncGroupRequest::default()
        .with_group_id(text(GROUP).into())
        .with_generation_id(generation)
        .with_member_id(text(&first))
        .with_protocol_name(Some(text("sticky")));
    let token = harness.token();
    harness.shard.sync_group(token, &request, harness.now);
    harness.run();
    assert_eq!(
        harness.sync_result(token).error_code,
        code(ResponseError::InconsistentGroupProtocol)
    );
}

#[test]
fn failed_assignment_append_triggers_rebalance() {
    for (error, expected) in [
        (ResponseError::NotLeaderOrFollower, ResponseError::NotCoordinator),
        (ResponseError::NotEnoughReplicas, ResponseError::CoordinatorNotAvailable),
        (ResponseError::MessageTooLarge, ResponseError::UnknownServerError),
    ] {
        let mut harness = Harness::new();
        let (first, second, generation) = joined_pair(&mut harness);
        harness.commits_appends = false;
        let follower = harness.send_sync(&second, generation, &[]);
        let leader = harness.send_sync(&first, generation, &[(&first, "a")]);
        harness.fail(error);
        assert_eq!(harness.sync_result(leader).error_code, code(expected));
        assert_eq!(harness.sync_result(follower).error_code, code(expected));
        assert_eq!(harness.state(), "PreparingRebalance");
    }
}

#[test]
fn timed_out_assignment_append_triggers_rebalance_despite_late_commit() {
    let mut harness = Harness::new();
    let (first, second, generation) = joined_pair(&mut harness);
    harness.commits_appends = false;
    let leader = harness.send_sync(&first, generation, &[(&first, "a")]);
    harness.advance(5_000);
    assert_eq!(
        harness.sync_result(leader).error_code,
        code(ResponseError::CoordinatorNotAvailable)
    );
    assert_eq!(harness.state(), "PreparingRebalance");
    harness.commit();
    assert_eq!(harness.state(), "PreparingRebalance");
    harness.join(&first);
    harness.join(&second);
    let leader = harness.send_sync(&first, generation + 1, &[(&first, "b")]);
    harness.commit();
    assert_eq!(harness.sync_result(leader).assignment, "b");
    assert_eq!(harness.replayed().checkpoint(), harness.shard.checkpoint());
}

#[test]
fn new_rebalance_supersedes_pending_assignment() {
    let mut harness = Harness::new();
    let (first, _, generation) = joined_pair(&mut harness);
    harness.commits_appends = false;
    let leader = harness.send_sync(&first, generation, &[(&first, "a")]);
    harness.join_new_member();
    assert_eq!(
        harness.sync_result(leader).error_code,
        code(ResponseError::RebalanceInProgress)
    );
    harness.commit();
    assert_eq!(harness.state(), "PreparingRebalance");
}

#[test]
fn duplicate_leader_sync_stores_only_first_assignment() {
    let mut harness = Harness::new();
    let (first, _, generation) = joined_pair(&mut harness);
    harness.commits_appends = false;
    let once = harness.send_sync(&first, generation, &[(&first, "a")]);
    let twice = harness.send_sync(&first, generation, &[(&first, "b")]);
    assert_eq!(
        harness.sync_result(once).error_code,
        code(ResponseError::RebalanceInProgress)
    );
    assert_eq!(harness.appends.len(), 1);
    harness.commit();
    assert_eq!(harness.sync_result(twice).assignment, "a");
}

#[test]
fn removes_member_that_does_not_sync_within_rebalance_timeout() {
    let mut harness = Harness::new();
    let (first, second, generation) = joined_pair(&mut harness);
    harness.send_sync(&first, generation, &[(&first, "a")]);
    assert_eq!(harness.state(), "Stable");
    for _ in 0..REBALANCE_MS / 5_000 {
        harness.heartbeat(&first, None, generation);
        harness.heartbeat(&second, None, generation);
        harness.advance(5_000);
    }
    assert_eq!(harness.state(), "PreparingRebalance");
    assert_eq!(
        harness.heartbeat(&second, None, generation),
        code(ResponseError::UnknownMemberId)
    );
    assert_eq!(
        harness.heartbeat(&first, None, generation),
        code(ResponseError::RebalanceInProgress)
    );
}

#[test]
fn leave_fails_pending_sync_with_unknown_member_id() {
    let mut harness = Harness::new();
    let (_, second, generation) = joined_pair(&mut harness);
    let token = harness.send_sync(&second, generation, &[]);
    harness.leave(&[(&second, None)]);
    assert_eq!(
        harness.sync_result(token).error_code,
        code(ResponseError::UnknownMemberId)
    );
}

#[test]
fn unload_fails_pending_requests_with_not_coordinator() {
    let mut harness = Harness::new();
    let (first, second, generation) = joined_pair(&mut harness);
    harness.commits_appends = false;
    let synced = harness.send_sync(&second, generation, &[]);
    let leader = harness.send_sync(&first, generation, &[(&first, "a")]);
    harness.shard.unload(harness.now);
    harness.run();
    assert_eq!(
        harness.sync_result(synced).error_code,
        code(ResponseError::NotCoordinator)
    );
    assert_eq!(
        harness.sync_result(leader).error_code,
        code(ResponseError::NotCoordinator)
    );
    assert_eq!(harness.shard.next_deadline(), None);
    harness.commit();
    let metrics = harness.shard.metrics();
    assert_eq!((metrics.groups.all(), metrics.members), (0, 0));
    assert_eq!((metrics.offsets, metrics.pending_appends), (0, 0));
    assert_eq!(harness.state(), "Dead");
}
