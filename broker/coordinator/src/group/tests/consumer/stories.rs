use kafka_protocol::ResponseError;
use node::metadata::image::ResourceType;

use super::rig::{Rig, beat, describe, joining, owning, told};
use crate::group::records::{ConsumerValue, Key, Part, read_key};
use crate::group::tests::harness::{GROUP, Harness, code, subscription, text};
use crate::group::*;
use crate::machine::VerifiedProducer;

#[test]
fn a_steady_heartbeat_writes_nothing_and_keeps_the_session() {
    let mut rig = Rig::new();
    let joined = rig.send(&joining("a", &["t"]));
    assert_eq!((joined.member_epoch, told(&joined)), (2, Some(rig.partitions(0..4))));
    assert_eq!(joined.heartbeat_interval_ms, 500, "others may be joining beside it");
    let written = rig.harness.log.len();
    for _ in 0..3 {
        rig.harness.pass(44_999);
        let answer = rig.send(&beat("a", 2));
        assert_eq!(
            (answer.error_code, told(&answer), answer.heartbeat_interval_ms),
            (0, None, 5_000)
        );
    }
    assert_eq!(rig.harness.log.len(), written);
    rig.harness.pass(45_000);
    assert_eq!(rig.send(&beat("a", 2)).error_code, code(ResponseError::UnknownMemberId));
}

#[test]
fn a_group_sets_its_own_times_within_the_brokers_bounds() {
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
    assert_eq!(rig.send(&joining("a", &["t"])).heartbeat_interval_ms, 7_000);
    rig.harness.pass(1_999);
    assert_eq!(rig.send(&joining("b", &["t"])).member_epoch, 2);
    rig.harness.pass(1);
    assert_eq!(rig.send(&beat("b", 2)).member_epoch, 3);
    rig.harness.pass(57_999);
    assert_eq!(rig.members(), ["a", "b"]);
    rig.harness.pass(1);
    assert_eq!(rig.members(), ["b"]);
}

#[test]
fn no_member_hears_of_a_change_before_it_is_committed() {
    let mut rig = Rig::new();
    rig.send(&joining("a", &["t"]));
    rig.harness.commits_at_once = false;
    let join = rig.post(&joining("b", &[]));
    let steady = rig.post(&beat("b", 2));
    assert_eq!((rig.answer(join), rig.answer(steady)), (None, None));
    rig.harness.pass(5_000);
    let late = rig.post(&beat("b", 2));
    for token in [join, steady, late] {
        assert_eq!(
            rig.answer(token).unwrap().error_code,
            code(ResponseError::CoordinatorNotAvailable)
        );
    }
    rig.harness.commit();
    assert_eq!(rig.send(&beat("b", 2)).error_code, 0);
}

#[test]
fn a_failed_append_takes_those_that_rest_on_it_along() {
    let mut rig = Rig::new();
    rig.send(&joining("a", &["t"]));
    let (before, written) = (describe(&rig.harness.shard), rig.harness.log.len());
    rig.harness.pass(40_000);
    // The second would get what the first has let go.
    let tokens = [rig.post(&beat("a", -1)), rig.post(&joining("b", &["t"]))];
    let Some(Effect::Append { id, .. }) = rig.harness.shard.poll_effect() else {
        panic!("leaving is written");
    };
    let now = rig.harness.now;
    rig.harness
        .shard
        .appended(id, Err(ResponseError::NotEnoughReplicas), now);
    for token in tokens {
        assert_eq!(
            rig.answer(token).unwrap().error_code,
            code(ResponseError::CoordinatorNotAvailable)
        );
    }
    assert_eq!((describe(&rig.harness.shard), rig.harness.log.len()), (before, written));
}

#[test]
fn the_failed_appends_of_others_keep_no_silent_member_in() {
    let mut rig = Rig::new();
    rig.send(&joining("a", &["t"]));
    rig.harness.pass(44_000);
    rig.harness.commits_at_once = false;
    let refused = rig.post(&joining("b", &["t"]));
    assert_eq!(rig.answer(refused), None);
    rig.harness.fail(ResponseError::MessageTooLarge);
    rig.harness.pass(1_000);
    assert_eq!(rig.members(), [""; 0]);
}

#[test]
fn after_a_restart_a_member_still_has_to_revoke_in_time() {
    let mut rig = Rig::new();
    rig.send(&joining("a", &["t"]));
    rig.send(&joining("b", &["t"]));
    assert_eq!(told(&rig.send(&beat("a", 2))), Some(rig.partitions(0..2)));
    let before = describe(&rig.harness.shard);
    rig.restart();
    assert_eq!(describe(&rig.harness.shard), before);
    rig.harness.pass(14_999);
    assert_eq!(rig.send(&owning("a", 2, &rig.partitions(0..4))).error_code, 0);
    assert_eq!(told(&rig.send(&beat("b", 3))), None);
    rig.harness.pass(1);
    assert_eq!(told(&rig.send(&beat("b", 3))), Some(rig.partitions(0..4)));
}

