use kafka_protocol::ResponseError;
use node::metadata::image::ResourceType;

use super::rig::{Rig, assignment, describe, heartbeat, heartbeat_owning, join_request};
use crate::group::records::{ConsumerValue, GroupRecordKey, Key, RecordKind, read_key};
use crate::group::tests::harness::{GROUP, Harness, code, subscription, text};
use crate::group::*;
use crate::machine::VerifiedProducer;

#[test]
fn unchanged_heartbeat_renews_session_without_writing() {
    let mut rig = Rig::new();
    let joined = rig.send(&join_request("a", &["t"]));
    assert_eq!(
        (joined.member_epoch, assignment(&joined)),
        (2, Some(rig.partitions(0..4)))
    );
    assert_eq!(
        joined.heartbeat_interval_ms, 500,
        "a new member gets the short interval"
    );
    let written = rig.harness.log.len();
    for _ in 0..3 {
        rig.harness.advance(44_999);
        let response = rig.send(&heartbeat("a", 2));
        assert_eq!(
            (
                response.error_code,
                assignment(&response),
                response.heartbeat_interval_ms
            ),
            (0, None, 5_000)
        );
    }
    assert_eq!(rig.harness.log.len(), written);
    rig.harness.advance(45_000);
    assert_eq!(
        rig.send(&heartbeat("a", 2)).error_code,
        code(ResponseError::UnknownMemberId)
    );
}

#[test]
fn group_timing_overrides_are_clamped_to_broker_bounds() {
    let mut rig = Rig::with(|config| config.consumer.timing.settling_heartbeat_interval_ms = i32::MAX);
    let topics = rig.topics.clone();
    topics.configure(ResourceType::Group, GROUP, "consumer.session.timeout.ms", "900000");
    topics.configure(ResourceType::Group, GROUP, "consumer.heartbeat.interval.ms", "7000");
    topics.configure(
        ResourceType::Broker,
        "",
        "group.consumer.assignment.interval.ms",
        "2000",
    );
    assert_eq!(rig.send(&join_request("a", &["t"])).heartbeat_interval_ms, 7_000);
    rig.harness.advance(1_999);
    assert_eq!(rig.send(&join_request("b", &["t"])).member_epoch, 2);
    rig.harness.advance(1);
    assert_eq!(rig.send(&heartbeat("b", 2)).member_epoch, 3);
    rig.harness.advance(57_999);
    assert_eq!(rig.members(), ["a", "b"]);
    rig.harness.advance(1);
    assert_eq!(rig.members(), ["b"]);
}

#[test]
fn heartbeat_response_waits_for_commit() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    rig.harness.commits_appends = false;
    let join = rig.submit(&join_request("b", &[]));
    let steady = rig.submit(&heartbeat("b", 2));
    assert_eq!((rig.response(join), rig.response(steady)), (None, None));
    rig.harness.advance(5_000);
    let late = rig.submit(&heartbeat("b", 2));
    for token in [join, steady, late] {
        assert_eq!(
            rig.response(token).unwrap().error_code,
            code(ResponseError::CoordinatorNotAvailable)
        );
    }
    rig.harness.commit();
    assert_eq!(rig.send(&heartbeat("b", 2)).error_code, 0);
}

#[test]
fn failed_append_rolls_back_dependent_appends() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    let (before, written) = (describe(&rig.harness.shard), rig.harness.log.len());
    rig.harness.advance(40_000);
    // The joining member would receive the partitions that the leaving one released.
    let tokens = [rig.submit(&heartbeat("a", -1)), rig.submit(&join_request("b", &["t"]))];
    let Some(Effect::Append { id, .. }) = rig.harness.shard.poll_effect() else {
        panic!("a leave appends records");
    };
    let now = rig.harness.now;
    rig.harness
        .shard
        .appended(id, Err(ResponseError::NotEnoughReplicas), now);
    for token in tokens {
        assert_eq!(
            rig.response(token).unwrap().error_code,
            code(ResponseError::CoordinatorNotAvailable)
        );
    }
    assert_eq!((describe(&rig.harness.shard), rig.harness.log.len()), (before, written));
}

