use kafka_protocol::ResponseError::{self, *};
use node::metadata::image::ResourceType;
use uuid::Uuid;

use super::rig::*;
use crate::group::records::share_group::{SharePart, ShareValue};
use crate::group::records::{Key, Part, read_key};
use crate::group::share::States;
use crate::group::tests::harness::GROUP;
use crate::group::*;

fn initialize(state_epoch: i32, start_offset: i64) -> StateChange {
    StateChange::Initialize {
        state_epoch,
        start_offset,
    }
}

fn is(error: ResponseError) -> Option<i16> {
    Some(error.code())
}

#[test]
fn the_first_member_gets_its_partitions_as_soon_as_they_have_a_state() {
    let mut rig = Rig::with(|_| {});
    rig.harness.commits_at_once = false;
    let join = rig.post(&subscribing("a", 0, &["t"]));
    assert_eq!((rig.error(join), rig.order()), (None, None));
    rig.harness.commits_at_once = true;
    rig.harness.commit();
    assert_eq!(rig.error(join), Some(0));
    let waiting = rig.send(&subscribing("a", 2, &["t"]));
    assert_eq!((told(&waiting), waiting.heartbeat_interval_ms), (Some(vec![]), 500));

    assert_eq!(rig.carry_out(&[]), [0, 1].map(|index| (index, initialize(2, -1))));
    // No time has passed, and the assignment interval is a second.
    let answer = rig.send(&beat("a", 2));
    assert_eq!(told(&answer), Some(vec![(rig.topic, 0), (rig.topic, 1)]));
    assert_eq!((answer.member_epoch, answer.heartbeat_interval_ms), (3, 5_000));
    let written = rig.harness.log.len();
    assert_eq!(told(&rig.send(&beat("a", 3))), None);
    assert_eq!((rig.harness.log.len(), rig.order()), (written, None));
}

#[test]
fn later_members_wait_for_the_assignment_interval_and_then_share() {
    let mut rig = Rig::stable();
    for member in ["b", "c", "d"] {
        let answer = rig.send(&subscribing(member, 0, &["t"]));
        assert_eq!((told(&answer), answer.heartbeat_interval_ms), (Some(vec![]), 500));
    }
    rig.harness.pass(1_000);
    let mut indexes = ["a", "b", "c", "d"].map(|member| match told(&rig.send(&beat(member, 3))).as_deref() {
        Some([(_, index)]) => *index,
        other => panic!("{member} is told {other:?}"),
    });
    indexes.sort_unstable();
    assert_eq!(indexes, [0, 0, 1, 1]);
}

#[test]
fn members_with_other_topics_get_those_alone() {
    let mut rig = Rig::stable();
    let other = rig.topics.grow("u", 1);
    rig.send(&subscribing("b", 0, &["t", "u"]));
    rig.carry_out(&[]);
    rig.harness.pass(1_000);
    let of_b = told(&rig.send(&beat("b", 3))).unwrap();
    assert_eq!(of_b, [(rig.topic, 1), (other, 0)]);
    assert_eq!(told(&rig.send(&beat("a", 3))), Some(vec![(rig.topic, 0)]));
    // What it no longer subscribes to it loses at once, before the next assignment.
    let epoch = rig.describe().assignment_epoch;
    assert_eq!(
        told(&rig.send(&subscribing("b", epoch, &["u"]))),
        Some(vec![(other, 0)])
    );
}

#[test]
fn a_state_that_was_not_made_is_asked_for_in_a_later_epoch_also_by_the_next_coordinator() {
    let mut rig = Rig::with(|_| {});
    rig.send(&subscribing("a", 0, &["t"]));
    rig.carry_out(&[1]);
    assert_eq!(told(&rig.send(&beat("a", 2))), Some(vec![(rig.topic, 0)]));
    assert_eq!(rig.order(), None);
    rig.harness.pass(250);
    assert_eq!(rig.carry_out(&[1]), [(1, initialize(4, -1))]);
    rig.harness.pass(499);
    assert_eq!(rig.order(), None);

    rig.restart();
    rig.harness.pass(1_000);
    assert_eq!(rig.carry_out(&[]), [(1, initialize(5, -1))]);
    assert_eq!(told(&rig.send(&beat("a", 3))).unwrap().len(), 2);
}

