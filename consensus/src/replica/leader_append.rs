//! The leader's append: write first, then propose all batches of a round at once.
//!
//! Invariant: nothing changes Raft's term, role or last index while a written batch is not proposed, so the proposal cannot fail.

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{Entry, Message, MessageType};
use storage::journal::JournalPosition;
use storage::log::{Appended, Log, LogError};
use storage::planted::Bug;
use storage::producer_state::{SequenceCheck, SequenceError};
use storage::record_batch::{Admission, Admitted, BatchHeader, ProducedBatch};

use super::{Core, Durability, Replica, State};
use crate::batch_end::BatchEnd;
use crate::descriptor::Descriptor;
use crate::error::{AppendError, ReplicaError};
use crate::raft_log::MAX_APPEND_BYTES;

/// The leader's batches that are written, and not yet known to Raft.
#[derive(Default)]
pub(super) struct Unproposed {
    /// Their encoded descriptors.
    descriptors: Vec<u8>,
    batch_bytes: u64,
    /// The term and index that the first one must get.
    first: (u64, u64),
}

impl Unproposed {
    pub(super) fn len(&self) -> usize {
        self.descriptors.len() / Descriptor::LEN
    }

    /// Takes the descriptors, and the term and index of the first. The buffer stays for the next round.
    fn take(&mut self) -> (Bytes, (u64, u64)) {
        let descriptors = Bytes::copy_from_slice(&self.descriptors);
        self.descriptors.clear();
        self.batch_bytes = 0;
        (descriptors, self.first)
    }

    pub(super) fn shrink(&mut self) {
        self.descriptors.shrink_to_fit();
    }
}

/// The outcome of a successful append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Append {
    /// The batch was written. It is committed when the high watermark passes it.
    Written(Appended),
    /// An exact retry of a batch in the log, which is committed when the high watermark passes `last_offset`.
    Duplicate {
        /// The base offset of the original batch.
        base_offset: i64,
        last_offset: i64,
        /// The leader epoch of the original batch.
        epoch: i32,
        /// The append time of the original batch, in Unix milliseconds.
        timestamp: i64,
    },
}

impl Append {
    /// The position whose commit the producer waits for.
    pub fn end(&self) -> BatchEnd {
        match self {
            Append::Written(appended) => BatchEnd {
                offset: appended.end.offset,
                epoch: appended.header.leader_epoch,
            },
            Append::Duplicate { last_offset, epoch, .. } => BatchEnd {
                offset: last_offset + 1,
                epoch: *epoch,
            },
        }
    }
}

impl Replica {
    /// Appends one validated batch as the leader. An error leaves the log unchanged.
    pub fn append(&mut self, header: &BatchHeader, bytes: &[u8], now_ms: i64) -> Result<Append, AppendError> {
        let appended = self.append_produced(&ProducedBatch::new(*header, Bytes::copy_from_slice(bytes)), now_ms)?;
        self.with_core(|_| Ok(()))?;
        Ok(appended)
    }

    /// Like [`Replica::append`], but leaves the proposal to the next flush or tick, unless the batch can commit without a flush.
    pub fn append_produced(&mut self, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        let (header, bytes, admitted) = (&batch.header, &batch.bytes[..], batch.admitted);
        // Raft sends one proposal in one message. Proposing may apply a membership change, so it precedes the checks.
        let is_full = |core: &Core| core.unproposed.batch_bytes + bytes.len() as u64 > MAX_APPEND_BYTES;
        if self.core().is_some_and(is_full) {
            self.with_core(|_| Ok(()))?;
        }
        if let State::Up(core) = &mut self.state {
            core.check_writable()?;
            if let Admitted::Copied { leader_epoch } = admitted {
                core.check_mirrored_offset(header, leader_epoch)?;
            } else if let Some(duplicate) = core.check_sequence((header, bytes), admitted, now_ms)? {
                return Ok(duplicate);
            }
        }
        // The inner error goes to the caller. Only the outer error takes the replica out of service.
        self.run_or_take_offline(|core| match core.write_as_leader(batch, now_ms) {
            Ok(appended) => {
                assert!(
                    !matches!(admitted, Admitted::Copied { .. }) || appended.header.base_offset == header.base_offset,
                    "a mirrored batch did not keep its source offset {}",
                    header.base_offset
                );
                if core.durability == Durability::Written {
                    core.propose_written()?;
                }
                Ok(Ok(Append::Written(appended)))
            }
            Err(AppendError::Replica(error)) => Err(error),
            Err(error) => Ok(Err(error)),
        })?
    }

