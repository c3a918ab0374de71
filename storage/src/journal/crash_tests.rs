//! Runs the journal with disk faults and power loss at any operation. The recovered state must equal the state after
//! some append, no earlier than the last synced one.

use proptest::strategy::ValueTree;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::tests::{DIR, any_record, disk, group, open, vote};
use super::*;
use crate::disk::simulated::{CrashOptions, Fault, Keep, SimulatedDisk};
use proptest::prelude::Strategy;

const SEEDS: u64 = 400;
const RESTARTS: usize = 6;
const STEPS: usize = 40;

/// A run of one seed: what was appended, and how much of it must survive.
struct Run {
    disk: SimulatedDisk,
    random: StdRng,
    records: TestRunner,
    /// The recovered state, followed by the state after each append.
    history: Vec<JournalImage>,
    /// Index in `history` of the oldest state that may survive a crash.
    durable: usize,
    /// The journal position of each state in `history`.
    positions: Vec<JournalPosition>,
    /// The state including a failed append that is not rolled back yet, which may survive a crash.
    failed_append: Option<JournalImage>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_be_bytes());
        Self {
            disk: disk(seed),
            random: StdRng::seed_from_u64(seed),
            records: TestRunner::new_with_rng(Default::default(), TestRng::from_seed(RngAlgorithm::ChaCha, &bytes)),
            history: vec![JournalImage::default()],
            durable: 0,
            positions: vec![JournalPosition(0)],
            failed_append: None,
        }
    }

    /// Opens the journal, checks the recovered state, runs random operations, and crashes.
    fn run_until_crash(&mut self, faults: bool) {
        if faults && self.random.random_bool(0.3) {
            self.disk
                .halt_at(self.disk.operations() + self.random.random_range(1..12));
        }
        let opened = open(&self.disk);
        let (journal, recovered) = match opened {
            Ok(opened) => opened,
            Err(JournalError::Io { .. }) if faults => {
                self.crash();
                return self.run_until_crash(false);
            }
            Err(error) => panic!("{error}"),
        };
        self.check(&journal, &recovered);
        if faults {
            for fault in [
                Fault::NoSpace,
                Fault::WriteError,
                Fault::ShortWrite,
                Fault::SyncDataError,
                Fault::SyncDirError,
            ] {
                self.disk.set_chance(fault, 10_000);
            }
            self.disk
                .halt_at(self.disk.operations() + self.random.random_range(1..120));
        }
        for _ in 0..STEPS {
            self.step(&journal);
        }
        drop(journal);
        self.crash();
        self.disk.clear_faults();
    }

    fn step(&mut self, journal: &Journal) {
        match self.random.random_range(0..10) {
            0..=5 => self.append(journal),
            6..=7 => {
                if let Ok(synced) = journal.sync() {
                    self.synced(synced);
                    assert_eq!(synced, journal.synced());
                }
            }
            8 => {
                let _ = self.rewrite(journal);
                self.synced(journal.synced());
            }
            _ => {
                let record = match self.random.random_range(0..3) {
                    0 => NodeRecord::Stopped,
                    _ => NodeRecord::Started {
                        boot_id: format!("boot {}", self.random.random_range(0..3)),
                    },
                };
                let mut state = self.history.last().unwrap().clone();
                state.apply_node(&record);
                let written = journal.append_node_record(record);
                self.appended(journal, state, written);
            }
        }
    }

    /// Rewrites the journal, with appends and syncs between the steps.
    fn rewrite(&mut self, journal: &Journal) -> Result<(), JournalError> {
        let Some(rewriting) = journal.begin_rewriting()? else {
            return Ok(());
        };
        self.interleave_writes(journal);
        let new = journal.write_new_generation(&rewriting)?;
        self.interleave_writes(journal);
        journal.switch_to(new)?;
        self.interleave_writes(journal);
        journal.finish_rewrite(&rewriting)
    }

    fn interleave_writes(&mut self, journal: &Journal) {
        for _ in 0..self.random.random_range(0..3) {
            self.append(journal);
        }
        if self.random.random_bool(0.3)
            && let Ok(synced) = journal.sync()
        {
            self.synced(synced);
        }
    }

    fn append(&mut self, journal: &Journal) {
        let count = self.random.random_range(1..4);
        let mut records = Vec::new();
        let mut state = self.history.last().unwrap().clone();
        for _ in 0..count {
            let record = any_record().new_tree(&mut self.records).unwrap().current();
            let group = group(self.random.random_range(0..3));
            state.apply(group, &record);
            records.push((group, record));
        }
        let written = if self.random.random_bool(0.3) {
            journal.append_lazily(&records, 0)
        } else {
            journal.append(&records)
        };
        self.appended(journal, state, written);
    }

    fn appended(&mut self, journal: &Journal, state: JournalImage, written: Result<JournalPosition, JournalError>) {
        match written {
            Ok(position) => {
                assert!(position > *self.positions.last().unwrap(), "positions grow");
                assert_eq!(journal.state.lock().image.groups, state.groups);
                self.history.push(state);
                self.positions.push(position);
                self.failed_append = None;
            }
            // The rollback failed, so the append may survive the crash. The journal is poisoned.
            Err(JournalError::Io { .. }) if journal.state.lock().poisoned.is_some() => {
                self.history.push(state);
                self.positions.push(JournalPosition(u64::MAX));
            }
            Err(JournalError::Io { operation: "write", .. }) if journal.state.lock().file.failed_write.is_some() => {
                self.failed_append = Some(state);
            }
            Err(_) => {}
        }
    }

    fn synced(&mut self, synced: JournalPosition) {
        let covered = self.positions.iter().rposition(|position| *position <= synced);
        self.durable = self.durable.max(covered.unwrap_or(0));
    }

    fn crash(&mut self) {
        let keep = [Keep::Nothing, Keep::Random, Keep::Random, Keep::Everything];
        let (data, names) = (
            keep[self.random.random_range(0..4)],
            keep[self.random.random_range(0..4)],
        );
        match self.random.random_range(0..4) {
            0 => self.disk.kill(self.random.random_bool(0.5)),
            _ => self.disk.crash(CrashOptions { data, names }),
        }
    }

    fn check(&mut self, journal: &Journal, recovered: &RecoveredJournal) {
        let found = journal.state.lock().image.clone();
        assert_eq!(found.groups, recovered.groups);
        let same = |state: &&JournalImage| {
            state.groups == found.groups && state.boot_id == found.boot_id && state.stopped == found.stopped
        };
        let durable = &self.history[self.durable..];
        assert!(
            durable.iter().chain(&self.failed_append).any(|state| same(&state)),
            "{} states, found {found:#?}",
            durable.len()
        );
        self.history = vec![found];
        self.positions = vec![journal.written()];
        self.durable = 0;
        self.failed_append = None;
    }
}

