//! The window of pending records: those that are appended to the log but not yet applied to the table.
//!
//! Invariant: a record enters before it is written and leaves after it is applied. A reader that checks here first, and the keydir
//! second, therefore misses nothing.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use bytes::Bytes;

use super::KeyHash;

/// Memory that a record takes here beside its value, about.
const OVERHEAD: usize = 128;

/// The newest version of a row, which may be uncommitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PendingRecord {
    /// The record's offset.
    pub(crate) offset: i64,
    /// The row's key.
    pub(crate) key: Bytes,
    /// The value; `None` in a tombstone.
    pub(crate) value: Option<Bytes>,
    /// When the row ends, in milliseconds since 1970.
    pub(crate) ends_ms: Option<i64>,
}

/// The pending records of one table.
#[derive(Debug, Default)]
pub(crate) struct PendingRecords {
    newest: HashMap<KeyHash, PendingRecord>,
    /// All records in the order of the log, each with its bytes.
    order: VecDeque<(i64, KeyHash, usize)>,
    bytes: usize,
    /// All below is in the table.
    applied: i64,
}

/// The entry that a new pending record replaced, to restore it if the append fails.
#[derive(Debug)]
pub(crate) struct Replaced {
    hash: KeyHash,
    pending: Option<PendingRecord>,
}

impl PendingRecords {
    /// A record is about to be written.
    pub(crate) fn enter(&mut self, hash: KeyHash, pending: PendingRecord) -> Replaced {
        let bytes = OVERHEAD + pending.key.len() + pending.value.as_ref().map_or(0, Bytes::len);
        self.order.push_back((pending.offset, hash, bytes));
        self.bytes += bytes;
        Replaced {
            hash,
            pending: self.newest.insert(hash, pending),
        }
    }

    /// The last record that entered was not written after all.
    pub(crate) fn take_back(&mut self, before: Replaced) {
        if let Some((_, hash, bytes)) = self.order.pop_back() {
            assert!(hash == before.hash, "records are taken back from the last one on");
            self.bytes -= bytes;
        }
        // What stood before may have come into the table meanwhile.
        match before.pending.filter(|pending| pending.offset >= self.applied) {
            Some(pending) => self.newest.insert(before.hash, pending),
            None => self.newest.remove(&before.hash),
        };
    }

    /// All below `applied` is in the table.
    pub(crate) fn leave(&mut self, applied: i64) {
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

    /// Nothing is known any more of what is appended.
    pub(crate) fn forget(&mut self) {
        *self = PendingRecords {
            applied: self.applied,
            ..PendingRecords::default()
        };
    }

    /// The newest form of a row, if it is here.
    pub(crate) fn newest(&self, hash: KeyHash) -> Option<&PendingRecord> {
        self.newest.get(&hash)
    }

    /// The newest form of each row that was written at this offset or behind it; and the end of what is in the table, where others
    /// stand.
    pub(crate) fn since(&self, from: i64) -> (i64, Vec<PendingRecord>) {
        let first = self.order.partition_point(|(offset, ..)| *offset < from);
        let newest = self.order.range(first..).filter_map(|(offset, hash, _)| {
            let newest = self.newest.get(hash)?;
            (newest.offset == *offset).then(|| newest.clone())
        });
        (self.applied, newest.collect())
    }

    /// Memory that it takes, about.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of keys that have a pending record.
    pub(crate) fn keys(&self) -> usize {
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
            ends_ms: None,
        }
    }

    #[test]
    fn the_newest_is_seen_until_it_is_in_the_table() {
        let key = Keydir::new([1; SECRET_LEN]).hash(b"a");
        let mut pending = PendingRecords::default();
        pending.enter(key, record(4));
        pending.enter(key, record(5));
        assert_eq!(pending.since(0), (0, vec![record(5)]));
        pending.leave(5);
        assert_eq!(pending.newest(key), Some(&record(5)));
        assert_eq!(pending.since(5), (5, vec![record(5)]));
        assert_eq!(pending.since(6), (5, Vec::new()));
        pending.leave(6);
        assert_eq!((pending.newest(key), pending.bytes()), (None, 0));
    }

    #[test]
    fn what_another_leader_may_have_overruled_is_forgotten() {
        let key = Keydir::new([1; SECRET_LEN]).hash(b"a");
        let mut pending = PendingRecords::default();
        pending.leave(4);
        pending.enter(key, record(4));
        pending.forget();
        assert_eq!((pending.newest(key), pending.bytes()), (None, 0));
        assert_eq!(pending.since(0), (4, Vec::new()));
    }

    #[test]
    fn what_was_not_written_gives_way_to_what_stood_before() {
        let key = Keydir::new([1; SECRET_LEN]).hash(b"a");
        let mut pending = PendingRecords::default();
        pending.enter(key, record(4));
        let (first, second) = (pending.enter(key, record(5)), pending.enter(key, record(6)));
        pending.take_back(second);
        assert_eq!(pending.newest(key), Some(&record(5)));
        pending.take_back(first);
        assert_eq!(pending.newest(key), Some(&record(4)));
        // It comes into the table while another one is under way.
        let under_way = pending.enter(key, record(5));
        pending.leave(5);
        pending.take_back(under_way);
        assert_eq!((pending.newest(key), pending.bytes()), (None, 0));
    }
}
