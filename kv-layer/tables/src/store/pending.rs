//! The window of pending records: those that are appended to the log but not yet applied to the table.
//!
//! Invariant: a record enters before it is written and leaves after it is applied. A reader that checks here first, and the keydir
//! second, therefore misses nothing.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use bytes::Bytes;

use super::KeyHash;

/// The approximate memory of a pending record, excluding its key and value.
const RECORD_OVERHEAD_BYTES: usize = 128;

/// The newest version of a row, which may be uncommitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PendingRecord {
    pub(crate) offset: i64,
    pub(crate) key: Bytes,
    /// The value; `None` in a tombstone.
    pub(crate) value: Option<Bytes>,
    /// The expiry time in Unix milliseconds.
    pub(crate) expiry_ms: Option<i64>,
}

/// The pending records of one table.
#[derive(Debug, Default)]
pub(crate) struct PendingRecords {
    newest: HashMap<KeyHash, PendingRecord>,
    /// The offset, key hash and size of all records, in log order.
    order: VecDeque<(i64, KeyHash, usize)>,
    bytes: usize,
    /// All records below this offset are applied.
    applied: i64,
}

/// The entry that a new pending record replaced, to restore it if the append fails.
#[derive(Debug)]
pub(crate) struct ReplacedEntry {
    hash: KeyHash,
    pending: Option<PendingRecord>,
}

impl PendingRecords {
    /// Adds a record that is about to be appended.
    pub(crate) fn insert(&mut self, hash: KeyHash, pending: PendingRecord) -> ReplacedEntry {
        let bytes = RECORD_OVERHEAD_BYTES + pending.key.len() + pending.value.as_ref().map_or(0, Bytes::len);
        self.order.push_back((pending.offset, hash, bytes));
        self.bytes += bytes;
        ReplacedEntry {
            hash,
            pending: self.newest.insert(hash, pending),
        }
    }

    /// Undoes the last insertion after a failed append.
    pub(crate) fn roll_back(&mut self, before: ReplacedEntry) {
        if let Some((_, hash, bytes)) = self.order.pop_back() {
            assert!(hash == before.hash, "pending records were rolled back out of order");
            self.bytes -= bytes;
        }
        // The replaced record may have been applied meanwhile.
        match before.pending.filter(|pending| pending.offset >= self.applied) {
            Some(pending) => self.newest.insert(before.hash, pending),
            None => self.newest.remove(&before.hash),
        };
    }

    /// Removes the records below `applied`.
    pub(crate) fn remove_applied(&mut self, applied: i64) {
        self.applied = applied;
        while let Some(&(offset, hash, bytes)) = self.order.front()
            && offset < applied
        {
            self.order.pop_front();
            self.bytes -= bytes;
            if let Entry::Occupied(newest) = self.newest.entry(hash)
                && newest.get().offset == offset
            {
                newest.remove();
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = PendingRecords {
            applied: self.applied,
            ..PendingRecords::default()
        };
    }

    /// The newest pending version of a row.
    pub(crate) fn newest(&self, hash: KeyHash) -> Option<&PendingRecord> {
        self.newest.get(&hash)
    }

    /// Returns the applied offset, and the newest pending version of each row that was written at or after `from`.
    pub(crate) fn records_since(&self, from: i64) -> (i64, Vec<PendingRecord>) {
        let first = self.order.partition_point(|(offset, ..)| *offset < from);
        let newest = self.order.range(first..).filter_map(|(offset, hash, _)| {
            let newest = self.newest.get(hash)?;
            (newest.offset == *offset).then(|| newest.clone())
        });
        (self.applied, newest.collect())
    }

    /// The approximate memory usage.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of keys that have a pending record.
    pub(crate) fn key_count(&self) -> usize {
        self.newest.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::keydir::{Keydir, SECRET_LEN};

    fn record(offset: i64) -> PendingRecord {
        PendingRecord {
            offset,
            key: Bytes::from_static(b"a"),
            value: Some(vec![b'v'; offset as usize].into()),
            expiry_ms: None,
        }
    }

    #[test]
    fn newest_record_stays_pending_until_applied() {
        let key = Keydir::new([1; SECRET_LEN]).hash(b"a");
        let mut pending = PendingRecords::default();
        pending.insert(key, record(4));
        pending.insert(key, record(5));
        assert_eq!(pending.records_since(0), (0, vec![record(5)]));
        pending.remove_applied(5);
        assert_eq!(pending.newest(key), Some(&record(5)));
        assert_eq!(pending.records_since(5), (5, vec![record(5)]));
        assert_eq!(pending.records_since(6), (5, Vec::new()));
        pending.remove_applied(6);
        assert_eq!((pending.newest(key), pending.bytes()), (None, 0));
    }

    #[test]
    fn clear_drops_records_but_keeps_applied_offset() {
        let key = Keydir::new([1; SECRET_LEN]).hash(b"a");
        let mut pending = PendingRecords::default();
        pending.remove_applied(4);
        pending.insert(key, record(4));
        pending.clear();
        assert_eq!((pending.newest(key), pending.bytes()), (None, 0));
        assert_eq!(pending.records_since(0), (4, Vec::new()));
    }

    #[test]
    fn rollback_restores_previous_version() {
        let key = Keydir::new([1; SECRET_LEN]).hash(b"a");
        let mut pending = PendingRecords::default();
        pending.insert(key, record(4));
        let (first, second) = (pending.insert(key, record(5)), pending.insert(key, record(6)));
        pending.roll_back(second);
        assert_eq!(pending.newest(key), Some(&record(5)));
        pending.roll_back(first);
        assert_eq!(pending.newest(key), Some(&record(4)));
        // The previous version is applied while the next append is in flight.
        let in_flight = pending.insert(key, record(5));
        pending.remove_applied(5);
        pending.roll_back(in_flight);
        assert_eq!((pending.newest(key), pending.bytes()), (None, 0));
    }
}