#[test]
fn synced_records_survive_every_crash() {
    let mut counts = BTreeMap::new();
    for seed in 0..SEEDS {
        let mut run = Run::new(seed);
        for _ in 0..RESTARTS {
            run.run_until_crash(true);
        }
        let (journal, recovered) = open(&run.disk).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        run.check(&journal, &recovered);
        for (fault, count) in run.disk.fault_counts() {
            *counts.entry(fault).or_insert(0) += count;
        }
    }
    for fault in [
        Fault::Halt,
        Fault::TornWrite,
        Fault::LostWrite,
        Fault::LostName,
        Fault::SyncDataError,
    ] {
        assert!(
            counts.get(&fault).is_some_and(|count| *count > 20),
            "{fault:?} hardly struck: {counts:?}"
        );
    }
}

/// A failed write may be fully on disk, and a crash could lose its rollback.
#[test]
fn failed_append_does_not_reappear_after_crash() {
    for seed in 0..4000 {
        let disk = disk(seed);
        let (journal, _) = open(&disk).unwrap();
        disk.fail_next(Fault::WriteError, Path::new(DIR), 1);
        journal.append(&[(group(1), vote(1, 1))]).unwrap_err();
        disk.crash(CrashOptions::default());
        assert!(open(&disk).unwrap().1.groups.is_empty(), "seed {seed}");
    }
}

/// The write of `Complete` failed but may be fully on disk, while appends continued in the old generation.
#[test]
fn recovery_ignores_abandoned_generation() {
    for seed in 0..400 {
        let disk = disk(seed);
        let (journal, _) = open(&disk).unwrap();
        let new = journal
            .write_new_generation(&journal.begin_rewriting().unwrap().unwrap())
            .unwrap();
        disk.fail_next(Fault::WriteError, Path::new(DIR), 1);
        journal.switch_to(new).unwrap_err();
        journal.append(&[(group(1), vote(1, 1))]).unwrap();
        journal.sync().unwrap();
        disk.crash(CrashOptions {
            data: Keep::Everything,
            names: Keep::Everything,
        });
        assert_eq!(open(&disk).unwrap().1.groups.len(), 1, "seed {seed}");
    }
}

#[test]
fn corruption_below_synced_end_is_always_detected() {
    for seed in 0..SEEDS {
        let mut run = Run::new(seed);
        let (journal, _) = open(&run.disk).unwrap();
        for _ in 0..STEPS {
            run.step(&journal);
        }
        journal.sync().unwrap();
        run.append(&journal);
        let (path, mark) = {
            let state = journal.state.lock();
            (state.file.path.clone(), state.file.synced)
        };
        let synced = journal.sync().unwrap();
        run.synced(synced);
        run.disk.crash(CrashOptions {
            data: Keep::Random,
            names: Keep::Random,
        });
        let position = run.random.random_range(0..mark);
        run.disk
            .flip_bit(&path, position, run.random.random_range(0..8))
            .unwrap();
        match open(&run.disk) {
            Err(JournalError::Damaged {
                position: at,
                synced_end,
                ..
            }) => {
                assert!(at <= position && position < synced_end, "seed {seed}");
            }
            other => panic!("seed {seed}, byte {position} of {mark}: {other:?}"),
        }
    }
}
