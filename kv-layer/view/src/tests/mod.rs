//! A seeded simulation of the real mapping, folding, checkpoint and tombstone decisions, and tests of single rules.
//!
//! `WEIR_VIEW_SEEDS` sets the number of simulation runs. A failure prints its seed; `WEIR_VIEW_SEED` replays it.

mod oracle;
mod rules;
mod source;
mod view;
mod world;

use crate::planted::{PLANTED, PlantedBug};
use view::DriverBug;

#[derive(Debug, Clone, Copy)]
enum Bug {
    InLogic(PlantedBug),
    InDriver(DriverBug),
}

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect(variable))
}

fn run(seed: u64, bug: Option<Bug>) -> Result<world::Coverage, String> {
    let (decision, shell) = match bug {
        Some(Bug::InLogic(bug)) => (Some(bug), None),
        Some(Bug::InDriver(bug)) => (None, Some(bug)),
        None => (None, None),
    };
    PLANTED.set(decision);
    let outcome = world::World::new(seed, shell).run();
    PLANTED.set(None);
    outcome
}

#[test]
fn views_equal_their_definition_at_every_commit() {
    let seeds =
        env_number("WEIR_VIEW_SEED").map_or(0..env_number("WEIR_VIEW_SEEDS").unwrap_or(120), |seed| seed..seed + 1);
    let mut total = world::Coverage::default();
    for seed in seeds.clone() {
        total += run(seed, None).unwrap_or_else(|problem| panic!("WEIR_VIEW_SEED={seed}: {problem}"));
    }
    println!("{total:?}");
    let counts = [total.commits, total.failovers, total.stops, total.dropped_tombstones];
    assert!(seeds.count() < 100 || !counts.contains(&0), "{total:?}");
}

/// If a seed no longer triggers its bug, the failure message suggests one that does.
#[test]
fn planted_bugs_are_caught() {
    use Bug::{InDriver, InLogic};
    let seeds = [
        (InDriver(DriverBug::CheckpointInOwnBatch), 0),
        (InDriver(DriverBug::NoEpochCheck), 0),
        (InDriver(DriverBug::NoEndCheck), 0),
        (InDriver(DriverBug::CheckpointReadTooEarly), 0),
        (InDriver(DriverBug::FoldOverCommittedRows), 0),
        (InDriver(DriverBug::AbortedApplied), 0),
        (InDriver(DriverBug::MinOffsetOnUncommitted), 0),
        (InLogic(PlantedBug::ReadPastHighWatermark), 0),
        (InLogic(PlantedBug::ReadPastLastStable), 0),
        (InLogic(PlantedBug::RetentionGapSkipped), 30),
        (InLogic(PlantedBug::CompactionGapSkipped), 1063),
        (InLogic(PlantedBug::ArrivalOrderWins), 0),
        (InLogic(PlantedBug::TimestampsDecideWithinPartition), 4),
        (InLogic(PlantedBug::StoredTimestampFalls), 24),
        (InLogic(PlantedBug::NoTombstoneForAbsentRow), 4),
        (InLogic(PlantedBug::FilterSkips), 0),
        (InLogic(PlantedBug::CleanerIgnoresCaughtUpTime), 22),
        (InLogic(PlantedBug::CleanerDropsLastCheckpoint), 13),
        (InLogic(PlantedBug::CaughtUpByLastStable), 22),
        (InLogic(PlantedBug::HorizonFromLeaderClock), 1),
        (InLogic(PlantedBug::CutOutput), 0),
    ];
    let missed = seeds
        .into_iter()
        .filter(|(bug, seed)| run(*seed, Some(*bug)).is_ok() || run(*seed, None).is_err());
    let reseeded = |(bug, _)| (bug, (0..3_000).find(|seed| run(*seed, Some(bug)).is_err()));
    let stale: Vec<_> = missed.map(reseeded).collect();
    assert!(stale.is_empty(), "these bugs need other seeds: {stale:?}");
}
