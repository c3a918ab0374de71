//! Raft's part in log compaction: each replica compacts independently, below the start of the Raft log.
//!
//! Write ordering: a segment is replaced only after the journal durably records that the Raft log starts after it. That
//! anchor carries the commit and applied indexes, because the log must never start after their durable values. The same
//! journal write records the replacement.

use storage::journal::Record;
use storage::log::{LogError, Replacement};

use super::Replica;
use crate::error::ReplicaError;

/// Whether the segments below an offset may be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    /// The log and a producer snapshot must first be synced into the following segment. Flush and retry.
    Later,
    /// The replacement is obsolete, e.g. because the log was truncated or has expired.
    Never,
}

impl Replica {
    /// See [`storage::log::Log::roll_for_compaction`]. After a roll the replica needs a flush.
    pub fn roll_for_compaction(&mut self, now_ms: i64) -> Result<bool, ReplicaError> {
        self.with_core(|core| {
            // Raft's log will begin at the new segment, so its anchor has to be a committed entry.
            if core.written_index > core.node.raft.raft_log.committed {
                return Ok(false);
            }
            let before = core.node.store().log.end().segment_base;
            let log = &mut core.raft_log().log;
            let has_rolled = match log.roll_for_compaction(now_ms) {
                Ok(has_rolled) => has_rolled,
                Err(error) if log.is_poisoned() => return Err(error.into()),
                Err(error) => {
                    tracing::warn!(group = %core.group, %error, "cannot roll the active segment for max.compaction.lag.ms");
                    false
                }
            };
            core.anchor_if_rolled(before, core.written_index);
            Ok(has_rolled)
        })
    }

    /// Whether the segments below offset `end` may be replaced. If not yet, retry after the next flush.
    pub fn may_clean_below(&mut self, end: i64) -> Result<Readiness, ReplicaError> {
        self.with_core(|core| {
            let (_, synced) = core.synced;
            let mark = core.node.store().log.reader().high_watermark().offset;
            if synced.segment_base < end || mark < end {
                return Ok(Readiness::Later);
            }
            let log = &mut core.raft_log().log;
            // A truncation may go back to the high watermark, and needs the state of producers whose batches are
            // compacted away.
            Ok(match log.remembers_outcomes(end, synced.offset.min(mark)) {
                true => Readiness::Ready,
                false => Readiness::Later,
            })
        })
    }

    /// Journals that a compacted segment replaces others. Sync the journal before [`Replica::replace`]. After an error
    /// the replacement is not recorded.
    pub fn note_replacement(&mut self, replacement: &Replacement) -> Result<Readiness, ReplicaError> {
        let end = replacement.cleaned().end_offset;
        match self.may_clean_below(end)? {
            Readiness::Ready => {}
            other => return Ok(other),
        }
        self.with_core(|core| {
            if !core.node.store().log.can_replace(replacement) {
                return Ok(Readiness::Never);
            }
            let mut records = core.take_synced_mark_records();
            if end > core.node.store().first_segment() {
                let committed = core.durable_commit();
                core.raft_log().clamp_anchor_to_commit(end, committed);
                match core.anchor_record(end) {
                    Some(anchor) => records.push(anchor),
                    None => {
                        core.invalidate_synced_mark();
                        return Ok(Readiness::Never);
                    }
                }
            }
            // Raft entries below `end` are dropped while their records stay. One of them may be the only copy of the
            // log start offset.
            let start = core.log_start.committed().min(end);
            let is_start_new = core.node.store().log.plan_start(start)?;
            records.extend(is_start_new.then_some(Record::StartOffset { offset: start }));
            records.push(Record::Cleaned(replacement.cleaned()));
            if let Err(error) = core.append_to_journal(records) {
                tracing::warn!(group = %core.group, %error, "cannot record that a segment was compacted");
                core.invalidate_synced_mark();
                return Ok(Readiness::Later);
            }
            if is_start_new {
                core.raft_log().log.note_start(start);
            }
            Ok(Readiness::Ready)
        })
    }

    /// Swaps in the compacted segment after its journal record is synced (see [`storage::log::Log::replace`]). A
    /// failure partway takes the replica out of service; reopening it completes the swap.
    pub fn replace(&mut self, replacement: &Replacement) -> Result<Vec<std::path::PathBuf>, ReplicaError> {
        self.with_core(|core| {
            let raft_log = core.raft_log();
            raft_log.compact_to(replacement.cleaned().end_offset);
            let failed = |error: LogError| ReplicaError::Panicked(error.to_string());
            raft_log.log.replace(replacement).map_err(failed)
        })
    }
}
