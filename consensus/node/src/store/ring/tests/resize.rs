//! A ring that is replaced by one of another size.

use super::*;

const SMALL: u64 = 2 * MIN_BYTES;
const LARGE: u64 = 2 * SMALL;

fn size_of(fixture: &Fixture) -> u64 {
    fixture.node.log_dirs()[0].ring_usage().unwrap().1
}

/// Writes five batches that are durable only in the ring, enough to make it grow. No drain has run.
fn after_a_burst() -> Fixture {
    let fixture = Fixture::new();
    fixture.node.set_ring_growth_limit(LARGE);
    (0..5).for_each(|_| fixture.produce(0, 7_000));
    assert_eq!(fixture.ring_writes(), 5);
    fixture.advance_seconds(1);
    fixture
}

#[test]
fn a_ring_grows_after_a_burst_and_shrinks_when_it_is_not_needed() {
    let fixture = after_a_burst();
    for (seconds, size) in [(0, LARGE), (500, LARGE), (100, SMALL), (1_000, SMALL)] {
        fixture.advance_seconds(seconds);
        (0..2).for_each(|_| fixture.drain());
        assert_eq!((size_of(&fixture), ring_files(&fixture.disk).len()), (size, 1));
        fixture.produce(1, 100);
    }
    assert_eq!(fixture.ring_writes(), 9);
    assert_eq!(fixture.after_power_cut().ends(), [5, 4]);
}

#[test]
fn ring_does_not_grow_if_disk_space_is_low() {
    let fixture = after_a_burst();
    fixture.disk.set_capacity(Some(8 * LARGE));
    fixture.drain();
    fixture.produce(1, 100);
    assert_eq!((size_of(&fixture), fixture.ring_writes()), (SMALL, 6));
}

#[test]
fn a_grown_ring_gives_its_space_back_to_a_full_disk() {
    let fixture = after_a_burst();
    fixture.drain();
    fixture.produce(1, 100);
    assert_eq!(size_of(&fixture), LARGE);
    full_disk::leave_free(&fixture.disk, 0);
    fixture.housekeep();
    (0..3).for_each(|_| fixture.drain());
    assert_eq!((size_of(&fixture), ring_files(&fixture.disk).len()), (SMALL, 1));
    assert_eq!(fixture.after_power_cut().ends(), [5, 1]);
}

#[test]
fn batches_are_acknowledged_while_the_ring_is_being_replaced() {
    let fixture = after_a_burst();
    let drain = fixture.node.flusher().begin_drain().unwrap();
    assert_eq!(ring_files(&fixture.disk).len(), 2);
    fixture.produce(1, 100);
    fixture.node.flusher().finish_pass(drain);
    assert_eq!(size_of(&fixture), LARGE);
    assert_eq!(fixture.after_power_cut().ends(), [5, 1]);
}

#[test]
fn a_ring_with_the_only_copy_of_a_batch_is_not_replaced() {
    assert_detects(Bug::RingReplacedWhilePinned, || {
        let fixture = after_a_burst();
        fixture.disk.set_failed_sync_keeps(Keep::Nothing);
        fixture.disk.fail_next(Fault::SyncDataError, &SEGMENT, 1);
        fixture.drain();
        fixture.produce(1, 100);
        fixture.after_power_cut().ends() == [5, 1]
    });
}

#[test]
fn a_power_cut_at_any_step_of_a_resize_loses_nothing() {
    let cases = [Keep::Nothing, Keep::Everything].map(|names| [(names, LARGE), (names, SMALL)]);
    for (names, wanted) in cases.into_iter().flatten() {
        for step in 1.. {
            let fixture = after_a_burst();
            if wanted == SMALL {
                fixture.drain();
                fixture.advance_seconds(1_000);
            }
            fixture.produce(1, 100);
            let halt_at = fixture.disk.operations() + step;
            fixture.disk.halt_at(halt_at);
            (0..2).for_each(|_| fixture.drain());
            let (is_finished, size) = (
                fixture.disk.operations() < halt_at,
                fixture.node.log_dirs()[0].ring_usage(),
            );
            fixture.disk.crash(CrashOptions { names, ..LOSE_ALL });
            let fixture = Fixture::open(fixture.disk).unwrap();
            assert_eq!((fixture.ends(), ring_files(&fixture.disk).len()), ([5, 1], 1), "{step}");
            if is_finished {
                assert_eq!(size.unwrap().1, wanted);
                break;
            }
        }
    }
}
