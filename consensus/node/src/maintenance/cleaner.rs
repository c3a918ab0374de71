//! The log cleaner: compacts partitions, highest dirty ratio first (Kafka: `LogCleaner`).
//!
//! The cleaner has no threads. A caller starts a round with [`Cleaner::begin`] and drives it with [`Cleaner::step`] at
//! its own pace. Several rounds may run concurrently, on different partitions.
//!
//! For the write order, see [`storage::log::Replacement`]. The journal is synced twice per output segment: the intent
//! before the swap, and its completion before the next segment is started.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use consensus::Readiness;
use parking_lot::Mutex;
use storage::compaction::{
    Choice, Clean, CleanError, CleanOptions, CleanStats, LastBatch, Progress, SegmentFacts, choose,
};
use storage::journal::{GroupId, Record};
use storage::log::{HeaderWalk, LogConfig, LogError, LogFiles, Replacement, Segment, Step};
use storage::planted::Bug;

use super::disk_space::DiskSpaces;
use super::segment_changes::SegmentChanges;
use crate::store::context::NodeContext;
use crate::store::deferred_removal::Removals;
use crate::store::flush::Flusher;
use crate::store::journal::JournalExt;
use crate::store::partition::{HostedPartitions, Partition, Visible};

/// The initial backoff after a failed compaction. It doubles with each failure.
const RETRY_MS: u64 = 15_000;
/// Caps the backoff at eight minutes.
const MAX_BACKOFF_DOUBLINGS: u32 = 5;
/// An output segment is synced after this many bytes, which bounds the wait of a clean shutdown.
const SYNC_BYTES: u64 = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CleanerSettings {
    /// Bytes of one round's map: `log.cleaner.dedupe.buffer.size`, shared by the threads.
    pub map_bytes: usize,
    /// `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// Bytes read and written at once: `log.cleaner.io.buffer.size`, shared by the threads, for reading and writing.
    pub io_bytes: usize,
    /// `weir.max.decompressed.batch.bytes`.
    pub max_decompressed: usize,
    /// The key of the offset map's hash, chosen at random on each startup.
    pub secret: (u64, u64),
}

/// The cleaner's metrics.
#[derive(Debug, Default)]
pub struct CleanerCounters {
    /// Bytes of batches read.
    pub bytes_read: AtomicU64,
    /// Bytes of batches written.
    pub bytes_written: AtomicU64,
    /// Bytes of segments that were replaced.
    pub bytes_replaced: AtomicU64,
    /// Completed rounds.
    pub rounds: AtomicU64,
    /// Failed rounds.
    pub failures: AtomicU64,
    /// Rounds skipped or aborted for lack of disk space.
    pub without_room: AtomicU64,
    /// Corruptions found.
    pub damages: AtomicU64,
    /// The highest dirty ratio of any log, in millionths.
    pub max_dirty: AtomicU64,
    /// How full the last round's map was, in millionths.
    pub map_utilization: AtomicU64,
    /// The time of the last search for a log to compact, in monotonic milliseconds.
    pub last_search_ms: AtomicU64,
    /// The number of currently uncleanable partitions.
    pub left_out: AtomicU64,
    /// The total size of the uncleanable partitions.
    pub left_out_bytes: AtomicU64,
}

/// The log cleaner of a node.
pub struct Cleaner {
    context: Arc<NodeContext>,
    hosted: Arc<HostedPartitions>,
    flusher: Arc<Flusher>,
    removals: Arc<Removals>,
    segments: Arc<SegmentChanges>,
    space: Arc<DiskSpaces>,
    state: Mutex<CleanerState>,
    counters: CleanerCounters,
}

/// Which partitions are being cleaned, and which cannot be.
#[derive(Debug, Default)]
struct CleanerState {
    in_progress: BTreeSet<GroupId>,
    uncleanable: BTreeMap<GroupId, Uncleanable>,
    /// Partitions postponed without a failure, for example until idempotency keys expire, with monotonic deadlines.
    deferred: BTreeMap<GroupId, u64>,
}

/// The retry state of a partition whose compaction failed.
#[derive(Debug, Default)]
struct Uncleanable {
    failures: u32,
    retry_ms: u64,
    bytes: u64,
    /// A lack of disk space has already been logged.
    lacks_space: bool,
}

/// One compaction pass over a partition.
#[derive(Debug)]
pub struct CleanRound {
    partition: Arc<Partition>,
    clean: Clean,
    counted: CleanStats,
    planned_ms: u64,
    /// The settings with which the round was planned, until the controller has confirmed them.
    unconfirmed: Option<Arc<LogConfig>>,
}

