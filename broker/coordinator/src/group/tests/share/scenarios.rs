use kafka_protocol::ResponseError::{self, *};
use node::metadata::image::ResourceType;
use uuid::Uuid;

use super::rig::*;
use crate::group::records::share_group::ShareValue;
use crate::group::records::{GroupRecordKey, Key, RecordKind, read_key};
use crate::group::share::StatePartitions;
use crate::group::tests::harness::GROUP;
use crate::group::*;

fn initialize(state_epoch: i32, start_offset: i64) -> StateChange {
    StateChange::Initialize {
        state_epoch,
        start_offset,
    }
}

fn some_code(error: ResponseError) -> Option<i16> {
    Some(error.code())
}

#[test]
fn first_member_is_assigned_as_soon_as_state_is_initialized() {
    let mut rig = Rig::with(|_| {});
    rig.harness.commits_appends = false;
    let join = rig.submit(&subscribe("a", 0, &["t"]));
    assert_eq!((rig.error(join), rig.poll_order()), (None, None));
    rig.harness.commits_appends = true;
    rig.harness.commit();
    assert_eq!(rig.error(join), Some(0));
    let waiting = rig.send(&subscribe("a", 2, &["t"]));
    assert_eq!(
        (assignment(&waiting), waiting.heartbeat_interval_ms),
        (Some(vec![]), 500)
    );

    assert_eq!(rig.execute_order(&[]), [0, 1].map(|index| (index, initialize(2, -1))));
    // The assignment interval of one second has not elapsed.
    let response = rig.send(&heartbeat("a", 2));
    assert_eq!(assignment(&response), Some(vec![(rig.topic, 0), (rig.topic, 1)]));
    assert_eq!((response.member_epoch, response.heartbeat_interval_ms), (3, 5_000));
    let written = rig.harness.log.len();
    assert_eq!(assignment(&rig.send(&heartbeat("a", 3))), None);
    assert_eq!((rig.harness.log.len(), rig.poll_order()), (written, None));
}

#[test]
fn later_members_share_partitions_after_assignment_interval() {
    let mut rig = Rig::stable();
    for member in ["b", "c", "d"] {
        let response = rig.send(&subscribe(member, 0, &["t"]));
        assert_eq!(
            (assignment(&response), response.heartbeat_interval_ms),
            (Some(vec![]), 500)
        );
    }
    rig.harness.advance(1_000);
    let mut indexes =
        ["a", "b", "c", "d"].map(|member| match assignment(&rig.send(&heartbeat(member, 3))).as_deref() {
            Some([(_, index)]) => *index,
            other => panic!("{member} is assigned {other:?}"),
        });
    indexes.sort_unstable();
    assert_eq!(indexes, [0, 0, 1, 1]);
}

#[test]
fn members_get_only_subscribed_topics() {
    let mut rig = Rig::stable();
    let other = rig.topics.grow("u", 1);
    rig.send(&subscribe("b", 0, &["t", "u"]));
    rig.execute_order(&[]);
    rig.harness.advance(1_000);
    let of_b = assignment(&rig.send(&heartbeat("b", 3))).unwrap();
    assert_eq!(of_b, [(rig.topic, 1), (other, 0)]);
    assert_eq!(assignment(&rig.send(&heartbeat("a", 3))), Some(vec![(rig.topic, 0)]));
    // An unsubscribed topic is removed immediately, before the next assignment.
    let epoch = rig.describe().assignment_epoch;
    assert_eq!(
        assignment(&rig.send(&subscribe("b", epoch, &["u"]))),
        Some(vec![(other, 0)])
    );
}

#[test]
fn failed_initialization_is_retried_in_later_epoch_across_restart() {
    let mut rig = Rig::with(|_| {});
    rig.send(&subscribe("a", 0, &["t"]));
    rig.execute_order(&[1]);
    assert_eq!(assignment(&rig.send(&heartbeat("a", 2))), Some(vec![(rig.topic, 0)]));
    assert_eq!(rig.poll_order(), None);
    rig.harness.advance(250);
    assert_eq!(rig.execute_order(&[1]), [(1, initialize(4, -1))]);
    rig.harness.advance(499);
    assert_eq!(rig.poll_order(), None);

    rig.restart();
    rig.harness.advance(1_000);
    assert_eq!(rig.execute_order(&[]), [(1, initialize(5, -1))]);
    assert_eq!(assignment(&rig.send(&heartbeat("a", 3))).unwrap().len(), 2);
}

