//! Notifies a partition's waiters and its subscriber ([`Follower`]).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use consensus::{BatchEnd, CommitStatus};
use storage::log::Replacement;
use tokio::sync::{Notify, oneshot};

use super::waiters::Recipient;
use super::{CommitListener, Committed, NOT_NEWLY_CREATED, Partition, Waiters};
use crate::store::subscribers::Follower;

impl Partition {
    /// Declares that a client will wait for `offset` to commit, so that the flush after a running one does not linger.
    pub(crate) fn expect_commit(&self, offset: i64) {
        self.awaited_offset.fetch_max(offset, Ordering::SeqCst);
        if self.queued.load(Ordering::Relaxed) {
            self.flush_queue.count_awaited_write();
        }
    }

    /// Resolves when the outcome of a batch is known.
    pub fn committed(&self, end: BatchEnd) -> oneshot::Receiver<Committed> {
        let (sender, receiver) = oneshot::channel();
        self.wait_for_commit(end, Recipient::Channel(sender));
        receiver
    }

    /// Like [`Partition::committed`], but tells `listener`.
    pub(crate) fn listen_for_commit(&self, end: BatchEnd, listener: Arc<dyn CommitListener>, number: usize) {
        self.wait_for_commit(end, Recipient::Listener(listener, number));
    }

    fn wait_for_commit(&self, end: BatchEnd, recipient: Recipient) {
        self.add_waiter(|waiters| waiters.wait_for_commit(end, recipient));
        // The watermark may have moved between the append and now, or the partition failed. A leader has not, and checking that takes no
        // lock, which a round must not wait for.
        if self.leader_epoch().is_none() && self.is_known_failed() {
            self.update_waiters(Waiters::fail);
        } else if self.commit_status(end) != CommitStatus::Open {
            self.update_waiters(|waiters| waiters.complete_up_to(end.offset, |end| self.commit_status(end)));
        } else if self.waits_for_disk() {
            self.update_waiters(Waiters::complete_unknown);
        }
    }

    /// Resolves when the partition accepts appends; fails if it never will.
    pub fn writable(&self) -> oneshot::Receiver<()> {
        let receiver = self.add_waiter(Waiters::wait_writable);
        if self.is_known_failed() {
            self.update_waiters(Waiters::fail);
        } else {
            self.announce_writable();
        }
        receiver
    }

    /// Wakes `fetch` when the high watermark next advances. Recheck the watermark afterwards: it may have just moved.
    pub fn watch(&self, fetch: Arc<Notify>) {
        self.add_waiter(|waiters| waiters.add_fetch_waiter(fetch));
    }

    /// Registers a waiter, and expedites any lingering flush.
    fn add_waiter<T>(&self, register: impl FnOnce(&mut Waiters) -> T) -> T {
        let receiver = {
            let mut waiters = self.waiters.lock();
            self.has_waiters.store(true, Ordering::SeqCst);
            register(&mut waiters)
        };
        self.expedite_writes();
        receiver
    }

    /// Sends and flushes this partition's pending writes immediately.
    pub(crate) fn expedite_writes(&self) {
        self.dispatch_outbound();
        if self.queued.load(Ordering::SeqCst) {
            self.flush_queue.expedite();
        }
    }

    /// Sends and flushes the pending writes of all partitions immediately.
    pub(crate) fn expedite_all_writes(&self) {
        self.dispatch_outbound();
        self.flush_queue.expedite();
    }

    /// Runs `update` on the waiters, and refreshes `has_waiters`.
    pub(super) fn update_waiters(&self, update: impl FnOnce(&mut Waiters)) {
        let mut waiters = self.waiters.lock();
        update(&mut waiters);
        self.has_waiters
            .store(waiters.has_watermark_waiters(), Ordering::Release);
    }

    /// Whether a request or a subscriber is waiting for the high watermark.
    pub(crate) fn is_awaited(&self) -> bool {
        self.has_waiters.load(Ordering::SeqCst)
            || self.has_subscriber()
            || self.awaited_offset.load(Ordering::SeqCst) > self.reader.high_watermark().offset
    }

    fn has_subscriber(&self) -> bool {
        self.subscriber.is_set()
    }

    /// Sets or removes the subscriber. A new subscriber is notified of the current state.
    pub fn set_follower(&self, subscriber: Option<Arc<dyn Follower>>) {
        self.notified_failure.store(false, Ordering::Release);
        *self.notified_epoch.lock() = None;
        self.subscriber.set(subscriber);
        if let Some(subscriber) = self.subscriber.get() {
            subscriber.committed(self.reader.high_watermark().offset);
            self.announce_leadership();
            if self.is_failed() {
                self.notify_subscriber_of_failure();
            }
        }
    }

    pub(crate) fn prune_waiters(&self) {
        self.update_waiters(Waiters::prune);
    }

    /// Notifies the waiters and the subscriber if the high watermark has advanced.
    pub(super) fn announce_commit(&self) {
        let offset = self.reader.high_watermark().offset;
        if self.announced.fetch_max(offset, Ordering::AcqRel) >= offset {
            return;
        }
        self.update_waiters(|waiters| waiters.complete_up_to(offset, |end| self.commit_status(end)));
        if let Some(subscriber) = self.subscriber.get() {
            subscriber.committed(offset);
        }
    }

    /// Notifies the subscriber of leadership changes. A leader epoch is reported after its first entry commits.
    pub(super) fn announce_leadership(&self) {
        if !self.has_subscriber() {
            return;
        }
        // Hold the lock during the callback, so that notifications arrive in order.
        let mut notified = self.notified_epoch.lock();
        let epoch = self.leadership.established_epoch();
        if std::mem::replace(&mut *notified, epoch) != epoch
            && let Some(subscriber) = self.subscriber.get()
        {
            subscriber.leads(epoch);
        }
    }

    /// Notifies the subscriber that compaction has replaced segments.
    pub(crate) fn announce_cleaned(&self, replacement: &Replacement) {
        if let Some(subscriber) = self.subscriber.get() {
            subscriber.cleaned(replacement.segment(), replacement.old());
        }
    }

    pub(super) fn announce_writable(&self) {
        let takes_batches = || match self.leader_epoch() {
            Some(_) => self.is_writable(),
            // Another node is the leader and accepts the appends.
            None => self.known_leader().is_some(),
        };
        if self.waiters.lock().has_writable_waiters() && takes_batches() {
            self.waiters.lock().notify_writable();
        }
    }

    pub(super) fn announce_failure(&self) {
        self.prior_count.store(NOT_NEWLY_CREATED, Ordering::Release);
        self.update_waiters(Waiters::fail);
        self.replication.reads.fail();
        self.notify_subscriber_of_failure();
    }

    fn notify_subscriber_of_failure(&self) {
        if let Some(subscriber) = self.subscriber.get()
            && !self.notified_failure.swap(true, Ordering::AcqRel)
        {
            subscriber.failed();
        }
    }
}
