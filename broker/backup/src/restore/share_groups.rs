//! Rebuilds share groups from their start offsets alone.
//!
//! A group starts at its first record that was not acknowledged, or at the restored end if that is lower. Later records are delivered
//! again even if they were acknowledged, and delivery counts start at zero.

use std::collections::BTreeMap;

use bytes::Bytes;
use jiff::Timestamp;
use node::metadata::topic_name::{SHARE_GROUP_STATE_TOPIC, offsets_partition};
use node::{Seed, SeedTopic};
use storage::journal::GroupId;
use uuid::Uuid;
use weir_coordinator::group::ShareGroupSeed;

use super::offsets::{LogEnds, write_records};
use crate::Error;
use crate::manifest::ShareGroupOffsets;

/// The default of `share.coordinator.state.topic.segment.bytes`.
const SEGMENT_BYTES: &str = "104857600";

/// Record keys and values, by target partition.
type RecordsByPartition = BTreeMap<i32, Vec<(Bytes, Bytes)>>;

/// The records of the restored share groups.
#[derive(Debug, Default)]
pub(super) struct ShareRecords {
    pub(super) groups: usize,
    /// Records for `__consumer_offsets`.
    pub(super) group_records: RecordsByPartition,
    /// Records for `__share_group_state`.
    state_records: RecordsByPartition,
    state_partitions: i32,
}

impl ShareRecords {
    /// `group_partitions` is the number of partitions of `__consumer_offsets`.
    pub(super) fn new(shares: &ShareGroupOffsets, ends: &LogEnds, group_partitions: i32) -> Self {
        let (state_partitions, now_ms) = (shares.state_partitions, Timestamp::now().as_millisecond());
        let mut records = ShareRecords {
            state_partitions,
            ..Self::default()
        };
        if group_partitions < 1 || state_partitions < 1 {
            return records;
        }
        for (group, starts) in &shares.groups {
            let mut seed = None;
            for start in starts {
                let end = ends.get(&(start.topic.clone(), start.partition));
                let Some((id, end)) = end.filter(|(id, _)| *id == start.topic_id) else {
                    continue;
                };
                let seed = seed.get_or_insert_with(|| ShareGroupSeed::new(group));
                let (name, key, value) = seed.add(&start.topic, (*id, start.partition), start.offset.min(*end), now_ms);
                let partition = offsets_partition(&name.to_string(), state_partitions);
                records.state_records.entry(partition).or_default().push((key, value));
            }
            if let Some(seed) = seed {
                let partition = offsets_partition(group, group_partitions);
                records
                    .group_records
                    .entry(partition)
                    .or_default()
                    .extend(seed.records());
                records.groups += 1;
            }
        }
        records
    }

    /// Writes the logs of `__share_group_state`.
    pub(super) fn write_states(&mut self, seed: &Seed, topic_id: Uuid) -> Result<(), Error> {
        for (partition, records) in std::mem::take(&mut self.state_records) {
            let log = seed.log(SHARE_GROUP_STATE_TOPIC, GroupId { topic_id, partition }, 0);
            write_records(log, records, 0)?;
        }
        Ok(())
    }

    /// The definition of `__share_group_state`, or `None` if there are no share groups.
    pub(super) fn share_state_topic(&self, topic_id: Uuid) -> Option<SeedTopic> {
        let settings = [
            ("cleanup.policy", "compact"),
            ("compression.type", "producer"),
            ("segment.bytes", SEGMENT_BYTES),
        ];
        (self.groups > 0).then(|| SeedTopic {
            name: SHARE_GROUP_STATE_TOPIC.to_owned(),
            id: topic_id,
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            partitions: self.state_partitions,
        })
    }
}
