//! The leader's append: write first, then propose.

use raft::StateRole;
use storage::journal::JournalPosition;
use storage::log::{Appended, Log, LogError};
use storage::planted::Bug;
use storage::producer_state::{SequenceCheck, SequenceError};
use storage::record_batch::{Admission, Admitted, BatchHeader};

use super::{Core, Durability, Replica, State};
use crate::batch_end::BatchEnd;
use crate::descriptor::Descriptor;
use crate::error::{AppendError, ReplicaError};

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
        self.append_admitted((header, bytes), Admitted::IfOpen, now_ms)
    }

    /// Like [`Replica::append`], for a batch that may begin or end a transaction.
    pub fn append_admitted(
        &mut self,
        (header, bytes): (&BatchHeader, &[u8]),
        admitted: Admitted,
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        if let State::Up(core) = &mut self.state {
            core.check_writable()?;
            if let Admitted::Copied { leader_epoch } = admitted {
                core.check_mirrored_offset(header, leader_epoch)?;
            } else if let Some(duplicate) = core.check_sequence((header, bytes), admitted, now_ms)? {
                return Ok(duplicate);
            }
        }
        // The inner error goes to the caller. Only the outer error takes the replica out of service.
        self.run_or_take_offline(|core| match core.write_and_propose(header, bytes, now_ms) {
            Ok(appended) => {
                assert!(
                    !matches!(admitted, Admitted::Copied { .. }) || appended.header.base_offset == header.base_offset,
                    "a mirrored batch did not keep its source offset {}",
                    header.base_offset
                );
                if !core.is_sole_member() || core.durability == Durability::Written {
                    core.drive_raft()?;
                }
                Ok(Ok(Append::Written(appended)))
            }
            Err(AppendError::Replica(error)) => Err(error),
            Err(error) => Ok(Err(error)),
        })?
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
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() {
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
    fn write_and_propose(&mut self, header: &BatchHeader, bytes: &[u8], now_ms: i64) -> Result<Appended, AppendError> {
        let term = self.node.raft.term;
        let index = self.node.raft.raft_log.last_index() + 1;
        let before = self.node.store().log.end().segment_base;
        let appended = self.raft_log().log.append(header, bytes, term as i32, now_ms);
        let appended = appended.inspect_err(|_| self.anchor_if_rolled(before, index - 1))?;
        if appended.rolled {
            self.add_anchor(appended.start.segment_base, index - 1);
        }
        let descriptor = Descriptor::of(&appended.header).encode();
        if let Err(error) = self.node.propose(Vec::new(), descriptor) {
            tracing::debug!(group = %self.group, %error, "Raft rejected a proposal");
            self.raft_log()
                .log
                .truncate_to(appended.start)
                .map_err(ReplicaError::from)?;
            return Err(AppendError::NotLeader);
        }
        self.proposed.push_back((index, appended.end));
        self.uncommitted_bytes += bytes.len() as u64;
        Ok(appended)
    }
}
