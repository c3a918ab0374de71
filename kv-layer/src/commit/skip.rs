//! A revision is an offset, so it names one state of a row only if no offset is used twice under a table's name.
//!
//! Offsets would be reused by a table that is created again, and by a log that was restored or recovered. Nobody knows how far the
//! earlier log went. Before its first write such a table therefore skips a pseudo-random number of offsets, at least [`MIN_SKIPPED`]:
//! an old revision matches only if the same key was written at exactly that offset.
//!
//! The skip is a batch without records. It is replicated like any other and precedes the write, so no sync orders anything here.

use consensus::AppendError;
use node::metadata::topic_name::is_internal_topic;
use storage::leader_epochs::{FIRST_RECOVERY_EPOCH, RECOVERY_GAP};
use storage::record_batch::{ProducedBatch, skipping};
use twox_hash::XxHash3_128;

use crate::Table;

const MIN_SKIPPED: u128 = 1_000_000;
const MAX_SKIPPED: u128 = 9_000_000;

impl Table {
    /// Skips offsets if the next one may have been used before. Only under the gate, before rows get their offsets.
    pub(crate) fn skip_reused_offsets(&self, led: Option<i32>) -> Result<(), AppendError> {
        let Some(epoch) = led.or_else(|| self.partition.leader_epoch()) else {
            return Ok(());
        };
        let (name, id, end) = (
            &self.partition.topic,
            self.partition.id.topic_id,
            self.reader.end_offset(),
        );
        let is_recreated = end == 0 && self.node.reuses_topic_name(name, id);
        let is_recovered = epoch >= FIRST_RECOVERY_EPOCH
            && (self.reader.epoch_of(end - 1)).is_none_or(|last| epoch - last >= RECOVERY_GAP);
        if !(is_recreated || is_recovered) || is_internal_topic(name) {
            return Ok(());
        }
        let random = XxHash3_128::oneshot_with_seed(epoch as u64, id.as_bytes());
        let count = MIN_SKIPPED + random % (MAX_SKIPPED - MIN_SKIPPED);
        let (header, bytes) = skipping(count as i32, self.node.clock().wall_ms());
        let batch = ProducedBatch::new(header, bytes);
        self.node.append_past_gate(&self.partition, &batch, led).map(drop)
    }
}
