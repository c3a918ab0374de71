//! Who waits for a partition's high watermark: produces for their batch, fetches for anything new.
//!
//! Invariant: a waiter is told exactly once: when the watermark passes its batch, or another in its place, or when the partition goes out of
//! service.

use std::collections::BinaryHeap;
use std::sync::Arc;

use consensus::{BatchEnd, Fate};
use tokio::sync::{Notify, oneshot};

/// What a produce learns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Committed {
    /// The batch is committed.
    Yes,
    /// The partition went out of service before.
    Never,
    /// Another leader's batch stands there.
    Overruled,
    /// Another node leads now, and may commit the batch or not.
    Unknown,
}

/// The waiters of one partition.
#[derive(Default)]
pub(crate) struct Waiters {
    produces: BinaryHeap<Waiting>,
    fetches: Vec<Arc<Notify>>,
    writable: Vec<oneshot::Sender<()>>,
    flushes: Vec<oneshot::Sender<()>>,
}

struct Waiting {
    end: BatchEnd,
    tell: oneshot::Sender<Committed>,
}

impl Waiters {
    /// A receiver that is told what becomes of the batch that ends there.
    pub(crate) fn wait_for(&mut self, end: BatchEnd) -> oneshot::Receiver<Committed> {
        let (tell, told) = oneshot::channel();
        self.produces.push(Waiting { end, tell });
        told
    }

    /// A receiver that is told when the partition takes batches; its sender is dropped if it never will.
    pub(crate) fn wait_writable(&mut self) -> oneshot::Receiver<()> {
        let (tell, told) = oneshot::channel();
        self.writable.push(tell);
        told
    }

    /// Whether somebody waits for the partition to take batches.
    pub(crate) fn awaits_writable(&self) -> bool {
        !self.writable.is_empty()
    }

    /// Whether somebody waits for the high watermark.
    pub(crate) fn await_watermark(&self) -> bool {
        !self.produces.is_empty() || !self.fetches.is_empty()
    }

    /// The partition takes batches now.
    pub(crate) fn writable(&mut self) {
        for tell in self.writable.drain(..) {
            let _ = tell.send(());
        }
    }

    /// A receiver whose sender is dropped at the end of the next flush, or when there may be none.
    pub(crate) fn wait_flush(&mut self) -> oneshot::Receiver<()> {
        let (tell, told) = oneshot::channel();
        self.flushes.push(tell);
        told
    }

    /// A flush has ended.
    pub(crate) fn flushed(&mut self) {
        self.flushes.clear();
    }

    /// Wakes `fetch` at the next change.
    pub(crate) fn watch(&mut self, fetch: Arc<Notify>) {
        self.fetches.push(fetch);
    }

    /// The watermark moved to `offset`; `fate` tells whose batches it has passed.
    pub(crate) fn advance(&mut self, offset: i64, fate: impl Fn(BatchEnd) -> Fate) {
        while self.produces.peek().is_some_and(|waiting| waiting.end.offset <= offset) {
            if let Some(waiting) = self.produces.pop() {
                let committed = match fate(waiting.end) {
                    Fate::Overruled => Committed::Overruled,
                    Fate::Committed | Fate::Open => Committed::Yes,
                };
                // A produce whose connection is gone no longer listens.
                let _ = waiting.tell.send(committed);
            }
        }
        self.wake_fetches();
    }

    /// The partition is out of service.
    pub(crate) fn fail(&mut self) {
        for waiting in self.produces.drain() {
            let _ = waiting.tell.send(Committed::Never);
        }
        self.writable.clear();
        self.flushes.clear();
        self.wake_fetches();
    }

    /// Another node leads, and has the say over what was appended here.
    pub(crate) fn give_up(&mut self) {
        for waiting in self.produces.drain() {
            let _ = waiting.tell.send(Committed::Unknown);
        }
        self.flushes.clear();
        self.wake_fetches();
    }

    fn wake_fetches(&mut self) {
        for fetch in self.fetches.drain(..) {
            fetch.notify_one();
        }
    }

    /// Forgets fetches that have gone: nobody else holds their handle.
    pub(crate) fn prune(&mut self) {
        self.fetches.retain(|fetch| Arc::strong_count(fetch) > 1);
    }
}

impl PartialEq for Waiting {
    fn eq(&self, other: &Self) -> bool {
        self.end.offset == other.end.offset
    }
}

impl Eq for Waiting {}

impl PartialOrd for Waiting {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Waiting {
    /// The heap's top is the lowest offset.
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        other.end.offset.cmp(&self.end.offset)
    }
}
