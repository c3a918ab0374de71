//! Single-node simulations, controlled by `WEIR_SIM_SEEDS` and `WEIR_SIM_SEED` (see `weir_tests::seeds`).

use weir_tests::seeds::{check_seeds, env_number};
use weir_tests::simulation::{Options, run};

/// The default number of seeds, which takes a few seconds.
const SEEDS: u64 = 100;

#[test]
fn every_seed_keeps_the_invariants() {
    let steps = env_number("WEIR_SIM_STEPS").unwrap_or(Options::default().steps);
    check_seeds("WEIR_SIM", SEEDS, |seed, is_verbose| {
        run(
            seed,
            Options {
                is_verbose,
                steps,
                ..Options::default()
            },
        )
    });
}

/// Controlled by `WEIR_SIM_ENCRYPTED_SEEDS` and `WEIR_SIM_ENCRYPTED_SEED`.
#[test]
fn every_seed_keeps_the_invariants_on_an_encrypted_disk() {
    check_seeds("WEIR_SIM_ENCRYPTED", SEEDS / 5, |seed, is_verbose| {
        run(
            seed,
            Options {
                is_verbose,
                is_encrypted: true,
                ..Options::default()
            },
        )
    });
}

/// Controlled by `WEIR_SIM_RING_SEEDS` and `WEIR_SIM_RING_SEED`.
#[test]
fn every_seed_keeps_the_invariants_with_a_write_ahead_ring() {
    let report = check_seeds("WEIR_SIM_RING", SEEDS, |seed, is_verbose| {
        run(seed, Options::with_ring(seed, is_verbose))
    });
    report.assert_covers_tails();
    report.assert_covers_rounds();
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for (seed, is_encrypted) in [(3, false), (14, false), (15, false), (9, true)] {
        let options = Options {
            is_encrypted,
            ..Options::default()
        };
        let traces = [(); 2].map(|()| run(seed, options).expect("the run succeeds").trace);
        assert_eq!(traces[0], traces[1], "seed {seed}");
    }
}
