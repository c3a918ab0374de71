//! Handles what peers send: Raft messages, and the batches that their entries refer to.

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use storage::journal::Record;
use storage::log::{LogError, LogPosition};
use storage::record_batch::{BatchHeader, verify_crc};

use super::log_start::is_start_entry;
use super::membership;
use super::read_index::{is_read_index, read_context_from_wire};
use super::remote_state::decode_remote_pointer;
use super::{Core, Replica};
use crate::descriptor::Descriptor;
use crate::error::ReplicaError;

/// Maximum batches waiting for a journal sync or disk space. Beyond this the follower drops appends, and the leader
/// resends them.
const MAX_QUEUED_BATCHES: usize = 256;

const MAX_QUEUED_BYTES: usize = 32 << 20;

/// A Raft message and the batches that its entries refer to.
#[derive(Debug, Clone)]
pub struct PeerMessage {
    pub message: Message,
    /// One batch per batch entry, in order.
    pub batches: Vec<Bytes>,
}

impl PeerMessage {
    /// Returns `(voter, (term, candidate))` if the message grants a vote.
    pub fn vote(&self) -> Option<(u64, (u64, u64))> {
        let message = &self.message;
        let is_vote = message.msg_type == MessageType::MsgRequestVoteResponse && !message.reject;
        is_vote.then_some((message.from, (message.term, message.to)))
    }
}

/// A batch that is in Raft's log, and not yet in the segment.
pub(crate) struct QueuedBatch {
    entry: u64,
    header: BatchHeader,
    bytes: Bytes,
    /// The arrival time, which is the producer's last activity time, as on the leader.
    received_ms: i64,
}

impl QueuedBatch {
    pub(super) fn expected_end(&self) -> LogPosition {
        LogPosition {
            offset: self.header.next_offset(),
            segment_base: 0,
            position: 0,
        }
    }
}

impl Replica {
    /// Handles a peer's message received at `now_ms`. Messages from one peer must arrive in order.
    pub fn step(&mut self, mut peer: PeerMessage, now_ms: i64) -> Result<(), ReplicaError> {
        let is_plain_ack = self.core().is_some_and(|core| {
            let message = &peer.message;
            message.msg_type == MessageType::MsgAppendResponse
                && (message.term, message.reject) == (core.node.raft.term, false)
                && message.context.is_empty()
        });
        let step = |core: &mut Core| {
            if !core.admit_message(&peer.message, peer.batches) {
                return Ok(());
            }
            core.check_divergence(&peer.message)?;
            read_context_from_wire(&mut peer.message);
            core.last_message_ms = now_ms;
            core.yield_to_candidate(&peer.message);
            core.allow_successor_vote(&mut peer.message);
            core.track_heartbeat_response(&peer.message);
            let (from, from_leader) = (peer.message.from, is_leader_message(&peer.message));
            // A rejected message, e.g. from an unknown peer, changes nothing.
            if let Err(error) = core.step_loss_aware(peer.message) {
                tracing::debug!(group = %core.group, %error, "Raft rejected a message");
            } else if from_leader && core.node.raft.leader_id == from {
                core.on_leader_contact();
            }
            core.clamp_next_index(from);
            core.drive_raft()?;
            core.incoming.clear();
            Ok(())
        };
        match is_plain_ack {
            true => self.with_core_between_flushes(step),
            false => self.with_core(step),
        }
    }

    /// Whether [`Replica::step`] would only copy this message's batches to the log's tail, and so cannot wait for the disk.
    pub fn appends_in_memory(&self, peer: &PeerMessage, now_ms: i64) -> bool {
        let (Some(core), message) = (self.core(), &peer.message) else {
            return false;
        };
        let raft = &core.node.raft;
        let headers = peer.batches.iter().filter_map(|bytes| BatchHeader::parse(bytes).ok());
        core.has_room_in_tail()
            && (raft.state, raft.term, raft.raft_log.last_index()) == (StateRole::Follower, message.term, message.index)
            && core.queued.is_empty()
            && message.entries.len() == peer.batches.len()
            && core.node.store().log.tail_takes(headers, now_ms)
    }

    /// Steps down without choosing a successor. Needs no disk I/O.
    pub fn resign(&mut self) -> Result<(), ReplicaError> {
        self.drive_after(Core::resign)
    }

    /// Asks Raft to hand leadership to `peer`.
    pub fn transfer_leader(&mut self, peer: u64) -> Result<(), ReplicaError> {
        self.drive_after(|core| core.node.transfer_leader(peer))
    }
}

impl Core {
    /// Raises Raft's next index for a follower, to avoid a needless resend or snapshot. That index may point to an
    /// entry that the follower already has. It may also precede the log start although the follower has more entries
    /// than it could report.
    fn clamp_next_index(&mut self, follower: u64) {
        let Some(progress) = self.node.raft.prs().get(follower) else {
            return;
        };
        let raft_log = self.node.store();
        let next = match progress.next_idx.max(progress.matched + 1) {
            1 => raft_log.first_sendable_index(),
            next => next.max(raft_log.first_entry_index()),
        };
        if let Some(progress) = self.node.raft.mut_prs().get_mut(follower) {
            progress.next_idx = next;
        }
    }