#[test]
fn a_regular_expression_follows_the_topics_every_ten_seconds() {
    let mut rig = Rig::new();
    let joined = rig.send(&joining("a", &[]).with_subscribed_topic_regex(Some(text("t.*"))));
    assert_eq!((joined.member_epoch, told(&joined)), (1, Some(Vec::new())));
    assert!(rig.look_up());
    assert_eq!(told(&rig.send(&beat("a", 1))), Some(rig.partitions(0..4)));
    let new = rig.topics.grow("two", 1);
    rig.topics.grow("not", 1);
    rig.harness.pass(10_000);
    assert!(!rig.look_up());
    rig.harness.pass(1);
    assert!(rig.look_up());
    assert_eq!(
        told(&rig.send(&beat("a", 2))),
        Some([rig.partitions(0..4), vec![(new, 0)]].concat())
    );
    rig.harness.pass(20_000);
    assert!(!rig.look_up(), "nothing has changed");
}

#[test]
fn offsets_of_topics_that_nobody_reads_expire_and_at_last_the_group() {
    let mut rig = Rig::with(|config| {
        config.offsets_retention_ms = 10_000;
        config.offsets_retention_check_interval_ms = 10_000;
    });
    rig.send(&joining("a", &["t"]));
    for topic in ["t", "unread"] {
        rig.harness.commit_offset("a", 2, topic, 7);
    }
    rig.harness.pass(10_000);
    assert_eq!((rig.harness.offset_of("t"), rig.harness.offset_of("unread")), (7, -1));
    rig.send(&beat("a", -1));
    rig.harness.pass(10_000);
    assert_eq!(rig.harness.shard.group_count(), 0);
    rig.restart();
    assert_eq!(rig.harness.shard.group_count(), 0, "every record has its tombstone");
}

#[test]
fn a_transaction_commits_for_nobody_or_for_a_member_of_its_epoch() {
    let mut rig = Rig::new();
    rig.send(&joining("a", &["t"]));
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
                response: Response::OffsetCommit(answer),
                ..
            }) => answer.topics[0].partitions[0].error_code,
            Some(Effect::AppendInTransaction { .. }) => 0,
            other => panic!("a commit leads to {other:?}"),
        }
    };
    assert_eq!([commit("", -1), commit("a", 2)], [0, 0]);
    assert_eq!(commit("a", 3), code(ResponseError::IllegalGeneration));
    assert_eq!(commit("b", 2), code(ResponseError::UnknownMemberId));
}

#[test]
fn a_member_with_too_many_topics_is_told_which_limit_it_has_met() {
    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(4_000, 10_000));
    let answer = rig.send(&joining("a", &["t"; 100]));
    assert_eq!(answer.error_code, code(ResponseError::PolicyViolation));
    assert!(answer.error_message.unwrap().contains("weir.max.member.metadata.bytes"));
}

#[test]
fn members_take_no_more_memory_than_there_is_for_them() {
    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(4_000, 10_000));
    let refused = code(ResponseError::PolicyViolation);
    assert_eq!(rig.send(&joining("large", &[&"x".repeat(4_000)])).error_code, refused);
    assert_eq!(rig.harness.shard.group_count(), 0);
    let codes: Vec<i16> = (0..20)
        .map(|id| rig.send(&joining(&id.to_string(), &["t"])).error_code)
        .collect();
    assert_eq!((codes[0], codes[19]), (0, refused));
    assert!(rig.config.member_memory.used() <= 10_000);
    assert_eq!(rig.send(&joining("0", &["t"])).error_code, 0, "who is in goes on");
    rig.harness.pass(45_000);
    assert_eq!(rig.config.member_memory.used(), 0);
}

#[test]
fn a_group_is_not_assigned_more_partitions_than_there_is_memory_for() {
    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(4_000, 10_000));
    rig.send(&joining("a", &["t"]));
    rig.topics.grow("t", 100);
    assert_eq!(rig.send(&beat("a", 2)).member_epoch, 2);
    assert_eq!(describe(&rig.harness.shard).group_state.as_str(), "Assigning");
    assert!(rig.config.member_memory.used() <= 10_000);
}

#[test]
fn partitions_go_to_others_when_their_member_turns_to_an_expression_without_topics() {
    let mut rig = Rig::new();
    let matching = |member, regex| joining(member, &[]).with_subscribed_topic_regex(Some(text(regex)));
    rig.send(&matching("a", "t"));
    rig.look_up();
    rig.send(&matching("b", "t"));
    rig.send(&matching("a", "none"));
    rig.harness.pass(10_001);
    assert!(rig.look_up());
    assert_eq!(told(&rig.send(&matching("b", "t"))), Some(rig.partitions(0..4)));
}

/// A static classic member joins a consumer group and syncs: its id and generation.
fn classic_member(rig: &mut Rig, member: &str, instance: &str) -> (String, i32) {
    let token = rig.harness.join_static(member, instance);
    let joined = rig.harness.joined(token);
    rig.harness.send_sync(&joined.member_id, joined.generation_id, &[]);
    (joined.member_id.to_string(), joined.generation_id)
}

