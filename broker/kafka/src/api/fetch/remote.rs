//! The part of a fetch that concerns the remote store.

use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

use storage::record_batch::BatchHeader;
use tiered_storage::Batches;
use tokio::sync::Notify;
use weir_wire::Part;
use weir_wire::fetch_response::{AbortedTransaction, FetchPartition};

use super::{Context, PartitionRead, ReadStats};
use crate::fetch_session::PartitionRequest;

/// The approximate maximum download for one cache miss.
const MAX_DOWNLOAD_BYTES: i32 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemoteWait {
    Loading,
    Failed,
}

struct NotifyWaker(Arc<Notify>);

impl Wake for NotifyWaker {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

pub(super) fn waker(wakeup: &Arc<Notify>) -> Waker {
    Arc::new(NotifyWaker(wakeup.clone())).into()
}

/// Whether the fetch has no records yet and is waiting for the remote store.
pub(super) fn is_awaiting_download(reads: &[PartitionRead]) -> bool {
    reads.iter().any(|it| it.stats.remote_wait.is_some()) && reads.iter().all(|it| it.stats.used == 0)
}

pub(super) fn max_wait(context: &Context) -> Duration {
    Duration::from_millis(
        context
            .config
            .load()
            .settings()
            .long("remote.fetch.max.wait.ms")
            .unsigned_abs(),
    )
}

/// The bytes that a cache miss counts against the request's download limit.
pub(super) fn download_bytes(request: &PartitionRequest) -> u64 {
    request.max_bytes.clamp(1, MAX_DOWNLOAD_BYTES) as u64
}

/// Adds the batches to a partition's result, unless they exceed `max` and are not the response's first.
pub(super) fn with_batches(
    mut data: FetchPartition,
    batches: Batches,
    (max, is_first): (u64, bool),
    stats: &mut ReadStats,
) -> FetchPartition {
    stats.is_old_segment = true;
    if batches.len > max && !is_first {
        data.aborted_transactions = None;
        return data;
    }
    (stats.used, stats.available) = (batches.len, batches.len);
    if let Some(list) = &mut data.aborted_transactions {
        list.extend(batches.aborted.iter().map(|aborted| AbortedTransaction {
            producer_id: aborted.producer_id,
            first_offset: aborted.first_offset,
        }));
    }
    stats.records = batches.parts.iter().map(|part| record_count(part)).sum();
    data.records = batches.parts.into_iter().map(Part::Bytes).collect();
    data
}

fn record_count(mut batches: &[u8]) -> u64 {
    let mut count = 0;
    while let Ok(header) = BatchHeader::parse(batches) {
        count += header.record_count.max(0) as u64;
        batches = batches.get(header.size()..).unwrap_or_default();
    }
    count
}
