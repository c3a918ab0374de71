//! A shard's [checkpoint](crate::machine::checkpoint): the stored records of each group, all committed offsets, and the
//! pending transactional offsets.

use std::sync::Arc;

use super::shard::Shard;
use super::{records, txn_offsets};
use crate::machine::checkpoint::{self, CheckpointError};

impl Shard {
    /// The committed state, as of [`Shard::applied_offset`].
    pub fn checkpoint(&self) -> Vec<u8> {
        let mut checkpoint = checkpoint::Writer::new(self.applied);
        for group in self.groups.values() {
            if let Some(value) = &group.stored_metadata {
                checkpoint.put(-1, &records::metadata_key(&group.id), value);
            }
            for (part, value) in &group.stored {
                checkpoint.put(-1, &part.encode_key(&group.id), value);
            }
            for (topic, partition, offset) in group.offsets.iter() {
                let key = records::offset_key(&group.id, topic, partition);
                checkpoint.put(offset.record_offset, &key, &records::offset_value(offset));
            }
            group.pending.write_checkpoint(&group.id, &mut checkpoint);
        }
        checkpoint.finish()
    }

    /// Restores a checkpoint, before any record is loaded. Returns the offset at which to resume loading; the caller
    /// checks that the log reaches it.
    ///
    /// # Errors
    /// The checkpoint is corrupt or has the wrong format. The shard is left empty, and the whole log must be loaded.
    pub fn restore(&mut self, checkpoint: &[u8]) -> Result<i64, CheckpointError> {
        self.clear_committed_state();
        let restored = checkpoint::read(checkpoint, |offset, key, value| {
            match txn_offsets::split_pending_key(key) {
                Some((producer_id, key)) => self.replay(key, Some(value), offset, Some(producer_id)),
                None => self.replay(key, Some(value), offset, None),
            }
        });
        self.applied = restored.inspect_err(|_| self.clear_committed_state())?;
        Ok(self.applied)
    }

    pub(super) fn clear_committed_state(&mut self) {
        self.groups.clear();
        self.pending_groups.clear();
        self.runtime.counters.offsets = 0;
        self.applied = 0;
    }

    /// Returns the topics that have committed offsets.
    pub fn topics(&self) -> std::collections::BTreeSet<Arc<str>> {
        self.groups
            .values()
            .flat_map(|group| group.offsets.topics().map(|(topic, _)| Arc::clone(topic)))
            .collect()
    }
}
