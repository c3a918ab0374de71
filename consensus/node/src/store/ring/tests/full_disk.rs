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
        let scene = Fixture::new();
        [0, 1, 0, 0].into_iter().for_each(|index| scene.produce(index, 400));
        let disk = scene.cut_power();
        leave_free(&disk, free);
        let scene = Fixture::open(disk).unwrap_or_else(|error| panic!("{free} bytes free: {error}"));
        scene.disk.set_capacity(None);
        scene.housekeep();
        assert_eq!(
            (scene.node.out_of_service(), scene.ends()),
            (Vec::new(), [3, 1]),
            "{free}"
        );
        scene.node.stop();
        assert!(ring_files(&scene.disk).is_empty(), "{free}");
        assert_eq!(scene.after_power_cut().ends(), [3, 1], "{free}");
    }
}

#[test]
fn failed_replay_leaves_space_to_delete_a_topic() {
    let scene = Fixture::new();
    (0..10).for_each(|_| scene.produce(0, 400));
    let topic_id = scene.partition(0).id.topic_id;
    let disk = scene.cut_power();
    leave_free(&disk, 3_000);
    let scene = Fixture::open(disk).unwrap();
    assert!(scene.partition(0).out_of_service().is_some());
    assert!(scene.disk.free_bytes(DATA.as_ref()).unwrap() > 1_500);
    scene.commit_metadata(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    scene.housekeep();
    assert!(ring_files(&scene.disk).is_empty());
}

/// The power is cut at each step, too.
#[test]
fn ring_can_be_removed_on_a_full_disk() {
    for step in 1.. {
        let scene = Fixture::new();
        scene.produce(0, 100);
        scene.drain();
        leave_free(&scene.disk, 0);
        let halt_at = scene.disk.operations() + step;
        scene.disk.halt_at(halt_at);
        assert!(scene.node.flusher().close_ring());
        if scene.disk.operations() < halt_at {
            scene.disk.kill(false);
            assert_eq!(
                (&*format_of(&scene.disk), ring_files(&scene.disk).len()),
                ("format=1", 0)
            );
            return;
        }
        scene.disk.set_capacity(None);
        scene.disk.crash(CrashOptions::default());
        assert_eq!(Fixture::open(scene.disk).unwrap().ends(), [1, 0], "step {step}");
    }
}

#[test]
fn missing_ring_is_unlisted_when_disk_space_is_freed() {
    let scene = Fixture::new();
    scene.produce(0, 100);
    scene.disk.kill(false);
    scene.disk.remove_file(&ring_files(&scene.disk)[0]).unwrap();
    scene
        .disk
        .fail_next(Fault::NoSpace, "/data/weir.meta.tmp".as_ref(), u32::MAX);
    let scene = Fixture::open(scene.disk).unwrap();
    scene.disk.clear_faults();
    scene.housekeep();
    assert_eq!(format_of(&scene.disk), "format=1");
    assert_eq!(scene.after_power_cut().ends(), [1, 0]);
}
