//! The part of a fetch that concerns the remote store.

use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

use node::tiering::remote::Batches;
use tokio::sync::Notify;
use weir_wire::Part;
use weir_wire::fetch_response::{AbortedTransaction, FetchPartition};

use super::{Context, PartitionRead, ReadLimit};
use crate::fetch_session::PartitionRequest;

/// A miss downloads about so much at most.
const MAX_DOWNLOAD_BYTES: i32 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RemoteWait {
    Loading,
    Failed,
}

struct Notifier(Arc<Notify>);

impl Wake for Notifier {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

pub(super) fn waker(moved: &Arc<Notify>) -> Waker {
    Arc::new(Notifier(moved.clone())).into()
}

/// Whether the remote store is all that a fetch could return records from.
pub(super) fn is_awaited(found: &[PartitionRead]) -> bool {
    found.iter().any(|it| it.room.remote_wait.is_some()) && found.iter().all(|it| it.room.used == 0)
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

/// What a partition's miss counts against the request's limit.
pub(super) fn download_bytes(asked: &PartitionRequest) -> u64 {
    asked.max_bytes.clamp(1, MAX_DOWNLOAD_BYTES) as u64
}

/// Adds the batches to an answer, unless they exceed `max` and are not the response's first.
pub(super) fn with_batches(
    mut answer: FetchPartition,
    batches: Batches,
    (max, is_first): (u64, bool),
    room: &mut ReadLimit,
) -> FetchPartition {
    room.is_older = true;
    if batches.len > max && !is_first {
        answer.aborted_transactions = None;
        return answer;
    }
    (room.used, room.there) = (batches.len, batches.len);
    if let Some(told) = &mut answer.aborted_transactions {
        told.extend(batches.aborted.iter().map(|aborted| AbortedTransaction {
            producer_id: aborted.producer_id,
            first_offset: aborted.first_offset,
        }));
    }
    answer.records = batches.parts.into_iter().map(Part::Bytes).collect();
    answer
}