    /// Like [`Replica::append_produced`], but only if that needs no I/O, and the batch is new and cannot overtake another of its
    /// producer. Otherwise nothing changes.
    pub fn append_in_memory(&mut self, batch: &ProducedBatch, now_ms: i64) -> Option<Appended> {
        let (core, header) = (self.core()?, &batch.header);
        let log = &core.node.store().log;
        // The log accepts any sequence number from an unknown producer.
        let is_ordered = || header.base_sequence == 0 || log.producers().get(header.producer_id).is_some();
        let is_plain = core.has_room_in_tail() && (!header.has_producer() || is_ordered());
        match (is_plain && log.tail_takes([*header], now_ms)).then(|| self.append_produced(batch, now_ms))? {
            Ok(Append::Written(appended)) => Some(appended),
            Ok(Append::Duplicate { .. }) | Err(_) => None,
        }
    }

    /// Appends fail with [`AppendError::NotReady`] until the journal is synced up to this position.
    pub fn append_barrier(&self) -> Option<JournalPosition> {
        self.core().map(|core| core.barrier)
    }

    /// Returns the original batch if `batch` is a retry. Appends nothing.
    pub fn repeat_of(
        &mut self,
        batch: (&BatchHeader, &[u8]),
        admitted: Admitted,
        now_ms: i64,
    ) -> Result<Option<Append>, AppendError> {
        match &mut self.state {
            State::Up(core) => core.check_sequence(batch, admitted, now_ms),
            _ => Ok(None),
        }
    }

    /// Whether the leader must verify a transactional batch with the producer's coordinator before appending it.
    pub fn admission(&mut self, producer_id: i64, producer_epoch: i16) -> Result<Admission, AppendError> {
        self.with_core(|core| {
            let raft = &core.node.raft;
            if raft.state != StateRole::Leader {
                return Ok(Err(AppendError::NotLeader));
            }
            let log = &core.node.store().log;
            let admission = log
                .producers()
                .admission(producer_id, producer_epoch, raft.term as i32, log.end().offset);
            Ok(admission.map_err(|error| LogError::from(error).into()))
        })?
    }
}

impl Core {
    pub(super) fn check_writable(&mut self) -> Result<(), AppendError> {
        let is_synced = self.is_journal_synced(self.barrier);
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() || raft.prs().get(raft.id).is_none() {
            return Err(AppendError::NotLeader);
        }
        if !is_synced || !raft.commit_to_current_term() {
            return Err(AppendError::NotReady);
        }
        if self.uncommitted_bytes >= self.max_uncommitted_bytes {
            return Err(AppendError::Backlog {
                bytes: self.uncommitted_bytes,
            });
        }
        Ok(())
    }

    /// Like `check_writable`, for an entry without a batch, which adds nothing to the backlog.
    pub(super) fn check_can_propose(&mut self) -> Result<(), AppendError> {
        match self.check_writable() {
            Err(AppendError::Backlog { .. }) => Ok(()),
            result => result,
        }
    }

    /// Rejects a mirrored batch unless it would keep its source offset.
    fn check_mirrored_offset(&self, header: &BatchHeader, leader_epoch: i32) -> Result<(), AppendError> {
        let current = (self.node.raft.term as i32, self.node.store().log.end().offset);
        match current == (leader_epoch, header.base_offset) {
            true => Ok(()),
            false => Err(AppendError::NotLeader),
        }
    }

