//! Leader epochs below the local log of a tiered partition. They are in its manifest, which is used if it is in memory.

use std::sync::Arc;
use std::task::{Poll, Waker};

use node::{Node, Partition};
use tiered_storage::Manifest;

/// Returns the largest known epoch up to `epoch`, and its end offset. If the manifest is not cached, an epoch that
/// ended in the remote log is reported to end at the local log start, which never makes a client truncate.
pub(super) fn end_of_epoch(node: &Node, partition: &Partition, epoch: i32) -> (i32, i64) {
    let local = partition.reader().end_offset_for_epoch(epoch);
    let manifest = is_remote_epoch(partition, epoch).then(|| cached_manifest(node, partition));
    let Some(Manifest { epochs, .. }) = manifest.as_ref().and_then(Option::as_deref) else {
        return local;
    };
    match epochs.latest() {
        Some(latest) if latest.epoch <= epoch => (latest.epoch, local.1),
        Some(_) => epochs.end_offset_for(epoch, local.1),
        None => local,
    }
}

/// The epoch of the record at an offset below the local log.
pub(super) fn epoch_of(node: &Node, partition: &Partition, offset: i64) -> Option<i32> {
    match partition.remote_pointer()? {
        pointer if pointer.log_start == offset => Some(pointer.log_start_epoch),
        _ => cached_manifest(node, partition)?.epochs.epoch_for_offset(offset),
    }
}

/// Brings the manifest into memory if [`end_of_epoch`] needs it.
pub(super) async fn load_manifest(node: &Node, partition: &Partition, epoch: i32) {
    if is_remote_epoch(partition, epoch)
        && let (Some(pointer), Ok(reader)) = (partition.remote_pointer(), node.remote_reader())
    {
        _ = reader.manifest(partition.id, &pointer).await;
    }
}

/// Whether there is a remote log and the epoch precedes the local log's first epoch.
fn is_remote_epoch(partition: &Partition, epoch: i32) -> bool {
    let reader = partition.reader();
    let is_older = || {
        reader
            .epoch_of(reader.start_offset())
            .is_some_and(|first| (0..first).contains(&epoch))
    };
    partition.log_start_offset() < reader.start_offset() && is_older()
}

fn cached_manifest(node: &Node, partition: &Partition) -> Option<Arc<Manifest>> {
    let (pointer, reader) = (partition.remote_pointer()?, node.remote_reader().ok()?);
    match reader.poll_manifest(partition.id, &pointer, Waker::noop()) {
        Poll::Ready(manifest) => manifest.ok(),
        Poll::Pending => None,
    }
}