impl CleanRound {
    /// Whether the last step did nothing because the topic's settings are not confirmed yet. Pause before the next one.
    pub fn awaits_confirmation(&self) -> bool {
        self.unconfirmed.is_some()
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }
}

/// A log that may be cleaned.
struct Candidate {
    partition: Arc<Partition>,
    choice: Choice,
    /// Read before the choice was made.
    config: Arc<LogConfig>,
}

impl Cleaner {
    pub(crate) fn new(
        flusher: Arc<Flusher>,
        removals: Arc<Removals>,
        segments: Arc<SegmentChanges>,
        space: Arc<DiskSpaces>,
    ) -> Self {
        Cleaner {
            context: flusher.context.clone(),
            hosted: flusher.hosted.clone(),
            flusher,
            removals,
            segments,
            space,
            state: Mutex::default(),
            counters: CleanerCounters::default(),
        }
    }

    /// Starts a round on the dirtiest log that is due, if any. The caller must step it to completion or call
    /// [`Cleaner::abandon`].
    pub fn begin(&self, settings: &CleanerSettings) -> Option<CleanRound> {
        self.counters
            .last_search_ms
            .store(self.context.clock.monotonic_ms(), Ordering::Relaxed);
        if !self.has_metadata_lease() {
            return None;
        }
        let (now_ms, wall_ms) = (self.segments.expiry_clock_ms()?, self.context.clock.wall_ms());
        let mut due = self.candidates(now_ms);
        due.retain(|it| it.choice.is_due(&it.partition.settings().log.compaction));
        // Highest dirty ratio first; ties keep their order.
        due.sort_by(|a, b| b.choice.dirty_ratio().total_cmp(&a.choice.dirty_ratio()));
        let candidate = due.into_iter().find(|candidate| self.is_ready(candidate))?;
        let Candidate {
            partition,
            choice,
            config: log,
        } = candidate;
        if !self.state.lock().in_progress.insert(partition.id) {
            return None;
        }
        // The previous segment swap must be durably recorded as complete, because this round may reuse its file name.
        if let Err(error) = self.record_swap_complete(&partition) {
            tracing::error!(%partition, error, "cannot compact the partition");
            self.state.lock().in_progress.remove(&partition.id);
            return None;
        }
        let now_ms = now_ms.min(partition.tombstone_clock_ms());
        let options = CleanOptions {
            now_ms,
            // Retain tombstones for the full period, whether `wall_ms` or the possibly earlier `now_ms` is right.
            delete_retention_ms: log
                .compaction
                .delete_retention_ms
                .max(0)
                .saturating_add(wall_ms.saturating_sub(now_ms).max(0)),
            segment_bytes: log.segment_bytes,
            segment_index_bytes: log.segment_index_bytes,
            index_interval_bytes: log.index_interval_bytes,
            map_bytes: settings.map_bytes,
            load_factor: settings.load_factor,
            io_bytes: settings.io_bytes,
            sync_bytes: SYNC_BYTES,
            max_decompressed: settings.max_decompressed,
            secret: settings.secret,
        };
        tracing::debug!(%partition, from = choice.first_dirty, to = choice.first_uncleanable, "cleaning");
        let clean = Clean::new(partition.reader().clone(), choice, options);
        Some(CleanRound {
            partition,
            clean,
            counted: CleanStats::default(),
            planned_ms: self.context.clock.monotonic_ms(),
            unconfirmed: Some(log),
        })
    }

    fn has_metadata_lease(&self) -> bool {
        self.context.lease.is_valid(self.context.clock.monotonic_ms())
    }

    /// Durably records that the partition's last segment swap is complete, which is always true of a replica in
    /// service. A full disk may have prevented that record earlier.
    fn record_swap_complete(&self, partition: &Partition) -> Result<(), String> {
        let in_place = [(partition.id, Record::CleanedInPlace)];
        let appended = partition.with_replica(|replica| {
            replica.with_log(|_| match self.context.journal.is_replacing(partition.id) {
                true => self.context.journal.append(&in_place).map(drop),
                false => Ok(()),
            })
        });
        let appended = appended.ok_or("it is out of service")?;
        appended
            .and_then(|()| self.context.journal.sync().map(drop))
            .map_err(|error| error.to_string())
    }

