//! The queue of writes that wait for a table's gate, the mutex under which writes are validated and appended.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use model::Result;
use parking_lot::Mutex;

use super::{Blocked, Clearance, Decided, MAX_BATCH_BYTES, OnlyIf, ReadSet, UniqueKeys, Write, WriteId};

/// More writes than this make an efficient batch by themselves.
const MAX_WAITING_WRITES: usize = 16;

/// Writes in arrival order.
#[derive(Default)]
pub(crate) struct WriteQueue(pub(crate) Mutex<VecDeque<Arc<QueuedWrites>>>);

/// Whether a writer lets the other tasks of its thread add to its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Batching {
    /// It yields once, if the table has other writers and [`QueuedWrites::may_wait`].
    Shared,
    /// It appends at once, so what it has just read is unlikely to change.
    Immediate,
}

impl WriteQueue {
    pub(crate) fn push(&self, queued: QueuedWrites) -> Arc<QueuedWrites> {
        let queued = Arc::new(queued);
        self.0.lock().push_back(queued.clone());
        queued
    }

    pub(crate) fn next_batch(&self) -> Vec<Arc<QueuedWrites>> {
        let mut queue = self.0.lock();
        let count = fitting(queue.iter().map(|queued| queued.size())).min(queue.len());
        queue.drain(..count).collect()
    }
}

/// Removes writes from the queue if their writer is cancelled. Otherwise the next writer would append them, at any later time.
pub(crate) struct CancelGuard<'t>(pub(crate) Option<(&'t WriteQueue, &'t Arc<QueuedWrites>)>);

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if let Some((queue, own)) = self.0 {
            queue.0.lock().retain(|queued| !Arc::ptr_eq(queued, own));
        }
    }
}

/// Writes that are validated in one step: independently, unless they have a read set.
pub(crate) struct QueuedWrites {
    pub(crate) writes: Vec<Write>,
    /// The id of each, if they have any.
    pub(crate) ids: Vec<WriteId>,
    pub(crate) unique: UniqueKeys,
    /// Where they are done all or not at all: what else has to hold.
    pub(crate) together: Option<ReadSet>,
    pub(crate) decided: Mutex<Option<Result<Vec<Decided>, Blocked>>>,
}

impl QueuedWrites {
    /// Adds the id of each write, if they have any, and what the other partitions have said of their unique values.
    pub(crate) fn with(mut self, ids: Vec<WriteId>, cleared: Option<Arc<Clearance>>) -> Self {
        (self.ids, self.unique.cleared) = (ids, cleared);
        self
    }

    /// Bytes of its records, at most.
    pub(crate) fn size(&self) -> usize {
        self.writes.iter().map(Write::size).sum()
    }

    /// Whether it gains from a shared batch and loses nothing by waiting for one. A write that depends on the row that it changes does
    /// not wait: of several such writes to a hot row, all but one would be refused.
    pub(crate) fn may_wait(&self) -> bool {
        let reads = self.together.as_ref().map_or(&[][..], |rests_on| &rests_on.reads);
        let is_blind =
            |write: &Write| write.only_if == OnlyIf::Always && reads.iter().all(|(key, _)| *key != write.key);
        (1..=MAX_WAITING_WRITES).contains(&self.writes.len())
            && self.unique.cleared.is_none()
            && self.writes.iter().all(is_blind)
    }

    /// Of all rows that it is about.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let reads = self.together.iter().flat_map(|rests_on| &rests_on.reads);
        let reads = reads.map(|(key, _)| key);
        reads.chain(self.writes.iter().map(|write| &write.key))
    }

    /// Of the rows of which its outcomes tell whether they are there.
    pub(crate) fn keys_told_of(&self) -> impl Iterator<Item = &Bytes> {
        let reads = self.together.iter().flat_map(|rests_on| &rests_on.reads);
        let tells = |write: &&Write| match write.only_if {
            OnlyIf::Ended(_) => false,
            OnlyIf::Always => write.value.is_none(),
            OnlyIf::Absent | OnlyIf::Present | OnlyIf::At(_) => true,
        };
        reads
            .map(|(key, _)| key)
            .chain(self.writes.iter().filter(tells).map(|write| &write.key))
    }

    pub(crate) fn decide(&self, decided: Result<Vec<Decided>, Blocked>) {
        *self.decided.lock() = Some(decided);
    }

    pub(crate) fn take_decided(&self) -> Option<Result<Vec<Decided>, Blocked>> {
        self.decided.lock().take()
    }
}

/// How many of the first ones fit into one batch; one at least.
pub(crate) fn fitting(sizes: impl Iterator<Item = usize>) -> usize {
    let mut bytes = 0;
    let fits = sizes.take_while(|size| {
        bytes += size;
        bytes <= MAX_BATCH_BYTES
    });
    fits.count().max(1)
}
