//! Waiting for a batch to commit before acknowledging it.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use consensus::{BatchEnd, CommitStatus};

use super::Partition;
use super::waiters::Committed;

/// A pending commit of a batch. No thread is woken to replicate or flush the batch until this is awaited, hurried or
/// dropped, so that batches that arrive together share one pass.
#[must_use = "the batch is flushed only when this is awaited, hurried or dropped"]
pub struct Commit {
    partition: Arc<Partition>,
    end: BatchEnd,
}

impl Commit {
    /// Tracks the batch that ends at `end`.
    pub fn new(partition: Arc<Partition>, end: BatchEnd) -> Self {
        partition.expect_commit(end.offset);
        Commit { partition, end }
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Whether the batch is committed and stored on `min.insync.replicas` replicas.
    pub fn is_done(&self) -> bool {
        self.partition.commit_status(self.end) == CommitStatus::Committed && self.partition.meets_min_isr(self.end)
    }

    /// Starts replicating and flushing the batch without waiting.
    pub fn expedite(&self) {
        match self.is_done() {
            true => self.partition.dispatch_outbound(),
            false => self.partition.expedite_writes(),
        }
    }

    /// Waits for the outcome. Each repeated poll expedites the whole flush queue, because later requests on the same
    /// connection are not polled until this one completes.
    pub async fn done(self) -> Committed {
        if self.is_done() {
            return Committed::Yes;
        }
        let mut outcome = self.partition.committed(self.end);
        let mut is_first = true;
        let polled = poll_fn(|cx| {
            let polled = Pin::new(&mut outcome).poll(cx);
            if polled.is_pending() && !std::mem::take(&mut is_first) {
                self.partition.expedite_all_writes();
            }
            polled
        });
        // The sender always sends a result before it is dropped.
        match polled.await.unwrap_or(Committed::Never) {
            Committed::Yes if !self.partition.wait_for_min_isr(self.end).await => Committed::Unknown,
            committed => committed,
        }
    }
}

impl Drop for Commit {
    fn drop(&mut self) {
        self.expedite();
    }
}
