//! Processes Raft's Ready bundles in order.

use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{Ready, StateRole};
use storage::journal::{Checkpoint, EntryKind, HardState, JournalPosition, RaftEntry, Record};
use storage::log::LogPosition;
use storage::planted::Bug;

use super::inbound::is_batch;
use super::membership::{encode_membership, strip_protobuf};
use super::{Core, Durability, UnpersistedReady};
use crate::descriptor::Descriptor;
use crate::error::ReplicaError;

/// Applied entries kept in memory for slightly lagging followers. A single-member group keeps none.
const ENTRIES_KEPT_FOR_FOLLOWERS: usize = 256;
/// Entries kept after [`IDLE_TICKS`] without a commit. By then all live followers have caught up.
const ENTRIES_KEPT_WHEN_IDLE: usize = 4;
const IDLE_TICKS: usize = 100;
/// A busy replica shrinks its buffers this often, so that they do not keep the size of its largest catch-up.
const SHRINK_TICKS: usize = 100;

impl Core {
    /// Runs until Raft has no Ready left, and nothing more can be written or reported as persisted.
    pub(super) fn drive_raft(&mut self) -> Result<(), ReplicaError> {
        loop {
            if self.node.has_ready() {
                let ready = self.node.ready();
                self.handle_ready(ready)?;
            } else if !self.write_queued_batches()? && !self.report_persisted() {
                self.update_election_timeout();
                self.publish_leadership();
                return Ok(());
            }
        }
    }

    fn handle_ready(&mut self, mut ready: Ready) -> Result<(), ReplicaError> {
        if self.node.raft.state != StateRole::Leader {
            self.publish_leadership();
        }
        let number = ready.number();
        self.read_rounds.record(ready.take_read_states());
        let mut records = Vec::new();
        if ready.ss().is_some_and(|state| state.raft_state != StateRole::Leader) {
            self.uncommitted_bytes = 0;
        }
        if let Some(state) = ready.hs() {
            let stored = &self.node.store().hard_state;
            if state.term != stored.term || state.vote != stored.vote {
                let (term, vote) = (state.term, state.vote);
                assert!(
                    term != stored.term || stored.vote == raft::INVALID_ID,
                    "the vote in term {term} would change from member {} to {vote}",
                    stored.vote
                );
                records.push(Record::HardState(HardState { term, vote }));
            }
            self.raft_log().hard_state = state.clone();
        }
        let has_hard_state = !records.is_empty();
        let entries = ready.take_entries();
        let last_entry = entries.last().map_or(0, |entry| entry.index);
        let last_batch = self.store_entries(entries, &mut records)?;
        if last_batch > 0 {
            self.track_cached_batches(last_batch);
        }
        let has_journal_entry = records.iter().any(|record| matches!(record, Record::Entry(_)));
        if has_journal_entry && !self.is_sole_member() && !Bug::MembershipWithoutCommit.is_planted() {
            // A replica that restarts with a membership change in its log must know whether the previous change is
            // committed.
            self.journaled_commit = self.node.raft.raft_log.committed;
            records.push(self.checkpoint_up_to(self.journaled_commit, self.applied));
        }
        let journal = self.write_journal(records)?;
        if has_hard_state {
            self.hard_state_position = journal;
        }
        // A leader's messages need not wait for its log writes, but their term must be durable.
        self.awaiting_hard_state.append(&mut ready.take_messages());
        let mut responses = ready.take_persisted_messages();
        self.attach_loss_term(&mut responses);
        self.awaiting_hard_state
            .extend(responses.extract_if(.., |it| needs_only_hard_state(it)));
        self.send_after_hard_state();
        let committed = ready.take_committed_entries();
        self.node.advance_append_async(ready);
        self.unpersisted.push_back(UnpersistedReady {
            ready: number,
            journal,
            last_batch: if has_journal_entry {
                self.cache.last_batch
            } else {
                last_batch
            },
            has_journal_entry,
            last_entry,
            is_truncated: false,
            messages: responses,
        });
        self.apply(&committed)
    }

