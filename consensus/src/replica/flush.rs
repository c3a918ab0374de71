//! Flushes written batches and records the progress in the journal.

use storage::journal::{Anchor, JournalError, JournalPosition, Record};
use storage::log::{LocalRetention, LogError, LogFlush, LogPosition};

use super::{Core, Replica, State};
use crate::error::ReplicaError;

/// The syncs that a replica needs: its log, and the journal up to a position.
#[derive(Debug)]
pub struct ReplicaFlush {
    /// `None` if the log is not dirty.
    pub log: Option<LogFlush>,
    /// The journal has to be synced up to here.
    pub journal: JournalPosition,
    id: u64,
}

/// The index and position up to which a pending flush makes the log durable.
pub(super) struct FlushInFlight {
    number: u64,
    written: u64,
    end: LogPosition,
    is_done: bool,
}

impl Replica {
    /// Whether anything waits for a sync.
    pub fn needs_flush(&self) -> bool {
        matches!(&self.state, State::Up(core) if core.needs_flush())
    }

    /// Whether the tail that the last flush could not write is still unwritten.
    pub fn has_refused_tail(&self) -> bool {
        self.core().is_some_and(Core::has_refused_tail)
    }

    /// Takes the pending sync work, if any. With `checkpoint`, the log's derived files are written out too.
    pub fn take_flush(&mut self, checkpoint: bool) -> Option<ReplicaFlush> {
        self.with_core(|core| Ok(core.take_flush(checkpoint))).ok().flatten()
    }

    /// Reports the result of a flush, including its journal sync. A failure takes the replica out of service. Every
    /// flush must be reported, because flushes take effect in order.
    pub fn flushed(&mut self, flush: &ReplicaFlush, result: Result<(), &LogError>) -> Result<(), ReplicaError> {
        match result {
            Ok(()) => self.drive_after(|core| core.complete_flush(flush.id)),
            Err(error) => {
                self.poison(error.to_string());
                self.with_core(|_| Ok(()))
            }
        }
    }

    /// How far the segments are synced; `None` when the replica is out of service.
    pub fn synced_end(&self) -> Option<LogPosition> {
        self.core().map(|core| core.synced.1)
    }

    /// Returns journal records for the synced mark and Raft's progress, if these changed since the last call. They need
    /// no sync: crash recovery scans from the last durable mark. Append them before any other call on the replica,
    /// because a mark written after a truncation of its range looks like corruption.
    pub fn take_mark(&mut self) -> Vec<Record> {
        self.with_core(|core| Ok(core.take_synced_mark_records()))
            .unwrap_or_default()
    }

    /// Call if the records from [`Replica::take_mark`] could not be appended, so that it returns them again.
    pub fn mark_refused(&mut self) {
        if let State::Up(core) = &mut self.state {
            core.invalidate_synced_mark();
        }
    }

    /// First step of deleting the segments below `base`: returns the anchor record of the new first segment, unless the
    /// Raft log starts later. Sync it and flush the log before [`Replica::remove_before`]. Returns `None` if the synced
    /// mark is still in a segment to be deleted: flush and retry.
    pub fn anchor_for(&mut self, base: i64) -> Option<Vec<Record>> {
        self.with_core(|core| {
            if core.synced.1.segment_base < base {
                return Ok(None);
            }
            if base < core.node.store().first_segment() {
                // Compaction has already advanced the start of the Raft log.
                return Ok(Some(Vec::new()));
            }
            // The journaled mark may be in a segment to be deleted, so a new mark is synced with the anchor.
            let records = core.take_synced_mark_records();
            if let Err(error) = core.append_to_journal(records) {
                tracing::warn!(group = %core.group, %error, "cannot record the partition's synced offset");
                core.invalidate_synced_mark();
                return Ok(None);
            }
            let committed = core.durable_commit();
            core.raft_log().clamp_anchor_to_commit(base, committed);
            Ok(core.anchor_record(base).map(|anchor| vec![anchor]))
        })
        .ok()
        .flatten()
    }

    /// Removes the segments below `base` (see [`storage::log::Log::remove_before`]). Returns the files to delete later.
    pub fn remove_before(&mut self, base: i64) -> Result<Vec<std::path::PathBuf>, ReplicaError> {
        self.with_core(|core| {
            let raft_log = core.raft_log();
            raft_log.compact_to(base);
            Ok(raft_log.log.remove_before(base)?)
        })
    }

    /// Calls [`storage::log::Log::expired_before`], and anchors the new segment if the log rolls.
    pub fn expired_before(&mut self, now_ms: i64, local: Option<LocalRetention>) -> Result<Option<i64>, ReplicaError> {
        self.with_core(|core| {
            let before = core.node.store().log.end().segment_base;
            let log = &mut core.raft_log().log;
            let expired = match log.expired_before(now_ms, local) {
                Ok(expired) => expired,
                Err(error) if !log.is_poisoned() => {
                    tracing::warn!(group = %core.group, %error, "cannot determine which segments have expired");
                    return Ok(None);
                }
                Err(error) => return Err(error.into()),
            };
            core.anchor_if_rolled(before, core.written_index);
            Ok(expired)
        })
    }

    /// Retries the I/O that made the last append fail, such as a segment roll: see [`storage::log::Log::retry_write`].
    pub fn retry_write(&mut self, now_ms: i64) -> Result<(), ReplicaError> {
        self.with_core(|core| {
            let before = core.node.store().log.end().segment_base;
            core.raft_log().log.retry_write(now_ms);
            core.anchor_if_rolled(before, core.written_index);
            Ok(())
        })
    }
}

impl Core {
    pub(super) fn needs_flush(&self) -> bool {
        if self.has_refused_tail() {
            return self.needs_journal_sync();
        }
        (self.node.store().log.is_dirty() && !self.is_all_in_ring()) || self.waits_for_sync()
    }

