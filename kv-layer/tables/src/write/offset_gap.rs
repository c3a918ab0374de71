//! A revision is an offset, so it names one state of a row only if no offset is used twice under a table's name.
//!
//! Offsets would be reused by a table that is created again, and by a log that was restored or recovered. Nobody knows how far the
//! earlier log went. Before its first write such a table therefore skips a pseudo-random number of offsets, at least [`MIN_SKIPPED_OFFSETS`]:
//! an old revision matches only if the same key was written at exactly that offset.
//!
//! The skip is a batch without records. It is replicated like any other and precedes the write, so no sync orders anything here.

use std::sync::Arc;

use consensus::{Append, AppendError};
use node::metadata::topic_name::is_internal_topic;
use node::{Node, Partition};
use storage::leader_epochs::{FIRST_RECOVERY_EPOCH, RECOVERY_GAP};
use storage::record_batch::{ProducedBatch, skipping};
use twox_hash::XxHash3_128;

use crate::table::Table;

const MIN_SKIPPED_OFFSETS: u128 = 1_000_000;
const MAX_SKIPPED_OFFSETS: u128 = 9_000_000;

impl Table {
    /// Skips offsets if the next one may have been used before. Call it under the gate, before rows get their offsets.
    pub(crate) fn skip_reused_offsets(&self, led: Option<i32>) -> Result<(), AppendError> {
        let epoch = led.or_else(|| self.partition.leader_epoch());
        match epoch.and_then(|epoch| build_gap_batch(&self.node, &self.partition, epoch)) {
            Some(batch) => self
                .node
                .append_past_gate(&self.partition, &batch, led)
                .map(assert_enough_offsets_skipped),
            None => Ok(()),
        }
    }
}

/// Skips reused offsets before a producer's batch. The table need not be open. Concurrent producers may skip twice.
pub fn skip_reused_offsets(node: &Node, partition: &Arc<Partition>) -> Result<(), AppendError> {
    let epoch = partition.leader_epoch();
    match epoch.and_then(|epoch| build_gap_batch(node, partition, epoch)) {
        Some(batch) => node.append(partition, &batch).map(assert_enough_offsets_skipped),
        None => Ok(()),
    }
}

fn assert_enough_offsets_skipped(gap: Append) {
    if let Append::Written(gap) = gap {
        let count = gap.end.offset - gap.start.offset;
        assert!(count >= MIN_SKIPPED_OFFSETS as i64, "only {count} offsets were skipped");
    }
}

/// The empty batch that skips offsets, if the leader of this epoch needs one.
fn build_gap_batch(node: &Node, partition: &Partition, epoch: i32) -> Option<ProducedBatch> {
    let (name, id, reader) = (&partition.topic, partition.id.topic_id, partition.reader());
    let end = reader.end_offset();
    let is_recreated = end == 0 && node.reuses_topic_name(name, id);
    let is_recovered =
        epoch >= FIRST_RECOVERY_EPOCH && reader.epoch_of(end - 1).is_none_or(|last| epoch - last >= RECOVERY_GAP);
    if !(is_recreated || is_recovered) || is_internal_topic(name) {
        return None;
    }
    let random = XxHash3_128::oneshot_with_seed(epoch as u64, id.as_bytes());
    let count = MIN_SKIPPED_OFFSETS + random % (MAX_SKIPPED_OFFSETS - MIN_SKIPPED_OFFSETS);
    let (header, bytes) = skipping(count as i32, node.clock().wall_ms());
    Some(ProducedBatch::new(header, bytes))
}
