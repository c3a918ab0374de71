//! Model-based test: applies random operations, crashes and faults, and compares the log with an in-memory reference.
//!
//! `WEIR_MODEL_RUNS` sets the number of seeds, and `WEIR_MODEL_SEED` the first. A failure prints its seed.

pub(super) mod check;
mod flips;
mod run;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Default number of seeds, which takes a few seconds.
const RUNS: u64 = 400;
const FIRST_SEED: u64 = 1;

fn env_or(variable: &str, default: u64) -> u64 {
    std::env::var(variable)
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(default)
}

#[test]
fn the_log_agrees_with_the_model() {
    run_all(RUNS, |seed| run::run(seed, false));
}

#[test]
fn a_log_with_transactions_agrees_with_the_model() {
    run_all(RUNS / 4, |seed| run::run(seed, true));
}

#[cfg(feature = "encryption")]
#[test]
fn an_encrypted_log_agrees_with_the_model() {
    run_all(RUNS / 4, run_encrypted);
}

/// Every fourth seed uses transactions.
#[cfg(feature = "encryption")]
fn run_encrypted(seed: u64) -> BTreeMap<String, u64> {
    super::scenario::use_encryption(seed);
    run::run(seed, seed.is_multiple_of(4))
}

#[allow(clippy::print_stdout)]
fn run_all(runs: u64, run: impl Fn(u64) -> BTreeMap<String, u64>) {
    let first = env_or("WEIR_MODEL_SEED", FIRST_SEED);
    let runs = env_or("WEIR_MODEL_RUNS", runs);
    let mut totals: BTreeMap<String, u64> = BTreeMap::new();
    for seed in first..first + runs {
        match catch_unwind(AssertUnwindSafe(|| run(seed))) {
            Ok(counts) => counts
                .into_iter()
                .for_each(|(name, n)| *totals.entry(name).or_default() += n),
            Err(panic) => {
                println!("the run of seed {seed} failed: WEIR_MODEL_SEED={seed} WEIR_MODEL_RUNS=1 repeats it");
                resume_unwind(panic);
            }
        }
    }
    println!("{runs} runs from seed {first}");
    for (name, n) in totals {
        println!("{n:>10}  {name}");
    }
}

/// Each planted log bug must be caught within the first few seeds.
#[cfg(feature = "test-support")]
#[test]
#[allow(clippy::print_stdout)]
fn planted_bugs_are_caught() {
    use crate::planted::{Bug, plant};

    for (bug, limit, has_transactions) in [
        (Bug::CutBelowSyncedMark, 100, false),
        (Bug::DedupeStateLostAtRestart, 20, false),
        (Bug::IndexOffByOne, 20, false),
        (Bug::NewFileWithoutDirectorySync, 50, false),
        (Bug::RetentionDeletesActiveEnd, 200, false),
        (Bug::StableBeforeMarkerCommitted, 50, true),
        (Bug::CutMarkerStillEnds, 50, true),
        (Bug::TxnIndexTrusted, 200, true),
    ] {
        plant(Some(bug));
        let fails = |&seed: &u64| catch_unwind(AssertUnwindSafe(|| run::run(seed, has_transactions))).is_err();
        let caught = (FIRST_SEED..=limit).find(fails);
        plant(None);
        let seed = caught.unwrap_or_else(|| panic!("{bug:?} is not caught by the first {limit} seeds"));
        println!("{bug:?} is caught by seed {seed}");
    }
}