#[test]
fn rollback_does_not_extend_member_sessions() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    rig.harness.advance(44_000);
    rig.harness.commits_appends = false;
    let refused = rig.submit(&join_request("b", &["t"]));
    assert_eq!(rig.response(refused), None);
    rig.harness.fail(ResponseError::MessageTooLarge);
    rig.harness.advance(1_000);
    assert_eq!(rig.members(), [""; 0]);
}

#[test]
fn revocation_timeout_applies_after_restart() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    rig.send(&join_request("b", &["t"]));
    assert_eq!(assignment(&rig.send(&heartbeat("a", 2))), Some(rig.partitions(0..2)));
    let before = describe(&rig.harness.shard);
    rig.restart();
    assert_eq!(describe(&rig.harness.shard), before);
    rig.harness.advance(14_999);
    assert_eq!(rig.send(&heartbeat_owning("a", 2, &rig.partitions(0..4))).error_code, 0);
    assert_eq!(assignment(&rig.send(&heartbeat("b", 3))), None);
    rig.harness.advance(1);
    assert_eq!(assignment(&rig.send(&heartbeat("b", 3))), Some(rig.partitions(0..4)));
}

#[test]
fn partition_moves_only_after_its_owner_reports_the_revocation() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    assert_eq!(assignment(&rig.send(&join_request("b", &["t"]))), Some(Vec::new()));
    for request in [
        heartbeat("a", 2),
        heartbeat("a", 2),
        heartbeat_owning("a", 2, &rig.partitions(0..4)),
    ] {
        assert_eq!(rig.send(&request).member_epoch, 2);
        assert_eq!(assignment(&rig.send(&heartbeat("b", 3))), None);
    }
    rig.send(&heartbeat_owning("a", 2, &rig.partitions(0..2)));
    assert_eq!(assignment(&rig.send(&heartbeat("b", 3))), Some(rig.partitions(2..4)));
}

#[test]
fn commit_with_old_epoch_requires_partitions_owned_since_that_epoch() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    rig.topics.grow("t", 1);
    assert_eq!(rig.send(&heartbeat("a", 2)).member_epoch, 3);
    for (partition, error) in [(0, 0), (4, code(ResponseError::StaleMemberEpoch))] {
        let mut request = Harness::commit_request("a", 2, &[("t", partition, 1)]);
        request.topics[0].topic_id = rig.topic;
        let token = rig.harness.send_commit(&request);
        assert_eq!(rig.harness.commit_error(token), error);
    }
}

#[test]
fn member_is_restored_from_checkpoint_and_expires() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    let Harness { shard, now, .. } = &mut rig.harness;
    let (before, checkpoint) = (describe(shard), shard.checkpoint());
    shard.unload(*now);
    shard.restore(&checkpoint).unwrap();
    shard.load_finished(*now);
    assert_eq!(describe(shard), before);
    rig.harness.advance(45_000);
    assert_eq!(rig.members(), [""; 0]);
}

#[test]
fn regex_subscription_refreshes_at_most_every_ten_seconds() {
    let mut rig = Rig::new();
    let joined = rig.send(&join_request("a", &[]).with_subscribed_topic_regex(Some(text("t.*"))));
    assert_eq!((joined.member_epoch, assignment(&joined)), (1, Some(Vec::new())));
    assert!(rig.run_regex_lookup());
    assert_eq!(assignment(&rig.send(&heartbeat("a", 1))), Some(rig.partitions(0..4)));
    let new = rig.topics.grow("two", 1);
    rig.topics.grow("not", 1);
    rig.harness.advance(10_000);
    assert!(!rig.run_regex_lookup());
    rig.harness.advance(1);
    assert!(rig.run_regex_lookup());
    assert_eq!(
        assignment(&rig.send(&heartbeat("a", 2))),
        Some([rig.partitions(0..4), vec![(new, 0)]].concat())
    );
    rig.harness.advance(20_000);
    assert!(!rig.run_regex_lookup(), "nothing has changed");
}

