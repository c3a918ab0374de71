//! Writes that wait for a table's gate. The first writer to take the gate appends them all as one batch.
//!
//! Writers on different threads meet here because the gate is contended. Tasks of one thread meet because each yields once after it has
//! queued its writes, so an event loop makes one batch, one file write and one Raft entry of all requests that are ready together.
//!
//! Invariants: writes are decided in the order in which they were queued, and none stays queued after its writer was cancelled.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::Error;
use parking_lot::Mutex;

use super::gate::{Queued, fitting};
use super::{Decided, Put, RestsOn, Write};
use crate::{Table, breathe};

/// See the module.
#[derive(Default)]
pub(crate) struct Queue(Mutex<VecDeque<Arc<Queued>>>);

/// Whether a writer lets the other tasks of its thread add to its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Batching {
    /// It yields once, if the table has other writers and [`Queued::may_wait`].
    Shared,
    /// It appends at once, so what it has just read is unlikely to change.
    Immediate,
}

impl Queue {
    fn push(&self, queued: Queued) -> Arc<Queued> {
        let queued = Arc::new(queued);
        self.0.lock().push_back(queued.clone());
        queued
    }

    fn next_batch(&self) -> Vec<Arc<Queued>> {
        let mut queue = self.0.lock();
        let count = fitting(queue.iter().map(|queued| queued.size())).min(queue.len());
        queue.drain(..count).collect()
    }
}

/// Removes writes from the queue if their writer is cancelled. Otherwise the next writer would append them, at any later time.
struct CancelGuard<'t>(Option<(&'t Queue, &'t Arc<Queued>)>);

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if let Some((queue, own)) = self.0 {
            queue.0.lock().retain(|queued| !Arc::ptr_eq(queued, own));
        }
    }
}

impl Table {
    /// Decides on writes and appends them, together with all that are queued.
    pub(super) fn submit(&self, writes: Vec<Write>, together: Option<RestsOn>) -> Result<Vec<Decided>, Put> {
        let ids = together.as_ref().map(|rests_on| rests_on.ids.clone());
        let queued = Queued::new(self, writes, together).with(ids.unwrap_or_default(), None);
        self.decide_queued(&self.queue.push(queued))
    }

    /// As [`Table::submit`], for a writer that can yield.
    pub(super) async fn submit_batched(&self, queued: Queued, batching: Batching) -> Result<Vec<Decided>, Put> {
        // While other writers wait for a flush, the yield delays nothing: this write needs the next flush anyway.
        let yields = batching == Batching::Shared && self.writers.load(Ordering::Relaxed) > 0 && queued.may_wait();
        let queued = self.queue.push(queued);
        if yields {
            let mut guard = CancelGuard(Some((&self.queue, &queued)));
            breathe().await;
            guard.0 = None;
            if let Some(decided) = queued.take_decided() {
                return decided;
            }
        }
        self.decide_queued(&queued)
    }

    fn decide_queued(&self, queued: &Queued) -> Result<Vec<Decided>, Put> {
        let unavailable = |reason| Err(Put::Aside(Error::Unavailable(reason)));
        let _gate = self.gate.lock();
        loop {
            // An earlier holder of the gate may have appended it.
            if let Some(decided) = queued.take_decided() {
                return decided;
            }
            if self.is_retired() {
                // The other writers get the same error here, and nobody must wait for their unique values.
                self.queue.0.lock().clear();
                let partition = &self.partition;
                return unavailable(format!(
                    "{partition} has become another table just now, or none: try again"
                ));
            }
            let batch = self.queue.next_batch();
            if batch.is_empty() {
                return unavailable("a write that was under way with this one has failed".to_owned());
            }
            self.decide_all(&batch);
        }
    }
}
