//! The leader's append: write first, then propose.

use raft::StateRole;
use storage::journal::JournalPosition;
use storage::log::{Appended, Log, LogError};
use storage::planted::{Bug, is_planted};
use storage::producer_state::{SequenceCheck, SequenceError};
use storage::record_batch::{Admission, Admitted, BatchHeader};

use super::{Core, Durability, Replica, State};
use crate::batch_end::BatchEnd;
use crate::descriptor::Descriptor;
use crate::error::{AppendError, ReplicaError};

const LOG_TARGET: &str = "consensus::replica::lead";

/// What became of a produced batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Append {
    /// It is in the log; it counts once the high watermark passes it.
    Written(Appended),
    /// An exact repeat of a batch in the log; it counts once the high watermark passes `last_offset`.
    Duplicate {
        /// The first offset that the original got.
        base_offset: i64,
        /// Its last offset.
        last_offset: i64,
        /// The epoch in which it was written.
        epoch: i32,
        /// When it was appended, in milliseconds since the epoch.
        timestamp: i64,
    },
}

impl Append {
    /// The end of the batch: what its producer waits for.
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
    /// Appends one validated batch as the leader. After an error nothing of it is in the log.
    pub fn append(&mut self, header: &BatchHeader, bytes: &[u8], now_ms: i64) -> Result<Append, AppendError> {
        self.append_admitted((header, bytes), Admitted::IfOpen, now_ms)
    }

    /// The same for one that may begin or end a transaction.
    pub fn append_admitted(
        &mut self,
        (header, bytes): (&BatchHeader, &[u8]),
        admitted: Admitted,
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        if let State::Up(core) = &mut self.state {
            core.check_writable()?;
            if let Admitted::Copied { leader_epoch } = admitted {
                core.check_place(header, leader_epoch)?;
            } else if let Some(repeat) = core.check_sequence((header, bytes), admitted, now_ms)? {
                return Ok(repeat);
            }
        }
        // An error inside is the caller's; only a failed replica is out of service.
        self.run_append(|core| match core.write_and_propose(header, bytes, now_ms) {
            Ok(appended) => {
                if !core.is_alone() || core.durability == Durability::Written {
                    core.pump()?;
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

    /// The batch in the log that this one repeats, if it does. Nothing is appended.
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

    /// As the leader: whether a producer's coordinator has to be asked before its transactional batch is appended.
    pub fn admission(&mut self, producer_id: i64, producer_epoch: i16) -> Result<Admission, AppendError> {
        self.run(|core| {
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
        let is_synced = self.is_synced(self.barrier);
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

    /// A copied batch keeps its offset, or stays out.
    fn check_place(&self, header: &BatchHeader, leader_epoch: i32) -> Result<(), AppendError> {
        let place = (self.node.raft.term as i32, self.node.store().log.end().offset);
        match place == (leader_epoch, header.base_offset) {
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
        let (is_alone, epoch) = (self.is_alone(), self.node.raft.term as i32);
        let admit = |log: &Log| Ok(log.producers().admit((header, bytes), admitted, epoch)?);
        let log = &mut self.node.mut_store().log;
        let mut check: Result<_, LogError> = admit(log);
        // While one batch waits at a leader that hangs, the next leader takes any number of later ones. A replica by itself meets
        // no such thing, and answers as Kafka does.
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
            log.make_room_for_producer(now_ms);
            check = admit(log);
        }
        Ok(match check? {
            SequenceCheck::New => None,
            SequenceCheck::Duplicate { last_offset, .. }
                if is_planted(Bug::DedupeLostAtFailover)
                    && log.reader().epoch_of(last_offset) != self.leadership.own_epoch() =>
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

    /// A proposal cannot be taken back, a written batch can: so the write comes first.
    fn write_and_propose(&mut self, header: &BatchHeader, bytes: &[u8], now_ms: i64) -> Result<Appended, AppendError> {
        let term = self.node.raft.term;
        let index = self.node.raft.raft_log.last_index() + 1;
        let before = self.node.store().log.end().segment_base;
        let appended = self.raft_log().log.append(header, bytes, term as i32, now_ms);
        let appended = appended.inspect_err(|_| self.note_roll(before, index - 1))?;
        if appended.rolled {
            self.note_anchor(appended.start.segment_base, index - 1);
        }
        let descriptor = Descriptor::of(&appended.header).encode();
        if let Err(error) = self.node.propose(Vec::new(), descriptor) {
            tracing::debug!(target: LOG_TARGET, group = %self.group, %error, "Raft rejected a proposal");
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