    /// Fails if the leader's log conflicts with an entry committed here, as after an unclean recovery. Raft does not
    /// always detect this.
    fn check_divergence(&self, message: &Message) -> Result<(), ReplicaError> {
        let raft = &self.node.raft;
        if message.msg_type != MessageType::MsgAppend || message.term < raft.term {
            return Ok(());
        }
        let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
        // The leader sends term 0 for an entry before the start of its log.
        let before = Some((message.index, message.log_term)).filter(|(_, term)| *term > 0);
        let mut committed = before
            .into_iter()
            .chain(entries)
            .take_while(|(index, _)| *index <= raft.raft_log.committed);
        match committed.find(|(index, term)| self.node.store().term_at(*index).is_some_and(|local| local != *term)) {
            Some((index, _)) => Err(ReplicaError::Damaged(format!(
                "committed entry {index} differs from the leader's: the other replicas continued without it"
            ))),
            None => Ok(()),
        }
    }

    /// Validates a message and stores its batches. Returns `false` if it must be dropped. No peer input reaches the log
    /// or Raft's assertions unchecked.
    fn admit_message(&mut self, message: &Message, batches: Vec<Bytes>) -> bool {
        let own = self.node.raft.id;
        if message.to != own {
            tracing::debug!(group = %self.group, to = message.to, own, "dropping a message addressed to a former member on this node");
            return false;
        }
        let is_forbidden = match message.msg_type {
            // Proposals are always local, and snapshots are transferred as files.
            MessageType::MsgPropose | MessageType::MsgSnapshot => true,
            _ if is_read_index(message) => !message.entries.is_empty(),
            MessageType::MsgTimeoutNow => self.node.raft.state != StateRole::Leader && !self.is_persisted(),
            _ => false,
        };
        // A stale leader's heartbeat is let through, so that the response tells it the new term.
        let is_heartbeat = message.msg_type == MessageType::MsgHeartbeat && message.term >= self.node.raft.term;
        if is_heartbeat && message.commit > self.node.store().last_entry_index() {
            // Raft would panic: entries that this replica acknowledged to the leader are missing.
            tracing::error!(group = %self.group, commit = message.commit, "the leader's commit index is beyond the end of this replica's log");
            return false;
        }
        let is_full = self.queued.len() >= MAX_QUEUED_BATCHES || self.queued_bytes >= MAX_QUEUED_BYTES;
        let is_out_of_range = message.index >= i64::MAX as u64;
        if is_forbidden || is_out_of_range || (is_full && !message.entries.is_empty()) {
            return false;
        }
        self.incoming.clear();
        let mut batches = batches.into_iter();
        for (entry, index) in message.entries.iter().zip(message.index + 1..) {
            let is_valid = entry.index == index && (1..=message.term).contains(&entry.term);
            let is_valid = is_valid && (is_batch(entry) || is_journal_entry(entry));
            if !is_valid {
                tracing::warn!(group = %self.group, index, from = message.from, "a peer sent an invalid entry");
                return false;
            }
            if !is_batch(entry) {
                continue;
            }
            let (Some(descriptor), Some(bytes)) = (Descriptor::decode(&entry.data), batches.next()) else {
                return false;
            };
            if !matches_descriptor(&descriptor, entry.term, &bytes) {
                tracing::warn!(group = %self.group, index, from = message.from, "a peer sent a batch that does not match its entry");
                return false;
            }
            self.incoming.push_back((index, bytes));
        }
        true
    }

    /// Queues a batch from the leader, to be written as soon as the journal is synced.
    pub(super) fn queue_replicated_batch(&mut self, entry: Entry) -> Result<(), ReplicaError> {
        let found = std::iter::from_fn(|| self.incoming.pop_front()).find(|(index, _)| *index == entry.index);
        let (_, bytes) =
            found.ok_or_else(|| ReplicaError::Panicked(format!("entry {} arrived without its batch", entry.index)))?;
        let header = BatchHeader::parse(&bytes).map_err(|error| ReplicaError::Panicked(error.to_string()))?;
        self.queued_bytes += bytes.len();
        let queued = QueuedBatch {
            entry: entry.index,
            header,
            bytes,
            received_ms: self.last_message_ms,
        };
        // The file position is unknown until the write, but Raft needs only the entry.
        let end = queued.expected_end();
        self.raft_log().push(entry, end);
        self.queued.push_back(queued);
        Ok(())
    }

