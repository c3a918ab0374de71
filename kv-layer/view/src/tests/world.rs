//! One simulation run: random steps of producers, source leaders, view leaders and cleaners, with the invariants
//! checked at every commit.

use std::collections::BTreeMap;

use model::KeyFormat;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::oracle::{self, MIN_NUMBER, WINDOW_MS};
use super::recompute::Shape;
use super::source::{Content, Entry, Pull, SourceLog};
use super::view::{DriverBug, ViewLog};
use crate::{Checkpoint, Definition, Format, Mapper, OnError, Position};

const STEPS: usize = 1_500;
const KEYS: u8 = 5;
const VIEW_PARTITIONS: usize = 2;
/// Producers' clocks differ by this much, and records commit within it. It is well below the view's `delete.retention.ms`, so a record that
/// is produced after a tombstone has expired is also the newer one.
const SLACK_MS: i64 = 100;
/// How long after its record a late schema is registered.
const SCHEMA_DELAY_MS: i64 = 2_000;
/// A compacted source's `delete.retention.ms`.
const SOURCE_TOMBSTONE_MS: i64 = 3_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scenario {
    /// A latest-value view. Keys can be in any partition, and source partitions are added.
    Latest,
    /// Windowed sums, and leaders' clocks that are seconds apart.
    Windows,
    /// As `Latest`, and retention may overtake the view.
    Retention,
    /// Each key in one partition, and compaction may overtake the view.
    Compaction,
    /// As `Latest`, with Debezium's events and truncates. In some runs, two tables share the topic and the database fails over.
    Truncates,
    /// Debezium's events with placeholders, and each key in one partition.
    Placeholders,
}

/// How much a run has exercised.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    pub(super) commits: u64,
    pub(super) failovers: u64,
    pub(super) stops: u64,
    pub(super) dropped_tombstones: u64,
    pub(super) partial_truncates: u64,
    pub(super) resumes: u64,
    pub(super) schema_waits: u64,
}

pub(super) struct World {
    rng: StdRng,
    scenario: Scenario,
    /// Set if the source's records replace each other.
    shape: Option<Shape>,
    lsn: u64,
    binlog_position: Option<u64>,
    bug: Option<DriverBug>,
    mapper: Mapper,
    /// The fraction of steps taken by the source. If it is small, the view is mostly caught up and tombstones expire.
    source_step_ratio: f64,
    now_ms: i64,
    sources: Vec<SourceLog>,
    views: Vec<ViewLog>,
    /// A source partition that no view can reach for a while.
    unreachable: Option<i32>,
    coverage: Coverage,
}

impl World {
    pub(super) fn new(seed: u64, bug: Option<DriverBug>) -> Self {
        let scenarios = [
            Scenario::Latest,
            Scenario::Windows,
            Scenario::Retention,
            Scenario::Compaction,
        ];
        let scenario = scenarios[seed as usize % scenarios.len()];
        let mut definition = Definition::new("t", "");
        definition.version = 1 + (seed / 4 % 2) as u32;
        // A resume would also skip the records of a late schema.
        match seed / 8 % 3 {
            0 => definition.on_error = OnError::Skip,
            1 => (definition.on_error, definition.format) = (OnError::Skip, Format::Schema),
            _ => definition.on_error = OnError::Stop,
        }
        definition.condition = Some(format!("n >= {MIN_NUMBER}"));
        if scenario == Scenario::Windows {
            (definition.group_by, definition.sum) = (vec!["k".into()], vec!["n".into()]);
            (definition.window_ms, definition.retain_ms) = (Some(WINDOW_MS), Some(4 * WINDOW_MS));
        }
        World {
            rng: StdRng::seed_from_u64(seed),
            scenario,
            shape: None,
            lsn: 0,
            binlog_position: None,
            bug,
            source_step_ratio: [0.3, 0.1, 0.05][seed as usize % 3],
            now_ms: 1_800_000_000_000,
            sources: vec![SourceLog::default(), SourceLog::default()],
            views: Vec::from_iter((0..VIEW_PARTITIONS).map(|_| ViewLog::new(bug))),
            mapper: Mapper::new(definition, KeyFormat::default(), VIEW_PARTITIONS as i32).unwrap(),
            unreachable: None,
            coverage: Coverage::default(),
        }
    }

