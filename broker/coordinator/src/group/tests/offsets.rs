//! Committing, fetching, expiring and deleting offsets.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest};
use uuid::Uuid;

use super::harness::{GROUP, Harness, code, text, topic_name};
use super::*;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

#[test]
fn offset_is_visible_and_acknowledged_only_after_log_commit() {
    let mut harness = Harness::new();
    harness.commits_appends = false;
    let token = harness.commit_offset("", -1, "t", 7);
    assert!(!harness.has_response(token));
    assert_eq!(harness.offset_of("t"), -1);
    harness.commit();
    assert_eq!(harness.commit_error(token), 0);
    assert_eq!(harness.offset_of("t"), 7);
    assert_eq!(harness.state(), "Empty", "a simple group");
}

#[test]
fn memory_limit_rejects_new_offsets_but_allows_updates() {
    let mut harness = Harness::with_config(GroupConfig {
        offset_memory: OffsetMemory::new(700),
        ..GroupConfig::default()
    });
    let mut commit = |topic: &str, offset: i64| {
        let token = harness.commit_offset("", -1, topic, offset);
        harness.commit_error(token)
    };
    assert_eq!((commit("a", 1), commit("b", 1)), (0, 0));
    assert_eq!(commit("c", 1), code(ResponseError::PolicyViolation));
    assert_eq!((commit("a", 2), commit("b", 2)), (0, 0));
    assert_eq!((harness.offset_of("a"), harness.offset_of("c")), (2, -1));
}

#[test]
fn later_commit_in_log_wins_despite_result_order() {
    let mut harness = Harness::new();
    harness.commits_appends = false;
    let first = harness.commit_offset("", -1, "t", 1);
    let second = harness.commit_offset("", -1, "t", 2);
    let [(first_id, _), (second_id, _)] = &harness.appends[..] else {
        panic!("two appends")
    };
    let (first_id, second_id) = (*first_id, *second_id);
    harness.shard.appended(second_id, Ok(1), harness.now);
    harness.run();
    assert_eq!(harness.offset_of("t"), -1, "the first one is still open");
    harness.shard.appended(first_id, Ok(0), harness.now);
    harness.run();
    assert_eq!((harness.commit_error(first), harness.commit_error(second)), (0, 0));
    assert_eq!(harness.offset_of("t"), 2);
    assert_eq!(harness.shard.applied_offset(), 2);
}

#[test]
fn failed_commit_leaves_no_state() {
    let mut harness = Harness::new();
    harness.commits_appends = false;
    let token = harness.commit_offset("", -1, "t", 7);
    harness.fail(ResponseError::NotEnoughReplicas);
    assert_eq!(
        harness.commit_error(token),
        code(ResponseError::CoordinatorNotAvailable)
    );
    assert_eq!(harness.state(), "Dead");
    assert_eq!(harness.shard.metrics().failed_appends_total, 1);
}

#[test]
fn timed_out_commit_returns_error_but_applies_if_committed() {
    let mut harness = Harness::new();
    harness.commits_appends = false;
    let token = harness.commit_offset("", -1, "t", 7);
    harness.advance(5_000);
    assert_eq!(
        harness.commit_error(token),
        code(ResponseError::CoordinatorNotAvailable)
    );
    let stable = harness.send_fetch(Some("t"), true);
    assert_eq!(
        harness.fetch_result(stable),
        Err(code(ResponseError::NotCoordinator)),
        "the commit's outcome is unknown"
    );
    harness.commit();
    assert_eq!(harness.offset_of("t"), 7);
}

#[test]
fn require_stable_fetch_waits_for_pending_commits() {
    let mut harness = Harness::new();
    harness.commits_appends = false;
    harness.commit_offset("", -1, "t", 7);
    let stable = harness.send_fetch(Some("t"), true);
    let plain = harness.send_fetch(Some("t"), false);
    assert!(!harness.has_response(stable));
    assert_eq!(harness.fetch_result(plain), Ok(vec![("t".into(), -1)]));
    harness.commit();
    assert_eq!(harness.fetch_result(stable), Ok(vec![("t".into(), 7)]));
}

