//! Finding rows that have the same value in an index.

use model::encode;

use super::{KEYS_PER_STEP, live_key};
use crate::store::{HASH_LEN, IndexKind, KeyHash};
use crate::table::Table;

/// Two rows with the same value in an index.
pub(crate) struct Duplicate {
    pub(crate) value: Vec<u8>,
    /// The key hash and offset of each row.
    pub(crate) rows: [(KeyHash, i64); 2],
}

/// A row and one of its values in an index.
pub(crate) struct ValueEntry {
    pub(crate) value: Vec<u8>,
    pub(crate) offset: i64,
}

impl Table {
    /// Reads the next live entries from `from` atomically, at most two per value. Also returns where to continue.
    pub(crate) fn next_entries(&self, kind: &IndexKind, from: &[u8]) -> (Vec<ValueEntry>, Option<Vec<u8>>) {
        let now_ms = self.now_ms();
        let is_expired = |hash, offset| {
            self.expiries
                .get(hash, offset)
                .is_some_and(|expiry_ms| expiry_ms <= now_ms)
        };
        let (mut found, mut next) = (Vec::<ValueEntry>::new(), None);
        let list = self.indexes.list.read();
        let Some(index) = list.iter().find(|index| index.definition.kind == *kind) else {
            return (found, next);
        };
        index.blocks.scan(from, &[u8::MAX], |entry, offset| {
            if live_key(&self.keydir, entry, offset).is_none_or(|hash| is_expired(hash, offset)) {
                return true;
            }
            let value = entry[..entry.len() - HASH_LEN].to_vec();
            if found.last().is_some_and(|last| last.value == value) {
                next = Some(encode::beginning_with(value.clone()).end);
            } else if found.len() >= KEYS_PER_STEP {
                next = Some(value);
                return false;
            }
            found.push(ValueEntry { value, offset });
            next.is_none()
        });
        (found, next)
    }

    /// The key hash and offset of all entries with exactly this value, including stale ones.
    pub(crate) fn entries_of(&self, kind: &IndexKind, value: &[u8]) -> Vec<(KeyHash, i64)> {
        let (mut found, range) = (Vec::new(), encode::beginning_with(value.to_vec()));
        let list = self.indexes.list.read();
        if let Some(index) = list.iter().find(|index| index.definition.kind == *kind) {
            index.blocks.scan(&range.start, &range.end, |entry, offset| {
                let hash = entry.strip_prefix(value).and_then(|hash| hash.try_into().ok());
                found.extend(hash.map(|hash| (KeyHash::from_bytes(hash), offset)));
                true
            });
        }
        found
    }

    /// Returns the next duplicate value from `from` on, or where to continue. Both are `None` at the end.
    pub(crate) fn next_duplicate(&self, kind: &IndexKind, from: &[u8]) -> (Option<Duplicate>, Option<Vec<u8>>) {
        let now_ms = self.now_ms();
        let is_expired = |hash, offset| {
            self.expiries
                .get(hash, offset)
                .is_some_and(|expiry_ms| expiry_ms <= now_ms)
        };
        let (mut value, mut row, mut checked) = (Vec::new(), None, 0);
        let (mut found, mut next) = (None, None);
        let list = self.indexes.list.read();
        let Some(index) = list.iter().find(|index| index.definition.kind == *kind) else {
            return (None, None);
        };
        index.blocks.scan(from, &[u8::MAX], |entry, offset| {
            let current = &entry[..entry.len() - HASH_LEN];
            if current != value {
                if checked >= KEYS_PER_STEP {
                    next = Some(current.to_vec());
                    return false;
                }
                (value, row) = (current.to_vec(), None);
            }
            checked += 1;
            let live = live_key(&self.keydir, entry, offset).filter(|hash| !is_expired(*hash, offset));
            let Some(hash) = live else { return true };
            let Some(first) = row.replace((hash, offset)) else {
                return true;
            };
            found = Some([first, (hash, offset)]);
            false
        });
        (found.map(|rows| Duplicate { value, rows }), next)
    }
}
