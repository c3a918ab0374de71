//! Recovery of a compacted log that has lost its producer snapshots and also has a faulty segment.

use super::super::super::{LOG, SNAPSHOT};
use super::super::random::Random;
use super::super::scenario::{dir, open};
use super::super::transactions::consume;
use super::world::{Round, World};
use crate::disk::Disk;
use crate::disk::simulated::Fault;

fn stopped_without_snapshots(seed: u64) -> World {
    let mut world = World::new(seed, 1 << 20);
    world.has_transactions = true;
    world.append_many(150);
    assert_eq!(world.clean(None), Round::Done);
    world.scenario.stop().unwrap();
    world.scenario.disk.kill(false);
    for name in world.scenario.names(SNAPSHOT) {
        world.scenario.disk.remove_file(&dir().join(name)).unwrap();
    }
    world
}

#[test]
fn an_unreadable_segment_fails_recovery_until_the_disk_recovers() {
    for seed in 0..10 {
        let mut world = stopped_without_snapshots(seed);
        let disk = world.scenario.disk.clone();
        let paths = world
            .cleaned_bases()
            .into_iter()
            .map(|base| world.scenario.path(base, LOG));
        for path in paths.filter(|path| !disk.peek_cached(path).unwrap().is_empty()) {
            disk.fail_next(Fault::ReadError, &path, 100);
            let error = open(&disk, &world.scenario.config, 0).err().expect("recovery fails");
            assert!(error.contains(path.to_str().unwrap()), "seed {seed}: {error}");
            disk.clear_faults();
            disk.kill(false);
        }
        world.restart("after the read errors");
        world.check();
    }
}

#[test]
fn a_corrupt_segment_quarantines_the_log_until_it_is_repaired() {
    for seed in 0..200 {
        let mut world = stopped_without_snapshots(seed);
        if !world.flip_a_cleaned_bit(&mut Random(seed * 7 + 1)) {
            continue;
        }
        let recovered = open(&world.scenario.disk, &world.scenario.config, 0).unwrap().recovered;
        assert!(recovered.damage.is_some(), "seed {seed}");
        let reader = recovered.log.reader();
        let (_, aborted) = world.markers_and_aborted();
        let consumed = consume(reader, reader.start_offset(), 1).unwrap_or_default();
        assert!(consumed.iter().all(|offset| !aborted.contains(offset)), "seed {seed}");
        world.repair_stopped(seed);
    }
}

#[cfg(feature = "test-support")]
#[test]
fn catches_producer_replay_skipping_faulty_segment() {
    use std::panic::catch_unwind;

    use crate::planted::{Bug, plant};

    plant(Some(Bug::ProducerReplaySkipsSegment));
    assert!(catch_unwind(an_unreadable_segment_fails_recovery_until_the_disk_recovers).is_err());
    assert!(catch_unwind(a_corrupt_segment_quarantines_the_log_until_it_is_repaired).is_err());
    plant(None);
}