    pub(super) fn of_changing_rows(seed: u64) -> Self {
        let scenario = [Scenario::Truncates, Scenario::Placeholders, Scenario::Compaction][seed as usize / 12 % 3];
        let shape = Shape::ALL[seed as usize % Shape::ALL.len()];
        let mut definition = shape.definition(
            scenario != Scenario::Compaction,
            scenario == Scenario::Placeholders || seed % 8 < 4,
        );
        definition.on_error = [OnError::Skip, OnError::Stop][seed as usize / 36 % 2];
        World {
            binlog_position: (scenario == Scenario::Truncates && !seed.is_multiple_of(3)).then_some(1_000),
            scenario,
            shape: Some(shape),
            mapper: Mapper::new(definition, KeyFormat::default(), VIEW_PARTITIONS as i32).unwrap(),
            ..World::new(seed, None)
        }
    }

    pub(super) fn run(mut self) -> Result<Coverage, String> {
        for _ in 0..STEPS {
            let ms = self.rng.random_range(0..6);
            self.advance_time(ms);
            match self.rng.random_bool(self.source_step_ratio) {
                true => self.step_source(),
                false => self.step_view()?,
            }
        }
        self.check_convergence().map(|()| self.coverage)
    }

    fn advance_time(&mut self, ms: i64) {
        self.now_ms += ms;
        self.sources
            .iter_mut()
            .for_each(|log| log.commit_before(self.now_ms - SLACK_MS));
    }

    fn step_source(&mut self) {
        let partition = self.rng.random_range(0..self.sources.len());
        let has_started = |view: &ViewLog| {
            view.checkpoint
                .as_ref()
                .is_some_and(|it| !it.positions.contains(&Position::EARLIEST))
        };
        let log = &mut self.sources[partition];
        match (self.rng.random_range(0..100), self.scenario) {
            (0..40, _) => self.produce(partition),
            (40..52, _) => {
                let marker = if self.rng.random_bool(0.6) {
                    Content::Commit
                } else {
                    Content::Abort
                };
                self.append(partition, 0, marker, true);
            }
            (52..72, _) => log.commit_before(i64::MAX),
            (72..76, _) => log.change_leader(),
            (76..86, _) => {
                let ms = self.rng.random_range(300..1_500);
                self.advance_time(ms);
            }
            (86..90, _) => self.unreachable = self.rng.random_bool(0.6).then_some(partition as i32),
            (90.., Scenario::Compaction) => log.compact(self.now_ms - SOURCE_TOMBSTONE_MS - 3 * SLACK_MS),
            (90..92, _) if self.sources.len() < 4 => self.sources.push(SourceLog::default()),
            (94.., Scenario::Truncates) if self.binlog_position.is_some() => {
                self.binlog_position = Some(self.rng.random_range(0..1_000));
                self.advance_time(1);
            }
            (97.., Scenario::Retention) if self.views.iter().all(has_started) => {
                let log = &mut self.sources[partition];
                log.start = self.rng.random_range(log.start..=log.last_stable());
            }
            _ => {}
        }
    }

    fn produce(&mut self, mut partition: usize) {
        let key = self.rng.random_range(0..self.shape.map_or(KEYS, |_| 2 * KEYS));
        if matches!(self.scenario, Scenario::Compaction | Scenario::Placeholders) {
            partition = usize::from(key) % 2;
        }
        let content = match self.rng.random_range(0..20) {
            0..5 => Content::Tombstone,
            5 => Content::Invalid,
            6 if self.scenario == Scenario::Truncates => Content::Truncate,
            6..12 if self.scenario == Scenario::Placeholders => Content::Partial(self.rng.random_range(0..100)),
            _ => Content::Number(self.rng.random_range(0..100)),
        };
        let is_transactional = self.rng.random_bool(0.15);
        self.append(partition, key, content, is_transactional);
    }

