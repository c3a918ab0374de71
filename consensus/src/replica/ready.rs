//! Carries out what Raft asks for, one Ready after the other.

use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{Ready, StateRole};
use storage::journal::{Checkpoint, EntryKind, HardState, JournalPosition, RaftEntry, Record};
use storage::log::LogPosition;
use storage::planted::{Bug, Defect, is_planted};

use super::inbound::is_batch;
use super::membership::in_own_form;
use super::{Core, Durability, Unpersisted};
use crate::descriptor::Descriptor;
use crate::error::ReplicaError;

/// Entries kept in memory for followers that are a little behind; a group of one has none.
const KEPT_FOR_FOLLOWERS: usize = 256;
/// Those that stay when nothing was committed for [`IDLE_TICKS`]: by then all have them that live.
const KEPT_WHEN_IDLE: usize = 4;
const IDLE_TICKS: usize = 100;

impl Core {
    /// Goes on until Raft has nothing more to say and nothing more is known to be durable.
    pub(super) fn pump(&mut self) -> Result<(), ReplicaError> {
        loop {
            if self.node.has_ready() {
                let ready = self.node.ready();
                self.carry_out(ready)?;
            } else if !self.write_queued()? && !self.persist() {
                self.draw_turn();
                self.publish_leadership();
                return Ok(());
            }
        }
    }

    fn carry_out(&mut self, mut ready: Ready) -> Result<(), ReplicaError> {
        if self.node.raft.state != StateRole::Leader {
            self.publish_leadership();
        }
        let number = ready.number();
        self.reading.note(ready.take_read_states());
        let mut records = Vec::new();
        if ready.ss().is_some_and(|state| state.raft_state != StateRole::Leader) {
            self.uncommitted_bytes = 0;
        }
        if let Some(state) = ready.hs() {
            let known = &self.node.store().hard_state;
            if state.term != known.term || state.vote != known.vote {
                let (term, vote) = (state.term, state.vote);
                records.push((self.group, Record::HardState(HardState { term, vote })));
            }
            self.raft_log().hard_state = state.clone();
        }
        let is_vote = !records.is_empty();
        let entries = ready.take_entries();
        let last_entry = entries.last().map_or(0, |entry| entry.index);
        let last_batch = self.take_entries(entries, &mut records)?;
        if last_batch > 0 {
            self.note_batches(last_batch);
        }
        let has_own = records.iter().any(|(_, record)| matches!(record, Record::Entry(_)));
        if has_own && !self.is_alone() && !is_planted(Bug::NoCommitBesideEntries) {
            // Who starts with a membership change in its log knows, then, whether the one before is committed.
            self.commit_beside_entries = self.node.raft.raft_log.committed;
            records.push((
                self.group,
                self.checkpoint_up_to(self.commit_beside_entries, self.applied),
            ));
        }
        let journal = self.write_journal(&records)?;
        if is_vote {
            self.vote = journal;
        }
        // A leader's messages need not wait for what it writes, but never name a term that it could forget.
        self.by_vote.append(&mut ready.take_messages());
        let mut answers = ready.take_persisted_messages();
        self.tell_doubt(&mut answers);
        self.by_vote.extend(answers.extract_if(.., |it| promises_only_vote(it)));
        self.send_by_vote();
        let committed = ready.take_committed_entries();
        self.node.advance_append_async(ready);
        let is_overruled = false;
        self.unpersisted.push_back(Unpersisted {
            ready: number,
            journal,
            last_batch: if has_own { self.cache.last_batch } else { last_batch },
            has_own,
            last_entry,
            is_overruled,
            messages: answers,
        });
        self.apply(&committed)?;
        Ok(())
    }

    /// Puts a Ready's entries where they belong: Raft's own into the journal's records, batches into the log (a leader
    /// has written its own already). Returns the index of the last batch.
    fn take_entries(
        &mut self,
        entries: Vec<Entry>,
        records: &mut Vec<(storage::journal::GroupId, Record)>,
    ) -> Result<u64, ReplicaError> {
        let mut last_batch = 0;
        if let Some(first) = entries.first().filter(|first| first.index <= self.node.store().last()) {
            self.cut_from(first.index)?;
        }
        for mut entry in entries {
            in_own_form(&mut entry);
            let index = entry.index;
            if is_batch(&entry) {
                last_batch = index;
                self.take_batch(entry)?;
                continue;
            }
            let end = self.end_of_last();
            let kind = match entry.entry_type {
                EntryType::EntryNormal => EntryKind::Empty,
                _ => EntryKind::ConfChange,
            };
            if kind == EntryKind::ConfChange {
                self.cache.last_change = index;
            }
            let own = RaftEntry {
                index,
                term: entry.term,
                next_offset: end.offset,
                kind,
                payload: entry.data.clone(),
            };
            if !is_planted(Bug::JournalEntryLost) {
                records.push((self.group, Record::Entry(own.clone())));
            }
            self.begin_epoch(entry.term);
            let no_batch_waits = self.written_index + 1 == index;
            let raft_log = self.raft_log();
            raft_log.push_own(own);
            raft_log.push(entry, end);
            if no_batch_waits {
                self.written_index = index;
            }
        }
        Ok(last_batch)
    }

