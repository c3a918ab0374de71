//! Three nodes in one thread, each with its own disk and clock: Raft, the tables and their transactions as a broker has them. Questions
//! between tables are delayed and lost; leaders hand over; nodes are cut off, killed, and lose power.
//!
//! Whatever happens, it could have happened one after the other ([`history`](super::history)), no transaction is there by half, a row that
//! has ended does not come back, and once all is calm nothing stays held.

mod clients;
mod member;
mod world;

use std::panic::catch_unwind;

use super::{SEEDS_TO_CATCH, run_some};
use crate::planted::{PLANTED, PlantedBug};
use world::World;

/// Runs of the test, small for CI.
const SEEDS: u64 = 12;
/// The same for unique values, and the seeds within which a mistake in those has to be found.
const UNIQUE_SEEDS: u64 = 3;
const UNIQUE_SEEDS_TO_CATCH: u64 = 100;

#[test]
fn transactions_over_several_nodes_happen_one_after_the_other() {
    let (runs, answers) = run_some(SEEDS, |seed, speaks| World::new(seed, speaks).run().0);
    assert!(answers > 5 * runs, "hardly any transaction was answered");
}

#[test]
fn a_seed_replays() {
    let [(_, first), (_, second)] = [(); 2].map(|()| World::new(1, false).run());
    let differing = first
        .split("Operation")
        .zip(second.split("Operation"))
        .find(|(a, b)| a != b);
    assert!(first == second, "{differing:?}");
}

#[test]
fn mistakes_in_transactions_over_several_nodes_are_found() {
    for mistake in [
        PlantedBug::NoFence,
        PlantedBug::OwedRowsLeftOut,
        PlantedBug::ReadsNotHeld,
        PlantedBug::SearchesNotHeld,
        PlantedBug::FollowerReadsHeldRow,
        PlantedBug::EndedByOwnClock,
    ] {
        PLANTED.set(Some(mistake));
        let failure = |seed| Some((seed, catch_unwind(|| World::new(seed, false).run()).err()?));
        let caught = (0..SEEDS_TO_CATCH).find_map(failure);
        PLANTED.set(None);
        let (seed, why) = caught.unwrap_or_else(|| panic!("{mistake:?} was not found in {SEEDS_TO_CATCH} seeds"));
        let why = why.downcast::<String>().unwrap_or_default();
        let is_seen_by_clients = ["came before the next", "is gone", "is back"]
            .iter()
            .any(|words| why.contains(words));
        assert!(
            is_seen_by_clients,
            "{mistake:?} fails with seed {seed} for another reason"
        );
        println!("{mistake:?} was found with seed {seed}");
    }
}

#[test]
fn no_two_rows_of_several_partitions_share_a_value() {
    let (runs, rarest) = run_some(UNIQUE_SEEDS, |seed, speaks| World::new(seed, speaks).run_unique());
    assert!(rarest > 5 * runs, "hardly any value was given, or refused");
}

#[test]
fn mistakes_in_unique_values_of_several_partitions_are_found() {
    for mistake in [
        PlantedBug::IntentUnseen,
        PlantedBug::FreedTooEarly,
        PlantedBug::ValueHeldInOnePlace,
    ] {
        PLANTED.set(Some(mistake));
        let failure = |seed| Some((seed, catch_unwind(|| World::new(seed, false).run_unique()).err()?));
        let caught = (0..UNIQUE_SEEDS_TO_CATCH).find_map(failure);
        PLANTED.set(None);
        let (seed, why) = caught.unwrap_or_else(|| panic!("{mistake:?} was not found"));
        let why = why.downcast::<String>().unwrap_or_default();
        assert!(
            why.contains("share the value"),
            "{mistake:?} fails with seed {seed} for another reason"
        );
        println!("{mistake:?} was found with seed {seed}");
    }
}

#[test]
fn a_cluster_without_such_transactions_asks_nothing_for_them() {
    World::new(0, false).run_without_transactions();
}
