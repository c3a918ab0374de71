//! A seeded simulation of the real mapping, folding, checkpoint and tombstone decisions, and tests of single rules.
//!
//! `WEIR_VIEW_SEEDS` sets the number of histories. A failure names its seed; `WEIR_VIEW_SEED` runs that one alone.

mod oracle;
mod rules;
mod source;
mod view;
mod world;

use crate::planted::{PLANTED, PlantedBug};
use view::ShellBug;

#[derive(Debug, Clone, Copy)]
enum Bug {
    InDecision(PlantedBug),
    InShell(ShellBug),
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect(variable))
}

fn run(seed: u64, bug: Option<Bug>) -> Result<world::Coverage, String> {
    let (decision, shell) = match bug {
        Some(Bug::InDecision(bug)) => (Some(bug), None),
        Some(Bug::InShell(bug)) => (None, Some(bug)),
        None => (None, None),
    };
    PLANTED.set(decision);
    let outcome = world::World::new(seed, shell).run();
    PLANTED.set(None);
    outcome
}

#[test]
fn views_equal_their_definition_at_every_commit() {
    let seeds = number("WEIR_VIEW_SEED").map_or(0..number("WEIR_VIEW_SEEDS").unwrap_or(120), |seed| seed..seed + 1);
    let mut total = world::Coverage::default();
    for seed in seeds.clone() {
        total += run(seed, None).unwrap_or_else(|problem| panic!("WEIR_VIEW_SEED={seed}: {problem}"));
    }
    println!("{total:?}");
    let counts = [total.commits, total.failovers, total.stops, total.dropped_tombstones];
    assert!(seeds.count() < 100 || !counts.contains(&0), "{total:?}");
}

/// If a change makes a seed stale, the failure names a new one.
#[test]
fn planted_bugs_are_caught() {
    use Bug::{InDecision, InShell};
    let seeds = [
        (InShell(ShellBug::CheckpointInOwnBatch), 0),
        (InShell(ShellBug::NoEpochCheck), 0),
        (InShell(ShellBug::NoEndCheck), 0),
        (InShell(ShellBug::CheckpointReadTooEarly), 0),
        (InShell(ShellBug::FoldOverCommittedRows), 0),
        (InShell(ShellBug::AbortedApplied), 0),
        (InShell(ShellBug::MinOffsetOnUncommitted), 0),
        (InDecision(PlantedBug::ReadPastHighWatermark), 0),
        (InDecision(PlantedBug::ReadPastLastStable), 0),
        (InDecision(PlantedBug::RetentionGapSkipped), 30),
        (InDecision(PlantedBug::CompactionGapSkipped), 1063),
        (InDecision(PlantedBug::ArrivalOrderWins), 0),
        (InDecision(PlantedBug::TimestampsDecideWithinPartition), 4),
        (InDecision(PlantedBug::StoredTimestampFalls), 24),
        (InDecision(PlantedBug::NoTombstoneForAbsentRow), 4),
        (InDecision(PlantedBug::FilterSkips), 0),
        (InDecision(PlantedBug::CleanerIgnoresCaughtUpTime), 22),
        (InDecision(PlantedBug::CleanerDropsLastCheckpoint), 13),
        (InDecision(PlantedBug::CaughtUpByLastStable), 22),
        (InDecision(PlantedBug::HorizonFromLeaderClock), 1),
        (InDecision(PlantedBug::CutOutput), 0),
    ];
    let missed = seeds
        .into_iter()
        .filter(|(bug, seed)| run(*seed, Some(*bug)).is_ok() || run(*seed, None).is_err());
    let reseeded = |(bug, _)| (bug, (0..3_000).find(|seed| run(*seed, Some(bug)).is_err()));
    let stale: Vec<_> = missed.map(reseeded).collect();
    assert!(stale.is_empty(), "these bugs need other seeds: {stale:?}");
}
