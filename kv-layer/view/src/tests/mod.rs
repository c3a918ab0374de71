//! A seeded simulation of the real mapping, folding, checkpoint and tombstone decisions, and tests of single rules.
//!
//! `WEIR_VIEW_SEEDS` sets the number of simulation runs. A failure prints its seed; `WEIR_VIEW_SEED` replays it.

mod consistency;
mod exactness;
mod mongodb;
mod oracle;
mod recompute;
mod rules;
mod source;
mod upserts;
mod view;
mod world;

use view::DriverBug;

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect(variable))
}

fn run(seed: u64, bug: Option<DriverBug>) -> Result<world::Coverage, String> {
    world::World::new(seed, bug).run()
}

#[test]
fn views_equal_their_definition_at_every_commit() {
    let total = simulate(120, |seed| run(seed, None));
    assert!(total.commits < 1_000 || total.schema_waits > 0, "{total:?}");
}

#[test]
fn views_of_changing_rows_equal_their_recomputation_at_every_commit() {
    let total = simulate(72, |seed| world::World::of_changing_rows(seed).run());
    assert!(total.commits < 1_000 || total.partial_truncates > 0, "{total:?}");
}

fn simulate(runs: u64, run: impl Fn(u64) -> Result<world::Coverage, String>) -> world::Coverage {
    let seeds =
        env_number("WEIR_VIEW_SEED").map_or(0..env_number("WEIR_VIEW_SEEDS").unwrap_or(runs), |seed| seed..seed + 1);
    let mut total = world::Coverage::default();
    for seed in seeds.clone() {
        total += run(seed).unwrap_or_else(|problem| panic!("WEIR_VIEW_SEED={seed}: {problem}"));
    }
    println!("{total:?}");
    let counts = [
        total.commits,
        total.failovers,
        total.stops,
        total.resumes,
        total.dropped_tombstones,
    ];
    assert!(seeds.count() < 100 || !counts.contains(&0), "{total:?}");
    total
}

/// If a seed no longer triggers its bug, the failure message suggests one that does.
#[test]
fn planted_bugs_are_caught() {
    let seeds = [
        (DriverBug::CheckpointInOwnBatch, 0),
        (DriverBug::NoEpochCheck, 0),
        (DriverBug::NoEndCheck, 0),
        (DriverBug::CheckpointReadTooEarly, 0),
        (DriverBug::FoldOverCommittedRows, 0),
        (DriverBug::AbortedApplied, 0),
        (DriverBug::MinOffsetOnUncommitted, 0),
    ];
    let missed = seeds
        .into_iter()
        .filter(|(bug, seed)| run(*seed, Some(*bug)).is_ok() || run(*seed, None).is_err());
    let reseeded = |(bug, _)| (bug, (0..3_000).find(|seed| run(*seed, Some(bug)).is_err()));
    let stale: Vec<_> = missed.map(reseeded).collect();
    assert!(stale.is_empty(), "these bugs need other seeds: {stale:?}");
}