    pub(super) fn has_refused_tail(&self) -> bool {
        self.is_tail_refused && self.node.store().log.has_tail()
    }

    /// Whether a sync would unblock the replica. A write that waits for disk space is retried by the next tick instead.
    /// A journal-only write, such as a membership change, blocks appends until it is synced.
    pub(super) fn waits_for_sync(&self) -> bool {
        self.needs_journal_sync() || (!self.unpersisted.is_empty() && !self.write_failed)
    }

    /// The highest index that is both committed and persisted on this replica.
    pub(super) fn durable_commit(&self) -> u64 {
        self.node.raft.raft_log.committed.min(self.node.raft.raft_log.persisted)
    }

    /// Unlike [`Core::write_journal`], does not make later batches wait for the journal's sync.
    pub(super) fn append_to_journal(
        &self,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<JournalPosition, JournalError> {
        self.journal
            .append(&Vec::from_iter(records.into_iter().map(|record| (self.group, record))))
    }

    pub(super) fn needs_journal_sync(&self) -> bool {
        let required = self.barrier.max(self.cache.journaled_at);
        self.journal_synced < required && self.journal.synced() < required
    }

    fn take_flush(&mut self, checkpoint: bool) -> Option<ReplicaFlush> {
        let log = self.raft_log().log.take_flush(checkpoint);
        self.is_tail_refused = log.is_none() && self.node.store().log.has_tail();
        let needs_sync = match self.is_tail_refused {
            true => self.needs_journal_sync(),
            false => log.is_some() || self.waits_for_sync(),
        };
        if !needs_sync {
            return None;
        }
        self.cache.dirty_ticks = 0;
        let id = self.next_flush_id;
        self.next_flush_id += 1;
        let (written, end) = match self.is_tail_refused {
            true => self.synced,
            false => (self.written_index, self.node.store().log.end()),
        };
        self.flushes.push_back(FlushInFlight {
            number: id,
            written,
            end,
            is_done: false,
        });
        Some(ReplicaFlush {
            log,
            journal: self.barrier.max(self.cache.journaled_at),
            id,
        })
    }

    /// Marks a flush as complete. It takes effect after all earlier flushes have completed.
    fn complete_flush(&mut self, number: u64) {
        if let Some(flush) = self.flushes.iter_mut().find(|flush| flush.number == number) {
            flush.is_done = true;
        }
        while let Some(flush) = self.flushes.pop_front_if(|flush| flush.is_done) {
            if flush.written >= self.synced.0 {
                self.synced = (flush.written, flush.end);
            }
            if flush.written >= self.durable.0 {
                self.durable = (flush.written, flush.end);
            }
        }
    }

    /// Clamps the synced and durable positions, and pending flushes, after the log was truncated at `index`.
    pub(super) fn clamp_flushes(&mut self, index: u64) {
        let end = self.node.store().log.end();
        for flush in self.flushes.iter_mut().filter(|flush| flush.written >= index) {
            (flush.written, flush.end) = (index - 1, end);
        }
        if self.synced.0 >= index {
            self.synced = (index - 1, end);
        }
        if self.durable.0 >= index {
            self.durable = (index - 1, end);
        }
        self.truncations += 1;
    }

    pub(super) fn take_synced_mark_records(&mut self) -> Vec<Record> {
        let (index, end) = self.synced;
        let bases = std::mem::take(&mut self.new_anchors);
        let mut records: Vec<Record> = bases.into_iter().filter_map(|base| self.anchor_record(base)).collect();
        let mark = (index, end, self.applied);
        if self.last_mark != Some(mark) {
            self.last_mark = Some(mark);
            self.mark_index = index;
            records.push(Record::SyncedMark(end.synced_mark(index)));
            records.push(self.checkpoint_record(self.applied));
        }
        records
    }

    pub(super) fn invalidate_synced_mark(&mut self) {
        self.last_mark = None;
        // The set of unwritten anchors is lost, so rewrite them all.
        self.new_anchors = self.node.store().anchored_segments().collect();
    }

    /// Durably lowers the journal's synced mark, if necessary, before the log is truncated to `to` (the end of entry
    /// `index`). The mark moves to the start of the segment in case the truncation's sync fails: recovery then syncs
    /// the segment at its current length, which repeats the truncation.
    pub(super) fn lower_synced_mark(&mut self, index: u64, to: LogPosition) -> Result<(), ReplicaError> {
        if self.mark_index < index {
            return Ok(());
        }
        let (index, start) = self.node.store().segment_start(to.segment_base);
        self.append_to_journal([Record::SyncedMark(start.synced_mark(index))])?;
        self.journal.sync()?;
        self.mark_index = index;
        self.last_mark = None;
        Ok(())
    }

    /// Anchors the new, empty segment at `index` if the log has rolled since segment `before` was active. Retention
    /// needs the anchor, and may have to free space for the next batch.
    pub(super) fn anchor_if_rolled(&mut self, before: i64, index: u64) {
        let after = self.node.store().log.end().segment_base;
        if after != before {
            self.add_anchor(after, index);
        }
    }

    /// Records that segment `base` starts after Raft index `index`.
    pub(super) fn add_anchor(&mut self, base: i64, index: u64) {
        self.raft_log().set_anchor(base, index);
        self.new_anchors.push(base);
    }

    pub(super) fn anchor_record(&self, base: i64) -> Option<Record> {
        let (index, term_before) = self.node.store().anchor_of(base)?;
        Some(Record::Anchor(Anchor {
            segment_base: base,
            index,
            term_before,
            commit: self.durable_commit(),
            applied: self.applied,
        }))
    }
}