#[test]
fn unsubscribed_offsets_expire_then_empty_group_is_deleted() {
    let mut rig = Rig::with(|config| {
        config.offsets_retention_ms = 10_000;
        config.offsets_retention_check_interval_ms = 10_000;
    });
    rig.send(&join_request("a", &["t"]));
    for topic in ["t", "unread"] {
        rig.harness.commit_offset("a", 2, topic, 7);
    }
    rig.harness.advance(10_000);
    assert_eq!((rig.harness.offset_of("t"), rig.harness.offset_of("unread")), (7, -1));
    rig.send(&heartbeat("a", -1));
    rig.harness.advance(10_000);
    assert_eq!(rig.harness.shard.group_count(), 0);
    rig.restart();
    assert_eq!(rig.harness.shard.group_count(), 0, "every record has its tombstone");
}

#[test]
fn txn_offset_commit_checks_membership_only_if_it_names_a_member() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    let mut commit = |member: &str, epoch| {
        let (token, now) = (rig.harness.token(), rig.harness.now);
        let request = Harness::commit_request(member, epoch, &[("t", 0, 1)]);
        let producer = VerifiedProducer {
            id: 1,
            epoch: 0,
            admitted: Default::default(),
        };
        rig.harness.shard.offset_commit_in(producer, token, 5, &request, now);
        match rig.harness.shard.poll_effect() {
            Some(Effect::Respond {
                response: Response::OffsetCommit(response),
                ..
            }) => response.topics[0].partitions[0].error_code,
            Some(Effect::AppendInTransaction { .. }) => 0,
            other => panic!("a commit leads to {other:?}"),
        }
    };
    assert_eq!([commit("", -1), commit("a", 2)], [0, 0]);
    assert_eq!(commit("a", 3), code(ResponseError::IllegalGeneration));
    assert_eq!(commit("b", 2), code(ResponseError::UnknownMemberId));
}

#[test]
fn oversized_subscription_error_names_the_limit() {
    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(4_000, 10_000));
    let response = rig.send(&join_request("a", &["t"; 100]));
    assert_eq!(response.error_code, code(ResponseError::PolicyViolation));
    assert!(
        response
            .error_message
            .unwrap()
            .contains("weir.max.member.metadata.bytes")
    );
}

#[test]
fn rejects_joins_beyond_member_memory_limit() {
    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(4_000, 10_000));
    let refused = code(ResponseError::PolicyViolation);
    assert_eq!(
        rig.send(&join_request("large", &[&"x".repeat(4_000)])).error_code,
        refused
    );
    assert_eq!(rig.harness.shard.group_count(), 0);
    let codes: Vec<i16> = (0..20)
        .map(|id| rig.send(&join_request(&id.to_string(), &["t"])).error_code)
        .collect();
    assert_eq!((codes[0], codes[19]), (0, refused));
    assert!(rig.config.member_memory.used() <= 10_000);
    assert_eq!(
        rig.send(&join_request("0", &["t"])).error_code,
        0,
        "an existing member is accepted"
    );
    rig.harness.advance(45_000);
    assert_eq!(rig.config.member_memory.used(), 0);
}

#[test]
fn assignment_is_deferred_if_it_exceeds_memory_limit() {
    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(4_000, 10_000));
    rig.send(&join_request("a", &["t"]));
    rig.topics.grow("t", 100);
    assert_eq!(rig.send(&heartbeat("a", 2)).member_epoch, 2);
    assert_eq!(describe(&rig.harness.shard).group_state.as_str(), "Assigning");
    assert!(rig.config.member_memory.used() <= 10_000);
}

