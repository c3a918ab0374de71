//! Batches that become durable in the write-ahead ring, before their segment is synced.
//!
//! They count for Raft like synced ones. The synced mark, retention and the cleaner still go by the segments. A ring flush takes
//! nothing from the log, so it may be dropped, and it may run beside a [`ReplicaFlush`](super::ReplicaFlush).

use storage::log::{AppendedRange, LogPosition};
use storage::planted::Defect;
use storage::ring::EntryHeader;

use super::{Core, Durability, Replica, State};
use crate::error::ReplicaError;

/// What a replica needs written to the ring.
#[derive(Debug)]
pub struct RingFlush {
    /// Which Raft entries the batches are.
    pub header: EntryHeader,
    /// The batches.
    pub batches: AppendedRange,
    last_index: u64,
    end: LogPosition,
    /// How often the replica had cut entries when this was taken.
    cuts: u64,
}

impl Replica {
    /// The batches that are not durable yet. `None` if there are none, or if more than they has to be synced.
    pub fn take_ring_flush(&mut self) -> Option<RingFlush> {
        self.run(|core| Ok(core.take_ring_flush())).ok().flatten()
    }

    /// Reports that the ring has the batches, durably. The caller keeps them there until a flush that is taken later succeeds.
    pub fn ring_flushed(&mut self, flush: &RingFlush) -> Result<(), ReplicaError> {
        self.run(|core| {
            if flush.cuts == core.cuts && flush.last_index > core.durable.0 {
                core.durable = (flush.last_index, flush.end);
            }
            core.pump()
        })
    }

    /// Whether the segment is not synced, and nothing waits for that because the ring has its batches.
    pub fn is_durable_in_ring(&self) -> bool {
        matches!(&self.state, State::Up(core) if core.node.store().log.is_dirty() && !core.needs_flush())
    }

    /// How far the log survives a power cut, in its segments or in the ring; `None` when the replica is out of service.
    pub fn durable_end(&self) -> Option<LogPosition> {
        self.core().map(|core| core.durable.1)
    }
}

impl Core {
    /// Whether the ring has all that the next sync of the segment would make durable.
    pub(super) fn is_all_in_ring(&self) -> bool {
        let log = &self.node.store().log;
        log.has_only_appends() && self.durable.1 == log.end()
    }

    /// Recovery numbers the batches of an entry consecutively, so no entry of the journal may lie between them.
    fn take_ring_flush(&self) -> Option<RingFlush> {
        let (raft_log, (index, durable)) = (self.node.store(), self.durable);
        let needs_journal = self.is_journal_behind() || raft_log.has_own_above(index);
        if self.durability != Durability::Synced || (needs_journal && !Defect::RingIgnoresJournalEntries.is_planted()) {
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
            cuts: self.cuts,
        })
    }
}
