//! The producer ids that a broker of a cluster keeps in reserve, so that new producers can start while there is no controller.
//!
//! Invariant: an id is in at most one reserve, and only after the record of its block has committed. Ids that move between brokers
//! leave the sender's reserve before they are sent, so a lost message loses them. Nothing is stored: a restarted broker gets a new
//! block from the controller or, if there is none, half of another broker's reserve.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use node::metadata::decide::SKIPPED_PRODUCER_IDS;
use parking_lot::Mutex;
use tokio::sync::Notify;
use weir_network::peers::Cluster;

use super::{Context, DEFAULT_TIMEOUT, await_committed};

/// The number of ids per block. A broker requests the next block when half a block is left.
const BLOCK_SIZE: u32 = 100_000;
const REFILL_THRESHOLD: i64 = BLOCK_SIZE as i64 / 2;
/// How often the reserve is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a refill is retried while the reserve is empty.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a request waits for a refill. Clients retry afterwards.
const REFILL_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Reserve {
    ids: Mutex<IdRanges>,
    refilled: Notify,
}

/// Ranges of unused ids, none of them empty.
#[derive(Debug, Default)]
struct IdRanges(VecDeque<Range<i64>>);

impl IdRanges {
    fn len(&self) -> i64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    fn add(&mut self, range: Range<i64>) {
        self.0.extend((!range.is_empty()).then_some(range));
    }

    /// Removes up to `count` consecutive ids.
    fn take(&mut self, count: i64) -> Option<Range<i64>> {
        let first = self.0.front_mut().filter(|_| count > 0)?;
        let taken = first.start..first.start + count.min(first.end - first.start);
        first.start = taken.end;
        self.0.retain(|range| !range.is_empty());
        Some(taken)
    }

    /// Drops the blocks from before a cluster link was created: its source may have assigned the same ids.
    fn drop_blocks_predating_link(&mut self, next_unallocated: i64) {
        self.0
            .retain(|range| next_unallocated - range.end < SKIPPED_PRODUCER_IDS);
    }
}

impl Context {
    /// Keeps this broker's reserve of producer ids filled, for as long as it is polled. Returns at once on a standalone broker.
    pub async fn reserve_producer_ids(self: Arc<Self>) {
        while let Some(cluster) = &self.cluster {
            if self.with_reserved_ids(|ids| ids.len()) < REFILL_THRESHOLD
                && let Some(range) = self.fetch_ids(cluster).await
            {
                self.with_reserved_ids(|ids| ids.add(range));
                self.producer_ids.reserve.refilled.notify_waiters();
            }
            let is_urgent = self.with_reserved_ids(|ids| ids.len()) == 0;
            tokio::time::sleep(if is_urgent { RETRY_INTERVAL } else { CHECK_INTERVAL }).await;
        }
    }

    pub(super) fn take_reserved_id(&self) -> Option<i64> {
        self.with_reserved_ids(|ids| ids.take(1)).map(|taken| taken.start)
    }

    /// Takes an id from the reserve, waiting for a refill if there is a controller.
    pub(super) async fn next_reserved_id(&self) -> Result<i64, ResponseError> {
        let refilled = self.producer_ids.reserve.refilled.notified();
        if let Some(id) = self.take_reserved_id() {
            return Ok(id);
        }
        if !self.node.lacks_controller() {
            _ = tokio::time::timeout(REFILL_TIMEOUT, refilled).await;
        }
        self.take_reserved_id().ok_or(ResponseError::CoordinatorLoadInProgress)
    }

    /// Removes ids for another broker: half of the reserve, but no more than its first range.
    pub(in crate::api) fn donate_producer_ids(&self) -> Option<Range<i64>> {
        self.with_reserved_ids(|ids| ids.take(ids.len() / 2))
    }

    /// As the controller, allocates a block for a broker and waits until that is committed.
    pub(in crate::api) async fn allocate_id_block(self: &Arc<Self>, broker_id: i32) -> Option<Range<i64>> {
        let context = self.clone();
        // Use the blocking pool, because the first `append_block` locks every partition to collect the ids in use.
        let append = move || context.producer_ids.append_block(&context, broker_id, BLOCK_SIZE);
        let (block, end) = tokio::task::spawn_blocking(append).await.ok()?.ok()?;
        let committing = tokio::time::timeout(DEFAULT_TIMEOUT, await_committed(&self.node, end));
        committing.await.ok()?.ok()?;
        Some(block.first..block.first + i64::from(block.size))
    }

    async fn fetch_ids(self: &Arc<Self>, cluster: &Arc<Cluster>) -> Option<Range<i64>> {
        let block = match self.node.is_controller() {
            true => self.allocate_id_block(self.node.meta().node_id).await,
            false if self.node.lacks_controller() => None,
            false => cluster.request_producer_ids().await,
        };
        match block {
            None if self.with_reserved_ids(|ids| ids.len()) == 0 => cluster.borrow_producer_ids().await,
            block => block,
        }
    }

    fn with_reserved_ids<T>(&self, act: impl FnOnce(&mut IdRanges) -> T) -> T {
        let mut ids = self.producer_ids.reserve.ids.lock();
        ids.drop_blocks_predating_link(self.node.image().next_producer_id());
        act(&mut ids)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moving_ids_between_reserves_never_duplicates_or_loses_them() {
        let (mut own, mut other) = (IdRanges::default(), IdRanges::default());
        for range in [0..7, 7..7, 100..150] {
            own.add(range);
        }
        let mut taken = Vec::new();
        while own.len() + other.len() > 0 {
            taken.extend(own.take(1).into_iter().flatten());
            if let Some(half) = own.take(own.len() / 2) {
                other.add(half);
            }
            std::mem::swap(&mut own, &mut other);
        }
        taken.sort_unstable();
        assert!(taken.into_iter().eq((0..7).chain(100..150)));
        assert_eq!(own.take(1), None);
    }

    #[test]
    fn blocks_from_before_a_link_are_dropped() {
        let far = SKIPPED_PRODUCER_IDS + 10;
        let mut ids = IdRanges::default();
        ids.add(0..10);
        ids.drop_blocks_predating_link(far - 1);
        assert_eq!(ids.len(), 10);
        ids.add(far..far + 5);
        ids.drop_blocks_predating_link(far + 5);
        assert_eq!(ids.take(10), Some(far..far + 5));
    }
}
