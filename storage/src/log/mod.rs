//! The log of one partition: segments in Kafka's file format, whose batches are also the Raft log's entries.
//!
//! [`Log`] is the single-owner writer, and [`LogReader`] the reader shared by all consumers. Neither syncs batches:
//! [`Log::take_flush`] returns the dirty files, and the owner syncs them and records the durable end in the journal
//! (the *synced mark*).
//!
//! Sync ordering:
//! - the [`tail`] is written before the flush that covers it, and before its segment is sealed;
//! - a new segment's file and directory entry are synced by the flush that covers its first batch;
//! - a rolled segment's indexes join the next flush, so they are durable once the synced mark is in a later segment
//!   (they are still validated before use, and can be rebuilt);
//! - a producer snapshot is written after the flush that made its offset durable;
//! - an old segment is removed only after its successor's directory entry and journal anchor are durable;
//! - a requested log start offset takes effect only after its journal record is durable.

mod append;
mod appended_range;
mod batch_reader;
mod batch_scan;
mod config;
mod corruption_marker;
mod delete_records;
mod error;
mod files;
mod flush;
mod flush_state;
mod header_walk;
mod index_file;
mod io_failures;
mod last_stable_offset;
mod lookup;
mod new_file;
mod producer_replay;
mod read_ahead;
mod read_checks;
mod read_committed;
mod read_positions;
mod reader;
mod recovery;
pub mod repair;
mod replace_segments;
mod retention;
mod scrub;
mod segment;
mod segment_txn_index;
mod sibling_dirs;
mod snapshot_install;
mod tail;
mod truncate;
mod unverified;
pub mod verify;

#[cfg(test)]
mod tests;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::RwLock;

pub use append::Appended;
pub use appended_range::AppendedRange;
pub(crate) use batch_reader::{BatchReader, NextBatch};
pub use config::LogConfig;
pub use error::{Corruption, LogError};
pub(crate) use files::is_weir_file;
pub use files::{
    CLEANED, DAMAGE, DELETED, ENTRIES, INDEX, KEYS, LEADER_EPOCH_CHECKPOINT, LOG, LogFiles, PARTITION_METADATA,
    SNAPSHOT, TIME_INDEX, TXN_INDEX,
};
pub use files::{GROUP_CHECKPOINT, is_own_name, parse_name};
pub use flush::{CheckpointFiles, LogFlush};
pub use header_walk::{HeaderWalk, Step};
pub use new_file::NewFile;
pub use reader::{Fetched, LogPosition, LogReader, Slice, Suspected, TimestampedOffset, Watermarks};
pub use recovery::{Recovered, Recovery, StopKind, TailBatch, still_damaged};
pub(crate) use replace_segments::CleanedWriter;
pub use replace_segments::Replacement;
pub use retention::{LocalRetention, waited_ms};
pub use scrub::{Scrub, Scrubbed};
pub use segment::Segment;
pub use sibling_dirs::sibling_path;
pub use snapshot_install::{Beginning, INSTALL, IncomingError, IncomingLog, Outline, install_dir};
pub use tail::{MAX_TAIL_BATCH_BYTES, TailMemory};

use crate::disk::{DiskFile, FailedWrite};
use crate::leader_epochs::LeaderEpochs;
use crate::producer_state::{ProducerStates, SequenceCheck};
use crate::record_batch::BatchHeader;
use error::io_error;
use flush_state::FlushState;
use io_failures::IoFailures;
use last_stable_offset::UnstableTxns;
use reader::Published;

/// Upper bound on the time between two periodic producer expiry runs.
const MAX_EXPIRY_INTERVAL_MS: i64 = 60_000;

/// The writing half of a log.
#[derive(Debug)]
pub struct Log {
    files: LogFiles,
    config: Arc<LogConfig>,
    reader: Arc<LogReader>,
    producers: ProducerStates,
    unstable: UnstableTxns,
    active: ActiveSegment,
    dirty: UnsyncedChanges,
    /// A failed write may have left bytes after the log end that still have to be truncated.
    failed_write: Option<FailedWrite>,
    /// The last batch whose write failed, until another append succeeds.
    failed_append: Option<Box<BatchHeader>>,
    /// Bytes and batches since the last checkpoint of indexes and producers.
    since_checkpoint: (u64, u64),
    /// Time of the last periodic producer expiry.
    producers_expired_ms: i64,
    /// Offsets of the producer snapshot files, oldest first.
    snapshots: Vec<i64>,
    epochs_changed: bool,
    /// The log start offset last written to the journal, or 0.
    journaled_start: i64,
    /// See [`Log::roll_before`].
    starts_segment: Option<fn(&[u8]) -> bool>,
    shared: Arc<FlushState>,
}

