//! Several nodes, from many seeds: `WEIR_CLUSTER_SEEDS`, `WEIR_CLUSTER_SEED` (see `weir_tests::seeds`). The runs with transactions
//! have `WEIR_TRANSACTIONS_…`, those with the members of groups `WEIR_GROUPS_…`, those with a plot `WEIR_PLOTS_…`, and those with
//! write-ahead rings `WEIR_RINGS_…`.

use weir_tests::cluster::{
    FIRST_WITH_GROUPS, FIRST_WITH_PLOT, FIRST_WITH_REBALANCING, FIRST_WITH_RINGS, FIRST_WITH_TRANSACTIONS, Options,
    SEEDS_WITH_GROUPS, run, run_from,
};
use weir_tests::seeds::keep_invariants;

/// Seeds when nobody says how many.
const SEEDS: u64 = 200;
const SEEDS_WITH_TRANSACTIONS: u64 = 30;
const SEEDS_WITH_PLOT: u64 = 16;
const SEEDS_WITH_REBALANCING: u64 = 3;
const SEEDS_WITH_RINGS: u64 = 20;

#[test]
fn every_seed_keeps_the_invariants() {
    keep_invariants("WEIR_CLUSTER", SEEDS, run_from(0));
}

#[test]
fn every_seed_with_transactions_keeps_the_invariants() {
    keep_invariants(
        "WEIR_TRANSACTIONS",
        SEEDS_WITH_TRANSACTIONS,
        run_from(FIRST_WITH_TRANSACTIONS),
    );
}

#[test]
fn every_seed_with_groups_keeps_the_invariants() {
    keep_invariants("WEIR_GROUPS", SEEDS_WITH_GROUPS, run_from(FIRST_WITH_GROUPS));
}

#[test]
fn every_seed_with_rings_keeps_the_invariants() {
    keep_invariants("WEIR_RINGS", SEEDS_WITH_RINGS, run_from(FIRST_WITH_RINGS));
}

#[test]
fn every_seed_with_tie_breakers_keeps_the_invariants() {
    let seeds = 6;
    keep_invariants(
        "WEIR_TIE_BREAKERS",
        seeds,
        run_from(weir_tests::cluster::FIRST_WITH_TIE_BREAKERS),
    );
}

#[test]
fn every_seed_with_a_configured_quorum_keeps_the_invariants() {
    keep_invariants("WEIR_QUORUM", 6, run_from(weir_tests::cluster::FIRST_WITH_QUORUM));
}

#[test]
fn every_seed_with_rebalancing_keeps_the_invariants() {
    keep_invariants(
        "WEIR_REBALANCING",
        SEEDS_WITH_REBALANCING,
        run_from(FIRST_WITH_REBALANCING),
    );
}

#[test]
fn every_seed_with_snapshots_keeps_the_invariants() {
    let run = run_from(weir_tests::cluster::FIRST_WITH_SNAPSHOTS);
    keep_invariants("WEIR_SNAPSHOTS", 10, run);
}

/// `WEIR_RESTARTS_SEEDS`, `WEIR_RESTARTS_SEED`.
#[test]
fn every_seed_with_two_replicas_and_restarts_keeps_the_invariants() {
    keep_invariants("WEIR_RESTARTS", 3, run_from(weir_tests::cluster::FIRST_WITH_RESTARTS));
}

/// `WEIR_TIERING_SEEDS`, `WEIR_TIERING_SEED`.
#[test]
fn every_seed_with_tiered_topics_keeps_the_invariants() {
    keep_invariants("WEIR_TIERING", 32, run_from(weir_tests::cluster::FIRST_TIERED));
}

#[test]
fn every_plot_keeps_the_invariants() {
    keep_invariants("WEIR_PLOTS", SEEDS_WITH_PLOT, run_from(FIRST_WITH_PLOT));
}

/// This seed draws a disk loss while a reassignment to two replicas is proposed but not committed.
#[test]
fn no_disk_is_lost_while_a_partition_is_about_to_shrink() {
    let seed = FIRST_WITH_RINGS + 17_705;
    run(seed, Options::of(seed)).expect("a sound run");
}

/// This seed cordons a node after the operator has added it as a voter, and before it has got its vote.
#[test]
fn the_quorum_settles_without_a_voter_that_was_drained_early() {
    let seed = 10_000_003_434;
    run(seed, Options::of(seed)).expect("a sound run");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [
        3,
        4,
        FIRST_WITH_TRANSACTIONS + 1,
        FIRST_WITH_GROUPS + 1,
        FIRST_WITH_RINGS + 1,
        weir_tests::cluster::FIRST_TIERED + 1,
    ] {
        let traces = [(); 2].map(|()| run(seed, Options::of(seed)).expect("a sound run").trace);
        assert_eq!(traces[0], traces[1], "seed {seed}");
    }
}
