//! Requests that keep waiting on one node across leader changes, until its process ends. Their eventual responses must
//! be correct.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{BatchEnd, CommitStatus};
use node::Partition;
use node::metadata::Decision;
use weir_kafka::controller::decide::{PRODUCER_ID_BLOCK_SIZE, allocate_producer_ids};

use super::world::World;
use crate::simulation::Broken;

/// A write that takes effect when it is committed.
pub(super) enum WriteKind {
    Batch {
        base_offset: i64,
        crc: u32,
    },
    /// A block of producer ids, identified by its first id.
    ProducerIds(i64),
}

/// A write that is in a leader's log but not yet acknowledged.
pub(super) struct PendingWrite {
    pub(super) node: i32,
    pub(super) incarnation: u64,
    pub(super) partition: Arc<Partition>,
    pub(super) end: BatchEnd,
    pub(super) kind: WriteKind,
}

#[derive(Default)]
pub(super) struct PendingWrites {
    pub(super) waiting: Vec<PendingWrite>,
    /// The first producer id of each allocated block.
    allocated_blocks: BTreeSet<i64>,
}

impl World {
    /// The write's outcome according to its node, or `None` if that process has ended.
    pub(super) fn write_outcome(&self, waiting: &PendingWrite) -> Option<CommitStatus> {
        let member = self.member(waiting.node);
        (member.incarnation == waiting.incarnation && member.is_up())
            .then(|| waiting.partition.commit_status(waiting.end))
    }

    /// Acknowledges a write that its node reports as committed.
    pub(super) fn acknowledge_write(&mut self, waiting: &PendingWrite) -> Result<(), Broken> {
        match waiting.kind {
            WriteKind::Batch { base_offset, crc } => {
                // Record the log now: the replica may be removed before the next check.
                let member = &self.members[waiting.node as usize - 1];
                let node = member.node.as_ref().expect("the node is running");
                self.history.observe(node, member.is_corrupt)?;
                self.check_both_racks(waiting)?;
                let lineage = self.history.lineage_of(&waiting.partition);
                self.history.acknowledge(lineage, base_offset, crc)
            }
            WriteKind::ProducerIds(first) if self.pending_writes.allocated_blocks.insert(first) => {
                self.report.outcome("producer ID blocks");
                Ok(())
            }
            WriteKind::ProducerIds(first) => Err(Broken::new(
                "producer IDs are unique",
                format!("node {} reallocates IDs from {first}", waiting.node),
            )),
        }
    }

    /// Resolves the pending writes whose outcome is now known.
    pub(super) fn poll_pending_writes(&mut self) -> Result<(), Broken> {
        for waiting in std::mem::take(&mut self.pending_writes.waiting) {
            // The outcome cannot be determined after retention has deleted the batch.
            let has_expired = waiting.partition.reader().start_offset() >= waiting.end.offset;
            match self.write_outcome(&waiting).filter(|_| !has_expired) {
                Some(CommitStatus::Open) => self.pending_writes.waiting.push(waiting),
                Some(CommitStatus::Committed) => self.acknowledge_write(&waiting)?,
                Some(CommitStatus::Overwritten) => self.report.outcome("writes superseded by another leader"),
                None => {}
            }
        }
        Ok(())
    }

    /// Requests a block of producer ids from a random node, if that node believes it is the controller.
    pub(super) fn ask_for_producer_ids(&mut self) {
        let id = self.random.between(1, self.options.nodes as u64) as i32;
        let member = self.member(id);
        let Some(node) = member.node.clone().filter(|_| member.paused_until <= self.now) else {
            return;
        };
        let partition = node.metadata_partition();
        let Some(epoch) = partition.established_epoch() else {
            return;
        };
        let proposal = node.propose(|image| {
            let block = allocate_producer_ids(image, id, epoch, PRODUCER_ID_BLOCK_SIZE, &BTreeSet::new());
            let Decision { records, response } = block.expect("IDs are not exhausted");
            let response = response.first;
            Decision { records, response }
        });
        if let Some((end, first)) = proposal.ok().and_then(|it| Some((it.end?, it.response))) {
            self.pending_writes.waiting.push(PendingWrite {
                node: id,
                incarnation: member.incarnation,
                partition,
                end,
                kind: WriteKind::ProducerIds(first),
            });
            self.send_all();
        }
    }
}
