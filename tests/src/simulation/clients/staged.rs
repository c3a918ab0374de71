//! Produce requests that wait for a round.
//!
//! Each has a lane of its own, so an idempotent producer stages a batch only if it has no other in flight for that partition. After a
//! round has declined it, the producer sends it again.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use node::{Node, Partition, Staged, StagedBatch};
use storage::journal::GroupId;
use storage::record_batch::ProducedBatch;

use super::super::report::{APPENDED_IN_ROUND, Broken, DECLINED_BY_ROUND};
use super::super::world::World;
use super::producer::{Batch, WaitingProduce};

pub(crate) struct StagedProduce {
    request: Staged,
    partition: GroupId,
    token: u64,
    /// The producer id, if the producer is idempotent.
    producer: Option<i64>,
    /// Whether an earlier attempt may have appended the batch.
    was_maybe_in_log: bool,
}

/// Stages a request with one batch.
pub(crate) fn stage(node: &Node, partition: &Partition, batch: ProducedBatch) -> Staged {
    let staged = StagedBatch {
        partition: partition.id,
        batch,
        placed: None,
    };
    node.stage(&Arc::default(), vec![staged])
}

pub(crate) fn is_finished(request: &Staged) -> bool {
    let polled = pin!(request.finished()).poll(&mut Context::from_waker(Waker::noop()));
    polled.is_ready()
}

impl World {
    /// Stages some of the batches that can be. Returns whether this is one.
    pub(super) fn try_stage(
        &mut self,
        partition: &Partition,
        batch: &Batch,
        producer: Option<i64>,
    ) -> Result<bool, Broken> {
        let node = self.node().filter(|node| node.has_rounds_for(partition));
        let Some(node) = node.filter(|_| self.random.percent(50)) else {
            return Ok(false);
        };
        let (request, token) = (stage(&node, partition, self.validate(partition, batch)?), batch.token);
        self.trace(format!("{partition} batch {token} is staged"));
        let sent = self.sent.get_mut(&token);
        self.staged.push(StagedProduce {
            request,
            partition: partition.id,
            token,
            producer,
            was_maybe_in_log: sent.is_some_and(|sent| std::mem::replace(&mut sent.may_be_in_log, true)),
        });
        Ok(true)
    }

    pub(super) fn has_staged(&self, producer: i64, partition: GroupId) -> bool {
        let mut all = self.staged.iter();
        all.any(|it| (it.producer, it.partition) == (Some(producer), partition))
    }

    pub(crate) fn poll_staged(&mut self) -> Result<(), Broken> {
        let finished: Vec<_> = self.staged.extract_if(.., |it| is_finished(&it.request)).collect();
        finished.into_iter().try_for_each(|it| self.handle_round(it))
    }

    fn handle_round(&mut self, staged: StagedProduce) -> Result<(), Broken> {
        let ((outcome, _), token) = (staged.request.into_outcome(), staged.token);
        let Some(placed) = outcome.batches[0].placed else {
            self.report.outcome(DECLINED_BY_ROUND);
            if let Some(sent) = self.sent.get_mut(&token) {
                sent.may_be_in_log = staged.was_maybe_in_log;
            }
            return Ok(());
        };
        self.report.outcome(APPENDED_IN_ROUND);
        self.report.outcome("batches appended");
        if let Some(producer) = staged.producer {
            self.count_as_sent(producer, staged.partition);
        }
        let partition = &outcome.partitions[placed.partition];
        let waiting = WaitingProduce::new(partition, token, staged.producer, placed.base_offset, placed.end);
        if outcome.is_committed {
            return self.handle_ack(waiting);
        }
        self.waiting.push(waiting);
        Ok(())
    }
}
