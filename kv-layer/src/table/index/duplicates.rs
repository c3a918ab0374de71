//! Finding rows that have the same value in an index.

use model::encode;

use super::{KEYS_AT_ONCE, is_live};
use crate::store::{HASH_LEN, IndexKind, KeyHash};
use crate::table::Table;

/// Two rows that have the same in an index.
pub(crate) struct SharedEntry {
    pub(crate) value: Vec<u8>,
    /// Each with the offset of its record.
    pub(crate) rows: [(KeyHash, i64); 2],
}

/// A row and one of its values in an index.
pub(crate) struct ValueEntry {
    pub(crate) value: Vec<u8>,
    pub(crate) offset: i64,
}

impl Table {
    /// The next rows from the value `from` on, in one moment and two of a value at most, and where to go on unless that is all.
    pub(crate) fn next_valued(&self, over: &IndexKind, from: &[u8]) -> (Vec<ValueEntry>, Option<Vec<u8>>) {
        let now_ms = self.now_ms();
        let has_ended = |hash, offset| self.ends.of(hash, offset).is_some_and(|ends_ms| ends_ms <= now_ms);
        let (mut found, mut next) = (Vec::<ValueEntry>::new(), None);
        let list = self.indexes.list.read();
        let Some(index) = list.iter().find(|index| index.definition.over == *over) else {
            return (found, next);
        };
        index.blocks.each(from, &[u8::MAX], |entry, offset| {
            if is_live(&self.keydir, entry, offset).is_none_or(|hash| has_ended(hash, offset)) {
                return true;
            }
            let value = entry[..entry.len() - HASH_LEN].to_vec();
            if found.last().is_some_and(|last| last.value == value) {
                next = Some(encode::beginning_with(value.clone()).end);
            } else if found.len() >= KEYS_AT_ONCE {
                next = Some(value);
                return false;
            }
            found.push(ValueEntry { value, offset });
            next.is_none()
        });
        (found, next)
    }

    /// The entries with exactly this value, each with the offset of its record. Whether they still count is for the caller to see.
    pub(crate) fn entries_of(&self, over: &IndexKind, value: &[u8]) -> Vec<(KeyHash, i64)> {
        let (mut found, range) = (Vec::new(), encode::beginning_with(value.to_vec()));
        let list = self.indexes.list.read();
        if let Some(index) = list.iter().find(|index| index.definition.over == *over) {
            index.blocks.each(&range.start, &range.end, |entry, offset| {
                let hash = entry.strip_prefix(value).and_then(|hash| hash.try_into().ok());
                found.extend(hash.map(|hash| (KeyHash::from_bytes(hash), offset)));
                true
            });
        }
        found
    }

    /// The first value from `from` on that two rows have in one moment, or where to go on; both nothing at the end.
    pub(crate) fn next_shared(&self, over: &IndexKind, from: &[u8]) -> (Option<SharedEntry>, Option<Vec<u8>>) {
        let now_ms = self.now_ms();
        let has_ended = |hash, offset| self.ends.of(hash, offset).is_some_and(|ends_ms| ends_ms <= now_ms);
        let (mut value, mut row, mut looked_at) = (Vec::new(), None, 0);
        let (mut found, mut next) = (None, None);
        let list = self.indexes.list.read();
        let Some(index) = list.iter().find(|index| index.definition.over == *over) else {
            return (None, None);
        };
        index.blocks.each(from, &[u8::MAX], |entry, offset| {
            let here = &entry[..entry.len() - HASH_LEN];
            if here != value {
                if looked_at >= KEYS_AT_ONCE {
                    next = Some(here.to_vec());
                    return false;
                }
                (value, row) = (here.to_vec(), None);
            }
            looked_at += 1;
            let live = is_live(&self.keydir, entry, offset).filter(|hash| !has_ended(*hash, offset));
            let Some(hash) = live else { return true };
            let Some(first) = row.replace((hash, offset)) else {
                return true;
            };
            found = Some([first, (hash, offset)]);
            false
        });
        (found.map(|rows| SharedEntry { value, rows }), next)
    }
}
