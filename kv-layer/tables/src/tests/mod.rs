//! Deterministic simulations of tables, with writers, producers, compaction, kills and power cuts.
//!
//! A table must equal the latest record of each key in its log, and not even a power cut may invalidate a response.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one, with its events printed.

mod batching;
mod by_schema;
mod cluster;
mod columns;
mod command_batch;
mod corruption;
pub(crate) mod fixture;
mod history;
mod idempotency;
mod indexes;
mod kafka_transactions;
mod local_transactions;
mod memory;
mod point_in_time;
mod recorder;
mod recreated;
mod scans;
mod sidecar_files;
mod ttl;
mod unique;
mod unique_partitioned;
mod watch;
mod world;

use std::panic::catch_unwind;

use storage::planted::{Bug, plant};

use world::World;

/// The default number of seeds, small enough for CI.
const SEEDS: u64 = 60;
/// A planted bug must be detected within this many seeds.
const SEEDS_TO_CATCH: u64 = 2_000;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Runs a simulation for each seed. Returns the number of seeds and the sum of their results.
fn run_all(run: fn(u64, bool) -> u64) -> (u64, u64) {
    run_seeds(SEEDS, run)
}

/// Like [`run_all`], with another default number of seeds.
fn run_seeds(seeds: u64, run: fn(u64, bool) -> u64) -> (u64, u64) {
    let one = env_number("WEIR_SEED");
    let seeds = match one {
        Some(seed) => seed..seed + 1,
        None => 0..env_number("WEIR_SEEDS").unwrap_or(seeds),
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

/// Asserts that some seed detects each bug.
fn assert_bugs_detected(bugs: &[Bug], run: fn(u64, bool) -> u64) {
    for bug in bugs {
        plant(Some(*bug));
        let caught = (0..SEEDS_TO_CATCH).find(|seed| catch_unwind(|| run(*seed, false)).is_err());
        plant(None);
        let seed = caught.unwrap_or_else(|| panic!("{bug:?} was not found in {SEEDS_TO_CATCH} seeds"));
        println!("{bug:?} was found with seed {seed}");
    }
}

#[test]
fn table_matches_log_and_responses_survive_crashes() {
    let (runs, answers) = run_all(|seed, verbose| World::new(seed, verbose).run());
    assert!(answers > 50 * runs, "too few requests completed");
}

#[test]
fn detects_planted_table_bugs() {
    let bugs = [Bug::TableWithoutWindow, Bug::RefusalAnsweredEarly];
    assert_bugs_detected(&bugs, |seed, verbose| World::new(seed, verbose).run());
}

#[test]
fn multi_table_transactions_are_serializable() {
    let (runs, answers) = run_all(|seed, verbose| local_transactions::World::new(seed, verbose).run());
    assert!(answers > 5 * runs, "too few commits completed");
}

#[test]
fn detects_planted_multi_table_transaction_bugs() {
    let bugs = [
        Bug::HeldRowRead,
        Bug::HeldRowWritten,
        Bug::LockedRowNotSearched,
        Bug::SearchRestsOnNothing,
        Bug::DecidedOnUncommitted,
        Bug::DecisionCarriedOutTwice,
    ];
    assert_bugs_detected(&bugs, |seed, verbose| {
        local_transactions::World::new(seed, verbose).run()
    });
}

#[test]
fn table_matches_read_committed_view() {
    let (runs, answers) = run_seeds(18, |seed, verbose| kafka_transactions::World::new(seed, verbose).run());
    assert!(answers > 20 * runs, "too few requests completed");
}

/// With this seed, a power cut loses unsynced markers that follow segments which were due for compaction.
#[test]
fn compaction_ignores_unsynced_transaction_markers() {
    kafka_transactions::World::new(227, false).run();
}

#[test]
fn detects_planted_kafka_transaction_bugs() {
    let bugs = [
        Bug::AbortedRowApplied,
        Bug::AbortedRowListed,
        Bug::WriteBehindOpenTransaction,
    ];
    assert_bugs_detected(&bugs, |seed, verbose| {
        kafka_transactions::World::new(seed, verbose).run()
    });
}
