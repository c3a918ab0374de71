//! Several nodes, from many seeds: `WEIR_CLUSTER_SEEDS`, `WEIR_CLUSTER_SEED` (see `weir_tests::seeds`).

use weir_tests::cluster::{Options, run};
use weir_tests::seeds::keep_invariants;

/// Seeds when nobody says how many.
const SEEDS: u64 = 500;

#[test]
fn every_seed_keeps_the_invariants() {
    keep_invariants("WEIR_CLUSTER", SEEDS, |seed, is_verbose| {
        let options = Options {
            is_verbose,
            ..Options::of(seed)
        };
        run(seed, options)
    });
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [3, 4] {
        let traces = [(); 2].map(|()| run(seed, Options::of(seed)).expect("a sound run").trace);
        assert_eq!(traces[0], traces[1], "seed {seed}");
    }
}
