//! The partition operations that table transactions across nodes need.

use std::sync::Arc;

use consensus::{Append, AppendError};
use storage::record_batch::ProducedBatch;
use tokio::sync::oneshot;

use super::{Gate, Partition};
use crate::store::flush::Urgency;

impl Partition {
    /// Like [`Partition::append_past`], but only if this node still leads in `epoch`.
    pub fn append_past_in(
        &self,
        gone: &dyn Gate,
        batch: &ProducedBatch,
        epoch: Option<i32>,
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        let replica = self.lock_replica();
        match self.gate.get() {
            Some(gate) if !std::ptr::addr_eq(Arc::as_ptr(&gate), gone) => {
                drop(replica);
                gate.append(self, batch, now_ms)
            }
            _ => self.append_to_replica(replica, (batch, epoch), now_ms),
        }
    }

    /// Requests an immediate sync, regardless of `write.caching`.
    pub fn sync_soon(self: &Arc<Self>) {
        self.flush_queue.push(self, Urgency::Now);
    }

    /// The channel closes when the next flush completes or leadership is lost. Recheck both after this call: either may
    /// have just happened.
    pub fn next_flush(&self) -> oneshot::Receiver<()> {
        self.waiters.lock().wait_flush()
    }
}
