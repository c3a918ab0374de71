//! Log recovery: finds the end of an existing log, and distinguishes a torn tail from corruption.
//!
//! The journal records how far the log was synced (the synced mark), and where each term starts. The work depends on
//! how the broker stopped:
//! - after a clean shutdown, the mark is the log end;
//! - otherwise, everything above the mark is synced (Raft treats readable entries as persisted), then read from the
//!   device and verified: magic, length, CRC, contiguous offsets, and the epoch from the journal.
//!
//! An invalid batch below the mark is corruption, and is never truncated. After a power loss, the tail is truncated at
//! the first invalid batch above the mark. After a process kill, the page cache survives and only the last write can be
//! torn. An invalid batch followed by valid ones is then corruption, unless the page cache has it intact, which means
//! that a sync failed.

mod corrupt;
mod failed_sync;
mod from_ring;
mod missing_segment;
mod read_ahead;
mod synced_prefix;
mod tail;
mod terms;

use std::sync::Arc;

use super::error::{Corruption, LogError, io_error};
use super::files::{
    CLEANED, DELETED, FAILED_SYNC, INDEX, KEYS, LEADER_EPOCH_CHECKPOINT, LOG, LogFiles, SNAPSHOT, TIME_INDEX,
    TMP_SUFFIX, TXN_INDEX, parse_name,
};
use super::reader::LogPosition;
use super::replace_segments::RENAME_ORDER;
use super::{Log, LogConfig, Segment};
use crate::journal::{GroupState, SyncedMark};
use crate::leader_epochs::LeaderEpochs;
use crate::planted::Bug;
use crate::record_batch::BatchHeader;
use crate::ring::RingBatches;
pub use corrupt::still_damaged;
pub(super) use tail::read_batch;
pub(super) use terms::{TermCursor, has_synced_data, is_raft_log_trimmed, log_start, raft_start, synced_mark, term_at};

/// How the broker stopped before this start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopKind {
    /// The journal ends with a clean shutdown record.
    Clean,
    /// The process died, but the page cache survived.
    Killed,
    /// The machine was rebooted or the filesystem remounted, so the page cache was lost.
    Rebooted,
}

/// The inputs of log recovery.
#[derive(Debug)]
pub struct Recovery<'a> {
    /// The partition's directory.
    pub files: LogFiles,
    pub config: Arc<LogConfig>,
    /// The partition's state from the journal.
    pub group: &'a GroupState,
    /// How the broker stopped.
    pub stop: StopKind,
    /// Current time, in milliseconds since the epoch.
    pub now_ms: i64,
    /// The filesystem was synced after [`Recovery::settle_lengths`], so individual files and directories need no sync.
    pub is_filesystem_synced: bool,
}

/// A recovered batch above the synced mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TailBatch {
    /// Raft index of the batch.
    pub index: u64,
    pub header: BatchHeader,
    /// The position after the batch.
    pub end: LogPosition,
}

/// An opened log.
#[derive(Debug)]
pub struct Recovered {
    /// If `damage` is set, the log is read-only and ends at the corruption.
    pub log: Log,
    /// The batches above the synced mark.
    pub tail: Vec<TailBatch>,
    /// Raft index of the last entry, in the segments or in the journal.
    pub last_index: u64,
    /// The caller must truncate the journal's entries and anchors from this index, which lie beyond the recovered log.
    pub drop_entries_from: Option<u64>,
    /// If set, the log is corrupt and the partition is quarantined.
    pub damage: Option<Corruption>,
    /// Bytes truncated from the tail.
    pub cut_bytes: u64,
    /// The truncated batches were lost to a failed sync. As after a power loss, batches acknowledged before their sync
    /// may be missing.
    pub has_failed_sync: bool,
    /// An interrupted swap of a cleaned segment was durably completed. The caller must record that in the journal.
    pub is_replaced: bool,
}

/// Where recovery found corruption.
struct CorruptAt {
    /// Index in the segment list.
    segment: usize,
    /// Byte position in the segment.
    position: u64,
    reason: String,
}