    /// Adds a Ready's journal entries to `records` and its batches to the log (a leader has already written them).
    /// Returns the index of the last batch.
    fn store_entries(&mut self, entries: Vec<Entry>, records: &mut Vec<Record>) -> Result<u64, ReplicaError> {
        let mut last_batch = 0;
        if let Some(first) = entries
            .first()
            .filter(|first| first.index <= self.node.store().last_entry_index())
        {
            self.truncate_from(first.index)?;
        }
        for mut entry in entries {
            strip_protobuf(&mut entry);
            let index = entry.index;
            if is_batch(&entry) {
                last_batch = index;
                self.store_batch(entry)?;
                continue;
            }
            let end = self.log_end_with_queued();
            let kind = match entry.entry_type {
                EntryType::EntryNormal => EntryKind::Empty,
                _ => EntryKind::ConfChange,
            };
            if kind == EntryKind::ConfChange {
                self.cache.last_change = index;
            }
            let stored = RaftEntry {
                index,
                term: entry.term,
                next_offset: end.offset,
                kind,
                payload: entry.data.clone(),
            };
            if !Bug::JournalEntryLost.is_planted() {
                records.push(Record::Entry(stored.clone()));
            }
            // If batches are queued, the epoch starts after they are written.
            if self.queued.is_empty() {
                self.raft_log().log.begin_epoch(entry.term as i32);
            }
            let all_written = self.written_index + 1 == index;
            let raft_log = self.raft_log();
            raft_log.push_journal_entry(stored);
            raft_log.push(entry, end);
            if all_written {
                self.written_index = index;
            }
        }
        Ok(last_batch)
    }

    /// The log end position, including queued batches.
    fn log_end_with_queued(&self) -> LogPosition {
        self.queued
            .back()
            .map_or_else(|| self.node.store().log.end(), |queued| queued.expected_end())
    }

    fn store_batch(&mut self, entry: Entry) -> Result<(), ReplicaError> {
        match self.proposed.front() {
            Some(&(index, end)) if index == entry.index => {
                debug_assert_eq!(
                    Descriptor::decode(&entry.data).map(|it| (entry.term, it.last_offset + 1)),
                    Some((self.node.raft.term, end.offset)),
                    "entry {index} is not the batch whose epoch and end offset its producer waits for"
                );
                self.proposed.pop_front();
                self.raft_log().push(entry, end);
                self.written_index = index;
                Ok(())
            }
            _ => self.queue_replicated_batch(entry),
        }
    }

    pub(super) fn write_journal(&mut self, records: Vec<Record>) -> Result<JournalPosition, ReplicaError> {
        if records.is_empty() {
            return Ok(JournalPosition::default());
        }
        self.barrier = self.append_to_journal(records)?;
        // A batch whose write failed now waits for the journal sync instead.
        self.write_failed = false;
        Ok(self.barrier)
    }

    /// Reports the Readies that have become durable to Raft. Returns whether there were any.
    fn report_persisted(&mut self) -> bool {
        self.send_after_hard_state();
        let is_caching = self.is_journal_synced(self.cache.journaled_at) && self.is_caching();
        let mut any = false;
        let mut last = None;
        while let Some(front) = self.unpersisted.front() {
            let (journal, last_batch) = (front.journal, front.last_batch);
            let ackable = match (is_caching && !front.has_journal_entry) || Bug::WatermarkAboveSyncedEnd.is_planted() {
                true => self.written_index,
                false => self.durable.0,
            };
            if last_batch > ackable || !self.is_journal_synced(journal) {
                break;
            }
            if last_batch > self.durable.0 {
                self.cache.last_acked_unsynced = last_batch;
            }
            let front = self.unpersisted.pop_front().expect("the queue is not empty");
            self.outbound.extend(front.messages);
            any = true;
            if !front.is_truncated {
                last = Some(front.ready);
            }
        }
        if let Some(ready) = last {
            self.node.on_persist_ready(ready);
        }
        any
    }

    /// Releases the messages that depend only on the hard state, if it is synced.
    fn send_after_hard_state(&mut self) {
        if !self.awaiting_hard_state.is_empty()
            && (self.is_journal_synced(self.hard_state_position) || Bug::VoteBeforeSync.is_planted())
        {
            self.outbound.append(&mut self.awaiting_hard_state);
        }
    }

