//! Writes that wait for a table's gate. The first writer to take the gate appends them all as one batch.
//!
//! Writers on different threads meet here because the gate is contended. Tasks of one thread meet because each yields once after it has
//! queued its writes, so an event loop makes one batch, one file write and one Raft entry of all requests that are ready together.
//!
//! Invariants: writes are decided in the order in which they were queued, and none stays queued after its writer was cancelled.

use std::sync::atomic::Ordering;

use model::Error;

use crate::runtime::yield_now;
use crate::store::{Batching, Blocked, CancelGuard, Decided, QueuedWrites, Write};
use crate::table::Table;

impl Table {
    /// Validates and appends writes, together with all that are queued.
    pub(super) fn submit(&self, writes: Vec<Write>) -> Result<Vec<Decided>, Blocked> {
        self.process_queue(&self.queue.push(QueuedWrites::new(self, writes, None)))
    }

    /// As [`Table::submit`], for a client's writes: it can yield, and requires `min.insync.replicas`.
    pub(super) async fn submit_batched(
        &self,
        queued: QueuedWrites,
        batching: Batching,
    ) -> Result<Vec<Decided>, Blocked> {
        if !queued.writes.is_empty() {
            self.check_min_isr().map_err(Blocked::Failed)?;
        }
        // While other writers wait for a flush, the yield delays nothing: this write needs the next flush anyway.
        let yields =
            batching == Batching::Shared && self.writers.load(Ordering::Relaxed) > 0 && queued.may_wait_for_batch();
        let queued = self.queue.push(queued);
        if yields {
            let mut guard = CancelGuard(Some((&self.queue, &queued)));
            yield_now().await;
            guard.0 = None;
            if let Some(decided) = queued.take_result() {
                return decided;
            }
        }
        self.process_queue(&queued)
    }

    fn process_queue(&self, queued: &QueuedWrites) -> Result<Vec<Decided>, Blocked> {
        let unavailable = |reason| Err(Blocked::Failed(Error::Unavailable(reason)));
        let _gate = self.gate.lock();
        loop {
            // An earlier holder of the gate may have appended it.
            if let Some(decided) = queued.take_result() {
                return decided;
            }
            if self.is_retired() {
                // Drop the queued writes, so that nobody waits for their unique values. Their writers get the same
                // error here.
                self.queue.0.lock().clear();
                let partition = &self.partition;
                return unavailable(format!("table {partition} was just deleted or redefined: retry"));
            }
            let batch = self.queue.next_batch();
            if batch.is_empty() {
                return unavailable("another write in the same batch failed".to_owned());
            }
            self.validate_and_append(&batch);
        }
    }
}