#[test]
fn switching_to_unmatched_regex_reassigns_partitions() {
    let mut rig = Rig::new();
    let matching = |member, regex| join_request(member, &[]).with_subscribed_topic_regex(Some(text(regex)));
    rig.send(&matching("a", "t"));
    rig.run_regex_lookup();
    rig.send(&matching("b", "t"));
    rig.send(&matching("a", "none"));
    rig.harness.advance(10_001);
    assert!(rig.run_regex_lookup());
    assert_eq!(assignment(&rig.send(&matching("b", "t"))), Some(rig.partitions(0..4)));
}

/// Joins and syncs a static classic member in a consumer group. Returns its id and generation.
fn classic_member(rig: &mut Rig, member: &str, instance: &str) -> (String, i32) {
    let token = rig.harness.join_static(member, instance);
    let joined = rig.harness.join_result(token);
    rig.harness.send_sync(&joined.member_id, joined.generation_id, &[]);
    (joined.member_id.to_string(), joined.generation_id)
}

#[test]
fn downgrade_then_upgrade_does_not_reassign_owned_partitions() {
    let mut rig = Rig::new();
    rig.send(&join_request("idle", &[]));
    classic_member(&mut rig, "", "old");
    // Half of the classic member's partitions leave its target assignment, without it knowing yet.
    rig.send(&join_request("a", &["t"]));
    rig.send(&heartbeat("a", -1));
    rig.send(&heartbeat("idle", -1));
    assert_eq!(rig.harness.state(), "PreparingRebalance");
    assert_eq!(assignment(&rig.send(&join_request("b", &["t"]))), Some(Vec::new()));
}

#[test]
fn upgrade_during_rebalance_keeps_cooperative_members_partitions() {
    let mut rig = Rig::new();
    // Version 1, with all four partitions of `t` as owned.
    let mut metadata = subscription(&["t"]);
    metadata[1] = 1;
    metadata.extend([0, 0, 0, 1, 0, 1, b't']);
    metadata.extend([4_i32, 0, 1, 2, 3].map(i32::to_be_bytes).concat());
    rig.harness.send_join(
        3,
        &Harness::join_request("", None, &[("cooperative-sticky", &metadata)]),
    );
    assert_ne!(rig.harness.state(), "Stable");
    let joined = rig.send(&join_request("new", &["t"]));
    assert_eq!((joined.error_code, assignment(&joined)), (0, Some(Vec::new())));
}

#[test]
fn upgrade_preserves_pending_rebalance() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]));
    let (old, generation) = classic_member(&mut rig, "", "old");
    rig.send(&heartbeat("a", -1));
    // This member subscribes to nothing, so it does not itself require a new assignment.
    rig.send(&join_request("idle", &[]));
    assert_eq!(
        rig.harness.heartbeat(&old, Some("old"), generation),
        code(ResponseError::RebalanceInProgress)
    );
}

#[test]
fn classic_members_get_departed_members_partitions_without_downgrade() {
    let mut rig = Rig::with(|config| config.consumer.may_downgrade = false);
    rig.send(&join_request("a", &["t"]));
    let (old, generation) = classic_member(&mut rig, "", "old");
    rig.send(&heartbeat("a", -1));
    assert_eq!(
        rig.harness.heartbeat(&old, Some("old"), generation),
        code(ResponseError::RebalanceInProgress)
    );
    classic_member(&mut rig, &old, "old");
    let assignment = &describe(&rig.harness.shard).members[0].assignment;
    assert_eq!(assignment.topic_partitions[0].partitions, [0, 1, 2, 3]);
}

#[test]
fn large_group_writes_few_records_per_member() {
    let mut rig = Rig::with(|config| config.consumer.timing.assignment_interval.default_ms = 1_000);
    rig.topics.grow("t", 9_996);
    let mut members: Vec<_> = (0..1_000).map(|number| (number.to_string(), 0, Vec::new())).collect();
    for _ in 0..4 {
        for (id, epoch, owned) in &mut members {
            let response = rig.send(&if *epoch == 0 {
                join_request(id, &["t"])
            } else {
                heartbeat_owning(id, *epoch, owned)
            });
            *epoch = response.member_epoch;
            *owned = assignment(&response).unwrap_or(owned.clone());
        }
        rig.harness.advance(1_000);
    }
    assert!(members.iter().all(|(_, _, owned)| owned.len() == 10));
    assert!(rig.harness.log.len() < 9_000, "{} records", rig.harness.log.len());
}

