//! The committed offsets of one group.
//!
//! Invariant: each entry is the latest committed record in the log for its partition.

use std::sync::Arc;

use uuid::Uuid;

use super::member_memory::MemoryCharge;
use super::offset_memory::OffsetMemory;

/// Approximate memory per offset, excluding its metadata string.
const ENTRY_BYTES: usize = 200;
/// Approximate memory per topic, excluding its name.
const TOPIC_BYTES: usize = 100;

/// The offsets of one topic, sorted by partition. Not a map, because most groups have few entries and a map's minimum
/// allocation is large.
pub(crate) type PartitionOffsets = Vec<(i32, CommittedOffset)>;

/// One committed offset (Kafka: `OffsetAndMetadata`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    pub(crate) offset: i64,
    /// −1 if the client sent none.
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Box<str>,
    /// Wall clock.
    pub(crate) commit_timestamp_ms: i64,
    /// Wall clock; set only if the commit specified its own retention.
    pub(crate) expire_timestamp_ms: Option<i64>,
    /// Nil if the record's version has no topic id.
    pub(crate) topic_id: Uuid,
    /// The record's offset in `__consumer_offsets`.
    pub(crate) record_offset: i64,
}

/// Committed offsets by topic and partition.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    /// Sorted by name; every topic has at least one offset.
    topics: Vec<(Arc<str>, PartitionOffsets)>,
    bytes: usize,
    charge: Option<MemoryCharge>,
}

impl CommittedOffset {
    /// Approximate memory usage.
    pub(crate) fn memory_bytes(&self) -> usize {
        ENTRY_BYTES + self.metadata.len()
    }
}

impl Offsets {
    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    fn search_topic(&self, topic: &str) -> Result<usize, usize> {
        self.topics.binary_search_by(|(name, _)| (**name).cmp(topic))
    }

    fn partitions(&self, topic: &str) -> Option<&PartitionOffsets> {
        let at = self.search_topic(topic).ok()?;
        Some(&self.topics[at].1)
    }

    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        find(self.partitions(topic)?, partition)
    }

    /// Returns how much memory usage would grow by storing this offset.
    pub(crate) fn added_bytes(&self, topic: &str, partition: i32, offset: &CommittedOffset) -> usize {
        match self.partitions(topic) {
            None => topic_bytes(topic) + offset.memory_bytes(),
            Some(partitions) => {
                let before = find(partitions, partition).map_or(0, CommittedOffset::memory_bytes);
                offset.memory_bytes().saturating_sub(before)
            }
        }
    }

    /// Sets an offset and charges it to `memory`. Returns true if the partition had none.
    pub(crate) fn put(
        &mut self,
        topic: &Arc<str>,
        partition: i32,
        offset: CommittedOffset,
        memory: &OffsetMemory,
    ) -> bool {
        self.bytes += offset.memory_bytes();
        let at = self.search_topic(topic).unwrap_or_else(|at| {
            self.bytes += topic_bytes(topic);
            insert_with_minimal_capacity(&mut self.topics, at, (Arc::clone(topic), PartitionOffsets::new()));
            at
        });
        let partitions = &mut self.topics[at].1;
        let is_new = match partitions.binary_search_by_key(&partition, |(index, _)| *index) {
            Ok(at) => {
                self.bytes -= partitions[at].1.memory_bytes();
                partitions[at].1 = offset;
                false
            }
            Err(at) => {
                insert_with_minimal_capacity(partitions, at, (partition, offset));
                true
            }
        };
        let bytes = self.bytes;
        self.charge.get_or_insert_with(|| memory.new_charge()).set(bytes);
        is_new
    }

    /// Removes an offset. Returns true if the partition had one.
    pub(crate) fn remove(&mut self, topic: &str, partition: i32) -> bool {
        let Ok(topic_at) = self.search_topic(topic) else {
            return false;
        };
        let partitions = &mut self.topics[topic_at].1;
        let Ok(at) = partitions.binary_search_by_key(&partition, |(index, _)| *index) else {
            return false;
        };
        let (_, removed) = partitions.remove(at);
        self.bytes -= removed.memory_bytes();
        if partitions.is_empty() {
            self.topics.remove(topic_at);
            self.bytes -= topic_bytes(topic);
        }
        if let Some(charge) = &mut self.charge {
            charge.set(self.bytes);
        }
        true
    }

    /// Adjusts the commit and expiry timestamps after a wall-clock jump.
    pub(crate) fn adjust_timestamps(&mut self, adjust: impl Fn(i64) -> i64) {
        for (_, offset) in self.topics.iter_mut().flat_map(|(_, partitions)| partitions) {
            let before = offset.commit_timestamp_ms;
            offset.commit_timestamp_ms = adjust(before);
            let shift_ms = offset.commit_timestamp_ms.saturating_sub(before);
            offset.expire_timestamp_ms = offset.expire_timestamp_ms.map(|expire| expire.saturating_add(shift_ms));
        }
    }

    /// All offsets, ordered by topic.
    pub(crate) fn topics(&self) -> impl Iterator<Item = (&Arc<str>, &PartitionOffsets)> {
        self.topics.iter().map(|(topic, partitions)| (topic, partitions))
    }

    /// All offsets, ordered by topic and partition.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i32, &CommittedOffset)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            partitions
                .iter()
                .map(move |(partition, offset)| (topic, *partition, offset))
        })
    }
}

/// Approximate memory of a topic, excluding its offsets.
pub(crate) fn topic_bytes(topic: &str) -> usize {
    TOPIC_BYTES + topic.len()
}

fn find(partitions: &PartitionOffsets, partition: i32) -> Option<&CommittedOffset> {
    let at = partitions.binary_search_by_key(&partition, |(index, _)| *index).ok()?;
    Some(&partitions[at].1)
}

/// Like `Vec::insert`, but the first allocation holds exactly one element.
fn insert_with_minimal_capacity<T>(list: &mut Vec<T>, index: usize, item: T) {
    if list.is_empty() {
        list.reserve_exact(1);
    }
    list.insert(index, item);
}