    fn append(&mut self, partition: usize, key: u8, content: Content, is_transactional: bool) {
        let log = &mut self.sources[partition];
        self.lsn += 1;
        self.binlog_position = self.binlog_position.map(|it| it + 1);
        let is_late = self.mapper.definition().format == Format::Schema && self.lsn.is_multiple_of(16);
        log.entries.push(Entry {
            lsn: self.lsn,
            binlog_position: self.binlog_position,
            registered_ms: if is_late { self.now_ms + SCHEMA_DELAY_MS } else { 0 },
            key,
            content,
            // Coarse, so that there are ties.
            timestamp: (self.now_ms + self.rng.random_range(-SLACK_MS..SLACK_MS)) / 10 * 10,
            is_transactional,
            produced_ms: self.now_ms,
            epoch: log.epoch,
            is_compacted_away: false,
        });
    }

    fn step_view(&mut self) -> Result<(), String> {
        let index = self.rng.random_range(0..VIEW_PARTITIONS);
        let view = &mut self.views[index];
        match self.rng.random_range(0..100) {
            0..2 => {
                let max_skew_ms = if self.scenario == Scenario::Windows {
                    4_000
                } else {
                    SLACK_MS
                };
                let kept = self.rng.random_range(0..=view.uncommitted());
                view.fail_over(kept, self.rng.random_range(-max_skew_ms..max_skew_ms));
                self.coverage.failovers += 1;
                if self.bug != Some(DriverBug::CheckpointReadTooEarly) {
                    self.commit_all(index)?;
                }
            }
            // The leader's task fails and starts again within the same epoch.
            2 => view.leader = None,
            _ if view.leader.is_none() => view.become_leader((&self.mapper, index), self.sources.len(), self.now_ms)?,
            3..30 => self.pull(index),
            30..60 => self.fold(index),
            60..80 => self.commit(index)?,
            80..88 => view.advance_tombstone_clock(self.now_ms),
            88..96 => self.coverage.dropped_tombstones += view.clean(self.now_ms),
            96..98 if view.checkpoint.as_ref().is_some_and(has_stopped_at_record) => self.resume(index),
            _ => {
                let released = view.published().map_or(Vec::new(), |it| next_offsets(&it));
                let is_readable = view
                    .checkpoint
                    .as_ref()
                    .map_or(released.is_empty(), |it| it.has_reached(&released));
                require(is_readable, || {
                    format!("a read with min_offset {released:?} does not see those records")
                })?;
            }
        }
        Ok(())
    }

    fn resume(&mut self, index: usize) {
        let view = &mut self.views[index];
        let next = view.checkpoint.as_ref().unwrap().resumed + 1;
        self.coverage.resumes += u64::from(std::mem::replace(&mut view.resume, next) != next);
    }

    /// Fetches from the sources. Responses are delayed, and a partition may be fetched twice.
    fn pull(&mut self, index: usize) {
        let view = &mut self.views[index];
        let Some(leader) = &mut view.leader else { return };
        for (partition, from) in leader.writer.wanted().filter(|(it, _)| Some(*it) != self.unreachable) {
            let share = self.sources[partition as usize].pull(Pull {
                mapper: &self.mapper,
                partition,
                from,
                view_partition: index as i32,
                max_batches: self.rng.random_range(0..8),
                max_bytes: self.rng.random_range(1..1_000),
                reads_aborted: self.bug == Some(DriverBug::AbortedApplied),
                now_ms: self.now_ms,
            });
            leader.responses.push((share, self.now_ms + view.skew_ms));
        }
    }

