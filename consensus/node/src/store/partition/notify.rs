//! Notifies the waiters and the follower of a partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use consensus::{BatchEnd, Fate};
use storage::log::Replacement;
use tokio::sync::{Notify, oneshot};

use super::{Committed, Partition, SETTLED, Waiters};
use crate::store::subscribers::Follower;

impl Partition {
    /// Somebody is going to wait until the high watermark reaches `offset`: a flush that follows one under way is not put off.
    pub(crate) fn expect(&self, offset: i64) {
        self.expected.fetch_max(offset, Ordering::SeqCst);
        if self.queued.load(Ordering::Relaxed) {
            self.flush_queue.count_awaited();
        }
    }

    /// Resolves once it is known what becomes of a batch.
    pub fn committed(&self, end: BatchEnd) -> oneshot::Receiver<Committed> {
        let told = self.wait(|waiters| waiters.wait_for(end));
        // The watermark may have moved between the append and now, or the partition failed.
        if self.is_known_failed() {
            self.tell(Waiters::fail);
        } else if self.fate(end) != Fate::Open {
            self.tell(|waiters| waiters.advance(end.offset, |end| self.fate(end)));
        }
        told
    }

    /// Resolves once the partition takes batches; an error if it never will.
    pub fn writable(&self) -> oneshot::Receiver<()> {
        let told = self.wait(Waiters::wait_writable);
        if self.is_known_failed() {
            self.tell(Waiters::fail);
        } else {
            self.announce_writable();
        }
        told
    }

    /// Wakes `fetch` at the next move of the high watermark. Look at it again after this call: it may just have moved.
    pub fn watch(&self, fetch: Arc<Notify>) {
        self.wait(|waiters| waiters.watch(fetch));
    }

    /// Lets somebody wait for the watermark. A flush that would have been put off is not, then.
    fn wait<T>(&self, begin: impl FnOnce(&mut Waiters) -> T) -> T {
        let told = {
            let mut waiters = self.waiters.lock();
            self.has_waiters.store(true, Ordering::SeqCst);
            begin(&mut waiters)
        };
        self.hurry();
        told
    }

    /// Somebody waits: what is queued of it is sent and flushed at once.
    pub(crate) fn hurry(&self) {
        self.dispatch();
        if self.queued.load(Ordering::SeqCst) {
            self.flush_queue.hurry();
        }
    }

    /// Somebody waits: all that is queued is sent and flushed at once.
    pub(crate) fn hurry_all(&self) {
        self.dispatch();
        self.flush_queue.hurry();
    }

    /// Tells those who wait for the watermark.
    pub(super) fn tell(&self, tell: impl FnOnce(&mut Waiters)) {
        let mut waiters = self.waiters.lock();
        tell(&mut waiters);
        self.has_waiters.store(waiters.await_watermark(), Ordering::Release);
    }

    /// Whether anybody waits for the watermark.
    pub(crate) fn is_awaited(&self) -> bool {
        self.has_waiters.load(Ordering::SeqCst)
            || self.is_followed()
            || self.expected.load(Ordering::SeqCst) > self.reader.high_watermark().offset
    }

    /// Whether its records mean something to the node.
    fn is_followed(&self) -> bool {
        self.follower.is_taken()
    }

    /// Who follows it from now on, if anybody: that one is told how it stands.
    pub fn set_follower(&self, follower: Option<Arc<dyn Follower>>) {
        self.told_failed.store(false, Ordering::Release);
        *self.told_epoch.lock() = None;
        self.follower.set(follower);
        if let Some(follower) = self.follower.get() {
            follower.committed(self.reader.high_watermark().offset);
            self.announce_leadership();
            if self.is_failed() {
                self.tell_failure();
            }
        }
    }

    pub(crate) fn prune_waiters(&self) {
        self.tell(Waiters::prune);
    }

    /// Tells waiters and follower how far the watermark has come.
    pub(super) fn announce(&self) {
        let offset = self.reader.high_watermark().offset;
        if self.announced.fetch_max(offset, Ordering::AcqRel) >= offset {
            return;
        }
        self.tell(|waiters| waiters.advance(offset, |end| self.fate(end)));
        if let Some(follower) = self.follower.get() {
            follower.committed(offset);
        }
    }

    /// Tells the follower in which epoch this node leads, once its first entry is committed.
    pub(super) fn announce_leadership(&self) {
        if !self.is_followed() {
            return;
        }
        // Held while the follower is told, so that it hears the newest last.
        let mut told = self.told_epoch.lock();
        let epoch = self.leadership.established_epoch();
        if std::mem::replace(&mut *told, epoch) != epoch
            && let Some(follower) = self.follower.get()
        {
            follower.leads(epoch);
        }
    }

    /// Tells the follower that the cleaner has put a segment in the place of others.
    pub(crate) fn announce_cleaned(&self, replacement: &Replacement) {
        if let Some(follower) = self.follower.get() {
            follower.cleaned(replacement.segment(), replacement.old());
        }
    }

    pub(super) fn announce_writable(&self) {
        let takes_batches = || match self.leader_epoch() {
            Some(_) => self.is_writable(),
            // Another node does.
            None => self.known_leader().is_some(),
        };
        if self.waiters.lock().awaits_writable() && takes_batches() {
            self.waiters.lock().writable();
        }
    }

    pub(super) fn announce_failure(&self) {
        self.made_at.store(SETTLED, Ordering::Release);
        self.tell(Waiters::fail);
        self.replication.reads.fail();
        self.tell_failure();
    }

    fn tell_failure(&self) {
        if let Some(follower) = self.follower.get()
            && !self.told_failed.swap(true, Ordering::AcqRel)
        {
            follower.failed();
        }
    }
}
