//! Waits for a sync that `write.caching` has deferred, before state that depends on a partition's records is stored elsewhere.

use std::sync::Arc;

use consensus::{BatchEnd, Durability};
use kafka_protocol::ResponseError;

use node::Partition;

/// Waits until the committed records below `end` are synced on this node.
///
/// # Errors
/// NOT_LEADER_OR_FOLLOWER if this node is no longer the leader in `end.epoch`.
pub(super) async fn until_synced(partition: &Arc<Partition>, end: BatchEnd) -> Result<(), ResponseError> {
    let caches = partition.settings().durability != Durability::Synced;
    while caches && !partition.is_synced_to(end.offset) {
        let flushed = partition.next_flush();
        if partition.leader_epoch() != Some(end.epoch) {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        if !partition.is_synced_to(end.offset) {
            partition.sync_soon();
            _ = flushed.await;
        }
    }
    Ok(())
}