#[test]
fn fetch_without_topics_returns_all_offsets() {
    let mut harness = Harness::new();
    let all = harness.send_fetch(None, false);
    assert_eq!(harness.fetch_result(all), Ok(vec![]), "a missing group is not an error");
    harness.send_commit(&Harness::commit_request("", -1, &[("b", 0, 2), ("a", 0, 1)]));
    let all = harness.send_fetch(None, false);
    assert_eq!(harness.fetch_result(all), Ok(vec![("a".into(), 1), ("b".into(), 2)]));
    assert_eq!(harness.shard.committed_offsets().count(), 2);
}

#[test]
fn commit_requires_membership_and_current_generation() {
    let mut harness = Harness::new();
    let (first, _, generation) = harness.stable_pair();
    let mut commit = |member: &str, generation| {
        let token = harness.commit_offset(member, generation, "t", 1);
        harness.commit_error(token)
    };
    assert_eq!(commit(&first, generation), 0);
    assert_eq!(commit(&first, generation + 1), code(ResponseError::IllegalGeneration));
    assert_eq!(commit("stranger", generation), code(ResponseError::UnknownMemberId));
    assert_eq!(commit("", -1), code(ResponseError::UnknownMemberId));
}

#[test]
fn commit_is_accepted_in_join_phase_and_rejected_in_sync_phase() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    harness.join(&first);
    assert_eq!(harness.state(), "PreparingRebalance");
    let token = harness.commit_offset(&second, generation, "t", 1);
    assert_eq!(harness.commit_error(token), 0);
    harness.join(&second);
    assert_eq!(harness.state(), "CompletingRebalance");
    let token = harness.commit_offset(&second, generation + 1, "t", 2);
    assert_eq!(harness.commit_error(token), code(ResponseError::RebalanceInProgress));
}

#[test]
fn commit_renews_session() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    for _ in 0..3 {
        harness.advance(9_000);
        harness.commit_offset(&first, generation, "t", 1);
        harness.commit_offset(&second, generation, "t", 1);
    }
    assert_eq!(harness.state(), "Stable");
}

#[test]
fn commit_error_for_missing_group_depends_on_version() {
    let mut harness = Harness::new();
    let request = Harness::commit_request("m", 3, &[("t", 0, 1)]);
    for (version, error) in [
        (8, ResponseError::IllegalGeneration),
        (9, ResponseError::GroupIdNotFound),
    ] {
        let token = harness.token();
        harness.shard.offset_commit(token, version, &request, harness.now);
        harness.run();
        assert_eq!(harness.commit_error(token), code(error));
    }
}

#[test]
fn oversized_metadata_fails_only_its_partition() {
    let mut harness = Harness::new();
    let mut request = Harness::commit_request("", -1, &[("a", 0, 1), ("b", 0, 2)]);
    request.topics[0].partitions[0].committed_metadata = Some(text(&"x".repeat(4_097)));
    let token = harness.send_commit(&request);
    assert_eq!(harness.commit_error(token), code(ResponseError::OffsetMetadataTooLarge));
    assert_eq!((harness.offset_of("a"), harness.offset_of("b")), (-1, 2));
}

#[test]
fn fetch_ignores_offset_of_recreated_topic() {
    let mut harness = Harness::new();
    let mut request = Harness::commit_request("", -1, &[("t", 0, 5)]);
    request.topics[0].topic_id = Uuid::from_u128(1);
    harness.send_commit(&request);
    for (id, offset) in [(0, 5), (1, 5), (2, -1)] {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(topic_name("t"))
            .with_topic_id(Uuid::from_u128(id))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequestGroup::default()
            .with_group_id(text(GROUP).into())
            .with_topics(Some(vec![topic]));
        let token = harness.token();
        harness.shard.offset_fetch(token, &request, false, harness.now);
        harness.run();
        assert_eq!(harness.fetch_result(token), Ok(vec![("t".into(), offset)]));
    }
}

#[test]
fn simple_group_offsets_expire_from_commit_time() {
    let mut harness = Harness::new();
    harness.commit_offset("", -1, "old", 1);
    harness.advance(4 * DAY_MS);
    harness.commit_offset("", -1, "new", 1);
    harness.advance(4 * DAY_MS);
    assert_eq!((harness.offset_of("old"), harness.offset_of("new")), (-1, 1));
    harness.advance(4 * DAY_MS);
    assert_eq!(harness.state(), "Dead");
    assert_eq!(harness.shard.metrics().offset_expirations_total, 2);
    assert_eq!(harness.replayed().checkpoint(), harness.shard.checkpoint());
}