    fn fold(&mut self, index: usize) {
        let view = &mut self.views[index];
        if let Some(leader) = &mut view.leader {
            for (share, asked_ms) in leader.responses.extract_if(.., |_| self.rng.random_bool(0.8)) {
                leader.writer.receive(share, asked_ms);
            }
        }
        let tombstone_ms = (self.scenario == Scenario::Compaction).then_some(SOURCE_TOMBSTONE_MS);
        let max_bytes = self.rng.random_range(1_000..2_200);
        view.fold(&self.mapper, (self.sources.len(), tombstone_ms), self.now_ms, max_bytes);
    }

    fn commit_all(&mut self, index: usize) -> Result<(), String> {
        (0..self.views[index].uncommitted()).try_for_each(|_| self.commit(index))
    }

    fn commit(&mut self, index: usize) -> Result<(), String> {
        let view = &mut self.views[index];
        let before = view.checkpoint.as_ref().map_or(Vec::new(), next_offsets);
        if !view.commit() {
            return Ok(());
        }
        self.coverage.commits += 1;
        let checkpoint = view.checkpoint.as_ref().unwrap();
        require(checkpoint.has_reached(&before), || {
            format!("the checkpoint moved back from {before:?}")
        })?;
        let is_stable =
            |(partition, next): &(i32, i64)| *next <= self.sources[*partition as usize].last_stable() as i64;
        require(next_offsets(checkpoint).iter().all(is_stable), || {
            "the view has read uncommitted records".to_owned()
        })?;
        let may_stop = matches!(self.scenario, Scenario::Retention | Scenario::Compaction);
        let is_strict = self.mapper.definition().on_error == OnError::Stop;
        require(
            may_stop || checkpoint.stop.is_none() || (is_strict && has_stopped_at_record(checkpoint)),
            || format!("it stopped: {:?}", checkpoint.stop),
        )?;
        require(
            !is_strict || checkpoint.skipped + checkpoint.unfilled <= checkpoint.resumed as u64,
            || "a record was skipped without a resume".to_owned(),
        )?;
        require(
            self.mapper.definition().has_own_keys() || view.needless_tombstones.is_empty(),
            || format!("the log names excluded keys: {:?}", view.needless_tombstones),
        )?;
        self.coverage.schema_waits += checkpoint.awaited_schemas.len() as u64;
        let is_truncating = checkpoint
            .truncations()
            .any(|it| it.offset >= checkpoint.next_offset(it.partition));
        self.coverage.partial_truncates += u64::from(is_truncating);
        // Compaction removes a record in favour of a later one, which may be beyond the checkpoint.
        if self.scenario == Scenario::Compaction || is_truncating {
            Ok(())
        } else {
            self.check_rows(index)
        }
    }

    fn check_rows(&self, index: usize) -> Result<(), String> {
        let view = &self.views[index];
        let (sources, checkpoint) = (&self.sources[..], view.checkpoint.as_ref().unwrap());
        let is_here = |key: &str| self.mapper.partition_of(key.as_bytes()) == Some(index as i32);
        let parse = |(key, row): (&bytes::Bytes, &bytes::Bytes)| {
            (
                String::from_utf8(key.to_vec()).unwrap(),
                serde_json::from_slice::<Value>(row).unwrap(),
            )
        };
        let end_ms = |row: &Value| {
            Some(
                row["window_end"]
                    .as_str()?
                    .parse::<jiff::Timestamp>()
                    .unwrap()
                    .as_millisecond(),
            )
        };
        let rows = view.rows.iter().filter(|it| !crate::is_reserved_key(it.0)).map(parse);
        let rows = rows.filter(|(_, row)| end_ms(row).is_none_or(|ms| Some(ms) > checkpoint.horizon_ms));
        let skipped = if let Some(shape) = self.shape {
            let mut expected = shape.rows(sources, checkpoint);
            expected.retain(|key, _| is_here(key));
            require_equal(&rows.collect(), &expected)?;
            let is_stored_twice = |key: &bytes::Bytes| view.rows.contains_key(&crate::state::state_key(key)[..]);
            require(!view.rows.keys().any(is_stored_twice), || {
                "a row is shown and still has a state record".to_owned()
            })?;
            oracle::count(sources, checkpoint, |it| index == 0 && it.content == Content::Invalid)
        } else if self.scenario == Scenario::Windows {
            let sums = |row: Value| (row["count"].as_i64().unwrap(), row["sum_n"].as_i64().unwrap());
            let mut expected = oracle::windows(sources, checkpoint);
            expected.retain(|key, _| is_here(key));
            require_equal(&rows.map(|(key, row)| (key, sums(row))).collect(), &expected)?;
            oracle::count(sources, checkpoint, |it| {
                index == 0 && !matches!(it.content, Content::Number(_))
            })
        } else {
            let row = |key| Some((format!("k{key}"), oracle::latest(sources, checkpoint, key)?));
            let expected: BTreeMap<_, _> = (0..KEYS).filter_map(row).filter(|(key, _)| is_here(key)).collect();
            require_equal(&rows.collect(), &expected)?;
            oracle::count(sources, checkpoint, |it| index == 0 && it.content == Content::Invalid)
        };
        if self.scenario == Scenario::Compaction {
            Ok(())
        } else {
            require_equal(&checkpoint.skipped, &skipped)
        }
    }