    /// The epoch that an entry of the journal begins, once all batches before it are written.
    fn begin_epoch(&mut self, term: u64) {
        if self.queued.is_empty() {
            self.raft_log().log.begin_epoch(term as i32);
        }
    }

    /// The end of the log after the last entry that Raft knows of, which a queued batch may still have to reach.
    fn end_of_last(&self) -> LogPosition {
        self.queued
            .back()
            .map_or_else(|| self.node.store().log.end(), |queued| queued.expected_end())
    }

    fn take_batch(&mut self, entry: Entry) -> Result<(), ReplicaError> {
        match self.proposed.front() {
            Some(&(index, end)) if index == entry.index => {
                self.proposed.pop_front();
                self.raft_log().push(entry, end);
                self.written_index = index;
                Ok(())
            }
            _ => self.take_replicated(entry),
        }
    }

    pub(super) fn write_journal(
        &mut self,
        records: &[(storage::journal::GroupId, Record)],
    ) -> Result<JournalPosition, ReplicaError> {
        if records.is_empty() {
            return Ok(JournalPosition::default());
        }
        self.barrier = self.journal.append(records)?;
        // What waited for the disk waits for a sync now.
        self.is_refused = false;
        Ok(self.barrier)
    }

    /// Tells Raft what has become durable; whether anything had.
    fn persist(&mut self) -> bool {
        self.send_by_vote();
        let caches = self.is_synced(self.cache.noted_at) && self.caches();
        let mut any = false;
        let mut last = None;
        while let Some(&Unpersisted {
            journal,
            last_batch,
            has_own,
            ..
        }) = self.unpersisted.front()
        {
            let held = match (caches && !has_own) || is_planted(Bug::WatermarkAboveSyncedEnd) {
                true => self.written_index,
                false => self.durable.0,
            };
            if last_batch > held || !self.is_synced(journal) {
                break;
            }
            if last_batch > self.durable.0 {
                self.cache.counted = last_batch;
            }
            let front = self.unpersisted.pop_front().expect("just seen");
            self.outbound.extend(front.messages);
            any = true;
            if !front.is_overruled {
                last = Some(front.ready);
            }
        }
        if let Some(ready) = last {
            self.node.on_persist_ready(ready);
        }
        any
    }

    /// Lets go what promises no more than a term and a vote, once the journal has them.
    fn send_by_vote(&mut self) {
        if !self.by_vote.is_empty() && (self.is_synced(self.vote) || is_planted(Bug::VoteBeforeSync)) {
            self.outbound.append(&mut self.by_vote);
        }
    }

    /// Committed entries: the high watermark moves to the last of their batches' ends, membership changes act.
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
                        self.apply_start(entry);
                    }
                }
                EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => self.apply_membership(entry)?,
            }
        }
        let end = self.node.store().end_of(index)?;
        self.check_synced(end.offset);
        self.raft_log().log.set_high_watermark(end);
        self.applied = index;
        self.node.advance_apply_to(index);
        let keep = if self.is_alone() { 0 } else { KEPT_FOR_FOLLOWERS };
        self.raft_log().release(index, keep);
        self.idle_ticks = 0;
        Ok(())
    }

    /// At each tick.
    pub(super) fn release_if_idle(&mut self) {
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        if self.idle_ticks == IDLE_TICKS {
            let applied = self.applied;
            self.raft_log().release(applied, KEPT_WHEN_IDLE);
            self.raft_log().shrink();
        }
    }

    /// The same at once, for a replica that gets no more ticks.
    pub(super) fn release_now(&mut self) {
        self.idle_ticks = self.idle_ticks.max(IDLE_TICKS - 1);
        self.release_if_idle();
    }

    /// The high watermark is about to move to `end`, which is what acks=all and consumers go by.
    fn check_synced(&self, end: i64) {
        let synced = self.durable.1.offset;
        let mark = self.node.store().log.reader().high_watermark().offset;
        let is_held = end <= synced.max(mark).max(self.vouched) || self.durability == Durability::Written;
        assert!(
            is_held || is_planted(Bug::WatermarkAboveSyncedEnd),
            "the high watermark would move from {mark} to {end}, and the log is synced up to {synced}"
        );
    }

    /// What a restart needs to know of Raft's progress, when all up to `applied` has acted. It takes the place of the one before, so
    /// it says no less than stands beside Raft's own entries, though those may not be synced yet.
    pub(super) fn checkpoint_record(&self, applied: u64) -> Record {
        let raft_log = &self.node.raft.raft_log;
        let commit = raft_log.committed.min(raft_log.persisted);
        match is_planted(Bug::CommitTakenBack) {
            true => self.checkpoint_up_to(commit, applied),
            false => self.checkpoint_up_to(commit.max(self.commit_beside_entries), applied),
        }
    }

    fn checkpoint_up_to(&self, commit: u64, applied: u64) -> Record {
        Record::Checkpoint(Checkpoint {
            commit,
            applied,
            membership: self.replicated_state(Defect::RemotePointerNotJournaled).into(),
            membership_index: applied.max(self.node.store().members_index),
        })
    }
}

/// Whether a follower may say so before it has the batches that it was sent.
fn promises_only_vote(message: &Message) -> bool {
    matches!(
        message.msg_type,
        MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgReadIndex
    )
}