#[test]
fn offsets_expire_only_if_cluster_agrees_on_clock() {
    let mut harness = Harness::new();
    harness.commit_offset("", -1, "old", 1);
    for (is_agreed, offset) in [(false, 1), (true, -1)] {
        crate::machine::Machine::set_time_agreed(&mut harness.shard, is_agreed);
        harness.advance(8 * DAY_MS);
        assert_eq!(harness.offset_of("old"), offset);
    }
}

#[test]
fn retention_starts_when_group_becomes_empty() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    harness.commit_offset(&first, generation, "t", 1);
    harness.leave(&[(&first, None), (&second, None)]);
    harness.advance(6 * DAY_MS);
    assert_eq!(harness.offset_of("t"), 1);
    harness.advance(2 * DAY_MS);
    assert_eq!((harness.offset_of("t"), harness.state()), (-1, "Dead".into()));
}

#[test]
fn temporary_clock_jump_expires_no_offsets() {
    let mut harness = Harness::new();
    harness.commit_offset("", -1, "t", 1);
    harness.advance(DAY_MS);
    harness.now.wall_ms += 30 * DAY_MS as i64;
    // The next expiry check runs while the clock is wrong.
    harness.advance(700_000);
    harness.now.wall_ms -= 30 * DAY_MS as i64;
    harness.advance(DAY_MS);
    assert_eq!(harness.offset_of("t"), 1);
    // A clock that is set back and then corrected expires nothing either, whether the broker is running or stopped.
    for is_stopped in [false, true] {
        harness.now.wall_ms -= 300 * DAY_MS as i64;
        harness.advance(DAY_MS);
        if is_stopped {
            harness.stop();
        }
        harness.now.wall_ms += 300 * DAY_MS as i64;
        if is_stopped {
            harness.start();
        }
        harness.advance(DAY_MS);
        assert_eq!(harness.offset_of("t"), 1, "stopped: {is_stopped}");
    }
    // The offset may be retained longer, as if it was committed while the clock was ahead.
    harness.advance((30 + 7) * DAY_MS);
    assert_eq!(harness.offset_of("t"), -1);
}

#[test]
fn restart_after_clock_jump_expires_no_offsets() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    harness.commit_offset(&first, generation, "t", 1);
    harness.leave(&[(&first, None), (&second, None)]);
    for _ in 0..2 {
        harness.now.wall_ms += 300 * DAY_MS as i64;
        harness.stop();
        harness.start();
        harness.advance(DAY_MS);
        assert_eq!(harness.offset_of("t"), 1);
    }
    assert!(
        !harness.shard.take_new_times(harness.now),
        "the clock has not jumped again"
    );
    harness.advance(6 * DAY_MS);
    assert_eq!(harness.offset_of("t"), -1);
}

#[test]
fn stable_group_expires_only_unsubscribed_offsets() {
    let mut harness = Harness::new();
    let (first, second, generation) = harness.stable_pair();
    harness.send_commit(&Harness::commit_request(
        &first,
        generation,
        &[("t", 0, 1), ("left", 0, 1)],
    ));
    for _ in 0..(8 * DAY_MS / 9_000) {
        harness.heartbeat(&first, None, generation);
        harness.heartbeat(&second, None, generation);
        harness.advance(9_000);
        harness.responses.clear();
    }
    assert_eq!(harness.state(), "Stable");
    assert_eq!((harness.offset_of("t"), harness.offset_of("left")), (1, -1));
}

#[test]
fn per_commit_retention_overrides_default() {
    let mut harness = Harness::new();
    let request: OffsetCommitRequest =
        Harness::commit_request("", -1, &[("t", 0, 1)]).with_retention_time_ms(DAY_MS as i64);
    harness.send_commit(&request);
    assert_eq!(harness.replayed().checkpoint(), harness.shard.checkpoint());
    harness.restart();
    harness.advance(DAY_MS - 600_000);
    assert_eq!(harness.offset_of("t"), 1);
    harness.advance(DAY_MS);
    assert_eq!(harness.offset_of("t"), -1);
}

#[test]
fn expiry_skips_group_with_pending_commit() {
    let mut harness = Harness::with_config(GroupConfig {
        offset_commit_timeout_ms: DAY_MS,
        ..GroupConfig::default()
    });
    harness.commit_offset("", -1, "t", 1);
    harness.advance(7 * DAY_MS - 1_000_000);
    harness.commits_appends = false;
    harness.commit_offset("", -1, "t", 2);
    harness.advance(2_000_000);
    assert_eq!(harness.appends.len(), 1, "no tombstones follow the commit");
    harness.commit();
    assert_eq!(harness.offset_of("t"), 2);
}

