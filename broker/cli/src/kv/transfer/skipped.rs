//! Keys in a table's log that an export leaves out because their latest record is not a row.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;

use model::{KeyPartitioner, SkipReason};
use storage::record_batch::Record;

use super::plural;

#[derive(Default)]
pub(super) struct SkippedKeys {
    /// Keyed by a hash of partition and key, so that a later record of the key replaces or deletes the entry.
    keys: HashMap<u64, SkipReason>,
    /// Counts that were determined elsewhere: by the broker, or while writing the rows.
    pub(super) counted: BTreeMap<SkipReason, u64>,
    /// The total at the last warning.
    warned: u64,
}

impl SkippedKeys {
    /// Adds a record whose key is missing, invalid or in the wrong partition.
    pub(super) fn add(&mut self, partition: i32, record: &Record, reason: SkipReason) {
        let hash = match record.key.as_deref() {
            Some(key) => self.keys.hasher().hash_one((partition, key)),
            None => self.keys.hasher().hash_one((partition, record.offset)),
        };
        match record.value {
            Some(_) => self.keys.insert(hash, reason),
            None => self.keys.remove(&hash),
        };
    }

    pub(super) fn counts(&self) -> BTreeMap<SkipReason, u64> {
        let mut counts = self.counted.clone();
        for reason in self.keys.values() {
            *counts.entry(*reason).or_default() += 1;
        }
        counts.retain(|_, keys| *keys > 0);
        counts
    }

    /// Prints the counts and their fixes. Prints again only after the total has doubled.
    pub(super) fn warn(&mut self, table: &str, partitioner: KeyPartitioner) {
        let total = self.keys.len() as u64 + self.counted.values().sum::<u64>();
        if total < (2 * self.warned).max(1) {
            return;
        }
        self.warned = total;
        for (reason, keys) in self.counts() {
            let (keys, problem, fix) = (plural(keys, "key"), reason.problem(), reason.fix(partitioner));
            crate::confirm::warn(&format!(
                "skipped {keys} of {table} ({problem})\n  {fix}\n  list them with `weir kv skipped {table}`"
            ));
        }
    }
}
