//! What a producer waits for before it is answered.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use consensus::{BatchEnd, Fate};

use super::Partition;
use super::waiters::Committed;

/// The end of a batch, which the high watermark has to reach. Until it is awaited, hurried or dropped, nobody is woken to
/// send or flush the batch, so that one pass takes all that arrives together.
#[must_use = "the batch is flushed only when this is awaited, hurried or dropped"]
pub struct Commit {
    partition: Arc<Partition>,
    end: BatchEnd,
}

impl Commit {
    /// Of the batch that ends there.
    pub fn new(partition: Arc<Partition>, end: BatchEnd) -> Self {
        partition.expect(end.offset);
        Commit { partition, end }
    }

    /// The partition.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Whether the batch is committed, and kept by as many replicas as `min.insync.replicas` asks for.
    pub fn is_done(&self) -> bool {
        self.partition.fate(self.end) == Fate::Committed && self.partition.is_kept(self.end)
    }

    /// Has it flushed, for one who will wait later.
    pub fn hurry(&self) {
        match self.is_done() {
            true => self.partition.dispatch(),
            false => self.partition.hurry(),
        }
    }

    /// Waits until it is done, or never will be. Polled again while it waits, it hurries all that is queued: requests behind
    /// this one on its connection are not polled before it is answered.
    pub async fn done(self) -> Committed {
        if self.is_done() {
            return Committed::Yes;
        }
        let mut told = self.partition.committed(self.end);
        let mut is_first = true;
        let polled = poll_fn(|cx| {
            let polled = Pin::new(&mut told).poll(cx);
            if polled.is_pending() && !std::mem::take(&mut is_first) {
                self.partition.hurry_all();
            }
            polled
        });
        // Its sender tells before it goes.
        match polled.await.unwrap_or(Committed::Never) {
            Committed::Yes if !self.partition.kept(self.end).await => Committed::Unknown,
            committed => committed,
        }
    }
}

impl Drop for Commit {
    fn drop(&mut self) {
        self.hurry();
    }
}