#[test]
fn migration_policy_controls_upgrade_and_downgrade() {
    for (may_upgrade, may_downgrade) in [(false, true), (true, false), (true, true)] {
        let mut rig = Rig::with(|config| {
            (config.consumer.may_upgrade, config.consumer.may_downgrade) = (may_upgrade, may_downgrade);
        });
        let request = Harness::join_request("", Some("old"), &[("range", &subscription(&["t"]))]);
        rig.harness.send_join(9, &request);
        let expected = if may_upgrade {
            0
        } else {
            code(ResponseError::GroupIdNotFound)
        };
        assert_eq!(rig.send(&join_request("new", &["t"])).error_code, expected);
        rig.send(&heartbeat("new", -1));
        rig.restart();
        let listed = rig.harness.shard.list_groups(&[], &[]);
        let listed: Vec<_> = listed
            .iter()
            .map(|it| (it.group_type.as_str(), it.group_state.as_str()))
            .collect();
        match (may_upgrade, may_downgrade) {
            (false, _) => assert_eq!(listed, []),
            (true, false) => assert_eq!(listed, [("consumer", "Assigning")]),
            (true, true) => assert_eq!(listed, [("classic", "PreparingRebalance")]),
        }
    }
}

#[test]
fn rejects_truncated_records() {
    let mut rig = Rig::new();
    rig.send(&join_request("a", &["t"]).with_subscribed_topic_regex(Some(text("t"))));
    rig.run_regex_lookup();
    rig.harness.join_static("", "old");
    rig.send(&heartbeat("a", 2));
    let mut kinds = std::collections::BTreeSet::new();
    for (key, value) in &rig.harness.log {
        let (
            Ok(Some(Key::Record {
                part: GroupRecordKey::Consumer(part),
                ..
            })),
            Some(value),
        ) = (read_key(key), value)
        else {
            panic!("{key:?} is not a consumer group record");
        };
        kinds.insert(key[1]);
        assert!((0..key.len()).all(|end| read_key(&key[..end]).is_err()));
        assert!(ConsumerValue::decode(&part, value).is_ok());
        // The trailing tagged fields of these records are not read.
        let needed = value.len()
            - usize::from(matches!(
                part,
                RecordKind::Regex(_) | RecordKind::Target(_) | RecordKind::Current(_)
            ));
        assert!((0..needed).all(|end| ConsumerValue::decode(&part, &value[..end]).is_err()));
    }
    assert_eq!(Vec::from_iter(kinds), [3, 5, 6, 7, 8, 16]);
}

#[test]
fn static_member_that_joins_again_with_its_own_id_keeps_its_partitions() {
    let mut rig = Rig::new();
    let join = |member| join_request(member, &["t"]).with_instance_id(Some(text("i")));
    let first = rig.send(&join("a"));
    let again = rig.send(&join("a"));
    assert_eq!(
        (again.error_code, again.member_epoch, assignment(&again)),
        (0, first.member_epoch, Some(rig.partitions(0..4)))
    );
    assert_eq!(
        rig.send(&join("b")).error_code,
        code(ResponseError::UnreleasedInstanceId)
    );
}

#[test]
fn oversized_commit_fails_with_invalid_commit_offset_size() {
    let mut rig = Rig::new();
    rig.harness.commits_appends = false;
    let token = rig.harness.commit_offset("", -1, "t", 1);
    rig.harness.fail(ResponseError::MessageTooLarge);
    assert_eq!(
        rig.harness.commit_error(token),
        code(ResponseError::InvalidCommitOffsetSize)
    );
}
