//! A producer's batch that waits for a round on one node.

use node::{Partition, Staged};
use storage::record_batch::ProducedBatch;

use super::member::Member;
use super::pending_requests::{PendingWrite, WriteKind};
use super::world::World;
use crate::simulation::{is_finished, stage};

pub(super) struct StagedWrite {
    node: i32,
    incarnation: u64,
    request: Staged,
}

pub(super) enum StagedOutcome {
    Pending(StagedWrite),
    /// The batch is not in the log.
    Declined,
    /// The process has ended.
    Unknown,
    /// The batch is in the leader's log, and the round does not know whether it commits.
    Placed(PendingWrite),
    Committed(PendingWrite),
}

impl StagedWrite {
    pub(super) fn new(leader: &Member, partition: &Partition, batch: ProducedBatch) -> Self {
        let node = leader.node.as_ref().expect("the broker is the leader");
        StagedWrite {
            node: leader.id,
            incarnation: leader.incarnation,
            request: stage(node, partition, batch),
        }
    }
}

impl World {
    pub(super) fn poll_staged(&mut self, staged: StagedWrite) -> StagedOutcome {
        let (member, node, incarnation) = (self.member(staged.node), staged.node, staged.incarnation);
        if member.incarnation != incarnation || !member.is_up() {
            return StagedOutcome::Unknown;
        }
        if member.paused_until > self.now {
            return StagedOutcome::Pending(staged);
        }
        if !is_finished(&staged.request) {
            if self.random.percent(5) {
                // The request times out.
                staged.request.interrupt();
            }
            return StagedOutcome::Pending(staged);
        }
        let (outcome, _) = staged.request.into_outcome();
        let Some(placed) = outcome.batches[0].placed else {
            return StagedOutcome::Declined;
        };
        let write = PendingWrite {
            node,
            incarnation,
            partition: outcome.partitions[placed.partition].clone(),
            end: placed.end,
            kind: WriteKind::Batch {
                base_offset: placed.base_offset,
                crc: outcome.batches[0].batch.header.crc,
            },
        };
        match outcome.is_committed {
            true => StagedOutcome::Committed(write),
            false => StagedOutcome::Placed(write),
        }
    }
}
