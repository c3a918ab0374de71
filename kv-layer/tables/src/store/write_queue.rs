//! The queue of writes that wait for a table's gate, the mutex under which writes are validated and appended.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use model::Result;
use parking_lot::Mutex;

use super::{Blocked, Decided, MAX_BATCH_BYTES, OnlyIf, ReadSet, UniqueKeys, Write, WriteId};

/// A request with more writes than this makes an efficient batch by itself, so it does not wait for other writers.
const MAX_WRITES_TO_WAIT_FOR_BATCH: usize = 16;

/// Writes in arrival order.
#[derive(Default)]
pub(crate) struct WriteQueue(pub(crate) Mutex<VecDeque<Arc<QueuedWrites>>>);

/// Whether a writer lets the other tasks of its thread add to its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Batching {
    /// The writer yields once, if the table has other writers and [`QueuedWrites::may_wait_for_batch`].
    Shared,
    /// The writer appends immediately, so the rows that it has just read are unlikely to change.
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
        let count = count_fitting_in_batch(queue.iter().map(|queued| queued.size())).min(queue.len());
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
    /// The idempotency id of each write, or empty.
    pub(crate) ids: Vec<WriteId>,
    pub(crate) unique: UniqueKeys,
    /// Set if the writes are atomic.
    pub(crate) read_set: Option<ReadSet>,
    pub(crate) result: Mutex<Option<Result<Vec<Decided>, Blocked>>>,
}

impl QueuedWrites {
    /// An upper bound for the size of the records, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.writes.iter().map(Write::size).sum()
    }

    /// Whether these writes should wait to share a batch with other writers. A write that depends on the row that it
    /// changes does not wait: of several such writes to a hot row, all but one would be rejected.
    pub(crate) fn may_wait_for_batch(&self) -> bool {
        let reads = self.read_set.as_ref().map_or(&[][..], |read_set| &read_set.reads);
        let is_blind =
            |write: &Write| write.only_if == OnlyIf::Always && reads.iter().all(|(key, _)| *key != write.key);
        (1..=MAX_WRITES_TO_WAIT_FOR_BATCH).contains(&self.writes.len())
            && self.unique.clearance.is_none()
            && self.writes.iter().all(is_blind)
    }

    /// All keys that are read or written.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let reads = self.read_set.iter().flat_map(|read_set| &read_set.reads);
        let reads = reads.map(|(key, _)| key);
        reads.chain(self.writes.iter().map(|write| &write.key))
    }

    /// The keys whose existence the outcomes reveal to the client.
    pub(crate) fn observed_keys(&self) -> impl Iterator<Item = &Bytes> {
        let reads = self.read_set.iter().flat_map(|read_set| &read_set.reads);
        let reveals_row = |write: &&Write| match write.only_if {
            OnlyIf::Ended(_) => false,
            OnlyIf::Always => write.value.is_none(),
            OnlyIf::Absent | OnlyIf::Present | OnlyIf::At(_) => true,
        };
        reads
            .map(|(key, _)| key)
            .chain(self.writes.iter().filter(reveals_row).map(|write| &write.key))
    }

    pub(crate) fn set_result(&self, decided: Result<Vec<Decided>, Blocked>) {
        *self.result.lock() = Some(decided);
    }

    pub(crate) fn take_result(&self) -> Option<Result<Vec<Decided>, Blocked>> {
        self.result.lock().take()
    }
}

/// How many leading items fit into one batch. At least one.
pub(crate) fn count_fitting_in_batch(sizes: impl Iterator<Item = usize>) -> usize {
    let mut bytes = 0;
    let fits = sizes.take_while(|size| {
        bytes += size;
        bytes <= MAX_BATCH_BYTES
    });
    fits.count().max(1)
}