    /// Advances a round by about `budget` bytes of I/O. Returns the round if it is unfinished, and the bytes of I/O.
    pub fn step(&self, mut round: CleanRound, budget: u64) -> (Option<CleanRound>, u64) {
        if let Some(config) = &round.unconfirmed {
            let is_confirmed = self.context.lease.poll_confirmed_after(round.planned_ms);
            if !is_confirmed && self.has_metadata_lease() {
                return (Some(round), 0);
            }
            if !is_confirmed || round.partition.settings().log != *config {
                self.abandon(round);
                return (None, 0);
            }
            round.unconfirmed = None;
        }
        if round.partition.is_closed() || !round.partition.settings().log.compact {
            self.abandon(round);
            return (None, 0);
        }
        let partition = round.partition.clone();
        let needed = round.clean.next_writes(budget);
        if needed > 0 && !self.space.of_partition(&partition).can_fit(needed) {
            self.defer_for_space(&partition, needed);
            self.abandon(round);
            return (None, 0);
        }
        let progress = round.clean.step(budget, || last_batch_per_producer(&partition));
        let bytes = self.update_counters(&mut round);
        match progress {
            Ok(Progress::More) => return (Some(round), bytes),
            Ok(Progress::Replace(replacement)) => match self.swap_in_segment(&round, &replacement) {
                Ok(true) => return (Some(round), bytes),
                // Retention removed the segments first, or the journal is out of space. Both are transient, so the
                // backoff does not grow.
                Ok(false) => self.defer(&partition, RETRY_MS),
                Err(error) => self.mark_uncleanable(&partition, &error),
            },
            Ok(Progress::Done { dirty_from }) => self.end_round(&round, dirty_from),
            Err(error) => self.fail_round(&partition, error),
        }
        self.abandon(round);
        (None, bytes)
    }

    /// Aborts a round. Segments that it has already replaced stay replaced.
    pub fn abandon(&self, round: CleanRound) {
        let CleanRound { partition, clean, .. } = round;
        clean.abandon();
        self.state.lock().in_progress.remove(&partition.id);
    }

    pub fn counters(&self) -> &CleanerCounters {
        &self.counters
    }

    /// Returns the logs eligible for compaction. Rolls active segments that are past `max.compaction.lag.ms`.
    fn candidates(&self, now_ms: i64) -> Vec<Candidate> {
        let mut found = Vec::new();
        let mut max_dirty: f64 = 0.0;
        let monotonic_ms = self.context.clock.monotonic_ms();
        self.state
            .lock()
            .deferred
            .retain(|_, until_ms| *until_ms > monotonic_ms);
        let topics = self.hosted.topics.load_full();
        let compacted = topics.partitions().filter(|it| it.settings().log.compact);
        let compacted = compacted.filter(|it| !it.dir().is_offline() && !it.dir().is_stalled());
        for partition in compacted.filter(|it| !it.is_closed() && it.reader().damage().is_none()) {
            if !self.is_eligible(partition) || partition.awaits_observer() {
                continue;
            }
            let config = partition.settings().log.clone();
            let has_max_lag = config.compaction.max_lag_ms < i64::MAX;
            if has_max_lag && partition.with_replica(|replica| replica.roll_for_compaction(now_ms)) == Some(true) {
                self.flusher.sync_segments(partition);
            }
            match self.choose_cleanable_range(partition, now_ms, first_timestamp) {
                Ok(Some(choice)) => {
                    max_dirty = max_dirty.max(choice.dirty_ratio());
                    let partition = partition.clone();
                    found.push(Candidate {
                        partition,
                        choice,
                        config,
                    });
                }
                Ok(None) => {}
                Err(error) => self.mark_uncleanable(partition, &error),
            }
        }
        self.counters
            .max_dirty
            .store((max_dirty * 1e6) as u64, Ordering::Relaxed);
        self.prune_uncleanable(&topics);
        found
    }

    /// `oldest` gives the timestamp from which a segment's `max.compaction.lag.ms` counts.
    pub(crate) fn choose_cleanable_range(
        &self,
        partition: &Partition,
        now_ms: i64,
        oldest: fn(&Segment, &LogFiles) -> Result<i64, LogError>,
    ) -> Result<Option<Choice>, LogError> {
        let reader = partition.reader();
        let segments = reader.segments();
        let facts = Vec::from_iter(segments.iter().map(|segment| SegmentFacts {
            base_offset: segment.base_offset(),
            size: segment.size(),
        }));
        let stable_end = Visible::of(reader).stable.offset.min(partition.uncleaned_from());
        let stable_end = stable_end.min(partition.cleanable_end());
        let newest = |index: usize| newest_timestamp(&segments[index], reader.files());
        let oldest = |index: usize| oldest(&segments[index], reader.files());
        let config = &partition.settings().log.compaction;
        let dirty_from = self.context.journal.dirty_from(partition.id);
        choose(&facts, dirty_from, stable_end, config, now_ms, newest, oldest)
    }

