//! Simulates three nodes in one thread, each with its own disk and clock, running Raft, tables and transactions. Table
//! requests are delayed and lost, leadership is transferred, and nodes are partitioned, killed and powered off.
//!
//! The [`history`](super::history) must be strictly serializable, and transactions atomic. Expired rows must not
//! reappear, and no lock may remain after the faults stop.

mod clients;
mod member;
mod world;

use std::panic::catch_unwind;

use super::{SEEDS_TO_CATCH, run_seeds};
use crate::planted::{PLANTED, PlantedBug};
use world::World;

/// The default number of seeds, small enough for CI.
const SEEDS: u64 = 12;
/// The seeds for the simulation of unique indexes.
const UNIQUE_SEEDS: u64 = 3;

#[test]
fn distributed_transactions_are_serializable() {
    let (runs, answers) = run_seeds(SEEDS, |seed, verbose| World::new(seed, verbose).run().0);
    assert!(answers > 5 * runs, "too few transactions completed");
}

#[test]
fn simulation_is_deterministic() {
    let [(_, first), (_, second)] = [(); 2].map(|()| World::new(1, false).run());
    let differing = first
        .split("Operation")
        .zip(second.split("Operation"))
        .find(|(a, b)| a != b);
    assert!(first == second, "{differing:?}");
}

#[test]
fn detects_planted_two_phase_commit_bugs() {
    for bug in [
        PlantedBug::NoFence,
        PlantedBug::MissingRowsNotWritten,
        PlantedBug::ReadsNotLocked,
        PlantedBug::QueriesNotLocked,
        PlantedBug::FollowerReadsLockedRow,
    ] {
        PLANTED.set(Some(bug));
        let failure = |seed| Some((seed, catch_unwind(|| World::new(seed, false).run()).err()?));
        let caught = (0..SEEDS_TO_CATCH).find_map(failure);
        PLANTED.set(None);
        let (seed, why) = caught.unwrap_or_else(|| panic!("{bug:?} was not found in {SEEDS_TO_CATCH} seeds"));
        let why = why.downcast::<String>().unwrap_or_default();
        let is_seen_by_clients = ["came before the next", "is gone", "is back"]
            .iter()
            .any(|words| why.contains(words));
        assert!(is_seen_by_clients, "{bug:?} fails with seed {seed} for another reason");
        println!("{bug:?} was found with seed {seed}");
    }
}

#[test]
fn unique_index_holds_across_partitions() {
    let (runs, rarest) = run_seeds(UNIQUE_SEEDS, |seed, verbose| World::new(seed, verbose).run_unique());
    assert!(rarest > 5 * runs, "too few unique values were assigned or rejected");
}

#[test]
fn sends_no_table_rpcs_without_multi_partition_transactions() {
    World::new(0, false).run_without_transactions();
}
