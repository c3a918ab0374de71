//! Cluster simulations, controlled by `WEIR_CLUSTER_SEEDS` and `WEIR_CLUSTER_SEED` (see `weir_tests::seeds`). The other
//! kinds of runs use the prefixes `WEIR_TRANSACTIONS`, `WEIR_GROUPS`, `WEIR_PLOTS` (scripted scenarios) and
//! `WEIR_COMBINED`.

use weir_tests::cluster::{
    FIRST_COMBINED, FIRST_WITH_GROUPS, FIRST_WITH_SCENARIO, FIRST_WITH_TRANSACTIONS, Options, SEEDS_WITH_GROUPS, run,
    run_from,
};
use weir_tests::seeds::check_seeds;

/// The default number of seeds.
const SEEDS: u64 = 200;
const SEEDS_WITH_TRANSACTIONS: u64 = 30;
const SCENARIO_SEEDS: u64 = 16;
const COMBINED_SEEDS: u64 = 128;

#[test]
fn every_seed_keeps_the_invariants() {
    check_seeds("WEIR_CLUSTER", SEEDS, run_from(0));
}

#[test]
fn every_seed_with_transactions_keeps_the_invariants() {
    check_seeds(
        "WEIR_TRANSACTIONS",
        SEEDS_WITH_TRANSACTIONS,
        run_from(FIRST_WITH_TRANSACTIONS),
    );
}

#[test]
fn every_seed_with_groups_keeps_the_invariants() {
    check_seeds("WEIR_GROUPS", SEEDS_WITH_GROUPS, run_from(FIRST_WITH_GROUPS));
}

/// Controlled by `WEIR_RESTARTS_SEEDS` and `WEIR_RESTARTS_SEED`.
#[test]
fn every_seed_with_two_replicas_and_restarts_keeps_the_invariants() {
    check_seeds("WEIR_RESTARTS", 3, run_from(weir_tests::cluster::FIRST_WITH_RESTARTS));
}

#[test]
fn every_seed_with_combined_features_keeps_the_invariants() {
    let report = check_seeds("WEIR_COMBINED", COMBINED_SEEDS, run_from(FIRST_COMBINED));
    report.assert_covers_tails();
    report.assert_covers_rounds();
}

#[test]
fn every_scripted_scenario_keeps_the_invariants() {
    check_seeds("WEIR_PLOTS", SCENARIO_SEEDS, run_from(FIRST_WITH_SCENARIO));
}

#[test]
fn corruption_found_by_a_truncation_is_repaired() {
    run_from(FIRST_COMBINED)(7_210, false).expect("the replica is replaced");
}

#[test]
fn disabling_tiering_cancels_a_scheduled_eviction() {
    run_from(FIRST_COMBINED)(969, false).expect("no record is lost");
}

#[test]
fn a_backfill_from_a_removed_replica_does_not_block_writes() {
    run_from(FIRST_COMBINED)(1_165, false).expect("writes resume");
}

#[test]
fn a_blocked_leader_steps_down_if_its_disk_check_follows_each_quorum_check() {
    run_from(FIRST_COMBINED)(3_005, false).expect("full disks are freed");
}

#[test]
fn a_blocked_leader_of_five_replicas_chooses_a_successor_without_its_backlog() {
    run_from(FIRST_COMBINED)(7_846, false).expect("full disks are freed");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [
        3,
        4,
        FIRST_WITH_TRANSACTIONS + 1,
        FIRST_WITH_GROUPS + 1,
        // These seeds have no table, because a table writes a random secret to disk.
        FIRST_COMBINED + 63,
        FIRST_COMBINED + 3,
    ] {
        let options = Options {
            has_second_dir: false,
            ..Options::of(seed)
        };
        let traces = [(); 2].map(|()| run(seed, options).expect("the run succeeds").trace);
        assert_eq!(traces[0], traces[1], "seed {seed}");
    }
}
