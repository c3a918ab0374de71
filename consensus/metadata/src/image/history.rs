//! Facts about past metadata that nodes need but the [`Image`] no longer shows. Snapshots include them.
//!
//! Invariant: its size is bounded by the number of existing topics and by the limits below, whatever the cluster's age.

use bytes::{Buf, BufMut, TryGetError};
use uuid::Uuid;

use super::shared_map::SharedMap;
use super::{Image, ResourceType};
use crate::record::Record;

/// How many deleted topics are remembered. A node that has missed an older deletion keeps the topic's directories as strays.
pub const MAX_DELETED_TOPICS: u64 = 100_000;
/// Bits of the Bloom filter that one name sets, all in one word.
const BLOOM_BITS_PER_NAME: u32 = 6;
const COMPACTION_LAG: &str = "min.compaction.lag.ms";

/// Facts derived from all records up to some offset. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// How many topics were ever deleted.
    deletions: u64,
    /// The most recently deleted topics, numbered from 0 in the order of their deletion.
    deleted: SharedMap<u64, Uuid>,
    /// A Bloom filter of the names of all deleted topics: 65,536 words, of which the nonzero ones are stored.
    deleted_names: SharedMap<u16, u64>,
    /// See [`History::compactable_until_ms`].
    compactable_until: SharedMap<Uuid, i64>,
}

impl History {
    /// Applies the next record. `image` is the image before that record.
    pub fn apply(&mut self, image: &Image, record: &Record, timestamp_ms: i64) {
        match record {
            Record::RemoveTopic(removed) => {
                if let Some(topic) = image.topic_by_id(removed.topic_id) {
                    self.record_topic_deletion(topic.id, &topic.name);
                }
            }
            Record::Config(set) if set.resource_type == ResourceType::Topic.code() && set.name == COMPACTION_LAG => {
                if let Some(topic) = image.topic(&set.resource_name) {
                    let before = image.overrides(ResourceType::Topic, &topic.name).get(COMPACTION_LAG);
                    let lag_ms = before.and_then(|value| value.trim().parse().ok()).unwrap_or(0);
                    let until = self.compactable_until.or_insert_with(topic.id, || 0);
                    *until = timestamp_ms.saturating_sub(lag_ms).max(*until);
                }
            }
            _ => {}
        }
    }

    /// How many topics were ever deleted.
    pub fn deletions(&self) -> u64 {
        self.deletions
    }

    /// The topics that were deleted after the first `deletions`, but only the last [`MAX_DELETED_TOPICS`].
    pub fn deleted_after(&self, deletions: u64) -> impl Iterator<Item = Uuid> {
        let first = deletions.max(self.deletions.saturating_sub(MAX_DELETED_TOPICS));
        (first..self.deletions).filter_map(|number| self.deleted.get(&number).copied())
    }

    /// Whether a topic of this name was deleted. There are false positives, about one in 10,000 after 100,000 different names,
    /// and no false negatives.
    pub fn was_name_deleted(&self, name: &str) -> bool {
        let (word, bits) = bloom_filter_bits(name);
        self.deleted_names.get(&word).is_some_and(|set| set & bits == bits)
    }

    /// The highest record timestamp that compaction may have reached under the topic's earlier values of
    /// `min.compaction.lag.ms`.
    pub fn compactable_until_ms(&self, topic: Uuid) -> i64 {
        self.compactable_until.get(&topic).copied().unwrap_or(0)
    }

    fn record_topic_deletion(&mut self, id: Uuid, name: &str) {
        self.deleted.insert(self.deletions, id);
        if let Some(oldest) = self.deletions.checked_sub(MAX_DELETED_TOPICS) {
            self.deleted.remove(&oldest);
        }
        self.deletions += 1;
        let (word, bits) = bloom_filter_bits(name);
        *self.deleted_names.or_insert_with(word, || 0) |= bits;
        self.compactable_until.remove(&id);
    }

    /// The layout is in [`crate::snapshot`].
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.put_u64(self.deletions);
        for (_, id) in self.deleted.iter() {
            out.put_u128(id.as_u128());
        }
        out.put_u32(self.deleted_names.len() as u32);
        for (word, bits) in self.deleted_names.iter() {
            out.put_u16(*word);
            out.put_u64(*bits);
        }
        out.put_u32(self.compactable_until.len() as u32);
        for (id, until_ms) in self.compactable_until.iter() {
            out.put_u128(id.as_u128());
            out.put_i64(*until_ms);
        }
    }

    pub(crate) fn read(input: &mut &[u8]) -> Result<Self, TryGetError> {
        let mut history = History {
            deletions: input.try_get_u64()?,
            ..History::default()
        };
        for number in history.deletions.saturating_sub(MAX_DELETED_TOPICS)..history.deletions {
            history.deleted.insert(number, Uuid::from_u128(input.try_get_u128()?));
        }
        for _ in 0..input.try_get_u32()? {
            history.deleted_names.insert(input.try_get_u16()?, input.try_get_u64()?);
        }
        for _ in 0..input.try_get_u32()? {
            let id = Uuid::from_u128(input.try_get_u128()?);
            history.compactable_until.insert(id, input.try_get_i64()?);
        }
        Ok(history)
    }
}

/// The index of a name's word in the Bloom filter, and the bits that the name sets in it. The hash is part of the
/// snapshot format: FNV-1a, then SplitMix64's finalizer.
fn bloom_filter_bits(name: &str) -> (u16, u64) {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let mut hash = name.bytes().fold(0xcbf2_9ce4_8422_2325, step);
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^= hash >> 31;
    let bits = (0..BLOOM_BITS_PER_NAME).fold(0, |bits, index| bits | (1 << ((hash >> (6 * index)) & 63)));
    ((hash >> 48) as u16, bits)
}
