//! The hooks through which a partition passes appends and commit notifications to its table. They do not keep the table alive.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use consensus::{Append, AppendError};
use model::Result;
use node::{Follower, Gate, Node, Partition};
use storage::log::Segment;
use storage::record_batch::ProducedBatch;

use crate::store::validates_produced_batches;
use crate::table::{Participant, Table};

/// Receives the appends and commit notifications of a table's partition.
pub(crate) struct PartitionGate(Weak<Table>, Weak<Participant>);

impl PartitionGate {
    pub(crate) fn new(table: &Arc<Table>) -> Self {
        PartitionGate(
            Arc::downgrade(table),
            table.participant.as_ref().map(Arc::downgrade).unwrap_or_default(),
        )
    }

    /// The gate of a partition in a cluster, as long as its table is not open.
    pub(crate) fn without_table(participant: &Arc<Participant>) -> Arc<dyn Gate> {
        Arc::new(PartitionGate(Weak::new(), Arc::downgrade(participant)))
    }
}

impl Follower for PartitionGate {
    fn committed(&self, _end: i64) {
        if let Some(table) = self.0.upgrade() {
            table.on_commit();
        }
    }

    fn leads(&self, _epoch: Option<i32>) {
        if let Some(table) = self.0.upgrade() {
            table.catch_up.schedule();
            table.transactions.wake();
        }
    }

    /// The partition itself notifies the writers that wait for a commit.
    fn failed(&self) {
        if let Some(table) = self.0.upgrade() {
            table.has_failed.store(true, Ordering::Release);
            table.uniques.wake_waiters();
            table.transactions.wake();
        }
    }

    fn cleaned(&self, new: &Arc<Segment>, old: &[Arc<Segment>]) {
        if let Some(table) = self.0.upgrade() {
            table.on_compacted(new, old);
        }
    }
}

impl Gate for PartitionGate {
    fn append(&self, partition: &Partition, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        match self.0.upgrade() {
            Some(table) if !table.is_retired() => table.append(batch, now_ms),
            _ => append_without_table(&self.1, self, partition, batch, now_ms),
        }
    }
}

/// Admits only duplicate batches and markers while a table that has to check producers is loading.
pub(crate) struct LoadingGate(Weak<Node>, Weak<Participant>);

impl LoadingGate {
    pub(crate) fn new(node: &Arc<Node>, participant: Option<&Arc<Participant>>) -> Self {
        LoadingGate(
            Arc::downgrade(node),
            participant.map(Arc::downgrade).unwrap_or_default(),
        )
    }
}

impl Gate for LoadingGate {
    fn append(&self, partition: &Partition, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        let needs_checks = |node: Arc<Node>| validates_produced_batches(&node.image(), &partition.topic);
        if batch.header.attributes.is_control() || !self.0.upgrade().is_some_and(needs_checks) {
            return append_without_table(&self.1, self, partition, batch, now_ms);
        }
        match partition.repeat_of(batch, now_ms)? {
            Some(duplicate) => Ok(duplicate),
            None => Err(AppendError::NotChecked(format!(
                "table {} is loading, and has a unique index or kv.isolation=strict: retry shortly",
                partition.topic
            ))),
        }
    }
}

/// Appends a producer's batch if `gate` has no table to validate it.
pub(crate) fn append_without_table(
    participant: &Weak<Participant>,
    gate: &dyn Gate,
    partition: &Partition,
    batch: &ProducedBatch,
    now_ms: i64,
) -> Result<Append, AppendError> {
    // A transaction marker writes no rows, so it need not wait for the fence.
    let Some(participant) = participant.upgrade().filter(|_| !batch.header.attributes.is_control()) else {
        return partition.append_past(gate, batch, now_ms);
    };
    let epoch = partition.leader_epoch().ok_or(AppendError::NotLeader)?;
    participant.admit_producer()?;
    partition.append_past_in(gate, batch, Some(epoch), now_ms)
}
