//! A table on the simulated disk: writers, producers, the cleaner, kills and power cuts, in an order that follows from a seed.
//!
//! Whatever has happened, the table is what the log says: the latest record of each key. And no answer that somebody got is
//! taken back, not even by a power cut.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one, with its events printed.

mod across;
mod batching;
mod by_schema;
mod cluster;
mod corruption;
mod diary;
mod history;
mod kafka;
pub(crate) mod life;
mod memory;
mod once;
mod past;
mod recreated;
mod scans;
mod ttl;
mod turns;
mod watch;
mod wide;
mod world;

use std::panic::catch_unwind;

use storage::planted::{Bug, plant};

use world::World;

/// Runs of the test, small for CI.
const SEEDS: u64 = 60;
/// Seeds within which a planted mistake has to be found.
const SEEDS_TO_CATCH: u64 = 2_000;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Runs a world with each seed; answers how many there were, and what they have answered together.
fn run_all(run: fn(u64, bool) -> u64) -> (u64, u64) {
    run_some(SEEDS, run)
}

/// The same with so many seeds, unless others are asked for.
fn run_some(seeds: u64, run: fn(u64, bool) -> u64) -> (u64, u64) {
    let one = number("WEIR_SEED");
    let seeds = match one {
        Some(seed) => seed..seed + 1,
        None => 0..number("WEIR_SEEDS").unwrap_or(seeds),
    };
    let (runs, mut answers) = (seeds.end - seeds.start, 0);
    for seed in seeds {
        match catch_unwind(|| run(seed, one.is_some())) {
            Ok(answered) => answers += answered,
            Err(panic) => {
                println!("failed with WEIR_SEED={seed}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    println!("{runs} seeds, {answers} answers");
    (runs, answers)
}

/// Each mistake has to be found by some seed.
fn find_all(bugs: &[Bug], run: fn(u64, bool) -> u64) {
    for bug in bugs {
        plant(Some(*bug));
        let caught = (0..SEEDS_TO_CATCH).find(|seed| catch_unwind(|| run(*seed, false)).is_err());
        plant(None);
        let seed = caught.unwrap_or_else(|| panic!("{bug:?} was not found in {SEEDS_TO_CATCH} seeds"));
        println!("{bug:?} was found with seed {seed}");
    }
}

#[test]
fn a_table_is_what_its_log_says_and_no_answer_is_taken_back() {
    let (runs, answers) = run_all(|seed, speaks| World::new(seed, speaks).run());
    assert!(answers > 50 * runs, "hardly anything was answered");
}

#[test]
fn planted_mistakes_are_found() {
    let bugs = [
        Bug::TableWithoutWindow,
        Bug::RefusalAnsweredEarly,
        Bug::SearchLooksOnce,
        Bug::EntryLostWhileBuilt,
        Bug::UniqueWithoutWindow,
        Bug::SharedValuesSoughtFirst,
        Bug::RepeatCheckedAgain,
        Bug::KeyListOfAnotherState,
        Bug::DeletionNotListed,
        Bug::SavedIndexOfAnotherLog,
        Bug::RowsSinceSavedLost,
    ];
    find_all(&bugs, |seed, speaks| World::new(seed, speaks).run());
}

#[test]
fn commits_over_several_tables_happen_one_after_the_other() {
    let (runs, answers) = run_all(|seed, speaks| across::World::new(seed, speaks).run());
    assert!(answers > 5 * runs, "hardly any commit was answered");
}

#[test]
fn mistakes_in_commits_over_several_tables_are_found() {
    let bugs = [
        Bug::HeldRowRead,
        Bug::HeldRowWritten,
        Bug::HeldValueTaken,
        Bug::HeldRowNotSought,
        Bug::SearchRestsOnNothing,
        Bug::DecidedOnUncommitted,
        Bug::DecisionCarriedOutTwice,
    ];
    find_all(&bugs, |seed, speaks| across::World::new(seed, speaks).run());
}

#[test]
fn a_table_is_what_read_committed_shows() {
    let (runs, answers) = run_some(18, |seed, speaks| kafka::World::new(seed, speaks).run());
    assert!(answers > 20 * runs, "hardly anything was answered");
}

/// With this seed a power cut takes markers that were only cached, behind segments that the cleaner has wanted.
#[test]
fn the_cleaner_goes_by_no_marker_that_can_be_lost() {
    kafka::World::new(227, false).run();
}

#[test]
fn mistakes_beside_transactions_of_kafka_are_found() {
    let bugs = [
        Bug::AbortedRowApplied,
        Bug::AbortedRowListed,
        Bug::WriteBehindOpenTransaction,
    ];
    find_all(&bugs, |seed, speaks| kafka::World::new(seed, speaks).run());
}