#[test]
fn failed_append_creates_no_group_and_no_share_state() {
    let mut rig = Rig::with(|_| {});
    rig.harness.commits_appends = false;
    let join = rig.submit(&subscribe("a", 0, &["t"]));
    rig.harness.fail(NotEnoughReplicas);
    let alter = rig.call(|shard, token, now| shard.alter_share_group_offsets(token, &alter_request("t", 0, 7), now));
    rig.harness.fail(NotEnoughReplicas);
    assert_eq!(
        [join, alter].map(|it| rig.error(it)),
        [some_code(CoordinatorNotAvailable); 2]
    );
    assert_eq!((rig.poll_order(), rig.harness.shard.group_count()), (None, 0));
    assert_eq!(rig.config.member_memory.used(), 0);
}

#[test]
fn member_expires_by_group_timeout_but_group_never_expires() {
    let mut rig = Rig::stable();
    rig.topics
        .configure(ResourceType::Group, GROUP, "share.session.timeout.ms", "60000");
    rig.topics
        .configure(ResourceType::Group, GROUP, "share.heartbeat.interval.ms", "9000");
    assert_eq!(rig.send(&heartbeat("a", 3)).heartbeat_interval_ms, 9_000);
    rig.harness.advance(59_999);
    assert_eq!(rig.describe().group_state.as_str(), "Stable");
    rig.harness.advance(1);
    assert_eq!(rig.send(&heartbeat("a", 3)).error_code, UnknownMemberId.code());
    rig.harness.advance(8 * 24 * 3_600_000);
    assert_eq!(rig.describe().group_state.as_str(), "Empty");
    assert_eq!(rig.harness.shard.share_partitions(GROUP), [(rig.topic, vec![0, 1])]);
}

#[test]
fn offset_reset_blocks_joins_and_keeps_share_state_if_it_fails() {
    let mut rig = Rig::stable();
    let alter = |rig: &mut Rig| {
        rig.call(|shard, token, now| shard.alter_share_group_offsets(token, &alter_request("t", 1, 7), now))
    };
    let refused = alter(&mut rig);
    assert_eq!(rig.error(refused), some_code(NonEmptyGroup));
    rig.send(&heartbeat("a", -1));
    let (first, second, join) = (alter(&mut rig), alter(&mut rig), rig.submit(&subscribe("b", 0, &["t"])));
    assert_eq!(
        [second, join].map(|it| rig.error(it)),
        [some_code(CoordinatorLoadInProgress); 2]
    );
    assert_eq!(rig.error(first), None);
    assert_eq!(rig.execute_order(&[1]), [(1, initialize(4, 7))]);
    assert_eq!(rig.error(first), some_code(CoordinatorNotAvailable));

    rig.harness.advance(2_000);
    assert_eq!(assignment(&rig.send(&subscribe("b", 0, &["t"]))).unwrap().len(), 2);
    assert_eq!(rig.poll_order(), None);
}

#[test]
fn interrupted_deletion_finishes_before_reinitialization() {
    let mut rig = Rig::stable();
    rig.send(&heartbeat("a", -1));
    let delete = rig.call(|shard, token, now| shard.delete_share_group_offsets(token, &delete_request("t"), now));
    rig.call(|shard, _, now| shard.unload(now));
    assert_eq!(rig.error(delete), some_code(NotCoordinator));

    rig.restart();
    assert_eq!(assignment(&rig.send(&subscribe("b", 0, &["t"]))), Some(vec![]));
    rig.harness.advance(250);
    assert_eq!(rig.execute_order(&[]), [0, 1].map(|index| (index, StateChange::Delete)));
    assert_eq!(rig.execute_order(&[]), [0, 1].map(|index| (index, initialize(5, -1))));
}

