//! The log of one partition: segments of batches in Kafka's file format, which are at once the Raft log's entries.
//!
//! [`Log`] is the writing half: one owner, no locks of its own. [`LogReader`] is the reading half, shared with every
//! consumer. Nothing here syncs a batch: [`Log::take_flush`] hands out what is dirty, the owner syncs it when it likes
//! and notes in the journal how far the log is durable (the synced mark).
//!
//! Which sync orders what:
//! - a segment's file is created, and its directory dirty, before its first batch; both are in the flush that makes that
//!   batch durable;
//! - when a segment is rolled its indexes are written and join the next flush, so below the synced mark of a later
//!   segment they are durable (and they are checked before use and can be made anew all the same);
//! - a snapshot of the producers is written after the flush that made its offset durable;
//! - an old segment is removed only when its successor's name, and the journal's anchor for it, are durable;
//! - the log start offset moves by request only when the journal's record of it is durable.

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
pub(crate) use files::is_weirs;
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
pub use sibling_dirs::name_beside;
pub use snapshot_install::{Beginning, INSTALL, IncomingError, IncomingLog, Outline, install_dir};

use crate::disk::DiskFile;
use crate::leader_epochs::LeaderEpochs;
use crate::producer_state::{ProducerStates, SequenceCheck};
use crate::record_batch::BatchHeader;
use flush_state::Shared;
use io_failures::IoFailures;
use last_stable_offset::Unstable;

// Released names.
pub use Corruption as Damage;

/// Between two regular looks for old producers there is less.
const PRODUCER_EXPIRY_APART_MS: i64 = 60_000;

/// The writing half of a log.
#[derive(Debug)]
pub struct Log {
    files: LogFiles,
    config: Arc<LogConfig>,
    reader: Arc<LogReader>,
    producers: ProducerStates,
    unstable: Unstable,
    active: Active,
    dirty: Dirty,
    /// A failed write may have left something behind the log's end that could not be cut off yet.
    uncut: Option<Uncut>,
    /// The batch whose append the disk refused last, and no other was taken since.
    refused: Option<Box<BatchHeader>>,
    /// Bytes and batches since the last checkpoint of indexes and producers.
    since_checkpoint: (u64, u64),
    /// When producers were last looked through for old ones, regularly.
    producers_expired_ms: i64,
    /// The snapshot files that exist, by offset, oldest first.
    snapshots: Vec<i64>,
    epochs_changed: bool,
    /// The log start offset that the journal was last told; 0 for none.
    noted_start: i64,
    /// See [`Log::roll_before`].
    starts_segment: Option<fn(&[u8]) -> bool>,
    shared: Arc<Shared>,
}

/// What the writer remembers of the active segment.
#[derive(Debug)]
struct Active {
    segment: Arc<Segment>,
    created_ms: i64,
    /// The first batch's largest timestamp, from which `segment.ms` counts.
    first_timestamp: Option<i64>,
    /// Entries of each index that its file already has. They are never written again in place: a snapshot of the
    /// producers inside the segment vouches for them.
    indexed: (usize, usize),
    /// The index was made anew though a snapshot vouches for what the files have: they are gone, and are to be whole
    /// before anything is added to them.
    is_rebuilt: bool,
    /// A roll made it, and no append has said so yet.
    is_new: bool,
}

impl Active {
    fn new(segment: Arc<Segment>, created_ms: i64, is_new: bool) -> Self {
        Active {
            segment,
            created_ms,
            first_timestamp: None,
            indexed: (0, 0),
            is_rebuilt: false,
            is_new,
        }
    }
}

/// What a failed write has left behind the log's end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Uncut {
    /// Never a whole batch: there was no room.
    Part,
    /// Maybe a whole one: a crash that lost only the cut would bring it back in the place of a batch that others have, so the
    /// cut is synced.
    MaybeWhole,
}

/// What is written and not yet synced.
#[derive(Debug, Default)]
struct Dirty {
    files: Vec<Arc<dyn DiskFile>>,
    /// The active segment's file is among `files`.
    active: bool,
    directory: bool,
    /// The active segment's length was set.
    has_cut: bool,
    bytes: u64,
    checkpoint_due: bool,
}