    /// Without further faults, each partition must reach the source's end or stop.
    fn check_convergence(&mut self) -> Result<(), String> {
        self.unreachable = None;
        (0..self.sources.len()).for_each(|partition| self.append(partition, 0, Content::Commit, true));
        let is_late = self.mapper.definition().format == Format::Schema;
        self.advance_time(if is_late { SCHEMA_DELAY_MS } else { 2 * SLACK_MS });
        let goal: Vec<_> = (0..)
            .zip(&self.sources)
            .map(|(it, log)| (it, log.entries.len() as i64))
            .collect();
        for index in 0..VIEW_PARTITIONS {
            let is_done = |it: &Checkpoint| match it.stop {
                Some(_) => !has_stopped_at_record(it),
                None => it.is_built && it.has_reached(&goal),
            };
            let mut rounds = 0..1_000;
            while !self.views[index].checkpoint.as_ref().is_some_and(is_done) {
                rounds.next().ok_or("the view does not catch up")?;
                self.commit_all(index)?;
                if self.views[index].leader.is_none() {
                    self.views[index].become_leader((&self.mapper, index), self.sources.len(), self.now_ms)?;
                }
                if self.views[index].checkpoint.as_ref().is_some_and(has_stopped_at_record) {
                    self.resume(index);
                }
                self.advance_time(1);
                self.pull(index);
                self.fold(index);
            }
            match self.views[index].checkpoint.as_ref().unwrap().stop {
                Some(_) => self.coverage.stops += 1,
                None => self.check_rows(index)?,
            }
        }
        Ok(())
    }
}

fn has_stopped_at_record(checkpoint: &Checkpoint) -> bool {
    checkpoint.stop.as_ref().is_some_and(|it| it.record.is_some())
}

fn next_offsets(checkpoint: &Checkpoint) -> Vec<(i32, i64)> {
    (0..).zip(checkpoint.positions.iter().map(|it| it.next)).collect()
}

fn require(holds: bool, problem: impl FnOnce() -> String) -> Result<(), String> {
    holds.then_some(()).ok_or_else(problem)
}

fn require_equal<T: PartialEq + std::fmt::Debug>(found: &T, expected: &T) -> Result<(), String> {
    require(found == expected, || format!("found {found:?}, expected {expected:?}"))
}

impl std::ops::AddAssign for Coverage {
    fn add_assign(&mut self, other: Self) {
        self.commits += other.commits;
        self.failovers += other.failovers;
        self.partial_truncates += other.partial_truncates;
        self.stops += other.stops;
        self.resumes += other.resumes;
        self.schema_waits += other.schema_waits;
        self.dropped_tombstones += other.dropped_tombstones;
    }
}