    fn check_sequence(
        &mut self,
        (header, bytes): (&BatchHeader, &[u8]),
        admitted: Admitted,
        now_ms: i64,
    ) -> Result<Option<Append>, AppendError> {
        if !header.has_producer() {
            return Ok(None);
        }
        let (is_alone, epoch) = (self.is_sole_member(), self.node.raft.term as i32);
        let admit = |log: &Log| Ok(log.producers().admit((header, bytes), admitted, epoch)?);
        let log = &mut self.node.mut_store().log;
        let mut check: Result<_, LogError> = admit(log);
        // A retry can be older than all of the producer's cached batches: while it is stuck at a stalled leader, the
        // next leader may accept any number of later batches. This cannot happen to a sole replica, which responds as
        // Kafka does.
        if check.is_err()
            && !is_alone
            && let Some(later) = log.producers().forgotten_repeat(header)
        {
            let rests_on = BatchEnd {
                offset: later + 1,
                epoch: log.reader().epoch_of(later).unwrap_or(header.leader_epoch),
            };
            return Err(AppendError::WrittenEarlier { rests_on });
        }
        if let Err(LogError::Sequence(
            SequenceError::TooManyProducers { .. } | SequenceError::TooManyProducersOnNode { .. },
        )) = check
        {
            log.evict_for_new_producer(now_ms);
            check = admit(log);
        }
        Ok(match check? {
            SequenceCheck::New => None,
            SequenceCheck::Duplicate { last_offset, .. }
                if log.reader().epoch_of(last_offset) != self.leadership.own_epoch()
                    && Bug::DedupeLostAtFailover.is_planted() =>
            {
                None
            }
            SequenceCheck::Duplicate {
                base_offset,
                last_offset,
                timestamp,
            } => Some(Append::Duplicate {
                base_offset,
                last_offset,
                epoch: log.reader().epoch_of(last_offset).unwrap_or(header.leader_epoch),
                timestamp,
            }),
        })
    }

    /// Writes before proposing, because a write can be rolled back and a proposal cannot.
    fn write_as_leader(&mut self, batch: &ProducedBatch, now_ms: i64) -> Result<Appended, AppendError> {
        let term = self.node.raft.term;
        let index = self.node.raft.raft_log.last_index() + 1 + self.unproposed.len() as u64;
        let is_write_through = batch.is_write_through && !Bug::TailAckedByLeader.is_planted();
        let appended = self.write_batch((&batch.header, &batch.bytes), (index, term), is_write_through, now_ms)?;
        if self.unproposed.len() == 0 {
            self.unproposed.first = (term, index);
        }
        Descriptor::of(&appended.header).encode_into(&mut self.unproposed.descriptors);
        self.unproposed.batch_bytes += batch.bytes.len() as u64;
        self.proposed.push_back((index, appended.end));
        self.uncommitted_bytes += batch.bytes.len() as u64;
        Ok(appended)
    }

    /// Whether the next batches can go to the tail. Other threads take memory meanwhile, so this leaves a margin.
    pub(super) fn has_room_in_tail(&self) -> bool {
        self.durability == Durability::Synced && self.tail_memory.room() > self.tail_memory.limit() / 8
    }

    /// Appends the batch of this Raft entry to the log, and anchors a new segment.
    pub(super) fn write_batch(
        &mut self,
        (header, bytes): (&BatchHeader, &[u8]),
        (index, term): (u64, u64),
        is_write_through: bool,
        now_ms: i64,
    ) -> Result<Appended, LogError> {
        let log = &mut self.node.mut_store().log;
        let before = log.end().segment_base;
        let appended = match is_write_through || self.durability == Durability::Written {
            true => log.append(header, bytes, term as i32, now_ms),
            false => log.append_buffered((header, bytes), term as i32, now_ms, &self.tail_memory),
        };
        let appended = appended.inspect_err(|_| self.anchor_if_rolled(before, index - 1))?;
        if appended.rolled {
            self.add_anchor(appended.start.segment_base, index - 1);
        }
        self.is_tail_refused = false;
        Ok(appended)
    }

    /// Proposes the batches that were written since the last call, if any.
    pub(super) fn propose_written(&mut self) -> Result<(), ReplicaError> {
        if self.unproposed.len() == 0 {
            return Ok(());
        }
        let (mut descriptors, first) = self.unproposed.take();
        let raft = &mut self.node.raft;
        assert!(
            raft.state == StateRole::Leader && first == (raft.term, raft.raft_log.last_index() + 1),
            "Raft has moved on since the batches from term and index {first:?} on were written"
        );
        let entries = (0..descriptors.len() / Descriptor::LEN).map(|_| Entry {
            data: descriptors.split_to(Descriptor::LEN),
            ..Entry::default()
        });
        let proposal = Message {
            msg_type: MessageType::MsgPropose,
            from: raft.id,
            entries: entries.collect(),
            ..Message::default()
        };
        raft.step(proposal)
            .map_err(|error| ReplicaError::Panicked(format!("Raft refused written batches: {error}")))?;
        self.drive_raft()
    }

    /// Whether persisting or committing entries leaves Raft's term, role and last index as they are.
    pub(super) fn may_delay_proposal(&self) -> bool {
        !self.node.raft.has_pending_conf() && self.node.store().conf_state.voters_outgoing.is_empty()
    }
}