    /// Applies committed entries, such as membership changes, and advances the high watermark.
    fn apply(&mut self, committed: &[Entry]) -> Result<(), ReplicaError> {
        let Some(last) = committed.last() else { return Ok(()) };
        let index = last.index;
        for entry in committed {
            match entry.entry_type {
                EntryType::EntryNormal => {
                    if let Some(descriptor) = Descriptor::decode(&entry.data) {
                        let size = u64::from(descriptor.size);
                        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(size);
                    } else {
                        self.apply_log_start_entry(entry);
                    }
                }
                EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => self.apply_membership(entry)?,
            }
        }
        let end = self.node.store().position_after(index)?;
        self.assert_durable(end.offset);
        self.raft_log().log.set_high_watermark(end);
        self.applied = index;
        self.node.advance_apply_to(index);
        let keep = if self.is_sole_member() {
            0
        } else {
            ENTRIES_KEPT_FOR_FOLLOWERS
        };
        self.raft_log().evict_applied_entries(index, keep);
        self.idle_ticks = 0;
        Ok(())
    }

    /// Call on each tick.
    pub(super) fn release_unused_memory(&mut self) {
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        self.ticks_since_shrink += 1;
        if self.idle_ticks == IDLE_TICKS {
            let applied = self.applied;
            self.raft_log().evict_applied_entries(applied, ENTRIES_KEPT_WHEN_IDLE);
        }
        if self.idle_ticks == IDLE_TICKS || self.ticks_since_shrink >= SHRINK_TICKS {
            self.shrink_buffers();
        }
    }

    /// Shrinks the entry cache immediately, for a replica that will get no more ticks.
    pub(super) fn evict_entries_now(&mut self) {
        self.idle_ticks = self.idle_ticks.max(IDLE_TICKS - 1);
        self.release_unused_memory();
    }

    fn shrink_buffers(&mut self) {
        self.ticks_since_shrink = 0;
        self.raft_log().shrink_cache();
        self.node.raft.raft_log.unstable.entries.shrink_to_fit();
        self.unpersisted.shrink_to_fit();
        self.proposed.shrink_to_fit();
        self.unproposed.shrink();
        self.queued.shrink_to_fit();
        self.incoming.shrink_to_fit();
        self.outbound.shrink_to_fit();
        self.awaiting_hard_state.shrink_to_fit();
    }

    /// Asserts that the log is durable up to the new high watermark `end`, on which acks=all and consumers rely.
    fn assert_durable(&self, end: i64) {
        let synced = self.durable.1.offset;
        let mark = self.node.store().log.reader().high_watermark().offset;
        let is_safe = end <= synced.max(mark).max(self.acked_unsynced_end) || self.durability == Durability::Written;
        assert!(
            is_safe || Bug::WatermarkAboveSyncedEnd.is_planted(),
            "the high watermark would move from {mark} to {end}, and the log is synced up to {synced}"
        );
    }

    /// Builds a checkpoint of Raft's progress at `applied`. It replaces the previous checkpoint, so its commit index is
    /// at least the one written with the last journal entry, even if that entry is not synced yet.
    pub(super) fn checkpoint_record(&self, applied: u64) -> Record {
        let mut commit = self.durable_commit();
        if commit < self.journaled_commit && !Bug::CommitTakenBack.is_planted() {
            commit = self.journaled_commit;
        }
        self.checkpoint_up_to(commit, applied)
    }

    fn checkpoint_up_to(&self, commit: u64, applied: u64) -> Record {
        let mut membership = self.encode_replicated_state();
        if Bug::RemotePointerNotJournaled.is_planted() {
            membership = encode_membership(&self.node.store().conf_state);
        }
        Record::Checkpoint(Checkpoint {
            commit,
            applied,
            membership: membership.into(),
            membership_index: applied.max(self.node.store().members_index),
        })
    }
}

/// Whether a follower may send this message before its received batches are durable.
fn needs_only_hard_state(message: &Message) -> bool {
    matches!(
        message.msg_type,
        MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgReadIndex
    )
}
