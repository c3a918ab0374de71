//! A ring that is replaced by one of another size.

use super::*;

const SMALL: u64 = 2 * MIN_BYTES;
const LARGE: u64 = 2 * SMALL;

fn size_of(scene: &Fixture) -> u64 {
    scene.node.log_dirs()[0].ring_usage().unwrap().1
}

/// Writes five batches that are durable only in the ring, enough to make it grow. No drain has run.
fn after_a_burst() -> Fixture {
    let scene = Fixture::new();
    scene.node.let_rings_grow(LARGE);
    (0..5).for_each(|_| scene.produce(0, 7_000));
    assert_eq!(scene.ring_writes(), 5);
    scene.advance_seconds(1);
    scene
}

#[test]
fn a_ring_grows_after_a_burst_and_shrinks_when_it_is_not_needed() {
    let scene = after_a_burst();
    for (seconds, size) in [(0, LARGE), (500, LARGE), (100, SMALL), (1_000, SMALL)] {
        scene.advance_seconds(seconds);
        (0..2).for_each(|_| scene.drain());
        assert_eq!((size_of(&scene), ring_files(&scene.disk).len()), (size, 1));
        scene.produce(1, 100);
    }
    assert_eq!(scene.ring_writes(), 9);
    assert_eq!(scene.after_power_cut().ends(), [5, 4]);
}

#[test]
fn ring_does_not_grow_if_disk_space_is_low() {
    let scene = after_a_burst();
    scene.disk.set_capacity(Some(8 * LARGE));
    scene.drain();
    scene.produce(1, 100);
    assert_eq!((size_of(&scene), scene.ring_writes()), (SMALL, 6));
}

#[test]
fn a_grown_ring_gives_its_space_back_to_a_full_disk() {
    let scene = after_a_burst();
    scene.drain();
    scene.produce(1, 100);
    assert_eq!(size_of(&scene), LARGE);
    full_disk::leave_free(&scene.disk, 0);
    scene.housekeep();
    (0..3).for_each(|_| scene.drain());
    assert_eq!((size_of(&scene), ring_files(&scene.disk).len()), (SMALL, 1));
    assert_eq!(scene.after_power_cut().ends(), [5, 1]);
}

#[test]
fn batches_are_acknowledged_while_the_ring_is_being_replaced() {
    let scene = after_a_burst();
    let drain = scene.node.flusher().begin_drain().unwrap();
    assert_eq!(ring_files(&scene.disk).len(), 2);
    scene.produce(1, 100);
    scene.node.flusher().finish_pass(drain);
    assert_eq!(size_of(&scene), LARGE);
    assert_eq!(scene.after_power_cut().ends(), [5, 1]);
}

#[test]
fn a_ring_with_the_only_copy_of_a_batch_is_not_replaced() {
    assert_detects(Defect::RingReplacedWhilePinned, || {
        let scene = after_a_burst();
        scene.disk.set_failed_sync_keeps(Keep::Nothing);
        scene.disk.fail_next(Fault::SyncDataError, &SEGMENT, 1);
        scene.drain();
        scene.produce(1, 100);
        scene.after_power_cut().ends() == [5, 1]
    });
}

#[test]
fn a_power_cut_at_any_step_of_a_resize_loses_nothing() {
    let cases = [Keep::Nothing, Keep::Everything].map(|names| [(names, LARGE), (names, SMALL)]);
    for (names, wanted) in cases.into_iter().flatten() {
        for step in 1.. {
            let scene = after_a_burst();
            if wanted == SMALL {
                scene.drain();
                scene.advance_seconds(1_000);
            }
            scene.produce(1, 100);
            let halt_at = scene.disk.operations() + step;
            scene.disk.halt_at(halt_at);
            (0..2).for_each(|_| scene.drain());
            let (is_finished, size) = (scene.disk.operations() < halt_at, scene.node.log_dirs()[0].ring_usage());
            scene.disk.crash(CrashOptions { names, ..LOSE_ALL });
            let scene = Fixture::open(scene.disk).unwrap();
            assert_eq!((scene.ends(), ring_files(&scene.disk).len()), ([5, 1], 1), "{step}");
            if is_finished {
                assert_eq!(size.unwrap().1, wanted);
                break;
            }
        }
    }
}