/// The writer's state for the active segment.
#[derive(Debug)]
struct ActiveSegment {
    segment: Arc<Segment>,
    created_ms: i64,
    /// The first batch's largest timestamp, from which `segment.ms` counts.
    first_timestamp: Option<i64>,
    /// Numbers of offset and time index entries already in the files. These are never overwritten, because recovery
    /// trusts them up to a producer snapshot.
    indexed: (usize, usize),
    /// The in-memory index was rebuilt and its files removed. Recovery trusts index files up to a producer snapshot, so
    /// they must be rewritten completely before entries are appended.
    is_rebuilt: bool,
    /// The segment was created by a roll that no append has reported yet.
    is_new: bool,
}

impl ActiveSegment {
    fn new(segment: Arc<Segment>, created_ms: i64, is_new: bool) -> Self {
        ActiveSegment {
            segment,
            created_ms,
            first_timestamp: None,
            indexed: (0, 0),
            is_rebuilt: false,
            is_new,
        }
    }
}

/// Changes that the next flush must sync.
#[derive(Debug, Default)]
struct UnsyncedChanges {
    files: Vec<Arc<dyn DiskFile>>,
    /// The active segment's file is among `files`.
    active: bool,
    directory: bool,
    /// The active segment was truncated.
    truncated: bool,
    bytes: u64,
    checkpoint_due: bool,
}

impl Log {
    /// Creates an empty log with its directory and first segment. Nothing is durable before the first flush.
    pub fn create(files: LogFiles, config: Arc<LogConfig>, base_offset: i64, now_ms: i64) -> Result<Log, LogError> {
        let (disk, dir) = (&files.disk, &files.dir);
        disk.create_dir_all(dir)
            .map_err(io_error("create the directory", dir))?;
        let file = disk.create(&files.path(base_offset, LOG));
        let file = file.map_err(files.error("create", base_offset))?;
        let segment = Arc::new(Segment::active(base_offset, file.clone(), 0));
        let at = LogPosition::segment_start(base_offset);
        let mut log = Log::assemble(files, config, vec![segment], at, LeaderEpochs::default(), now_ms);
        log.create_index_files(base_offset);
        log.dirty = UnsyncedChanges {
            files: vec![file],
            active: true,
            directory: true,
            ..UnsyncedChanges::default()
        };
        Ok(log)
    }

    fn assemble(
        files: LogFiles,
        config: Arc<LogConfig>,
        segments: Vec<Arc<Segment>>,
        end: LogPosition,
        epochs: LeaderEpochs,
        now_ms: i64,
    ) -> Log {
        let segment = segments.last().expect("a log has at least its active segment").clone();
        let reader = Arc::new(LogReader {
            files: files.clone(),
            start: segments[0].base_offset().into(),
            segments: ArcSwap::from_pointee(segments),
            end: Published::new([end]),
            watermarks: Published::new([LogPosition::default(); 2]),
            has_aborts: false.into(),
            is_in_transaction: false.into(),
            has_unstable: false.into(),
            epochs: RwLock::new(epochs),
            corruption: ArcSwapOption::empty(),
            is_corrupt: false.into(),
            suspected: ArcSwapOption::empty(),
            unavailable: OnceLock::new(),
            io_failures: IoFailures::default(),
            recent_reads: tail::RecentReads::default(),
            verified_below: Default::default(),
        });
        Log {
            files,
            producers: config.empty_producers(),
            unstable: UnstableTxns::default(),
            config,
            reader,
            active: ActiveSegment::new(segment, now_ms, false),
            dirty: UnsyncedChanges::default(),
            failed_write: None,
            failed_append: None,
            since_checkpoint: (0, 0),
            producers_expired_ms: i64::MAX,
            snapshots: Vec::new(),
            epochs_changed: false,
            journaled_start: 0,
            starts_segment: None,
            shared: Arc::default(),
        }
    }

