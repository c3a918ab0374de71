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
        let (mut found, mut next) = (Vec::<ValueEntry>::new(), None);
        self.scan_index(kind, from, &[u8::MAX], |entry, offset| {
            if self.unexpired_key(entry, offset, now_ms).is_none() {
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
        self.scan_index(kind, &range.start, &range.end, |entry, offset| {
            let hash = entry.strip_prefix(value).and_then(|hash| hash.try_into().ok());
            found.extend(hash.map(|hash| (KeyHash::from_bytes(hash), offset)));
            true
        });
        found
    }

    /// Returns the next duplicate value from `from` on, or where to continue. Both are `None` at the end.
    pub(crate) fn next_duplicate(&self, kind: &IndexKind, from: &[u8]) -> (Option<Duplicate>, Option<Vec<u8>>) {
        let now_ms = self.now_ms();
        let (mut value, mut row, mut checked) = (Vec::new(), None, 0);
        let (mut found, mut next) = (None, None);
        self.scan_index(kind, from, &[u8::MAX], |entry, offset| {
            let current = &entry[..entry.len() - HASH_LEN];
            if current != value {
                if checked >= KEYS_PER_STEP {
                    next = Some(current.to_vec());
                    return false;
                }
                (value, row) = (current.to_vec(), None);
            }
            checked += 1;
            let live = self.unexpired_key(entry, offset, now_ms);
            let Some(hash) = live else { return true };
            let Some(first) = row.replace((hash, offset)) else {
                return true;
            };
            found = Some([first, (hash, offset)]);
            false
        });
        (found.map(|rows| Duplicate { value, rows }), next)
    }

    /// Visits the entries of an index, if it exists, in `from..end` until `visit` returns `false`.
    fn scan_index(&self, kind: &IndexKind, from: &[u8], end: &[u8], visit: impl FnMut(&[u8], i64) -> bool) {
        let list = self.indexes.list.read();
        if let Some(index) = list.iter().find(|index| index.definition.kind == *kind) {
            index.blocks.scan(from, end, visit);
        }
    }

    /// The key of an entry, unless the entry is stale or its row has expired.
    fn unexpired_key(&self, entry: &[u8], offset: i64, now_ms: i64) -> Option<KeyHash> {
        let hash = live_key(&self.keydir, entry, offset)?;
        let expiry_ms = self.expiries.get(hash, offset);
        expiry_ms.is_none_or(|expiry_ms| expiry_ms > now_ms).then_some(hash)
    }
}