#[test]
fn two_turns_in_a_row_give_nothing_away_that_is_still_read() {
    let mut rig = Rig::new();
    rig.send(&joining("idle", &[]));
    classic_member(&mut rig, "", "old");
    // Half of the classic member's partitions are no longer its target; it has not heard of that.
    rig.send(&joining("a", &["t"]));
    rig.send(&beat("a", -1));
    rig.send(&beat("idle", -1));
    assert_eq!(rig.harness.state(), "PreparingRebalance");
    assert_eq!(told(&rig.send(&joining("b", &["t"]))), Some(Vec::new()));
}

#[test]
fn an_upgrade_in_a_rebalance_gives_nothing_away_that_a_cooperative_member_reads() {
    let mut rig = Rig::new();
    // Version 1, with all four partitions of `t` as owned.
    let mut says = subscription(&["t"]);
    says[1] = 1;
    says.extend([0, 0, 0, 1, 0, 1, b't']);
    says.extend([4_i32, 0, 1, 2, 3].map(i32::to_be_bytes).concat());
    rig.harness
        .send_join(3, &Harness::join_request("", None, &[("cooperative-sticky", &says)]));
    assert_ne!(rig.harness.state(), "Stable");
    let joined = rig.send(&joining("new", &["t"]));
    assert_eq!((joined.error_code, told(&joined)), (0, Some(Vec::new())));
}

#[test]
fn an_upgrade_does_not_end_a_rebalance() {
    let mut rig = Rig::new();
    rig.send(&joining("a", &["t"]));
    let (old, generation) = classic_member(&mut rig, "", "old");
    rig.send(&beat("a", -1));
    // It brings no reason of its own for a new assignment.
    rig.send(&joining("idle", &[]));
    assert_eq!(
        rig.harness.heartbeat(&old, Some("old"), generation),
        code(ResponseError::RebalanceInProgress)
    );
}

#[test]
fn classic_members_alone_take_over_from_one_that_left() {
    let mut rig = Rig::with(|config| config.consumer.may_downgrade = false);
    rig.send(&joining("a", &["t"]));
    let (old, generation) = classic_member(&mut rig, "", "old");
    rig.send(&beat("a", -1));
    assert_eq!(
        rig.harness.heartbeat(&old, Some("old"), generation),
        code(ResponseError::RebalanceInProgress)
    );
    classic_member(&mut rig, &old, "old");
    let assignment = &describe(&rig.harness.shard).members[0].assignment;
    assert_eq!(assignment.topic_partitions[0].partitions, [0, 1, 2, 3]);
}

#[test]
fn a_large_group_writes_a_few_records_for_each_member() {
    let mut rig = Rig::with(|config| config.consumer.timing.assignment_interval.default_ms = 1_000);
    rig.topics.grow("t", 9_996);
    let mut members: Vec<_> = (0..1_000).map(|number| (number.to_string(), 0, Vec::new())).collect();
    for _ in 0..4 {
        for (id, epoch, owned) in &mut members {
            let answer = rig.send(&if *epoch == 0 {
                joining(id, &["t"])
            } else {
                owning(id, *epoch, owned)
            });
            *epoch = answer.member_epoch;
            *owned = told(&answer).unwrap_or(owned.clone());
        }
        rig.harness.pass(1_000);
    }
    assert!(members.iter().all(|(_, _, owned)| owned.len() == 10));
    assert!(rig.harness.log.len() < 9_000, "{} records", rig.harness.log.len());
}

#[test]
fn the_policy_says_which_way_a_group_may_turn() {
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
        assert_eq!(rig.send(&joining("new", &["t"])).error_code, expected);
        rig.send(&beat("new", -1));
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
fn no_part_of_a_record_is_taken_for_one() {
    let mut rig = Rig::new();
    rig.send(&joining("a", &["t"]).with_subscribed_topic_regex(Some(text("t"))));
    rig.look_up();
    rig.harness.join_static("", "old");
    rig.send(&beat("a", 2));
    let mut kinds = std::collections::BTreeSet::new();
    for (key, value) in &rig.harness.log {
        let (Ok(Some(Key::Part { part, .. })), Some(value)) = (read_key(key), value) else {
            panic!("{key:?} is of no part");
        };
        kinds.insert(key[1]);
        assert!((0..key.len()).all(|end| read_key(&key[..end]).is_err()));
        assert!(matches!(ConsumerValue::decode(&part, value), Ok(Some(_))));
        // Tags at the end of these are not looked at.
        let needed = value.len() - usize::from(matches!(part, Part::Regex(_) | Part::Target(_) | Part::Current(_)));
        assert!((0..needed).all(|end| ConsumerValue::decode(&part, &value[..end]).is_err()));
    }
    assert_eq!(Vec::from_iter(kinds), [3, 5, 6, 7, 8, 16]);
}