    /// The reading half.
    pub fn reader(&self) -> &Arc<LogReader> {
        &self.reader
    }

    /// The log end offset and its file position.
    pub fn end(&self) -> LogPosition {
        self.reader.end()
    }

    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// Replaces the settings, effective from the next append or retention run.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        self.producers.set_max(config.max_producers);
        self.producers.set_budget(&config.producer_budget);
        self.config = config;
    }

    /// Advances the high watermark. Panics if it moves backwards or past the log end.
    pub fn set_high_watermark(&mut self, position: LogPosition) {
        let mark = self.reader.high_watermark();
        assert!(
            position.offset >= mark.offset,
            "the high watermark went back from {} to {}",
            mark.offset,
            position.offset
        );
        assert!(
            position.offset <= self.reader.end().offset,
            "the high watermark passed the log's end"
        );
        self.publish_watermarks(position);
    }

    /// Checks whether an idempotent producer's batch is new, a duplicate, or out of order.
    pub fn check_producer(&self, header: &BatchHeader) -> Result<SequenceCheck, LogError> {
        Ok(self.producers.check(header)?)
    }

    /// The state of the idempotent producers.
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Compensates for a forward clock jump of `jumped_ms`, so that producers do not expire early. Survives a clean
    /// shutdown.
    pub fn producers_follow_clock(&mut self, jumped_ms: i64, now_ms: i64) {
        if !self.producers.is_empty() {
            self.producers.follow_clock(jumped_ms, now_ms);
            self.since_checkpoint.1 = self.since_checkpoint.1.max(1);
        }
    }

    /// Forgets producers that were idle for longer than `producer.id.expiration.ms`.
    pub fn expire_producers(&mut self, now_ms: i64) {
        self.producers_expired_ms = now_ms;
        self.producers.expire(now_ms, self.config.producer_expiration_ms);
    }

    /// Evicts the producers that have been idle for `idle_ms`, to make room in the node's budget.
    pub fn evict_producers(&mut self, now_ms: i64, idle_ms: i64) {
        self.producers.evict(now_ms, idle_ms);
    }

    /// Expires and evicts producers on demand when the producer limit is reached. The time since the last periodic run is capped,
    /// in case the clock jumped.
    pub fn evict_for_new_producer(&mut self, now_ms: i64) {
        let latest = self.producers_expired_ms.saturating_add(MAX_EXPIRY_INTERVAL_MS);
        self.producers
            .expire(now_ms.min(latest), self.config.producer_expiration_ms);
    }

    /// Records that `epoch` starts at the log end offset.
    pub fn begin_epoch(&mut self, epoch: i32) {
        let end = self.reader.end().offset;
        self.reader.epochs.write().assign(epoch, end);
        self.epochs_changed = true;
    }

    /// Removes the epochs that start at or after the log end, then starts `last` there, if given.
    pub fn settle_epochs(&mut self, last: Option<i32>) {
        let end = self.reader.end().offset;
        self.epochs_changed |= self.reader.epochs.write().truncate_from_end(end);
        if let Some(epoch) = last {
            self.begin_epoch(epoch);
        }
    }

    /// Whether an earlier failure forbids writes until a restart.
    pub fn is_poisoned(&self) -> bool {
        self.shared.is_poisoned()
    }

    /// The failure that forbids writes until a restart.
    pub fn poison_reason(&self) -> Option<&str> {
        self.shared.poison_reason()
    }

    /// Forbids writes until a restart (a sync failed).
    pub fn poison(&self, reason: String) {
        self.shared.poison(reason);
    }

    fn check_poison(&self) -> Result<(), LogError> {
        self.shared.check_poison(&self.files.dir)
    }

    fn swap_segments(&self, segments: Vec<Arc<Segment>>) {
        self.reader.segments.store(Arc::new(segments));
    }

    fn store_start_offset(&mut self, start: i64) {
        self.reader.start.store(start, Ordering::Release);
        self.publish_watermarks(self.reader.high_watermark());
        self.reader.epochs.write().truncate_from_start(start);
    }
}
