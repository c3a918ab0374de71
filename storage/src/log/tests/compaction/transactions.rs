//! Compaction of a log with transactions. `WEIR_MODEL_RUNS` sets the number of seeds; a failure prints its seed.

use std::panic::{catch_unwind, resume_unwind};

use super::super::super::{SNAPSHOT, TXN_INDEX};
use super::super::logged::logged_levels;
use super::super::scenario::{dir, open};
use super::super::transactions::{consume, corrupt_txn_index};
use super::world::{Round, World};
use crate::disk::Disk;
use crate::disk::simulated::{CrashOptions, Keep};

/// Runs compaction rounds mixed with crashes, corrupt indexes and lost snapshots.
fn run(seed: u64) {
    let mut world = World::new(seed, [1 << 20, 24 * 6][seed as usize % 2]);
    world.has_transactions = true;
    for _ in 0..8 {
        world.append_many(25);
        match world.random.below(6) {
            0 => world.restart_cleanly(),
            1 => corrupt_txn_index(&world.scenario, &mut world.random),
            2 => {
                world.scenario.disk.kill(false);
                for name in world.scenario.names(SNAPSHOT) {
                    world.scenario.disk.remove_file(&dir().join(name)).expect("there");
                }
                world.restart("without snapshots");
            }
            _ => {}
        }
        let disk = world.scenario.disk.clone();
        if world.random.percent(40) {
            disk.halt_at(disk.operations() + world.random.between(1, 250));
            world.clean(None);
            let keep = [Keep::Nothing, Keep::Everything, Keep::Random];
            disk.crash(CrashOptions {
                data: world.random.pick(&keep),
                names: world.random.pick(&keep),
            });
            disk.halt_at(u64::MAX);
            world.restart("after a crash");
        } else {
            assert!([Round::Done, Round::Idle].contains(&world.clean(None)));
        }
        world.check();
    }
}

#[test]
#[allow(clippy::print_stdout)]
fn aborted_records_are_removed_and_never_appear_committed() {
    let runs = std::env::var("WEIR_MODEL_RUNS").map_or(20, |runs| runs.parse().expect("a number"));
    for seed in 0..runs {
        if let Err(panic) = catch_unwind(|| run(seed)) {
            println!("the run of seed {seed} failed");
            resume_unwind(panic);
        }
    }
}

#[test]
fn markers_and_txn_index_entries_expire_after_their_records() {
    let mut world = World::new(1, 1 << 20);
    world.has_transactions = true;
    world.append_many(80);
    let (markers, aborted) = world.markers_and_aborted();
    let left = |world: &World, of: &std::collections::BTreeSet<i64>| {
        let records = world.read_all().into_iter().flat_map(|(_, records)| records);
        records
            .filter(|record| record.offset < 40 && of.contains(&record.offset))
            .count()
    };
    let before = left(&world, &markers);
    assert_eq!(world.clean(None), Round::Done);
    assert_eq!((left(&world, &aborted), before > 0), (0, true));
    assert_eq!(left(&world, &markers), before, "a marker survives its first compaction");
    for _ in 0..5 {
        world.scenario.now_ms += 1_000;
        world.append_many(80);
        assert_eq!(world.clean(None), Round::Done);
        world.check();
    }
    assert_eq!(left(&world, &markers), 0);
    let reader = world.scenario.log.reader();
    assert_eq!(
        reader.aborted_in_range(&reader.segments(), 0, 40).expect("readable"),
        []
    );
    assert!(!world.scenario.names(TXN_INDEX).is_empty(), "later ones are there");
    world.restart_cleanly();
    world.check_files();
}

#[test]
fn reader_of_replaced_segments_finds_their_aborts_without_a_warning() {
    let mut world = World::new(1, 1 << 20);
    world.has_transactions = true;
    world.append_many(80);
    // Only saved entries can be unloaded.
    world.restart_cleanly();
    let reader = world.scenario.log.reader().clone();
    let old = reader.segments();
    let expected = reader.aborted_in_range(&old, 0, 40).expect("readable").len();
    assert!(expected > 0);
    // An entry survives its first compaction.
    for _ in 0..6 {
        assert_eq!(world.clean(None), Round::Done);
        world.scenario.now_ms += 1_000;
        world.append_many(80);
    }
    for segment in old.iter().chain(old.iter()) {
        segment.aborts.unload_entries_if_idle();
    }
    let read = || assert_eq!(reader.aborted_in_range(&old, 0, 40).expect("readable").len(), expected);
    let levels = logged_levels("storage::log::read_committed", read);
    assert!(
        !levels.is_empty() && !levels.contains(&tracing::Level::WARN),
        "{levels:?}"
    );
}

#[test]
fn aborted_records_stay_hidden_if_compacted_segment_is_missing() {
    for seed in 0..10 {
        let mut world = World::new(seed, 1 << 20);
        world.has_transactions = true;
        world.append_many(150);
        assert_eq!(world.clean(None), Round::Done);
        world.restart_cleanly();
        world.remove_a_cleaned_segment();
        let opened = open(&world.scenario.disk, &world.scenario.config, 0).expect("a healthy disk");
        assert!(opened.recovered.damage.is_some());
        let reader = opened.recovered.log.reader();
        let (_, aborted) = world.markers_and_aborted();
        // Reading stops at or before the corruption.
        let taken = consume(reader, reader.start_offset(), 1).unwrap_or_default();
        assert!(taken.iter().all(|offset| !aborted.contains(offset)), "seed {seed}");
    }
}

#[cfg(feature = "test-support")]
#[test]
fn planted_bugs_are_caught() {
    use crate::planted::{Bug, plant};

    for bug in [Bug::AbortedRecordMapped, Bug::MarkerDroppedEarly] {
        plant(Some(bug));
        let is_caught = (0..50).any(|seed| catch_unwind(|| run(seed)).is_err());
        plant(None);
        assert!(is_caught, "{bug:?}");
    }
}