fn delete_request(topic: &str) -> OffsetDeleteRequest {
    let partition = OffsetDeleteRequestPartition::default().with_partition_index(0);
    let topic = OffsetDeleteRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    OffsetDeleteRequest::default()
        .with_group_id(text(GROUP).into())
        .with_topics(vec![topic])
}

#[test]
fn group_ids_count_against_offset_memory() {
    let mut harness = Harness::with_config(GroupConfig {
        offset_memory: OffsetMemory::new(100_000),
        ..GroupConfig::default()
    });
    let long = |number: usize| format!("{number}{}", "x".repeat(30_000));
    let commit_to = |harness: &mut Harness, group: &str| {
        let request = Harness::commit_request("", -1, &[("t", 0, 1)]).with_group_id(text(group).into());
        let token = harness.send_commit(&request);
        harness.commit_error(token)
    };
    assert_eq!(commit_to(&mut harness, &long(1)), 0);
    let refused = code(ResponseError::PolicyViolation);
    assert_eq!(commit_to(&mut harness, &long(2)), refused);
    // A short group id still fits, and existing groups can still commit.
    assert_eq!(commit_to(&mut harness, "short"), 0);
    assert_eq!(commit_to(&mut harness, &long(1)), 0);
}

#[test]
fn offset_delete_rejects_subscribed_topics() {
    let mut harness = Harness::new();
    let (first, _, generation) = harness.stable_pair();
    harness.send_commit(&Harness::commit_request(
        &first,
        generation,
        &[("t", 0, 1), ("left", 0, 1)],
    ));
    for (topic, error, offset) in [("t", code(ResponseError::GroupSubscribedToTopic), 1), ("left", 0, -1)] {
        let token = harness.token();
        harness.shard.offset_delete(token, &delete_request(topic), harness.now);
        harness.run();
        let Some(Response::OffsetDelete(response)) = harness.responses.get(&token) else {
            panic!("no answer")
        };
        assert_eq!(response.topics[0].partitions[0].error_code, error);
        assert_eq!(harness.offset_of(topic), offset);
    }
}

#[test]
fn topic_deletion_removes_committed_and_pending_offsets() {
    let mut harness = Harness::new();
    harness.send_commit(&Harness::commit_request(
        "",
        -1,
        &[("t", 0, 1), ("t", 1, 1), ("u", 0, 1)],
    ));
    harness.commits_appends = false;
    let token = harness.send_commit(&Harness::commit_request("", -1, &[("t", 2, 1)]));
    harness.shard.topic_deleted("t", harness.now);
    harness.run();
    harness.commit();
    assert_eq!(harness.commit_error(token), 0);
    harness.commit();
    let left: Vec<_> = harness
        .shard
        .committed_offsets()
        .map(|(_, topic, ..)| topic.to_owned())
        .collect();
    assert_eq!(left, ["u"]);
    assert_eq!(harness.shard.metrics().offsets, 1);
    assert_eq!(harness.replayed().checkpoint(), harness.shard.checkpoint());
}

#[test]
fn topic_deletion_keeps_committed_and_pending_offsets_of_its_successor() {
    let (old, new) = (Uuid::from_u128(1), Uuid::from_u128(2));
    for (committed, pending, expected) in [(old, old, -1), (old, new, 6), (new, new, 6), (new, old, -1)] {
        let mut harness = Harness::new();
        for (topic_id, offset) in [(committed, 5), (pending, 6)] {
            let mut request = Harness::commit_request("", -1, &[("t", 0, offset)]);
            request.topics[0].topic_id = topic_id;
            harness.send_commit(&request);
            harness.commits_appends = false;
        }
        harness.shard.runtime.is_deleted = Box::new(move |id| id == old);
        harness.shard.remove_offsets(|_, id| id == old, harness.now);
        harness.run();
        assert_eq!(harness.offset_of("t"), if committed == old { -1 } else { 5 });
        while !harness.appends.is_empty() {
            harness.commit();
        }
        assert_eq!(harness.offset_of("t"), expected);
        assert_eq!(harness.replayed().checkpoint(), harness.shard.checkpoint());
    }
}