impl Log {
    /// Makes a new, empty log: its directory and its first segment. Nothing is durable before the first flush.
    pub fn create(files: LogFiles, config: Arc<LogConfig>, base_offset: i64, now_ms: i64) -> Result<Log, LogError> {
        let dir = files.dir.clone();
        files
            .disk
            .create_dir_all(&dir)
            .map_err(|error| LogError::io("create the directory", &dir, error))?;
        let path = files.path(base_offset, LOG);
        let file = files
            .disk
            .create(&path)
            .map_err(|error| LogError::io("create", &path, error))?;
        let segment = Arc::new(Segment::active(base_offset, file.clone(), 0));
        let at = LogPosition::segment_start(base_offset);
        let mut log = Log::assemble(
            files,
            config,
            vec![segment],
            base_offset,
            at,
            LeaderEpochs::default(),
            now_ms,
        );
        log.begin_index(base_offset);
        log.dirty = Dirty {
            files: vec![file],
            active: true,
            directory: true,
            ..Dirty::default()
        };
        Ok(log)
    }

    fn assemble(
        files: LogFiles,
        config: Arc<LogConfig>,
        segments: Vec<Arc<Segment>>,
        start: i64,
        end: LogPosition,
        epochs: LeaderEpochs,
        now_ms: i64,
    ) -> Log {
        let segment = segments.last().expect("a log has at least its active segment").clone();
        let reader = Arc::new(LogReader {
            files: files.clone(),
            segments: ArcSwap::from_pointee(segments),
            start: start.into(),
            end: RwLock::new(end),
            watermarks: RwLock::default(),
            has_aborts: false.into(),
            is_in_transaction: false.into(),
            has_unstable: false.into(),
            committed: 0.into(),
            epochs: RwLock::new(epochs),
            damage: ArcSwapOption::empty(),
            suspected: ArcSwapOption::empty(),
            unavailable: OnceLock::new(),
            refused: IoFailures::default(),
            verified_below: Default::default(),
        });
        Log {
            files,
            producers: config.no_producers(),
            unstable: Unstable::default(),
            config,
            reader,
            active: Active::new(segment, now_ms, false),
            dirty: Dirty::default(),
            uncut: None,
            refused: None,
            since_checkpoint: (0, 0),
            producers_expired_ms: i64::MAX,
            snapshots: Vec::new(),
            epochs_changed: false,
            noted_start: 0,
            starts_segment: None,
            shared: Arc::default(),
        }
    }

    /// The reading half.
    pub fn reader(&self) -> &Arc<LogReader> {
        &self.reader
    }

    /// The end of what is written.
    pub fn end(&self) -> LogPosition {
        self.reader.end()
    }

    /// The settings in force.
    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// Replaces the settings; they act from the next append or retention run on.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        self.producers.set_max(config.max_producers);
        self.producers.set_room(&config.producer_room);
        self.config = config;
    }

    /// Moves the end of what consumers may see. It never goes back, and never beyond what is written.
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
        self.publish(position);
    }

    /// Whether a batch of an idempotent producer is new, a repeat, or out of order.
    pub fn check_producer(&self, header: &BatchHeader) -> Result<SequenceCheck, LogError> {
        Ok(self.producers.check(header)?)
    }

    /// What is known of the idempotent producers.
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// The clock jumped forward by so much, and is at `now_ms`: no producer is older by that, nor after an orderly stop.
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

    /// The same where there is no room for a new one, between two regular times: where the clock is further than that can be, it
    /// has jumped.
    pub fn make_room_for_producer(&mut self, now_ms: i64) {
        let latest = self.producers_expired_ms.saturating_add(PRODUCER_EXPIRY_APART_MS);
        self.producers
            .expire(now_ms.min(latest), self.config.producer_expiration_ms);
    }

    /// Notes that `epoch` begins at the log's end.
    pub fn begin_epoch(&mut self, epoch: i32) {
        let end = self.reader.end().offset;
        self.reader.epochs.write().assign(epoch, end);
        self.epochs_changed = true;
    }

    /// Forgets the epochs that begin at the log's end or behind it, but for `last`, which begins there.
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
    pub fn why_poisoned(&self) -> Option<&str> {
        self.shared.why_poisoned()
    }

    /// Forbids writes until a restart (a sync failed).
    pub fn poison(&self, reason: String) {
        self.shared.poison(reason);
    }

    fn check_sound(&self) -> Result<(), LogError> {
        match self.shared.is_poisoned() {
            true => Err(LogError::Poisoned {
                dir: self.files.dir.clone(),
            }),
            false => Ok(()),
        }
    }

    fn swap_segments(&self, segments: Vec<Arc<Segment>>) {
        self.reader.segments.store(Arc::new(segments));
    }

    fn set_start(&mut self, start: i64) {
        self.reader.start.store(start, Ordering::Release);
        self.publish(self.reader.high_watermark());
        self.reader.epochs.write().truncate_from_start(start);
    }
}
