//! Batches that become durable in the write-ahead ring, before their segment is synced.
//!
//! Raft treats them as persisted. The synced mark, retention and compaction still depend on the segment sync. A ring
//! flush does not change the log, so it may be dropped or run concurrently with a
//! [`ReplicaFlush`](super::ReplicaFlush).

use storage::log::{AppendedRange, LogPosition};
use storage::planted::Bug;
use storage::ring::EntryHeader;

use super::{Core, Durability, Replica, State};
use crate::error::ReplicaError;

/// Batches to write to the write-ahead ring.
#[derive(Debug)]
pub struct RingFlush {
    /// The group, first Raft index and term of the batches.
    pub header: EntryHeader,
    pub batches: AppendedRange,
    last_index: u64,
    end: LogPosition,
    /// The replica's truncation count when this flush was taken.
    truncations: u64,
}

impl Replica {
    /// Returns the batches that are not durable yet. `None` if there are none, or if other state needs a sync too.
    pub fn take_ring_flush(&mut self) -> Option<RingFlush> {
        self.with_core(|core| Ok(core.take_ring_flush())).ok().flatten()
    }

    /// Reports that the batches are durable in the ring. The caller must keep them there until a segment flush taken
    /// later succeeds.
    pub fn ring_flushed(&mut self, flush: &RingFlush) -> Result<(), ReplicaError> {
        self.with_core_between_flushes(|core| {
            if flush.truncations == core.truncations && flush.last_index > core.durable.0 {
                core.durable = (flush.last_index, flush.end);
            }
            core.drive_raft()
        })
    }

    /// Whether the segment is dirty but needs no flush, because its batches are in the ring.
    pub fn is_durable_in_ring(&self) -> bool {
        matches!(&self.state, State::Up(core) if core.node.store().log.is_dirty() && !core.needs_flush())
    }

    /// How far the log survives a power cut, in its segments or in the ring; `None` when the replica is out of service.
    pub fn durable_end(&self) -> Option<LogPosition> {
        self.core().map(|core| core.durable.1)
    }
}

impl Core {
    /// Whether all unsynced changes to the segment are in the ring.
    pub(super) fn is_all_in_ring(&self) -> bool {
        let log = &self.node.store().log;
        log.has_only_appends() && self.durable.1 == log.end()
    }

    /// Recovery gives the batches of a ring entry consecutive indexes, so no journal entry may lie between them.
    fn take_ring_flush(&self) -> Option<RingFlush> {
        let (raft_log, (index, durable)) = (self.node.store(), self.durable);
        let needs_journal = self.needs_journal_sync() || raft_log.has_journal_entry_above(index);
        if self.durability != Durability::Synced || (needs_journal && !Bug::RingIgnoresJournalEntries.is_planted()) {
            return None;
        }
        Some(RingFlush {
            batches: raft_log.log.appended_since(durable)?,
            header: EntryHeader {
                group: self.group,
                first_index: index + 1,
                term: raft_log.term_at(self.written_index)?,
            },
            last_index: self.written_index,
            end: raft_log.log.end(),
            truncations: self.truncations,
        })
    }
}
