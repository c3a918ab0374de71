//! Updates the backup of one partition to an end offset: incrementally if that is safe, otherwise in full.
//!
//! Invariant: a chain is one reading of the whole log, and behind it every record that came since. Where one of those is missing it may
//! have been a tombstone, whose key would come back: so the chain begins anew.

use storage::record_batch::BatchHeader;

use super::copy::{CopyOutcome, PIECE_BYTES};
use super::end_offsets::{Bounds, EndOffsets};
use super::{BackupRun, PartitionProgress};
use crate::batches::split;
use crate::manifest::{Chain, LastBatch};
use crate::source::{Fetched, ListedTopic, TopicSettings};
use crate::{Error, Source};

/// A compacted partition is copied anew when its chain has doubled, and is larger than this: else it would keep all that ever was.
const SMALL_BYTES: u64 = 1 << 20;
/// So many files at a chain's end are copied again as one, where they fit into one.
const JOINED_FILES: usize = 16;
/// So often a log is read through for a reading that no tombstone can have escaped.
const MAX_READINGS: usize = 3;

/// What has happened to the last batch of a chain.
#[derive(Debug, PartialEq, Eq)]
enum LastBatchState {
    Same,
    /// The cleaner has been at it, or retention.
    Cleaned,
    /// The log has other records there.
    Replaced,
}

impl<S: Source> BackupRun<'_, S> {
    /// Answers whether the copy shows the log as of the cut; if not, it will after another round.
    pub(super) async fn follow(
        &self,
        at: (&ListedTopic, i32),
        described: &TopicSettings,
        cut: &EndOffsets,
        copied: &mut PartitionProgress,
    ) -> Result<bool, Error> {
        // It is gone, or a broker did not know it yet.
        let Some(bounds) = cut.bounds(&at.0.name, at.1, described) else {
            return Ok(false);
        };
        if !copied.is_checked || bounds.end != copied.chain.end {
            self.check(at, described, bounds, &mut copied.chain).await?;
        }
        copied.is_checked = true;
        self.expire(at, bounds.start, &mut copied.chain);
        if !copied.chain.pieces.is_empty() {
            match self.copy(at, bounds, copied, false).await? {
                CopyOutcome::Dense => return Ok(true),
                CopyOutcome::Lost => return Ok(false),
                CopyOutcome::Holes { .. } => {}
            }
        }
        self.copy_whole(at, described, bounds, copied).await
    }

    /// Leaves of a chain what can be built on.
    async fn check(
        &self,
        at: (&ListedTopic, i32),
        described: &TopicSettings,
        bounds: Bounds,
        chain: &mut Chain,
    ) -> Result<(), Error> {
        let fate = match chain.last.filter(|_| chain.end > bounds.start) {
            _ if bounds.end < chain.end => LastBatchState::Replaced,
            None => LastBatchState::Same,
            Some(last) => match self.source.fetch(at, last.base.max(bounds.start), 1).await? {
                Fetched::Batches(bytes, _) => {
                    let found = split(bytes).next().and_then(Result::ok);
                    found.map_or(LastBatchState::Cleaned, |it| {
                        fate(last, &it.header, described.is_compacted)
                    })
                }
                Fetched::Nothing => LastBatchState::Cleaned,
            },
        };
        if fate == LastBatchState::Replaced {
            let what = "the log was truncated since the last backup, which has records that are now gone; it was copied again in full";
            self.note(what, format!("{}-{}", at.0.name, at.1));
        }
        if fate == LastBatchState::Replaced || chain.history.is_empty() {
            self.id.clone_into(&mut chain.history);
            chain.begin_anew(bounds.start);
        }
        self.expire(at, bounds.start, chain);
        let has_doubled = described.is_compacted && chain.bytes() > SMALL_BYTES.max(2 * chain.whole_bytes);
        if fate == LastBatchState::Cleaned || has_doubled {
            chain.begin_anew(chain.start);
        }
        let small = chain
            .pieces
            .len()
            .checked_sub(JOINED_FILES)
            .filter(|_| bounds.end > chain.end);
        if let Some(first) = small
            && chain.pieces[first..].iter().map(|piece| piece.bytes).sum::<u64>() < PIECE_BYTES as u64
        {
            chain.end = chain.pieces[first].base.max(chain.start);
            chain.pieces.truncate(first);
        }
        Ok(())
    }

    /// The log begins at `start` now. Replicas differ in that, and what one has deleted stays so.
    pub(super) fn expire(&self, at: (&ListedTopic, i32), start: i64, chain: &mut Chain) {
        chain.start = chain.start.max(start);
        chain.pieces.retain(|piece| piece.end > start);
        if chain.end < start {
            if chain.history != self.id {
                let what = "records were deleted, by retention or on request, before they were backed up";
                self.note(what, format!("{}-{}", at.0.name, at.1));
            }
            chain.begin_anew(start);
        }
    }

    /// Reads a log from its start. One who reads a key's record and then comes too late for its tombstone has a row that was deleted:
    /// that takes longer than tombstones stay, or two replicas. Two readings that agree have not met the cleaner.
    async fn copy_whole(
        &self,
        at: (&ListedTopic, i32),
        described: &TopicSettings,
        bounds: Bounds,
        copied: &mut PartitionProgress,
    ) -> Result<bool, Error> {
        let mut before = None;
        for _ in 0..MAX_READINGS {
            copied.chain.begin_anew(copied.chain.start);
            let began_ms = self.source.now_ms();
            let ended = self.copy(at, bounds, copied, true).await?;
            copied.chain.whole_bytes = copied.chain.bytes();
            let CopyOutcome::Holes { fetches, has_moved } = ended else {
                if ended == CopyOutcome::Lost {
                    copied.chain.begin_anew(copied.chain.start);
                }
                return Ok(ended == CopyOutcome::Dense);
            };
            let is_slow = fetches > 1 && self.source.now_ms() - began_ms >= described.tombstone_ms;
            if !(is_slow || has_moved) || before.as_ref() == Some(&copied.chain.pieces) {
                return Ok(false);
            }
            before = Some(copied.chain.pieces.clone());
        }
        let what = "reading it takes longer than its delete.retention.ms, so the backup may contain keys that were deleted meanwhile";
        self.note(what, format!("{}-{}", at.0.name, at.1));
        Ok(false)
    }
}

/// By the batch that is found where the last one was.
fn fate(last: LastBatch, found: &BatchHeader, is_compacted: bool) -> LastBatchState {
    let is_in_place = (found.base_offset, found.leader_epoch) == (last.base, last.leader_epoch);
    let is_rewritten = found.record_count <= found.last_offset_delta || found.attributes.has_delete_horizon();
    match is_in_place {
        true if found.crc == last.crc32c => LastBatchState::Same,
        true if is_compacted && is_rewritten => LastBatchState::Cleaned,
        false if is_compacted && found.base_offset > last.base => LastBatchState::Cleaned,
        _ => LastBatchState::Replaced,
    }
}
