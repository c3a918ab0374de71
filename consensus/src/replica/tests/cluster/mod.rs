//! Deterministic simulation of a Raft group. Each replica has its own log, journal and faulty disk.
//!
//! Checked continuously: acknowledged batches are never lost; replicas agree below the high watermark; the high
//! watermark never exceeds the log end or what a majority has synced; offsets are not reused; idempotent batches are
//! not duplicated. After the faults stop, all logs must become byte-identical.
//!
//! `WEIR_SEEDS=1000` runs more seeds, `WEIR_SEED=7` one, with its events printed.

#![allow(clippy::print_stdout, reason = "a failed run says its seed, a good one its faults")]

mod compaction;
mod disk_faults;
mod durability;
mod history;
mod log_start;
mod members;
mod network;
mod node;
mod planted;
mod producer;
mod progress;
mod readers;
mod ring;
mod world;

use std::collections::BTreeMap;

use crate::Durability;
use world::{Faults, World};

/// The default number of seeds.
const SEEDS: u64 = 50;

fn seeds() -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|value| value.parse::<u64>().ok());
    match number("WEIR_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("WEIR_SEEDS").unwrap_or(SEEDS),
    }
}

/// Runs continuous membership changes under all faults.
fn run_with_changes(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 4, &[1, 2, 3], Durability::Synced, Faults::ALL);
    world.change_members();
    world.run();
    world.counts
}

/// Like [`run_with_changes`], with a write-ahead ring on each node.
fn run_with_rings(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 4, &[1, 2, 3], Durability::Synced, Faults::ALL);
    world
        .nodes
        .iter_mut()
        .for_each(|node| node.ring = Some(ring::RetainedRing::new()));
    world.change_members();
    world.run();
    world.counts
}

/// Runs linearizable reads on random nodes under all faults.
fn run_with_readers(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 3, &[1, 2, 3], Durability::Synced, Faults::ALL);
    world.start_reads();
    world.run();
    world.counts
}

/// Isolates the leader and keeps reading from it until it steps down.
fn run_with_isolated_leader(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.start_reads();
    world.run_until(1_000 + seed % 100);
    let leader = world.leader().expect("a leader was elected");
    world.isolate(leader);
    for _ in 0..80 {
        world.run_until(world.now + 5);
        world.begin_reading(leader);
    }
    world.heal();
    world.run_until(world.now + 500);
    world.counts
}

fn run_with(seed: u64, durability: Durability, faults: Faults) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 3, &[1, 2, 3], durability, faults);
    world.run();
    world.counts
}

/// Runs every seed, and prints the seed that fails.
fn run_all(what: &str, run: impl Fn(u64) -> BTreeMap<&'static str, u64> + std::panic::RefUnwindSafe) {
    let mut counts: BTreeMap<&'static str, u64> = BTreeMap::new();
    let range = seeds();
    let runs = range.end - range.start;
    for seed in range {
        match std::panic::catch_unwind(|| run(seed)) {
            Ok(seen) => seen
                .into_iter()
                .for_each(|(what, count)| *counts.entry(what).or_default() += count),
            Err(panic) => {
                println!("failed with WEIR_SEED={seed}, {what}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    assert!(
        counts["acknowledged"] > 20 * runs,
        "hardly anything was acknowledged: {counts:?}"
    );
    println!("{runs} seeds, {what}: {counts:?}");
}

#[test]
fn synced_batches_survive_crashes_and_failing_disks() {
    run_all("synced", |seed| run_with(seed, Durability::Synced, Faults::ALL));
}

#[test]
fn written_batches_survive_kills() {
    run_all("written", |seed| run_with(seed, Durability::Written, Faults::KILLS));
}

#[test]
fn membership_changes_are_safe_under_faults() {
    run_all("with changes", run_with_changes);
}

#[test]
fn ring_recovers_acknowledged_batches_but_no_stale_batches() {
    run_all("with rings", run_with_rings);
}

#[test]
fn reads_are_linearizable() {
    run_all("with readers", |seed| {
        let counts = run_with_readers(seed);
        let reads = counts.get("reads").copied().unwrap_or(0);
        assert!(reads > 10, "only {reads} reads were answered");
        counts
    });
}

#[test]
fn deposed_leader_serves_no_stale_reads() {
    for seed in 0..SEEDS {
        assert!(run_with_isolated_leader(seed)["reads"] > 10, "seed {seed}");
    }
}

#[test]
fn simulation_is_deterministic() {
    for seed in [3, 4] {
        let trace = || {
            let mut world = World::new(seed, 3, &[1, 2, 3], Durability::Synced, Faults::ALL);
            world.run();
            world.trace_hash()
        };
        assert_eq!(trace(), trace(), "seed {seed}");
    }
}
