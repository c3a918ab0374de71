//! Updates the backup of one partition to an end offset: incrementally if that is safe, otherwise in full.
//!
//! Invariant: a partition's backup is one full copy of the log, followed by every record appended since. A missing
//! record may have been a tombstone, whose key would be resurrected, so it forces a new full copy.

use storage::record_batch::BatchHeader;

use super::copy::{CopyOutcome, SEGMENT_BYTES};
use super::end_offsets::{EndOffsets, OffsetBounds};
use super::{BackupRun, PartitionProgress};
use crate::batches::split;
use crate::manifest::{LastBatch, PartitionBackup};
use crate::source::{Fetched, ListedTopic, TopicSettings};
use crate::{Error, Source};

/// A compacted partition is recopied in full once its backup has doubled and exceeds this size. Otherwise the backup
/// would grow forever.
const MIN_RECOPY_BYTES: u64 = 1 << 20;
/// This many trailing segments are recopied as one, if they fit into one.
const SEGMENTS_PER_MERGE: usize = 16;
/// Maximum number of attempts at a full copy that cannot have missed a tombstone.
const MAX_FULL_COPIES: usize = 3;

/// The state of the last backed-up batch in the source log.
#[derive(Debug, PartialEq, Eq)]
enum LastBatchState {
    Same,
    /// Compaction or retention has rewritten or removed the batch.
    Cleaned,
    /// The log was truncated, and no longer has this batch at its offset.
    Replaced,
}

impl<S: Source> BackupRun<'_, S> {
    /// Returns whether the copy matches the log as of `ends`. If not, another round is needed.
    pub(super) async fn update_partition(
        &self,
        at: (&ListedTopic, i32),
        config: &TopicSettings,
        ends: &EndOffsets,
        copied: &mut PartitionProgress,
    ) -> Result<bool, Error> {
        // The topic was deleted, or a broker's metadata lags.
        let Some(bounds) = ends.bounds(&at.0.name, at.1, config) else {
            return Ok(false);
        };
        if !copied.is_verified_against_source || bounds.end != copied.backup.end {
            self.reconcile_with_source(at, config, bounds, &mut copied.backup)
                .await?;
        }
        copied.is_verified_against_source = true;
        self.advance_log_start(at, bounds.start, &mut copied.backup);
        if !copied.backup.pieces.is_empty() {
            match self.copy_partition(at, bounds, copied, false).await? {
                CopyOutcome::NoHoles => return Ok(true),
                CopyOutcome::Truncated => return Ok(false),
                CopyOutcome::Holes { .. } => {}
            }
        }
        self.copy_full(at, config, bounds, copied).await
    }

    /// Compares the backup with the source log and drops the segments that must be recopied.
    async fn reconcile_with_source(
        &self,
        at: (&ListedTopic, i32),
        config: &TopicSettings,
        bounds: OffsetBounds,
        backup: &mut PartitionBackup,
    ) -> Result<(), Error> {
        let state = match backup.last.filter(|_| backup.end > bounds.start) {
            _ if bounds.end < backup.end => LastBatchState::Replaced,
            None => LastBatchState::Same,
            Some(last) => match self.source.fetch(at, last.base.max(bounds.start), 1).await? {
                Fetched::Batches(bytes, _) => {
                    let found = split(bytes).next().and_then(Result::ok);
                    found.map_or(LastBatchState::Cleaned, |it| {
                        compare_last_batch(last, &it.header, config.is_compacted)
                    })
                }
                Fetched::Nothing => LastBatchState::Cleaned,
            },
        };
        if state == LastBatchState::Replaced {
            let message = "the log was truncated since the last backup, which has records that are now gone; it was copied again in full";
            self.add_note(message, format!("{}-{}", at.0.name, at.1));
        }
        if state == LastBatchState::Replaced || backup.history.is_empty() {
            self.id.clone_into(&mut backup.history);
            backup.reset(bounds.start);
        }
        self.advance_log_start(at, bounds.start, backup);
        let has_doubled = config.is_compacted && backup.bytes() > MIN_RECOPY_BYTES.max(2 * backup.whole_bytes);
        if state == LastBatchState::Cleaned || has_doubled {
            backup.reset(backup.start);
        }
        let small = backup
            .pieces
            .len()
            .checked_sub(SEGMENTS_PER_MERGE)
            .filter(|_| bounds.end > backup.end);
        if let Some(first) = small
            && backup.pieces[first..].iter().map(|segment| segment.bytes).sum::<u64>() < SEGMENT_BYTES as u64
        {
            backup.end = backup.pieces[first].base.max(backup.start);
            backup.pieces.truncate(first);
        }
        Ok(())
    }

    /// Advances the backup's log start offset. It never moves back, although replicas may report different start
    /// offsets.
    pub(super) fn advance_log_start(&self, at: (&ListedTopic, i32), start: i64, backup: &mut PartitionBackup) {
        backup.start = backup.start.max(start);
        backup.pieces.retain(|segment| segment.end > start);
        if backup.end < start {
            if backup.history != self.id {
                let message = "records were deleted, by retention or on request, before they were backed up";
                self.add_note(message, format!("{}-{}", at.0.name, at.1));
            }
            backup.reset(start);
        }
    }

    /// Copies a log from its start. A copy that reads a record but misses its tombstone resurrects a deleted row. That
    /// can happen if the copy outlasts `delete.retention.ms` or switches replicas, so it is then repeated until two
    /// copies are identical.
    async fn copy_full(
        &self,
        at: (&ListedTopic, i32),
        config: &TopicSettings,
        bounds: OffsetBounds,
        copied: &mut PartitionProgress,
    ) -> Result<bool, Error> {
        let mut before = None;
        for _ in 0..MAX_FULL_COPIES {
            copied.backup.reset(copied.backup.start);
            let began_ms = self.source.now_ms();
            let outcome = self.copy_partition(at, bounds, copied, true).await?;
            copied.backup.whole_bytes = copied.backup.bytes();
            let CopyOutcome::Holes { fetches, new_leader } = outcome else {
                if outcome == CopyOutcome::Truncated {
                    copied.backup.reset(copied.backup.start);
                }
                return Ok(outcome == CopyOutcome::NoHoles);
            };
            let is_slow = fetches > 1 && self.source.now_ms() - began_ms >= config.tombstone_ms;
            if !(is_slow || new_leader) || before.as_ref() == Some(&copied.backup.pieces) {
                return Ok(false);
            }
            before = Some(copied.backup.pieces.clone());
        }
        let message = "reading it takes longer than its delete.retention.ms, so the backup may contain keys that were deleted meanwhile";
        let partition = format!("{}-{}", at.0.name, at.1);
        if !self.source.allows_skipped() {
            return Err(Error::Incomplete(format!("{partition}: {message}; raise that setting")));
        }
        self.add_note(message, partition);
        Ok(false)
    }
}

/// `found` is the batch that the source now returns at the offset of `last`.
fn compare_last_batch(last: LastBatch, found: &BatchHeader, is_compacted: bool) -> LastBatchState {
    let is_in_place = (found.base_offset, found.leader_epoch) == (last.base, last.leader_epoch);
    let is_rewritten = found.record_count <= found.last_offset_delta || found.attributes.has_delete_horizon();
    match is_in_place {
        true if found.crc == last.crc32c => LastBatchState::Same,
        true if is_compacted && is_rewritten => LastBatchState::Cleaned,
        false if is_compacted && found.base_offset > last.base => LastBatchState::Cleaned,
        _ => LastBatchState::Replaced,
    }
}
