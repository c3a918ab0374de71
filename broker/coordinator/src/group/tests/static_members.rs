//! Members with an instance id (KIP-345).

use kafka_protocol::ResponseError;

use super::harness::{Harness, REBALANCE_MS, SESSION_MS, code, subscription};

/// A static leader and a static follower in a Stable group; their ids and the generation.
fn stable_static_pair(harness: &mut Harness) -> (String, String, i32) {
    let leader_join = harness.join_static("", "i1");
    let follower_join = harness.join_static("", "i2");
    harness.advance(6_000);
    let leader = harness.join_result(leader_join).member_id.to_string();
    let follower = harness.join_result(follower_join).member_id.to_string();
    assert_eq!(
        harness.join_result(leader_join).members[0].group_instance_id.as_deref(),
        Some("i1")
    );
    let generation = harness.join_result(leader_join).generation_id;
    harness.send_sync(&follower, generation, &[]);
    harness.send_sync(&leader, generation, &[(&leader, "a"), (&follower, "b")]);
    assert_eq!(harness.state(), "Stable");
    (leader, follower, generation)
}

#[test]
fn static_member_rejoins_without_rebalance() {
    let mut harness = Harness::new();
    let (_, follower, generation) = stable_static_pair(&mut harness);
    harness.commits_appends = false;
    let token = harness.join_static("", "i2");
    assert!(!harness.has_response(token), "the new id is not stored yet");
    harness.commit();
    let response = harness.join_result(token);
    assert_eq!((response.error_code, response.generation_id), (0, generation));
    assert_ne!(response.member_id.as_str(), follower);
    assert!(!response.skip_assignment && response.members.is_empty());
    assert_eq!(harness.state(), "Stable");

    let synced = harness.send_sync(&response.member_id, generation, &[]);
    assert_eq!(harness.sync_result(synced).assignment, "b");
    let fenced = harness.heartbeat(&follower, Some("i2"), generation);
    assert_eq!(fenced, code(ResponseError::FencedInstanceId));
    assert_eq!(harness.heartbeat(&response.member_id, Some("i2"), generation), 0);
    assert_eq!(harness.replayed().checkpoint(), harness.shard.checkpoint());
}

#[test]
fn rejoining_static_leader_skips_assignment() {
    let mut harness = Harness::new();
    let (leader, _, generation) = stable_static_pair(&mut harness);
    let token = harness.join_static("", "i1");
    let response = harness.join_result(token);
    assert!(response.skip_assignment);
    assert_eq!(response.leader, response.member_id);
    assert_eq!(response.members.len(), 2);

    let request = Harness::join_request("", Some("i1"), &[("range", &subscription(&["t"]))]);
    let old_client = harness.send_join(8, &request);
    let response = harness.join_result(old_client);
    assert_eq!(response.generation_id, generation);
    assert_ne!(
        response.leader, response.member_id,
        "an old client must not compute a new assignment"
    );
    assert_ne!(response.leader.as_str(), leader);
    assert!(response.members.is_empty());
}

#[test]
fn failed_append_restores_old_static_member_id() {
    let mut harness = Harness::new();
    let (_, follower, generation) = stable_static_pair(&mut harness);
    harness.commits_appends = false;
    let token = harness.join_static("", "i2");
    harness.fail(ResponseError::NotEnoughReplicas);
    assert_eq!(
        harness.join_result(token).error_code,
        code(ResponseError::CoordinatorNotAvailable)
    );
    assert_eq!(harness.heartbeat(&follower, Some("i2"), generation), 0);
    assert_eq!(harness.state(), "Stable");
}

#[test]
fn static_member_protocol_change_triggers_rebalance() {
    let mut harness = Harness::new();
    let both: &[(&str, &[u8])] = &[("range", b""), ("sticky", b"")];
    let leader_join = harness.send_join(9, &Harness::join_request("", Some("i1"), both));
    let follower_join = harness.send_join(9, &Harness::join_request("", Some("i2"), both));
    harness.advance(6_000);
    let leader = harness.join_result(leader_join).member_id.to_string();
    assert!(harness.has_response(follower_join));
    harness.send_sync(&leader, 1, &[]);
    assert_eq!(harness.state(), "Stable");
    harness.send_join(9, &Harness::join_request("", Some("i2"), &[("sticky", b"")]));
    assert_eq!(harness.state(), "PreparingRebalance");
}

#[test]
fn static_rejoin_fences_pending_requests_of_old_member_id() {
    let mut harness = Harness::new();
    let waiting = harness.join_static("", "i1");
    let again = harness.join_static("", "i1");
    assert_eq!(
        harness.join_result(waiting).error_code,
        code(ResponseError::FencedInstanceId)
    );
    harness.advance(6_000);
    assert_eq!(harness.join_result(again).error_code, 0);
}

#[test]
fn static_rejoin_in_sync_phase_triggers_rebalance() {
    let mut harness = Harness::new();
    let leader_join = harness.join_static("", "i1");
    let follower_join = harness.join_static("", "i2");
    harness.advance(6_000);
    let leader = harness.join_result(leader_join).member_id.to_string();
    let follower = harness.join_result(follower_join).member_id.to_string();
    let waiting = harness.send_sync(&follower, 1, &[]);
    harness.join_static("", "i2");
    assert_eq!(
        harness.sync_result(waiting).error_code,
        code(ResponseError::FencedInstanceId)
    );
    assert_eq!(harness.state(), "PreparingRebalance");
    assert_eq!(
        harness.heartbeat(&leader, Some("i1"), 1),
        code(ResponseError::RebalanceInProgress)
    );
}

#[test]
fn static_member_leaves_by_instance_id() {
    let mut harness = Harness::new();
    let (leader, follower, _) = stable_static_pair(&mut harness);
    let left = harness.leave(&[("", Some("i1")), ("", Some("i9")), (&leader, Some("i2"))]);
    let unknown = code(ResponseError::UnknownMemberId);
    assert_eq!(
        harness.leave_errors(left),
        [0, unknown, code(ResponseError::FencedInstanceId)]
    );
    let token = harness.join_static(&follower, "i2");
    assert_eq!(harness.join_result(token).leader.as_str(), follower);
}

#[test]
fn static_member_that_misses_rebalance_stays_until_session_timeout() {
    let mut harness = Harness::new();
    let (leader, follower, generation) = stable_static_pair(&mut harness);
    let token = harness.join_static(&leader, "i1");
    for _ in 0..REBALANCE_MS / 5_000 {
        assert!(!harness.has_response(token));
        harness.heartbeat(&follower, Some("i2"), generation);
        harness.advance(5_000);
    }
    let response = harness.join_result(token);
    assert_eq!(response.members.len(), 2, "the static member stays without rejoining");
    harness.send_sync(&leader, generation + 1, &[]);
    harness.advance(SESSION_MS as u64 - 5_000);
    harness.heartbeat(&leader, Some("i1"), generation + 1);
    harness.advance(5_000);
    assert_eq!(harness.state(), "PreparingRebalance");
}

#[test]
fn rebalance_with_only_absent_static_members_does_not_busy_loop() {
    let mut harness = Harness::new();
    let request = Harness::join_request("", Some("i1"), &[("range", b"")]).with_rebalance_timeout_ms(0);
    let token = harness.send_join(9, &request);
    harness.advance(6_000);
    let member = harness.join_result(token).member_id.to_string();
    harness.send_sync(&member, 1, &[]);
    // A dynamic member joins and then expires; the static member never rejoins.
    harness.join_new_member();
    harness.advance(10 * SESSION_MS as u64);
    assert_eq!(harness.state(), "Empty");
}
