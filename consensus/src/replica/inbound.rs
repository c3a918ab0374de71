//! Handles what peers send: Raft messages, and the batches that their entries refer to.

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use storage::journal::Record;
use storage::log::{LogError, LogPosition};
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchHeader, verify_crc};

use super::log_start::is_start;
use super::membership;
use super::read_index::{as_raft_has_it, is_of_reading};
use super::remote_state::pointer_of;
use super::{Core, Replica};
use crate::descriptor::Descriptor;
use crate::error::ReplicaError;

const LOG_TARGET: &str = "consensus::replica::peer";

/// Batches that may wait for the journal, or for room on the disk; a follower that has more takes no further entries,
/// and is sent them again.
const MAX_QUEUED: usize = 256;

/// Their bytes.
const MAX_QUEUED_BYTES: usize = 32 << 20;

/// A Raft message and the batches that its entries name, in their order.
#[derive(Debug, Clone)]
pub struct PeerMessage {
    /// Raft's part.
    pub message: Message,
    /// One batch for each entry that names one.
    pub batches: Vec<Bytes>,
}

impl PeerMessage {
    /// If it gives a vote: the member that does, and in which term for whom.
    pub fn vote(&self) -> Option<(u64, (u64, u64))> {
        let message = &self.message;
        let is_vote = message.msg_type == MessageType::MsgRequestVoteResponse && !message.reject;
        is_vote.then_some((message.from, (message.term, message.to)))
    }
}

/// A batch that is in Raft's log, and not yet in the segment.
pub(crate) struct Queued {
    entry: u64,
    header: BatchHeader,
    bytes: Bytes,
    /// When it came: by that its producer is remembered, as by the leader.
    came_ms: i64,
}

impl Queued {
    pub(super) fn expected_end(&self) -> LogPosition {
        LogPosition {
            offset: self.header.next_offset(),
            segment_base: 0,
            position: 0,
        }
    }
}

impl Replica {
    /// Takes a peer's message, which came at `now_ms`. Messages of one peer must come in the order in which it sent them.
    pub fn step(&mut self, mut peer: PeerMessage, now_ms: i64) -> Result<(), ReplicaError> {
        self.run(|core| {
            if !core.admit(&peer) {
                return Ok(());
            }
            core.check_history(&peer.message)?;
            as_raft_has_it(&mut peer.message);
            core.heard_at_ms = now_ms;
            core.give_way(&peer.message);
            core.waive_backlog(&mut peer.message);
            core.note_coalescing(&peer.message);
            let (from, is_of_leader) = (peer.message.from, is_of_leader(&peer.message));
            // A refused message (an unknown peer's, say) changes nothing.
            if let Err(error) = core.step_in_doubt(peer.message) {
                tracing::debug!(target: LOG_TARGET, group = %core.group, %error, "Raft rejected a message");
            } else if is_of_leader && core.node.raft.leader_id == from {
                core.heard_leader();
            }
            core.go_on_behind(from);
            core.pump()?;
            core.incoming.clear();
            Ok(())
        })
    }

    /// Gives up the lead, to nobody in particular. That needs no disk.
    pub fn resign(&mut self) -> Result<(), ReplicaError> {
        self.run(|core| {
            core.resign();
            core.pump()
        })
    }

    /// Asks Raft to hand leadership to `peer`.
    pub fn transfer_leader(&mut self, peer: u64) -> Result<(), ReplicaError> {
        self.run(|core| {
            core.node.transfer_leader(peer);
            core.pump()
        })
    }
}

impl Core {
    /// Raft may take the next entry for a follower to be one that it has already, and would send that for nothing; or one
    /// from before the log's beginning, though the follower has more than it could report: then it is asked for that.
    fn go_on_behind(&mut self, follower: u64) {
        let Some(known) = self.node.raft.prs().get(follower) else {
            return;
        };
        let raft_log = self.node.store();
        let next = match known.next_idx.max(known.matched + 1) {
            1 => raft_log.first_sent(),
            next => next.max(raft_log.first()),
        };
        if let Some(known) = self.node.raft.mut_prs().get_mut(follower) {
            known.next_idx = next;
        }
    }

    /// What is committed here, every later leader has, unless the group was founded anew without it. Raft would not always notice.
    fn check_history(&self, message: &Message) -> Result<(), ReplicaError> {
        let raft = &self.node.raft;
        if message.msg_type != MessageType::MsgAppend || message.term < raft.term {
            return Ok(());
        }
        let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
        // Of an entry before its log a leader knows no term.
        let before = Some((message.index, message.log_term)).filter(|(_, term)| *term > 0);
        let mut committed = before
            .into_iter()
            .chain(entries)
            .take_while(|(index, _)| *index <= raft.raft_log.committed);
        match committed.find(|(index, term)| self.node.store().term_at(*index).is_some_and(|own| own != *term)) {
            Some((index, _)) => Err(ReplicaError::Damaged(format!(
                "committed entry {index} differs from the leader's: the other replicas continued without it"
            ))),
            None => Ok(()),
        }
    }