impl Recovery<'_> {
    /// Sets each tail segment to its current length again, in case the previous process truncated it and the sync
    /// failed. Call before a `syncfs` that replaces the per-file syncs.
    pub fn settle_lengths(&self) -> Result<(), LogError> {
        if self.stop == StopKind::Clean {
            return Ok(());
        }
        let entries = self.files.list_if_exists()?.unwrap_or_default();
        let marked = synced_mark(self.group).map_or(0, |mark| mark.segment_base);
        let segments = entries.iter().filter_map(|entry| parse_name(&entry.name));
        for (base, _) in segments.filter(|&(base, suffix)| suffix == LOG && base >= marked) {
            let path = self.files.path(base, LOG);
            let reset_len = || {
                let file = self.files.disk.open(&path)?;
                file.set_len(file.len()?)
            };
            reset_len().map_err(io_error("truncate", &path))?;
        }
        Ok(())
    }

    /// Opens the log.
    pub fn run(self) -> Result<Recovered, LogError> {
        self.run_with(&RingBatches::default())
    }

    /// Opens the log and appends the missing batches from the write-ahead ring. Afterwards the ring is no longer
    /// needed, unless the log is corrupt.
    pub fn run_with(self, ring: &RingBatches) -> Result<Recovered, LogError> {
        let listing = self.list_log_files()?;
        let has_failed_sync = listing.has_failed_sync;
        let mut recovered = self.open_listed(listing, ring)?;
        recovered.has_failed_sync |= has_failed_sync;
        Ok(recovered)
    }

    fn open_listed(self, mut listing: LogDirListing, ring: &RingBatches) -> Result<Recovered, LogError> {
        if let Some(damage) = self.find_missing_segment(&listing) {
            let end = LogPosition::segment_start(damage.offset);
            return self.open_quarantined(&listing, damage, end);
        }
        if let Some((damage, end)) = self.recorded_corruption()? {
            return self.open_quarantined(&listing, damage, end);
        }
        let start = log_start(self.group);
        if !has_synced_data(self.group) && listing.segments.first() != Some(&start) {
            self.remove_unsynced_segments(&mut listing)?;
        }
        let Some(&first) = listing.segments.first() else {
            // The log was never synced and did not survive the power loss, so recreate it.
            let log = Log::create(self.files.clone(), self.config.clone(), start, self.now_ms)?;
            let mark = self.synced_mark_or_start(start);
            return self.finish(log, Vec::new(), TermCursor::new(self.group, &mark), 0);
        };
        self.drop_old_snapshots(&mut listing, first)?;
        let mark = self.synced_mark_or_start(first);
        let end = LogPosition::from(mark);
        let segments = self.open_segments(&listing)?;
        if let Some((damage, end)) = self.check_cleaned_sizes(&segments) {
            return self.open_quarantined(&listing, damage, end);
        }
        let mut log = self.assemble_log(segments, end)?;
        log.snapshots = listing.snapshots;
        if let Some(at) = self.replay_synced_prefix(&mut log, &mark)? {
            return self.quarantine_at(log, at);
        }
        self.recover_unsynced_tail(log, &mark, ring)
    }

    fn list_log_files(&self) -> Result<LogDirListing, LogError> {
        let dir = &self.files.dir;
        let mut listing = LogDirListing::default();
        let Some(entries) = self.files.list_if_exists()? else {
            return Ok(listing);
        };
        let mut indexes = Vec::new();
        let mut cleaned = Vec::new();
        for entry in entries {
            let path = dir.join(&entry.name);
            if entry.name.ends_with(DELETED) || entry.name.ends_with(TMP_SUFFIX) {
                self.files.remove(&path)?;
                continue;
            }
            match parse_name(&entry.name) {
                Some((base, LOG)) => listing.segments.push(base),
                Some((offset, SNAPSHOT)) => listing.snapshots.push(offset),
                Some((term, FAILED_SYNC)) => listing.has_failed_sync |= self.check_failed_sync(term)?,
                Some((base, INDEX | TIME_INDEX | KEYS)) => indexes.push((base, path)),
                Some((base, TXN_INDEX)) => {
                    listing.txn_indexes.push(base);
                    indexes.push((base, path));
                }
                Some((base, suffix)) if suffix.ends_with(CLEANED) => cleaned.push((base, suffix.to_string())),
                _ => {}
            }
        }
        self.finish_segment_swap(&mut listing, &cleaned)?;
        listing.segments.sort_unstable();
        listing.snapshots.sort_unstable();
        listing.txn_indexes.sort_unstable();
        self.finish_retention(&mut listing)?;
        for (base, path) in indexes {
            if listing.segments.binary_search(&base).is_err() {
                self.files.remove(&path)?;
            }
        }
        Ok(listing)
    }

    /// Completes the segment swap that the journal has committed, and removes all other cleaner output. Idempotent.
    fn finish_segment_swap(&self, listing: &mut LogDirListing, found: &[(i64, String)]) -> Result<(), LogError> {
        let replacing = self.group.replacing.and_then(|base| self.group.cleaned.get(&base));
        for (base, suffix) in found {
            if replacing.is_none_or(|cleaned| cleaned.base_offset != *base) {
                self.files.remove(&self.files.path(*base, suffix))?;
            }
        }
        let Some(cleaned) = replacing else { return Ok(()) };
        let base = cleaned.base_offset;
        // The `.txnindex` may be the old segment's, which would still match the snapshot. If it is the new one, it is
        // rebuilt.
        if listing.txn_indexes.contains(&base) {
            self.files.remove(&self.files.path(base, TXN_INDEX))?;
        }
        for suffix in RENAME_ORDER {
            let staged = format!("{suffix}.{CLEANED}");
            if !found.iter().any(|(of, found)| *of == base && *found == staged) {
                continue;
            }
            self.files.rename_cleaned(base, suffix)?;
            if suffix == TXN_INDEX {
                listing.txn_indexes.push(base);
            }
            if suffix == LOG && !listing.segments.contains(&base) {
                listing.segments.push(base);
            }
        }
        let is_replaced = |other: i64| base < other && other < cleaned.end_offset;
        for &other in listing.segments.iter().filter(|&&other| is_replaced(other)) {
            tracing::info!(dir = %self.files.dir.display(), base = other, "removing a segment that was compacted before the last shutdown");
            for suffix in [LOG, INDEX, TIME_INDEX] {
                self.files.remove(&self.files.path(other, suffix))?;
            }
        }
        listing.segments.retain(|&other| !is_replaced(other));
        self.files.sync_dirs()
    }

    /// Finishes an interrupted retention run, which may have left any of the expired segments.
    fn finish_retention(&self, listing: &mut LogDirListing) -> Result<(), LogError> {
        if !is_raft_log_trimmed(self.group) {
            return Ok(());
        }
        let Ok(first) = listing.segments.binary_search(&log_start(self.group)) else {
            return Ok(());
        };
        for base in listing.segments.drain(..first) {
            tracing::info!(dir = %self.files.dir.display(), base, "removing a segment that expired before the last shutdown");
            self.files.remove(&self.files.path(base, LOG))?;
        }
        Ok(())
    }

    /// Removes producer snapshots below the log start or within the compacted range, from which replay would miss
    /// removed batches. The oldest remaining one is below the synced mark, and is the fallback if all newer ones are
    /// above it.
    fn drop_old_snapshots(&self, listing: &mut LogDirListing, first: i64) -> Result<(), LogError> {
        let first = match self.group.cleaned.is_empty() {
            true => first,
            false => first.max(raft_start(self.group)),
        };
        let old = listing.snapshots.partition_point(|&offset| offset < first);
        for offset in listing.snapshots.drain(..old) {
            self.files.remove(&self.files.path(offset, SNAPSHOT))?;
        }
        Ok(())
    }

    /// Removes all segments after a power loss dropped the first one. None of them was ever synced.
    fn remove_unsynced_segments(&self, listing: &mut LogDirListing) -> Result<(), LogError> {
        for base in listing.segments.drain(..).rev() {
            tracing::info!(dir = %self.files.dir.display(), base, "removing a segment that was never synced");
            if listing.txn_indexes.contains(&base) {
                self.files.remove(&self.files.path(base, TXN_INDEX))?;
            }
            for suffix in [LOG, INDEX, TIME_INDEX] {
                self.files.remove(&self.files.path(base, suffix))?;
            }
        }
        Ok(())
    }

    /// The synced mark, or where the log begins if there is none yet.
    fn synced_mark_or_start(&self, first: i64) -> SyncedMark {
        let index = self.group.anchors.get(&first).map_or(0, |anchor| anchor.index);
        let at_start = LogPosition::segment_start(first).synced_mark(index);
        synced_mark(self.group).unwrap_or(at_start)
    }

    /// Reports the first compacted segment whose size differs from the journal's record.
    fn check_cleaned_sizes(&self, segments: &[Arc<Segment>]) -> Option<(Corruption, LogPosition)> {
        let is_wrong =
            |segment: &&Arc<Segment>| segment.cleaned().is_some_and(|cleaned| cleaned.size != segment.size());
        let segment = segments.iter().find(is_wrong)?;
        let (size, expected) = (segment.size(), segment.cleaned()?.size);
        let reason = format!("found {size} bytes, but the cleaner wrote {expected}");
        let end = LogPosition::segment_start(segment.base_offset());
        Some((self.files.corruption(end, reason), end))
    }

    /// Checks that the segments before the start of the Raft log are exactly the compacted ones in the journal.
    fn check_cleaned_segments(&self, listing: &LogDirListing) -> Option<Corruption> {
        let (from, until) = (log_start(self.group), raft_start(self.group));
        let present = listing.segments.iter().filter(|&&base| from <= base && base < until);
        let lost = self.group.cleaned.keys().find(|base| !listing.segments.contains(base));
        let lost = lost.map(|&base| {
            (
                base,
                "the segment is missing, but the journal records that the cleaner wrote it",
            )
        });
        let unknown = present.filter(|base| !self.group.cleaned.contains_key(base)).min();
        let unknown = unknown.map(|&base| (base, "the journal records that the cleaner replaced this segment"));
        let (base, reason) = lost.into_iter().chain(unknown).min()?;
        Some(self.files.corruption(LogPosition::segment_start(base), reason))
    }

    /// Reports a missing segment. The one with the synced mark must exist, and unsynced ones can vanish only in a power
    /// loss.
    fn find_missing_segment(&self, listing: &LogDirListing) -> Option<Corruption> {
        if let Some(damage) = self.check_cleaned_segments(listing) {
            return Some(damage);
        }
        let mark = synced_mark(self.group);
        let (base, reason) = match mark.filter(|_| has_synced_data(self.group)) {
            Some(mark) => (
                mark.segment_base,
                "the segment is missing, but the journal records that it was synced",
            ),
            None if self.stop == StopKind::Rebooted || listing.segments.is_empty() => return None,
            None => (
                raft_start(self.group),
                "the segment is missing, but later segments exist",
            ),
        };
        let exists = listing.segments.binary_search(&base).is_ok();
        (!exists).then(|| self.files.corruption(LogPosition::segment_start(base), reason))
    }

    /// Opens all segments, the last as the active segment.
    fn open_segments(&self, listing: &LogDirListing) -> Result<Vec<Arc<Segment>>, LogError> {
        let last = listing.segments.last();
        let mut segments = Vec::with_capacity(listing.segments.len());
        for base in &listing.segments {
            let path = self.files.path(*base, LOG);
            let file = self.files.disk.open(&path);
            let file = file.map_err(io_error("open", &path))?;
            let len = file.len().map_err(io_error("measure", &path))?;
            let segment = match Some(base) == last {
                true => Segment::active(*base, file, len),
                false => Segment::sealed(*base, file, len, self.group.cleaned.get(base).copied()),
            };
            if listing.txn_indexes.binary_search(base).is_ok() {
                segment.aborts.mark_file_present();
            }
            segments.push(Arc::new(segment));
        }
        Ok(segments)
    }

    fn assemble_log(&self, segments: Vec<Arc<Segment>>, end: LogPosition) -> Result<Log, LogError> {
        let (files, config) = (self.files.clone(), self.config.clone());
        let epochs = self.leader_epochs()?;
        Ok(Log::assemble(files, config, segments, end, epochs, self.now_ms))
    }

    /// Loads older leader epochs from `leader-epoch-checkpoint`, and the rest from the journal.
    fn leader_epochs(&self) -> Result<LeaderEpochs, LogError> {
        let content = self
            .files
            .read_rebuildable_file(&self.files.dir.join(LEADER_EPOCH_CHECKPOINT))?;
        let epochs = content.and_then(|content| LeaderEpochs::decode(&content).ok());
        Ok(self.merge_journal_epochs(epochs.unwrap_or_default()))
    }

    fn merge_journal_epochs(&self, mut epochs: LeaderEpochs) -> LeaderEpochs {
        if let Some(first) = self.group.entries.first() {
            epochs.truncate_from_end(first.next_offset);
        }
        // The journal has all epochs of the compacted range.
        if let Some(first) = self.group.epochs.first() {
            epochs.truncate_from_end(first.start);
        }
        for epoch in &self.group.epochs {
            epochs.assign(epoch.term as i32, epoch.start);
        }
        // Retention dropped the earlier Raft entries, so the first anchor supplies the term at the log start.
        if let Some((&base, anchor)) = self.group.anchors.first_key_value()
            && epochs.latest().map_or(0, |latest| latest.epoch) < anchor.term_before as i32
            && is_raft_log_trimmed(self.group)
        {
            epochs.assign(anchor.term_before as i32, base);
        }
        for entry in &self.group.entries {
            epochs.assign(entry.term as i32, entry.next_offset);
        }
        epochs
    }

    /// Completes recovery at the end of `log` and `terms`, discarding snapshots and epochs beyond it.
    fn finish(
        &self,
        mut log: Log,
        tail: Vec<TailBatch>,
        mut terms: TermCursor<'_>,
        cut_bytes: u64,
    ) -> Result<Recovered, LogError> {
        let end = log.end().offset;
        terms.consume_entries_before(end);
        if log.snapshots.last().is_some_and(|&newest| newest > end) {
            log.drop_snapshots_above(end)?;
            self.files.sync_dirs()?;
        }
        // After an unclean stop without a filesystem sync, the newest snapshot's directory entry may not be durable.
        if self.stop == StopKind::Clean || self.is_filesystem_synced {
            log.shared
                .set_durable_snapshot(log.snapshots.last().copied().unwrap_or(0));
        }
        if Bug::DedupeStateLostAtRestart.is_planted() {
            log.producers = self.config.empty_producers();
        }
        if self.stop != StopKind::Clean {
            self.schedule_length_sync(&mut log)?;
        }
        if let Err(error) = log.repair_index() {
            tracing::warn!(%error, "cannot write a rebuilt index yet");
        }
        if log.reader.has_aborts() {
            log.save_txn_indexes();
        }
        self.restore_start(&mut log, end);
        self.drop_epochs_past_end(&log, &terms);
        log.epochs_changed = true;
        log.active.first_timestamp = log.first_timestamp()?;
        log.active.is_new = log.active.segment.size() == 0 && log.reader.segments().len() > 1;
        // Anchors beyond the last index are dropped with the entries.
        let has_more = self.group.anchors.values().any(|anchor| anchor.index > terms.index);
        let drop_entries_from = (has_more || terms.next_entry_index().is_some()).then_some(terms.index + 1);
        Ok(Recovered {
            log,
            tail,
            last_index: terms.index,
            drop_entries_from,
            damage: None,
            cut_bytes,
            has_failed_sync: false,
            is_replaced: self.group.replacing.is_some(),
        })
    }

    /// Restores the journaled log start offset, capped at `end`.
    pub(super) fn restore_start(&self, log: &mut Log, end: i64) {
        if let Some(start) = self.group.start_offset {
            log.restore_start(start.min(end));
        }
    }

    /// Makes the next flush persist the active segment's length before the mark advances. If the previous process
    /// truncated the file without a successful sync, it may be longer on the device.
    fn schedule_length_sync(&self, log: &mut Log) -> Result<(), LogError> {
        let segment = log.active.segment.clone();
        let path = self.files.path(segment.base_offset(), LOG);
        let cut = segment.file().set_len(segment.size());
        cut.map_err(|error| LogError::io("truncate", path, error))?;
        log.mark_dirty(&segment, 0);
        Ok(())
    }

    /// Drops epochs that start after the log end, but keeps the current one, which may have no batch yet.
    fn drop_epochs_past_end(&self, log: &Log, terms: &TermCursor<'_>) {
        let end = log.end().offset;
        let mut epochs = log.reader.epochs.write();
        epochs.truncate_from_end(end);
        let latest = epochs.latest().map_or(0, |latest| latest.epoch);
        if latest < terms.term as i32 {
            epochs.assign(terms.term as i32, end);
        }
        epochs.truncate_from_start(log.reader.start_offset());
    }
}

#[derive(Debug, Default)]
struct LogDirListing {
    segments: Vec<i64>,
    snapshots: Vec<i64>,
    /// The segments that have a `.txnindex`.
    txn_indexes: Vec<i64>,
    /// An earlier recovery truncated data lost to a failed sync, and the journal has not recorded that yet.
    has_failed_sync: bool,
}