#[test]
fn a_failed_append_leaves_no_group_and_no_order() {
    let mut rig = Rig::with(|_| {});
    rig.harness.commits_at_once = false;
    let join = rig.post(&subscribing("a", 0, &["t"]));
    rig.harness.fail(NotEnoughReplicas);
    let alter = rig.call(|shard, token, now| shard.alter_share_group_offsets(token, &altering("t", 0, 7), now));
    rig.harness.fail(NotEnoughReplicas);
    assert_eq!([join, alter].map(|it| rig.error(it)), [is(CoordinatorNotAvailable); 2]);
    assert_eq!((rig.order(), rig.harness.shard.group_count()), (None, 0));
    assert_eq!(rig.config.member_memory.used(), 0);
}

#[test]
fn a_silent_member_goes_after_the_groups_own_timeout_and_the_group_stays_for_ever() {
    let mut rig = Rig::stable();
    rig.topics
        .configure(ResourceType::Group, GROUP, "share.session.timeout.ms", "60000");
    rig.topics
        .configure(ResourceType::Group, GROUP, "share.heartbeat.interval.ms", "9000");
    assert_eq!(rig.send(&beat("a", 3)).heartbeat_interval_ms, 9_000);
    rig.harness.pass(59_999);
    assert_eq!(rig.describe().group_state.as_str(), "Stable");
    rig.harness.pass(1);
    assert_eq!(rig.send(&beat("a", 3)).error_code, UnknownMemberId.code());
    rig.harness.pass(8 * 24 * 3_600_000);
    assert_eq!(rig.describe().group_state.as_str(), "Empty");
    assert_eq!(rig.harness.shard.share_partitions(GROUP), [(rig.topic, vec![0, 1])]);
}

#[test]
fn nobody_joins_while_offsets_are_altered_and_a_failure_keeps_the_state() {
    let mut rig = Rig::stable();
    let alter =
        |rig: &mut Rig| rig.call(|shard, token, now| shard.alter_share_group_offsets(token, &altering("t", 1, 7), now));
    let refused = alter(&mut rig);
    assert_eq!(rig.error(refused), is(NonEmptyGroup));
    rig.send(&beat("a", -1));
    let (first, second, join) = (alter(&mut rig), alter(&mut rig), rig.post(&subscribing("b", 0, &["t"])));
    assert_eq!(
        [second, join].map(|it| rig.error(it)),
        [is(CoordinatorLoadInProgress); 2]
    );
    assert_eq!(rig.error(first), None);
    assert_eq!(rig.carry_out(&[1]), [(1, initialize(4, 7))]);
    assert_eq!(rig.error(first), is(CoordinatorNotAvailable));

    rig.harness.pass(2_000);
    assert_eq!(told(&rig.send(&subscribing("b", 0, &["t"]))).unwrap().len(), 2);
    assert_eq!(rig.order(), None);
}

#[test]
fn a_deletion_that_was_begun_is_finished_before_states_are_made_anew() {
    let mut rig = Rig::stable();
    rig.send(&beat("a", -1));
    let delete = rig.call(|shard, token, now| shard.delete_share_group_offsets(token, &deleting("t"), now));
    rig.call(|shard, _, now| shard.unload(now));
    assert_eq!(rig.error(delete), is(NotCoordinator));

    rig.restart();
    assert_eq!(told(&rig.send(&subscribing("b", 0, &["t"]))), Some(vec![]));
    rig.harness.pass(250);
    assert_eq!(rig.carry_out(&[]), [0, 1].map(|index| (index, StateChange::Delete)));
    assert_eq!(rig.carry_out(&[]), [0, 1].map(|index| (index, initialize(5, -1))));
}

#[test]
fn a_group_goes_only_after_its_states() {
    let mut rig = Rig::stable();
    rig.send(&beat("a", -1));
    let plain = rig.harness.delete_group();
    assert_eq!(rig.error(plain), is(CoordinatorLoadInProgress));
    for (failing, error, groups) in [(&[0][..], is(CoordinatorNotAvailable), 1), (&[], Some(0), 0)] {
        let delete = rig.call(|shard, token, now| shard.delete_share_group(token, &group_id(), now));
        assert_eq!(rig.carry_out(failing).len(), 2);
        assert_eq!((rig.error(delete), rig.harness.shard.group_count()), (error, groups));
    }
    rig.restart();
    assert_eq!(rig.harness.shard.group_count(), 0);
}

