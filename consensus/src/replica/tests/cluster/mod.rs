//! Several replicas, each with its own log and journal on its own faulty disk, under a scheduler that follows from a seed.
//!
//! Checked all along: what was acknowledged stays; no two replicas differ below the high watermark; it never passes what
//! is written, nor what a majority has synced; an offset is given once, an idempotent batch is there once. In the end,
//! when the faults are off, all logs are equal byte for byte.
//!
//! `WEIR_SEEDS=1000` runs more seeds, `WEIR_SEED=7` one, with its events printed.

#![allow(clippy::print_stdout, reason = "a failed run says its seed, a good one its faults")]

mod cleaned;
mod held;
mod history;
mod log_start;
mod members;
mod network;
mod node;
mod planted;
mod producer;
mod promises;
mod readers;
mod ring;
mod stuck;
mod world;

use std::collections::BTreeMap;

use crate::Durability;
use world::{Faults, World};

/// Seeds of a run in CI.
const SEEDS: u64 = 50;

fn seeds() -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|value| value.parse::<u64>().ok());
    match number("WEIR_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("WEIR_SEEDS").unwrap_or(SEEDS),
    }
}

/// A group whose members change all the time, while everything fails.
fn run_with_changes(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 4, &[1, 2, 3], Durability::Synced, Faults::ALL);
    world.change_members();
    world.run();
    world.counts
}

/// The same, with a write-ahead ring on each node.
fn run_with_rings(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 4, &[1, 2, 3], Durability::Synced, Faults::ALL);
    world
        .nodes
        .iter_mut()
        .for_each(|node| node.ring = Some(ring::KeptRing::new()));
    world.change_members();
    world.run();
    world.counts
}

/// A group of which any node is read.
fn run_with_readers(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 3, &[1, 2, 3], Durability::Synced, Faults::ALL);
    world.read();
    world.run();
    world.counts
}

/// A leader that hears nothing more is read, until it knows that it is none.
fn run_with_leader_cut_off(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut world = World::new(seed, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.read();
    world.run_until(1_000 + seed % 100);
    let leader = world.leader().expect("one was elected");
    world.cut_off(leader);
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

/// Runs every seed, and says which one failed.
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
fn members_are_replaced_whatever_fails() {
    run_all("with changes", run_with_changes);
}

#[test]
fn a_ring_keeps_what_was_acknowledged_and_brings_back_nothing_else() {
    run_all("with rings", run_with_rings);
}

#[test]
fn who_reads_sees_all_that_anybody_has_seen_before() {
    run_all("with readers", |seed| {
        let counts = run_with_readers(seed);
        let reads = counts.get("reads").copied().unwrap_or(0);
        assert!(reads > 10, "only {reads} reads were answered");
        counts
    });
}

#[test]
fn a_leader_that_was_deposed_lets_nobody_read() {
    for seed in 0..SEEDS {
        assert!(run_with_leader_cut_off(seed)["reads"] > 10, "seed {seed}");
    }
}

#[test]
fn a_seed_gives_the_same_run_again() {
    for seed in [3, 4] {
        let trace = || {
            let mut world = World::new(seed, 3, &[1, 2, 3], Durability::Synced, Faults::ALL);
            world.run();
            world.trace_hash()
        };
        assert_eq!(trace(), trace(), "seed {seed}");
    }
}