    /// Whether a round can start on this log. Requests a flush if the first uncleanable segment is not durable yet.
    fn is_ready(&self, candidate: &Candidate) -> bool {
        let Candidate { partition, choice, .. } = candidate;
        // Wait for an absent replica, so that it can catch up from log entries instead of a full copy, unless disk
        // space is low.
        let space = self.space.of_partition(partition);
        if partition.awaits_lagging_replica(self.context.clock.monotonic_ms())
            && space.can_fit(partition.reader().size())
        {
            return false;
        }
        let segment_bytes = partition.settings().log.segment_bytes;
        let needed = (choice.clean_bytes + choice.cleanable_bytes).min(segment_bytes);
        if !space.can_fit(needed) {
            self.defer_for_space(partition, needed);
            return false;
        }
        match partition.with_replica(|replica| replica.may_clean_below(choice.first_uncleanable)) {
            Some(Readiness::Ready) => true,
            Some(Readiness::Later) => {
                self.flusher.sync_segments(partition);
                false
            }
            Some(Readiness::Never) | None => false,
        }
    }

    /// Swaps in a cleaned segment, and returns whether it did. Blocks retention meanwhile.
    fn swap_in_segment(&self, round: &CleanRound, replacement: &Replacement) -> Result<bool, String> {
        let partition = &round.partition;
        assert!(
            self.context.lease.is_confirmed_after(round.planned_ms),
            "{partition} is being compacted before the controller has confirmed its settings"
        );
        let _no_removal = self.segments.lock(partition.dir());
        let recorded = partition.with_replica(|replica| replica.note_replacement(replacement));
        if !matches!(recorded, Some(Readiness::Ready)) {
            replacement.discard();
            return Ok(false);
        }
        if !Bug::CleanedBeforeJournal.is_planted() {
            // After a failed sync, the next startup determines whether the old or the new segments are valid.
            self.context.journal.sync().map_err(|error| error.to_string())?;
        }
        let Some(old_files) = partition.with_replica(|replica| replica.replace(replacement)) else {
            return Ok(false);
        };
        let files = partition.reader().files().clone();
        partition.announce_cleaned(replacement);
        self.removals.remove_files(partition, old_files);
        let synced = files.hold().map(|_present| files.disk.sync_dir(&files.dir));
        match synced {
            Some(Ok(())) => {}
            Some(Err(error)) => {
                partition.poison(format!("cannot sync the directory: {error}"));
                return Ok(false);
            }
            None => return Ok(false),
        }
        if Bug::CleanedBeforeJournal.is_planted() {
            return Ok(true);
        }
        let recorded = self.context.journal.commit(partition.id, [Record::CleanedInPlace]);
        recorded.map(|_| true).map_err(|error| error.to_string())
    }

    fn end_round(&self, round: &CleanRound, dirty_from: i64) {
        let CleanRound { partition, clean, .. } = round;
        let stats = clean.stats();
        self.counters.rounds.fetch_add(1, Ordering::Relaxed);
        self.counters
            .map_utilization
            .store((stats.map_utilization * 1e6) as u64, Ordering::Relaxed);
        // Losing this record only causes a repeated round.
        let recorded = partition.with_replica(|_| {
            let record = [(partition.id, Record::DirtyFrom { offset: dirty_from })];
            Ok(self
                .context
                .journal
                .append_lazily(&record, self.context.clock.monotonic_ms()))
        });
        if let Some(Err(error)) = recorded {
            tracing::warn!(%partition, %error, "cannot record the compaction progress");
        }
        self.state.lock().uncleanable.remove(&partition.id);
        if clean.stopped_at_kept_record() {
            self.defer(partition, storage::compaction::KEEP_MS as u64);
        }
        tracing::info!(
            %partition, dirty_from, read = stats.bytes_read, replaced = stats.bytes_replaced, written = stats.bytes_written,
            keys = stats.keys, "cleaned"
        );
    }

    fn fail_round(&self, partition: &Arc<Partition>, error: CleanError) {
        match error {
            CleanError::Damaged(damage, end) => {
                self.counters.damages.fetch_add(1, Ordering::Relaxed);
                partition.quarantine(damage, end);
            }
            CleanError::DirectoryUnsynced(error) => partition.poison(error.to_string()),
            CleanError::Gone => {}
            CleanError::Log(LogError::Full { .. }) => self.defer_for_space(partition, 0),
            error @ (CleanError::Log(_) | CleanError::Batch { .. }) => self.mark_uncleanable(partition, &error),
        }
    }

