//! Startup after a crash on a full or nearly full disk.

use super::*;

/// The journal bytes of the metadata election, which every startup must write.
const NEEDED_TO_START: u64 = 300;

pub(super) fn leave_free(disk: &SimulatedDisk, bytes: u64) {
    let all = u64::MAX / 2;
    disk.set_capacity(Some(all));
    let used = all - disk.free_bytes(DATA.as_ref()).unwrap();
    disk.set_capacity(Some(used + bytes));
}

#[test]
fn startup_on_nearly_full_disk_loses_nothing() {
    for free in (NEEDED_TO_START..2_500).step_by(23) {
        let fixture = Fixture::new();
        [0, 1, 0, 0].into_iter().for_each(|index| fixture.produce(index, 400));
        let disk = fixture.cut_power();
        leave_free(&disk, free);
        let fixture = Fixture::open(disk).unwrap_or_else(|error| panic!("{free} bytes free: {error}"));
        fixture.disk.set_capacity(None);
        fixture.housekeep();
        assert_eq!(
            (fixture.node.out_of_service(), fixture.ends()),
            (Vec::new(), [3, 1]),
            "{free}"
        );
        fixture.node.stop();
        assert!(ring_files(&fixture.disk).is_empty(), "{free}");
        assert_eq!(fixture.after_power_cut().ends(), [3, 1], "{free}");
    }
}

#[test]
fn failed_replay_leaves_space_to_delete_a_topic() {
    let fixture = Fixture::new();
    (0..10).for_each(|_| fixture.produce(0, 400));
    let topic_id = fixture.partition(0).id.topic_id;
    let disk = fixture.cut_power();
    leave_free(&disk, 3_000);
    let fixture = Fixture::open(disk).unwrap();
    assert!(fixture.partition(0).out_of_service().is_some());
    assert!(fixture.disk.free_bytes(DATA.as_ref()).unwrap() > 1_500);
    fixture.commit_metadata(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    fixture.housekeep();
    assert!(ring_files(&fixture.disk).is_empty());
}

/// The power is cut at each step, too.
#[test]
fn ring_can_be_removed_on_a_full_disk() {
    for step in 1.. {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        fixture.drain();
        leave_free(&fixture.disk, 0);
        let halt_at = fixture.disk.operations() + step;
        fixture.disk.halt_at(halt_at);
        assert!(fixture.node.flusher().close_ring());
        if fixture.disk.operations() < halt_at {
            fixture.disk.kill(false);
            assert_eq!(
                (&*format_of(&fixture.disk), ring_files(&fixture.disk).len()),
                ("format=8", 0)
            );
            return;
        }
        fixture.disk.set_capacity(None);
        fixture.disk.crash(CrashOptions::default());
        assert_eq!(Fixture::open(fixture.disk).unwrap().ends(), [1, 0], "step {step}");
    }
}

#[test]
fn replayed_ring_is_unlisted_when_disk_space_is_freed() {
    let fixture = Fixture::new();
    (0..2).for_each(|_| fixture.produce(0, 100));
    fixture.disk.kill(false);
    fixture
        .disk
        .fail_next(Fault::NoSpace, "/data/weir.meta.tmp".as_ref(), u32::MAX);
    let fixture = Fixture::open(fixture.disk).unwrap();
    fixture.disk.clear_faults();
    fixture.housekeep();
    assert_eq!(format_of(&fixture.disk), "format=8");
    assert_eq!(fixture.after_power_cut().ends(), [2, 0]);
}
