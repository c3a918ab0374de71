//! The real binary killed with SIGKILL under load at random moments, started again, and checked: every acknowledged record
//! is there once, in order, offsets have no gaps, committed offsets and created topics are kept.
//!
//! `WEIR_KILLS` sets the number of kills (default 20). `WEIR_CRASH_SEED` replays the clients' random choices, but not
//! the timing.

use std::sync::Arc;
use std::time::Duration;

use crash_tests::check::{Guarantee, ReadBack};
use crash_tests::fixture::Fixture;
use crash_tests::ledger::{Ledger, Totals};
use crash_tests::load::Load;
use crash_tests::summary::{Durations, from_env, print_status};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::ring::{RING_CRASH_PROBABILITY, RingCoverage, SMALL_RING, await_ring};

const KILLS_PER_DATA_DIR: u64 = 25;
/// Check retention often, so that one topic's segments are constantly expiring.
const SETTINGS: [(&str, &str); 2] = [("log.retention.check.interval.ms", "200"), SMALL_RING];
/// Probability of killing the broker during startup.
const STARTUP_KILL_PROBABILITY: f64 = 0.25;
/// A broker creates no write-ahead ring on tmpfs, so the test stops waiting for one after the first timeout.
const RING_TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn acknowledged_records_survive_kills() {
    let kills: u64 = from_env("WEIR_KILLS", 20);
    let seed: u64 = from_env("WEIR_CRASH_SEED", rand::random());
    print_status(&format!("kills: WEIR_CRASH_SEED={seed}"));
    let mut stats = Stats::default();
    let mut random = StdRng::seed_from_u64(seed);
    while stats.kills < kills {
        let count = KILLS_PER_DATA_DIR.min(kills - stats.kills);
        let mut fixture = Fixture::new(None, &SETTINGS, Ledger::default()).unwrap();
        if let Err(problem) = run_kill_cycles(&mut fixture, random.random(), count, &mut stats) {
            panic!(
                "after {} kills with WEIR_CRASH_SEED={seed}: {problem}\n{}",
                stats.kills,
                fixture.keep_files()
            );
        }
        stats.accumulate(&fixture);
        if stats.kills < kills {
            print_status(&format!("kills: {} of {kills}", stats.kills));
        }
    }
    print_status(&format!("kills: {stats}"));
    assert!(
        stats.load.acknowledged > 0 && stats.load.commits > 0 && stats.load.topics > 0,
        "{stats}"
    );
    stats.ring.assert_used_in_recovery();
}

fn run_kill_cycles(fixture: &mut Fixture, seed: u64, kills: u64, stats: &mut Stats) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut load = Load::new(random.random(), Arc::clone(&fixture.ledger)).with_churn(random.random());
    for kill in 0..kills {
        while random.random_bool(STARTUP_KILL_PROBABILITY) {
            fixture.start_and_kill(Duration::from_micros(random.random_range(0..150_000)))?;
            stats.killed_starts += 1;
        }
        let mut broker = fixture.start()?;
        if kill == 0 {
            load.create_topics(broker.address)
                .map_err(|problem| fixture.with_log(&problem.to_string()))?;
        }
        stats.resent_batches += fixture.check(&broker, Guarantee::AllAcknowledged)?.resent_batches;
        let awaits_ring = random.random_bool(RING_CRASH_PROBABILITY) && !stats.ring_timed_out;
        let lasting_ms = random.random_range(if awaits_ring { 0..1100 } else { 10..1500 });
        let meanwhile = || {
            stats.ring_timed_out |= awaits_ring && !await_ring(&fixture.options.data_dir, RING_TIMEOUT);
            std::thread::sleep(Duration::from_millis(lasting_ms));
        };
        let address = broker.address;
        let mut ended = None;
        let findings = load.run_during(address, meanwhile, || {
            ended = broker.unexpected_exit();
            broker.kill();
        });
        stats.kills += 1;
        stats.ring.count_crash(&fixture.options.data_dir);
        if let Some(problem) = ended
            .into_iter()
            .chain(findings)
            .reduce(|all, one| format!("{all}\n{one}"))
        {
            return Err(fixture.with_log(&problem));
        }
    }
    // Reread everything from offset 0, before and after a clean shutdown.
    for _ in 0..2 {
        let broker = fixture.start()?;
        let before = std::mem::take(&mut fixture.read_back);
        let report = fixture.check(&broker, Guarantee::AllAcknowledged)?;
        if !begins_with(&fixture.read_back, &before) {
            return Err(fixture.with_log("a full read differs from the incremental reads"));
        }
        broker.stop(&fixture.options)?;
        stats.kept = report.kept_records;
        stats.optional = report.optional_records;
    }
    stats.checked_records += stats.kept + stats.optional;
    Ok(())
}

fn begins_with(all: &ReadBack, before: &ReadBack) -> bool {
    (before.iter()).all(|(partition, before)| all.get(partition).is_some_and(|all| all.starts_with(before)))
}

#[derive(Debug, Default)]
struct Stats {
    kills: u64,
    killed_starts: u64,
    load: Totals,
    kept: u64,
    optional: u64,
    checked_records: u64,
    resent_batches: u64,
    ring: RingCoverage,
    ring_timed_out: bool,
    restarts: Durations,
    ready_in: Durations,
}

impl Stats {
    fn accumulate(&mut self, fixture: &Fixture) {
        let totals = fixture.ledger.totals();
        self.load.acknowledged += totals.acknowledged;
        self.load.unknown += totals.unknown;
        self.load.commits += totals.commits;
        self.load.topics += totals.topics;
        self.ring.count_starts(&fixture.options.log);
        self.restarts.extend(&fixture.restarts);
        self.ready_in.extend(&fixture.ready_in);
    }
}

impl std::fmt::Display for Stats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} kills under load, {} while starting; {} records acknowledged, {} in doubt, {} read back; {} commits, \
             {} topics; {} batches retried; {}; start to ready min/median/max {}, self-reported {}",
            self.kills,
            self.killed_starts,
            self.load.acknowledged,
            self.load.unknown,
            self.checked_records,
            self.load.commits,
            self.load.topics,
            self.resent_batches,
            self.ring,
            self.restarts,
            self.ready_in
        )
    }
}