    /// Checks a message and keeps its batches for the entries; whether it is to be stepped at all. Nothing that a peer
    /// sends reaches the log, or Raft's assertions, unchecked.
    fn admit(&mut self, peer: &PeerMessage) -> bool {
        let message = &peer.message;
        let own = self.node.raft.id;
        if message.to != own {
            tracing::debug!(target: LOG_TARGET, group = %self.group, to = message.to, own, "dropping a message addressed to a former member on this node");
            return false;
        }
        let is_kept_away = match message.msg_type {
            // Proposals come from this node alone; who is behind the log's beginning gets files.
            MessageType::MsgPropose | MessageType::MsgSnapshot => true,
            _ if is_of_reading(message) => !message.entries.is_empty(),
            MessageType::MsgTimeoutNow => self.node.raft.state != StateRole::Leader && !self.is_persisted(),
            _ => false,
        };
        // A leader whose term is over has to hear that.
        let is_heartbeat = message.msg_type == MessageType::MsgHeartbeat && message.term >= self.node.raft.term;
        if is_heartbeat && message.commit > self.node.store().last() {
            // Raft would not survive it: a tail that was reported to that leader is gone.
            tracing::error!(target: LOG_TARGET, group = %self.group, commit = message.commit, "the leader's commit index is beyond the end of this replica's log");
            return false;
        }
        let is_full = self.queued.len() >= MAX_QUEUED || self.queued_bytes >= MAX_QUEUED_BYTES;
        let is_absurd = message.index >= i64::MAX as u64;
        if is_kept_away || is_absurd || (is_full && !message.entries.is_empty()) {
            return false;
        }
        self.incoming.clear();
        let mut batches = peer.batches.iter();
        for (entry, index) in message.entries.iter().zip(message.index + 1..) {
            let is_sound = entry.index == index && (1..=message.term).contains(&entry.term);
            let is_sound = is_sound && (is_batch(entry) || is_own(entry));
            if !is_sound {
                tracing::warn!(target: LOG_TARGET, group = %self.group, index, from = message.from, "a peer sent an invalid entry");
                return false;
            }
            if !is_batch(entry) {
                continue;
            }
            let (Some(descriptor), Some(bytes)) = (Descriptor::decode(&entry.data), batches.next()) else {
                return false;
            };
            if !names(&descriptor, entry.term, bytes) {
                tracing::warn!(target: LOG_TARGET, group = %self.group, index, from = message.from, "a peer sent a batch that does not match its entry");
                return false;
            }
            self.incoming.insert(index, bytes.clone());
        }
        true
    }

    /// Takes a leader's batch: written now, or once the journal is synced.
    pub(super) fn take_replicated(&mut self, entry: Entry) -> Result<(), ReplicaError> {
        let bytes = self.incoming.remove(&entry.index);
        let bytes =
            bytes.ok_or_else(|| ReplicaError::Panicked(format!("entry {} arrived without its batch", entry.index)))?;
        let header = BatchHeader::parse(&bytes).map_err(|error| ReplicaError::Panicked(error.to_string()))?;
        self.queued_bytes += bytes.len();
        let queued = Queued {
            entry: entry.index,
            header,
            bytes,
            came_ms: self.heard_at_ms,
        };
        // The place in the segment is known when it is written; Raft needs only that the entry is there.
        let end = queued.expected_end();
        self.raft_log().push(entry, end);
        self.queued.push_back(queued);
        Ok(())
    }