    fn defer(&self, partition: &Partition, delay_ms: u64) {
        let until_ms = self.context.clock.monotonic_ms() + delay_ms;
        self.state.lock().deferred.insert(partition.id, until_ms);
    }

    /// Records a failure and schedules a retry with exponential backoff.
    fn mark_uncleanable(&self, partition: &Partition, error: &dyn std::fmt::Display) {
        self.counters.failures.fetch_add(1, Ordering::Relaxed);
        let mut state = self.state.lock();
        let entry = self.retry_state(&mut state, partition);
        let again_in_ms = RETRY_MS << entry.failures;
        entry.retry_ms += again_in_ms;
        entry.failures = (entry.failures + 1).min(MAX_BACKOFF_DOUBLINGS);
        tracing::warn!(%partition, %error, again_in_ms, "cannot compact the partition");
    }

    /// Postpones compaction for lack of disk space. Space may be freed at any time, so the retry delay is constant.
    fn defer_for_space(&self, partition: &Partition, needed: u64) {
        self.counters.without_room.fetch_add(1, Ordering::Relaxed);
        let mut state = self.state.lock();
        let entry = self.retry_state(&mut state, partition);
        entry.retry_ms += RETRY_MS;
        if std::mem::replace(&mut entry.lacks_space, true) {
            tracing::debug!(%partition, needed, "compaction is still waiting for disk space");
            return;
        }
        let (room, reserve) = self.space.of_partition(partition).free_and_reserve();
        tracing::warn!(
            %partition, needed, room, reserve, again_in_ms = RETRY_MS,
            "not enough disk space above the reserve to compact the partition; compaction resumes once there is"
        );
    }

    /// Returns the partition's retry state, with its retry time reset to now and its size updated.
    fn retry_state<'a>(&self, state: &'a mut CleanerState, partition: &Partition) -> &'a mut Uncleanable {
        let entry = state.uncleanable.entry(partition.id).or_default();
        entry.retry_ms = self.context.clock.monotonic_ms();
        entry.bytes = partition.reader().size();
        entry
    }

    fn is_eligible(&self, partition: &Partition) -> bool {
        let state = self.state.lock();
        let backoff = state.uncleanable.get(&partition.id);
        !state.in_progress.contains(&partition.id)
            && !state.deferred.contains_key(&partition.id)
            && backoff.is_none_or(|it| it.retry_ms <= self.context.clock.monotonic_ms())
    }

    fn prune_uncleanable(&self, topics: &crate::store::partition::Topics) {
        let mut state = self.state.lock();
        let is_compacted = |id: &GroupId| topics.partition(*id).is_some_and(|it| it.settings().log.compact);
        state.uncleanable.retain(|id, _| is_compacted(id));
        let count = state.uncleanable.len() as u64;
        let bytes = state.uncleanable.values().map(|entry| entry.bytes).sum();
        self.counters.left_out.store(count, Ordering::Relaxed);
        self.counters.left_out_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Adds the round's progress since the last call to the counters. Returns the bytes read and written.
    fn update_counters(&self, round: &mut CleanRound) -> u64 {
        let (before, now) = (round.counted, round.clean.stats());
        round.counted = now;
        let read = now.bytes_read - before.bytes_read;
        let written = now.bytes_written - before.bytes_written;
        let counters = &self.counters;
        counters.bytes_read.fetch_add(read, Ordering::Relaxed);
        counters.bytes_written.fetch_add(written, Ordering::Relaxed);
        counters
            .bytes_replaced
            .fetch_add(now.bytes_replaced - before.bytes_replaced, Ordering::Relaxed);
        read + written
    }
}

/// A segment's largest timestamp, or -1.
pub(crate) fn newest_timestamp(segment: &Segment, files: &LogFiles) -> Result<i64, LogError> {
    Ok(segment.newest(files)?.map_or(-1, |(timestamp, _)| timestamp))
}

/// The largest timestamp of a segment's first batch, or -1.
fn first_timestamp(segment: &Segment, files: &LogFiles) -> Result<i64, LogError> {
    let path = || files.path(segment.base_offset(), storage::log::LOG);
    match HeaderWalk::new(segment.file().clone(), 0, segment.size()).step() {
        Ok(Step::Batch { header, .. }) => Ok(header.max_timestamp),
        Ok(_) => Ok(-1),
        Err(source) => Err(LogError::plain_io("read", path(), source)),
    }
}

/// Each producer's last batch; `None` if the partition is closed or out of service.
fn last_batch_per_producer(partition: &Partition) -> Option<BTreeMap<i64, LastBatch>> {
    partition.with_replica(|replica| replica.with_log(|log| LastBatch::of_all(log.producers())))
}