#[test]
fn interrupted_deletion_resumes_without_any_request() {
    let mut rig = Rig::stable();
    rig.send(&heartbeat("a", -1));
    rig.call(|shard, token, now| shard.delete_share_group_offsets(token, &delete_request("t"), now));
    rig.restart();
    rig.harness.advance(250);
    assert_eq!(rig.execute_order(&[]), [0, 1].map(|index| (index, StateChange::Delete)));
}

#[test]
fn partition_is_not_assigned_while_its_state_is_initializing() {
    let mut rig = Rig::with(|_| {});
    rig.send(&subscribe("a", 0, &["t"]));
    rig.harness.advance(1_000);
    assert_eq!(assignment(&rig.send(&subscribe("b", 0, &["t"]))), Some(vec![]));
}

#[test]
fn group_is_deleted_only_after_its_share_state() {
    let mut rig = Rig::stable();
    rig.send(&heartbeat("a", -1));
    let plain = rig.harness.delete_group();
    assert_eq!(rig.error(plain), some_code(CoordinatorLoadInProgress));
    for (failing, error, groups) in [(&[0][..], some_code(CoordinatorNotAvailable), 1), (&[], Some(0), 0)] {
        let delete = rig.call(|shard, token, now| shard.delete_share_group(token, &group_id(), now));
        assert_eq!(rig.execute_order(failing).len(), 2);
        assert_eq!((rig.error(delete), rig.harness.shard.group_count()), (error, groups));
    }
    rig.restart();
    assert_eq!(rig.harness.shard.group_count(), 0);
}

#[test]
fn deleted_topic_is_removed_on_notification_or_second_expiry_check() {
    let mut rig = Rig::stable();
    rig.topics.delete("t");
    let (first, second) = (rig.topic, rig.topics.grow("t", 1));
    rig.call(|shard, _, now| shard.forget_share_states(first, now));
    rig.harness.advance(1_000);
    assert_eq!(assignment(&rig.send(&heartbeat("a", 3))), Some(vec![]));
    rig.execute_order(&[]);
    assert_eq!(rig.harness.shard.share_partitions(GROUP), [(second, vec![0])]);

    rig.topics.delete("t");
    rig.harness.advance(600_000);
    assert_eq!(logged_states(&rig.harness.log).initialized.len(), 1);
    rig.harness.advance(600_000);
    assert_eq!(logged_states(&rig.harness.log), StatePartitions::default());
}

#[test]
fn enforces_group_size_and_memory_limits() {
    let mut rig = Rig::with(|config| {
        config.share.max_size = 1;
        config.member_memory = MemberMemory::new(2_000, 1 << 20);
        config.offset_memory = OffsetMemory::new(1_000);
    });
    rig.topics.grow("wide", 100);
    let long = "t".repeat(1_000);
    assert_eq!(
        rig.send(&subscribe("a", 0, &[&long])).error_code,
        PolicyViolation.code()
    );
    assert_eq!(rig.harness.shard.group_count(), 0);
    assert_eq!(rig.send(&subscribe("a", 0, &["wide"])).error_code, 0);
    assert_eq!(
        rig.send(&subscribe("b", 0, &["t"])).error_code,
        GroupMaxSizeReached.code()
    );
    rig.harness.advance(5_000);
    assert_eq!(rig.poll_order(), None);
    rig.send(&subscribe("a", 2, &["t"]));
    rig.harness.advance(30_000);
    assert_eq!(rig.execute_order(&[]).len(), 2);
}

#[test]
fn records_match_kafka_schemas_and_reject_truncation() {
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
            Ok(Some(Key::Record {
                part: GroupRecordKey::Share(part),
                ..
            })),
            Some(value),
        ) = (read_key(key), value)
        else {
            panic!("{key:?} is not a share group record");
        };
        assert!(ShareValue::decode(&part, value).is_ok());
        let needed = value.len() - usize::from(part != RecordKind::TargetEpoch);
        assert!((0..needed).all(|end| ShareValue::decode(&part, &value[..end]).is_err()));
    }
}

#[test]
fn added_partition_starts_at_offset_zero() {
    let mut rig = Rig::stable();
    rig.topics.grow("t", 1);
    rig.send(&heartbeat("a", 3));
    assert_eq!(rig.execute_order(&[]), [(2, initialize(4, 0))]);
}
