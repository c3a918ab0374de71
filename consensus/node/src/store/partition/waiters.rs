//! Waiters on a partition's high watermark: produce requests for their batch, and fetches for new data.
//!
//! Invariant: a waiter is notified exactly once: when the watermark passes its batch's offset, or when the partition
//! goes out of service, loses leadership or cannot write its tail.

use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::sync::Arc;

use consensus::{BatchEnd, CommitStatus};
use tokio::sync::{Notify, oneshot};

/// The outcome of waiting for a batch to commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Committed {
    /// The batch is committed.
    Yes,
    /// The partition went out of service first.
    Never,
    /// Another leader's batch replaced it.
    Overwritten,
    /// Leadership was lost, too few replicas are in sync, or the disk refuses the batch for now. It may or may not be committed.
    Unknown,
}

/// The waiters of one partition.
#[derive(Default)]
pub(crate) struct Waiters {
    produces: BinaryHeap<CommitWaiter>,
    fetches: Vec<Arc<Notify>>,
    writable: Vec<oneshot::Sender<()>>,
    flushes: Vec<oneshot::Sender<()>>,
}

struct CommitWaiter {
    end: BatchEnd,
    recipient: Recipient,
}

/// Is told the outcomes of several batches, each under its own number. It must not use the partition's waiters.
pub(crate) trait CommitListener: Send + Sync {
    fn decided(&self, number: usize, outcome: Committed);
}

/// Who waits for a batch.
pub(super) enum Recipient {
    Channel(oneshot::Sender<Committed>),
    Listener(Arc<dyn CommitListener>, usize),
}

impl CommitWaiter {
    fn notify(self, outcome: Committed) {
        match self.recipient {
            // The receiver is gone if the producer has disconnected.
            Recipient::Channel(sender) => _ = sender.send(outcome),
            Recipient::Listener(listener, number) => listener.decided(number, outcome),
        }
    }
}

impl Waiters {
    /// Tells `recipient` the outcome of the batch that ends at `end`.
    pub(super) fn wait_for_commit(&mut self, end: BatchEnd, recipient: Recipient) {
        self.produces.push(CommitWaiter { end, recipient });
    }

    /// Returns a receiver that resolves when the partition accepts appends, and closes if it never will.
    pub(crate) fn wait_writable(&mut self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.writable.push(sender);
        receiver
    }

    pub(crate) fn has_writable_waiters(&self) -> bool {
        !self.writable.is_empty()
    }

    pub(crate) fn has_watermark_waiters(&self) -> bool {
        !self.produces.is_empty() || !self.fetches.is_empty()
    }

    pub(crate) fn notify_writable(&mut self) {
        for sender in self.writable.drain(..) {
            let _ = sender.send(());
        }
    }

    /// Returns a receiver that closes after the next flush, or when the partition fails or loses leadership.
    pub(crate) fn wait_flush(&mut self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.flushes.push(sender);
        receiver
    }

    pub(crate) fn notify_flushed(&mut self) {
        self.flushes.clear();
    }

    /// Wakes `fetch` at the next change.
    pub(crate) fn add_fetch_waiter(&mut self, fetch: Arc<Notify>) {
        self.fetches.push(fetch);
    }

    /// Completes the waiters up to the new high watermark `offset`. `commit_status` tells whether a batch was overwritten.
    pub(crate) fn complete_up_to(&mut self, offset: i64, commit_status: impl Fn(BatchEnd) -> CommitStatus) {
        while let Some(first) = self.produces.peek_mut().filter(|it| it.end.offset <= offset) {
            let waiter = PeekMut::pop(first);
            let committed = match commit_status(waiter.end) {
                CommitStatus::Overwritten => Committed::Overwritten,
                CommitStatus::Committed | CommitStatus::Open => Committed::Yes,
            };
            waiter.notify(committed);
        }
        self.wake_fetches();
    }

    /// Fails all waiters, because the partition is out of service.
    pub(crate) fn fail(&mut self) {
        for waiter in self.produces.drain() {
            waiter.notify(Committed::Never);
        }
        self.writable.clear();
        self.flushes.clear();
        self.wake_fetches();
    }

    /// Completes all waiters with an unknown outcome, because their batches may still commit.
    pub(crate) fn complete_unknown(&mut self) {
        for waiter in self.produces.drain() {
            waiter.notify(Committed::Unknown);
        }
        self.flushes.clear();
        self.wake_fetches();
    }

    fn wake_fetches(&mut self) {
        for fetch in self.fetches.drain(..) {
            fetch.notify_one();
        }
    }

    /// Drops the waiters whose requests have ended. Commit waiters are kept: the uncommitted batches bound their
    /// number.
    pub(crate) fn prune(&mut self) {
        self.fetches.retain(|fetch| Arc::strong_count(fetch) > 1);
        self.writable.retain(|sender| !sender.is_closed());
        self.flushes.retain(|sender| !sender.is_closed());
    }
}

impl PartialEq for CommitWaiter {
    fn eq(&self, other: &Self) -> bool {
        self.end.offset == other.end.offset
    }
}

impl Eq for CommitWaiter {}

impl PartialOrd for CommitWaiter {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for CommitWaiter {
    /// The heap's top is the lowest offset.
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        other.end.offset.cmp(&self.end.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prune_drops_only_abandoned_waiters() {
        let mut waiters = Waiters::default();
        let _waiting = (waiters.wait_writable(), waiters.wait_flush());
        drop((waiters.wait_writable(), waiters.wait_flush()));
        waiters.prune();
        assert_eq!((waiters.writable.len(), waiters.flushes.len()), (1, 1));
    }
}
