//! The partition operations that table transactions across nodes need.

use std::sync::Arc;

use consensus::{Append, AppendError};
use storage::record_batch::ProducedBatch;
use tokio::sync::oneshot;

use super::{Gate, Partition};
use crate::store::flush::Urgency;

impl Partition {
    /// As [`Partition::append_past`], but only if this node still leads in the epoch `led`.
    pub fn append_past_in(
        &self,
        gone: &dyn Gate,
        batch: &ProducedBatch,
        led: Option<i32>,
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        let replica = self.lock_replica();
        match self.gate.get() {
            Some(gate) if !std::ptr::addr_eq(Arc::as_ptr(&gate), gone) => {
                drop(replica);
                gate.append(self, batch, now_ms)
            }
            _ => self.append_to(replica, (batch, led), now_ms),
        }
    }

    /// Has what is written synced at once, whatever `write.caching` says.
    pub fn sync_soon(self: &Arc<Self>) {
        self.flush_queue.push(self, Urgency::Now);
    }

    /// Resolves, as an error, when a flush has ended, or the lead. Look at both again after this call: that may just have happened.
    pub fn next_flush(&self) -> oneshot::Receiver<()> {
        self.waiters.lock().wait_flush()
    }
}