    /// Writes what waits, as far as the journal allows; whether anything was written. A write that the disk refuses for
    /// the moment is tried again at the next tick: a failed one leaves something to sync, so that the end of each flush would
    /// begin another.
    pub(super) fn write_queued(&mut self) -> Result<bool, ReplicaError> {
        let tries_refused = std::mem::take(&mut self.tries_refused);
        if self.is_refused && !tries_refused {
            return Ok(false);
        }
        let mut any = false;
        while !self.queued.is_empty() && self.is_synced(self.barrier) {
            let Some(queued) = self.queued.front() else { break };
            let (header, index) = (queued.header, queued.entry);
            let came_ms = match is_planted(Bug::ProducersByRecordTime) {
                true => header.max_timestamp,
                false => queued.came_ms,
            };
            let before = self.node.store().log.end().segment_base;
            let log = &mut self.node.mut_store().log;
            if log.end().offset != header.base_offset {
                let end = log.end().offset;
                let base = header.base_offset;
                return Err(ReplicaError::Panicked(format!(
                    "received a batch for offset {base}, but the log ends at {end}"
                )));
            }
            let appended = match log.append(&header, &queued.bytes, header.leader_epoch, came_ms) {
                Ok(appended) => appended,
                Err(error @ (LogError::Full { .. } | LogError::Io { .. })) if !log.is_poisoned() => {
                    tracing::debug!(target: LOG_TARGET, group = %self.group, %error, "a batch is waiting for the disk");
                    self.is_refused = true;
                    self.note_roll(before, index - 1);
                    break;
                }
                Err(error) => return Err(error.into()),
            };
            self.queued_bytes -= queued.bytes.len();
            self.queued.pop_front();
            self.is_refused = false;
            if appended.rolled {
                self.note_anchor(appended.start.segment_base, index - 1);
            }
            self.wrote(index, appended.end);
            any = true;
        }
        Ok(any)
    }

    /// The batch at `index` is written, and with it the journal's entries behind it have their place.
    fn wrote(&mut self, index: u64, end: LogPosition) {
        let raft_log = self.node.mut_store();
        raft_log.set_end(index, end);
        self.written_index = raft_log.last_own_after(index);
        let epoch = raft_log.own_after(index).last().map(|own| own.term);
        if let Some(epoch) = epoch {
            raft_log.log.begin_epoch(epoch as i32);
        }
    }

    /// Another leader overrules entries from `index` on: the segment is cut first and synced, then the journal.
    pub(super) fn cut_from(&mut self, index: u64) -> Result<(), ReplicaError> {
        self.queued.retain(|queued| queued.entry < index);
        self.queued_bytes = self.queued.iter().map(|queued| queued.bytes.len()).sum();
        self.is_refused &= !self.queued.is_empty();
        self.proposed.clear();
        if self.queued.is_empty() {
            let to = self.node.store().place_of_cut(index)?;
            let from = self.node.store().log.end().offset;
            if to.offset < from {
                self.lower_mark(index - 1, to)?;
                tracing::info!(target: LOG_TARGET, group = %self.group, index, to = to.offset, from, "truncating entries that conflict with the leader's log");
                self.raft_log().log.truncate_to(to)?;
            }
        }
        let raft_log = self.raft_log();
        raft_log.cut(index);
        if self.queued.is_empty() {
            let raft_log = self.raft_log();
            let epoch = raft_log.epoch_at_end().map(|term| term as i32);
            raft_log.log.settle_epochs(epoch);
        }
        self.written_index = self.written_index.min(index - 1);
        self.cut_flights(index);
        self.cache.cut(index);
        for waiting in &mut self.unpersisted {
            waiting.last_batch = waiting.last_batch.min(index - 1);
            waiting.is_overruled |= waiting.last_entry >= index;
        }
        self.write_journal_cut(index)
    }

    fn write_journal_cut(&mut self, index: u64) -> Result<(), ReplicaError> {
        let mut records = vec![(self.group, Record::Cut { from_index: index })];
        // The cut takes a mark that covered it along: the new one comes with it.
        self.marked = None;
        let mark = self.take_mark();
        records.extend(mark.into_iter().map(|record| (self.group, record)));
        self.write_journal(&records)?;
        Ok(())
    }
}

pub(super) fn is_batch(entry: &Entry) -> bool {
    entry.entry_type == EntryType::EntryNormal && Descriptor::decode(&entry.data).is_some()
}

/// Whether only a leader sends such a message.
fn is_of_leader(message: &Message) -> bool {
    matches!(message.msg_type, MessageType::MsgAppend | MessageType::MsgHeartbeat)
}

/// Whether the entry is one of Raft's own, in our coding.
fn is_own(entry: &Entry) -> bool {
    match entry.entry_type {
        EntryType::EntryNormal => entry.data.is_empty() || is_start(entry) || pointer_of(entry).is_some(),
        EntryType::EntryConfChange => false,
        EntryType::EntryConfChangeV2 => membership::decode(&entry.data).is_some(),
    }
}

/// Whether these bytes are the batch that a descriptor names, whole.
pub(super) fn names(descriptor: &Descriptor, term: u64, bytes: &[u8]) -> bool {
    BatchHeader::parse(bytes).is_ok_and(|header| {
        Descriptor::of(&header) == *descriptor
            && header.leader_epoch as u64 == term
            && header.size() == bytes.len()
            && verify_crc(bytes, &header).is_ok()
    })
}
