//! Builds the records of an empty share group with given start offsets, for restoring a backup.

use std::sync::Arc;

use bytes::Bytes;

use super::StatePartitions;
use crate::group::assigned::epochs::FIRST_EPOCH;
use crate::group::records::share_group::{encode_epoch, encode_state_partitions};
use crate::group::records::{GroupRecordKey, RecordKind};
use crate::share::Key;
use crate::share::state::Stored;
use crate::share::state::record::{self, Snapshot};

/// A share group without members.
#[derive(Debug)]
pub struct ShareGroupSeed {
    group: Arc<str>,
    states: StatePartitions,
}

impl ShareGroupSeed {
    /// A group without offsets.
    pub fn new(group: &str) -> Self {
        let (group, states) = (group.into(), StatePartitions::default());
        ShareGroupSeed { group, states }
    }

    /// Adds a partition. Returns the share-partition key, which selects the partition of `__share_group_state`, and the
    /// record key and value to write there.
    pub fn add(
        &mut self,
        topic: &str,
        (topic_id, partition): (uuid::Uuid, i32),
        start_offset: i64,
        now_ms: i64,
    ) -> (Key, Bytes, Bytes) {
        self.states.mark_initializing(&topic.into(), (topic_id, partition));
        self.states.mark_initialized((topic_id, partition));
        let key = Key {
            group: self.group.clone(),
            topic_id,
            partition,
        };
        let value = record::encode_value(&Snapshot {
            epoch: 0,
            written_ms: now_ms,
            stored: Arc::new(Stored::initialized(FIRST_EPOCH, start_offset)),
            order: None,
        });
        let bytes = record::encode_key(&key);
        (key, bytes, value)
    }

    /// The keys and values for the group's partition of `__consumer_offsets`, in the order in which they are to be written.
    pub fn records(&self) -> [(Bytes, Bytes); 2] {
        let key = |part| GroupRecordKey::Share(part).encode_key(&self.group);
        [
            (key(RecordKind::Epoch), encode_epoch(FIRST_EPOCH, 0)),
            (key(RecordKind::States), encode_state_partitions(&self.states)),
        ]
    }
}