#[test]
fn a_deleted_topic_is_forgotten_at_once_or_at_the_second_look() {
    let mut rig = Rig::stable();
    rig.topics.delete("t");
    let (first, second) = (rig.topic, rig.topics.grow("t", 1));
    rig.call(|shard, _, now| shard.forget_share_states(first, now));
    rig.harness.pass(1_000);
    assert_eq!(told(&rig.send(&beat("a", 3))), Some(vec![]));
    rig.carry_out(&[]);
    assert_eq!(rig.harness.shard.share_partitions(GROUP), [(second, vec![0])]);

    rig.topics.delete("t");
    rig.harness.pass(600_000);
    assert_eq!(logged_states(&rig.harness.log).initialized.len(), 1);
    rig.harness.pass(600_000);
    assert_eq!(logged_states(&rig.harness.log), States::default());
}

#[test]
fn members_and_states_are_bounded() {
    let mut rig = Rig::with(|config| {
        config.share.max_size = 1;
        config.member_memory = MemberMemory::new(2_000, 1 << 20);
        config.offset_memory = OffsetMemory::new(1_000);
    });
    rig.topics.grow("wide", 100);
    let long = "t".repeat(1_000);
    assert_eq!(
        rig.send(&subscribing("a", 0, &[&long])).error_code,
        PolicyViolation.code()
    );
    assert_eq!(rig.harness.shard.group_count(), 0);
    assert_eq!(rig.send(&subscribing("a", 0, &["wide"])).error_code, 0);
    assert_eq!(
        rig.send(&subscribing("b", 0, &["t"])).error_code,
        GroupMaxSizeReached.code()
    );
    rig.harness.pass(5_000);
    assert_eq!(rig.order(), None);
    rig.send(&subscribing("a", 2, &["t"]));
    rig.harness.pass(30_000);
    assert_eq!(rig.carry_out(&[]).len(), 2);
}

#[test]
fn records_are_in_kafkas_schemas_and_one_that_is_cut_is_refused() {
    let rig = Rig::stable();
    let last = |kind: u8| {
        let record = rig.harness.log.iter().rfind(|(key, _)| key[..2] == [0, kind]);
        record.unwrap().1.clone().unwrap()
    };
    let id = Uuid::as_bytes(&rig.topic);
    let partitions = [3, 0, 0, 0, 0, 0, 0, 0, 1, 0];
    assert_eq!(last(10), b"\0\0\0\x04app\x0b/127.0.0.1\x02\x02t\0"[..]);
    assert_eq!((&last(11)[..6], last(11).len()), (&[0, 0, 0, 0, 0, 3][..], 15));
    assert_eq!(last(13), [&[0, 0, 2], &id[..], &partitions, &[0]].concat());
    let epochs = [0, 0, 0, 0, 0, 3, 0, 0, 0, 2, 0, 2];
    assert_eq!(last(14), [&epochs, &id[..], &partitions, &[0]].concat());
    assert_eq!(
        last(15),
        [&[0, 0, 1, 2], &id[..], b"\x02t", &partitions, &[1, 0]].concat()
    );

    for (key, value) in &rig.harness.log {
        let (
            Ok(Some(Key::Part {
                part: Part::Share(part),
                ..
            })),
            Some(value),
        ) = (read_key(key), value)
        else {
            panic!("{key:?} is no value of a share group");
        };
        assert!(ShareValue::decode(&part, value).is_ok());
        let needed = value.len() - usize::from(part != SharePart::TargetEpoch);
        assert!((0..needed).all(|end| ShareValue::decode(&part, &value[..end]).is_err()));
    }
}

#[test]
fn a_partition_that_is_added_starts_at_its_first_record() {
    let mut rig = Rig::stable();
    rig.topics.grow("t", 1);
    rig.send(&beat("a", 3));
    assert_eq!(rig.carry_out(&[]), [(2, initialize(4, 0))]);
}
