//! What a partition knows of its table: it must not keep it alive.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use consensus::{Append, AppendError};
use node::{Follower, Gate, Partition};
use storage::log::Segment;
use storage::record_batch::ProducedBatch;

use crate::Table;
use crate::spread::{Post, append_past};

/// The follower and the gate of a table's partition.
pub(crate) struct Link(Weak<Table>, Weak<Post>);

impl Link {
    pub(crate) fn new(table: &Arc<Table>) -> Self {
        Link(
            Arc::downgrade(table),
            table.post.as_ref().map(Arc::downgrade).unwrap_or_default(),
        )
    }

    /// The gate of a partition in a cluster, as long as its table is not open.
    pub(crate) fn without_table(post: &Arc<Post>) -> Arc<dyn Gate> {
        Arc::new(Link(Weak::new(), Arc::downgrade(post)))
    }
}

impl Follower for Link {
    fn committed(&self, _end: i64) {
        if let Some(table) = self.0.upgrade() {
            table.was_committed();
        }
    }

    fn leads(&self, _epoch: Option<i32>) {
        if let Some(table) = self.0.upgrade() {
            table.catch_up.ask();
            table.transactions.wake();
        }
    }

    /// Who waits is told by the partition itself.
    fn failed(&self) {
        if let Some(table) = self.0.upgrade() {
            table.has_failed.store(true, Ordering::Release);
            table.transactions.wake();
        }
    }

    fn cleaned(&self, new: &Arc<Segment>, old: &[Arc<Segment>]) {
        if let Some(table) = self.0.upgrade() {
            table.was_cleaned(new, old);
        }
    }
}

impl Gate for Link {
    fn append(&self, partition: &Partition, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        match self.0.upgrade() {
            Some(table) if !table.is_retired() => table.append(batch, now_ms),
            _ => append_past(&self.1, self, partition, batch, now_ms),
        }
    }
}