    /// Writes queued batches if the journal is synced, and returns whether any was written. A transient write failure
    /// is retried only on the next tick: a failed write dirties the log, so retrying after each flush would loop.
    pub(super) fn write_queued_batches(&mut self) -> Result<bool, ReplicaError> {
        let retry_due = std::mem::take(&mut self.retry_due);
        if self.write_failed && !retry_due {
            return Ok(false);
        }
        let mut wrote_any = false;
        while !self.queued.is_empty() && self.is_journal_synced(self.barrier) {
            let Some(queued) = self.queued.pop_front() else { break };
            let (header, index) = (queued.header, queued.entry);
            let (base, end) = (header.base_offset, self.node.store().log.end().offset);
            if base != end {
                return Err(ReplicaError::Panicked(format!(
                    "received a batch for offset {base}, but the log ends at {end}"
                )));
            }
            let entry = (index, header.leader_epoch as u64);
            let appended = match self.write_batch((&header, &queued.bytes), entry, false, queued.received_ms) {
                Ok(appended) => appended,
                Err(error @ (LogError::Full { .. } | LogError::Io { .. })) if !self.node.store().log.is_poisoned() => {
                    tracing::debug!(group = %self.group, %error, "a batch is waiting for the disk");
                    self.write_failed = true;
                    self.queued.push_front(queued);
                    break;
                }
                Err(error) => return Err(error.into()),
            };
            self.queued_bytes -= queued.bytes.len();
            self.write_failed = false;
            self.on_batch_written(index, appended.end);
            wrote_any = true;
        }
        Ok(wrote_any)
    }

    /// Records the position of the batch written at `index`, and of the journal entries directly after it.
    fn on_batch_written(&mut self, index: u64, end: LogPosition) {
        let raft_log = self.node.mut_store();
        raft_log.set_entry_end(index, end);
        self.written_index = raft_log.skip_journal_entries(index);
        let epoch = raft_log.journal_entries_after(index).last().map(|entry| entry.term);
        if let Some(epoch) = epoch {
            raft_log.log.begin_epoch(epoch as i32);
        }
    }

    /// Removes the entries from `index` on, which conflict with a new leader's. The segment is truncated and synced
    /// before the journal.
    pub(super) fn truncate_from(&mut self, index: u64) -> Result<(), ReplicaError> {
        self.queued.retain(|queued| queued.entry < index);
        self.queued_bytes = self.queued.iter().map(|queued| queued.bytes.len()).sum();
        self.write_failed &= !self.queued.is_empty();
        self.proposed.clear();
        if self.queued.is_empty() {
            let to = self.node.store().truncation_point(index)?;
            let from = self.node.store().log.end().offset;
            if to.offset < from {
                self.lower_synced_mark(index - 1, to)?;
                tracing::info!(group = %self.group, index, to = to.offset, from, "truncating entries that conflict with the leader's log");
                self.raft_log().log.truncate_to(to)?;
            }
        }
        self.raft_log().truncate(index);
        if self.queued.is_empty() {
            let raft_log = self.raft_log();
            let epoch = raft_log.epoch_at_end().map(|term| term as i32);
            raft_log.log.settle_epochs(epoch);
        }
        self.written_index = self.written_index.min(index - 1);
        self.clamp_flushes(index);
        self.cache.truncate(index);
        for waiting in &mut self.unpersisted {
            waiting.last_batch = waiting.last_batch.min(index - 1);
            waiting.is_truncated |= waiting.last_entry >= index;
        }
        let mut records = vec![Record::Cut { from_index: index }];
        // The truncation invalidates a synced mark that covers it, so write a new mark with it.
        self.last_mark = None;
        records.extend(self.take_synced_mark_records());
        self.write_journal(records).map(drop)
    }
}

pub(super) fn is_batch(entry: &Entry) -> bool {
    entry.entry_type == EntryType::EntryNormal && Descriptor::decode(&entry.data).is_some()
}

fn is_leader_message(message: &Message) -> bool {
    matches!(message.msg_type, MessageType::MsgAppend | MessageType::MsgHeartbeat)
}

/// Whether the entry is a well-formed entry without an offset.
fn is_journal_entry(entry: &Entry) -> bool {
    match entry.entry_type {
        EntryType::EntryNormal => {
            entry.data.is_empty() || is_start_entry(entry) || decode_remote_pointer(entry).is_some()
        }
        EntryType::EntryConfChange => false,
        EntryType::EntryConfChangeV2 => membership::decode(&entry.data).is_some(),
    }
}

/// Whether `bytes` is the complete, intact batch that `descriptor` refers to.
pub(super) fn matches_descriptor(descriptor: &Descriptor, term: u64, bytes: &[u8]) -> bool {
    BatchHeader::parse(bytes).is_ok_and(|header| {
        Descriptor::of(&header) == *descriptor
            && header.leader_epoch as u64 == term
            && header.next_offset() > header.base_offset
            && header.size() == bytes.len()
            && verify_crc(bytes, &header).is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_peer_batch_that_advances_no_offset() {
        for (base_offset, is_accepted) in [(5, true), (i64::MAX, false)] {
            let mut bytes = storage::record_batch::without_records(0, 1, 1).to_vec();
            bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
            let descriptor = Descriptor::of(&BatchHeader::parse(&bytes).unwrap());
            assert_eq!(matches_descriptor(&descriptor, 1, &bytes), is_accepted);
        }
    }
}
