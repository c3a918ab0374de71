//! The keys that open Kafka transactions hold.
//!
//! A record is *undecided* while its transaction is open and no later record of its key is visible: only then does the transaction's
//! outcome decide the key's row. A transaction holds exactly the keys of its undecided records.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;

use super::KeyHash;

/// Records of one producer's transaction.
#[derive(Debug)]
pub(crate) struct TransactionRecords {
    pub(crate) producer_id: i64,
    /// From the first batch to the end of the last.
    pub(crate) offsets: Range<i64>,
    /// The offset of each key's last record.
    pub(crate) keys: HashMap<KeyHash, i64>,
}

/// The open transactions of one partition.
#[derive(Debug, Default)]
pub(crate) struct OpenTransactions {
    /// By producer id: the transactions that are open at the applied offset.
    applied: BTreeMap<i64, TransactionRecords>,
    /// The transactional batches that this leader has appended and not applied yet, in log order.
    appended: VecDeque<TransactionRecords>,
    /// The keys that table writes wait for, once per write.
    awaited: Vec<KeyHash>,
}

impl OpenTransactions {
    pub(crate) fn is_empty(&self) -> bool {
        self.applied.is_empty() && self.appended.is_empty() && self.awaited.is_empty()
    }

    /// Adds a batch that was just appended.
    pub(crate) fn add_appended(&mut self, batch: TransactionRecords) {
        self.appended.push_back(batch);
    }

    /// Forgets the appended batches below `end`. Those that are still undecided were [deferred](Self::defer).
    pub(crate) fn remove_appended_below(&mut self, end: i64) {
        while self.appended.pop_front_if(|batch| batch.offsets.end <= end).is_some() {}
    }

    /// The base offsets of the appended batches.
    pub(crate) fn appended_offsets(&self) -> Vec<i64> {
        self.appended.iter().map(|batch| batch.offsets.start).collect()
    }

    /// Adds a committed batch whose transaction has no marker yet.
    pub(crate) fn defer(&mut self, batch: TransactionRecords) {
        match self.applied.get_mut(&batch.producer_id) {
            Some(open) => {
                open.offsets.end = batch.offsets.end;
                open.keys.extend(batch.keys);
            }
            None => _ = self.applied.insert(batch.producer_id, batch),
        }
    }

    pub(crate) fn clear_deferred(&mut self) {
        self.applied.clear();
    }

    /// Whether this producer has deferred batches.
    pub(crate) fn has_deferred(&self, producer_id: i64) -> bool {
        self.applied.contains_key(&producer_id)
    }

    /// The producers whose deferred batches all end by this offset.
    pub(crate) fn deferred_below(&self, end: i64) -> Vec<i64> {
        let below = self.applied.values().filter(|open| open.offsets.end <= end);
        below.map(|open| open.producer_id).collect()
    }

    /// The offset of the first deferred batch.
    pub(crate) fn first_deferred(&self) -> Option<i64> {
        self.applied.values().map(|open| open.offsets.start).min()
    }

    /// The offsets of a producer's undecided deferred records, in ascending order.
    pub(crate) fn undecided_offsets(&self, producer_id: i64) -> Vec<i64> {
        let open = self.applied.get(&producer_id).into_iter();
        let mut offsets: Vec<_> = open.flat_map(|open| open.keys.values().copied()).collect();
        offsets.sort_unstable();
        offsets
    }

    /// Whether this deferred record is undecided.
    pub(crate) fn is_undecided(&self, key: KeyHash, offset: i64) -> bool {
        self.applied.values().any(|open| open.keys.get(&key) == Some(&offset))
    }

    /// Notes that a record has become visible, so that the earlier records of its key never will.
    pub(crate) fn supersede(&mut self, key: KeyHash, offset: i64) {
        for open in self.applied.values_mut() {
            if open.keys.get(&key).is_some_and(|held| *held <= offset) {
                open.keys.remove(&key);
            }
        }
    }

    /// Releases the keys of a transaction that has ended.
    pub(crate) fn end(&mut self, producer_id: i64) {
        self.applied.remove(&producer_id);
    }

    /// The producer id and offset of each record that holds this key.
    pub(crate) fn holders(&self, key: KeyHash) -> impl Iterator<Item = (i64, i64)> {
        let all = self.applied.values().chain(&self.appended);
        all.filter_map(move |open| Some((open.producer_id, *open.keys.get(&key)?)))
    }

    /// The number of undecided deferred records.
    pub(crate) fn key_count(&self) -> usize {
        self.applied.values().map(|open| open.keys.len()).sum()
    }

    pub(crate) fn add_waiter(&mut self, key: KeyHash) {
        self.awaited.push(key);
    }

    pub(crate) fn remove_waiter(&mut self, key: KeyHash) {
        if let Some(position) = self.awaited.iter().position(|awaited| *awaited == key) {
            self.awaited.swap_remove(position);
        }
    }

    /// Whether a table write waits for this key.
    pub(crate) fn is_awaited(&self, key: KeyHash) -> bool {
        self.awaited.contains(&key)
    }
}
