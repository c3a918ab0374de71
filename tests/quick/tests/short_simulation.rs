//! The first seeds of the cluster simulation's main workloads. `./test simulations` runs more, and the planted bugs.

use weir_tests::cluster::{FIRST_COMBINED, FIRST_WITH_GROUPS, FIRST_WITH_TRANSACTIONS, Options, run};

const SEEDS: u64 = 2;

fn simulate(first: u64) {
    for seed in first..first + SEEDS {
        if let Err(violation) = run(seed, Options::of(seed)) {
            panic!("{violation}");
        }
    }
}

#[test]
fn replication_keeps_the_invariants() {
    simulate(0);
}

#[test]
fn transactions_keep_the_invariants() {
    simulate(FIRST_WITH_TRANSACTIONS);
}

#[test]
fn groups_keep_the_invariants() {
    simulate(FIRST_WITH_GROUPS);
}

#[test]
fn combined_features_keep_the_invariants() {
    simulate(FIRST_COMBINED);
}
