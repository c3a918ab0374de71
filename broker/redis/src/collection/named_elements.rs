//! The elements of hashes, sets and sorted sets. A tree entry is an 8-byte number plus the name; the element's record
//! is that number plus the value. The number is the insertion sequence number or the encoded score. Entries are sorted
//! bytewise.

use bytes::{Buf, Bytes};

use super::{CORRUPT, Collection, Kind};
use crate::layout;
use crate::rows::{Done, Halt, Read, Rows};

/// Limited so that several names fit in one page.
const MAX_NAME_BYTES: usize = 128 << 10;

/// The 8-byte prefix of an entry: its sequence number or encoded score.
pub(crate) fn sequence_or_score(mut entry: &[u8]) -> u64 {
    entry.try_get_u64().unwrap_or_default()
}

/// The bytes after the 8-byte prefix: an entry's name or a record's value.
pub(crate) fn name_of(entry: &[u8]) -> &[u8] {
    entry.get(8..).unwrap_or_default()
}

fn with_u64_prefix(number: u64, bytes: &[u8]) -> Bytes {
    [&number.to_be_bytes(), bytes].concat().into()
}

impl Collection {
    /// Returns an element's sequence number (or encoded score) and its value.
    pub(crate) fn get(&mut self, rows: &mut dyn Rows, name: &[u8]) -> Result<Option<(u64, Bytes)>, Halt> {
        let found = self.lookup(rows, name)?;
        self.charge_read(found.as_ref().map_or(&[], |(_, value)| value))?;
        Ok(found)
    }

    fn lookup(&mut self, rows: &mut dyn Rows, name: &[u8]) -> Result<Option<(u64, Bytes)>, Halt> {
        if self.len() == 0 {
            return Ok(None);
        }
        let may_be_trimmed = self.kind == Kind::Sorted && self.has_garbage(rows)?;
        let Some(mut row) = rows.read(&layout::element_key(&self.pages.id, name), Read::Dependent)? else {
            return Ok(None);
        };
        let number = row.value.try_get_u64().map_err(|_| CORRUPT)?;
        if may_be_trimmed {
            let entry = with_u64_prefix(number, name);
            if !self.has_entry_in(rows, &entry, &entry)? {
                return Ok(None);
            }
        }
        Ok(Some((number, row.value)))
    }

    /// The rank that an element has, or would have.
    pub(crate) fn rank_of(&self, rows: &mut dyn Rows, number: u64, name: &[u8]) -> Result<u64, Halt> {
        self.rank(rows, |entry| {
            (sequence_or_score(entry), name_of(entry)) < (number, name)
        })
    }

    /// Inserts an element, which must not exist yet.
    pub(crate) fn add(&mut self, rows: &mut dyn Rows, number: u64, name: &[u8], value: &[u8]) -> Done {
        if name.len() > MAX_NAME_BYTES {
            return Err("ERR field or member exceeds 128 KiB".into());
        }
        let rank = self.rank_of(rows, number, name)?;
        self.insert(
            rows,
            rank,
            with_u64_prefix(number, name),
            with_u64_prefix(number, value),
        )
    }

    /// Sets an element's value, appending the element if it is new. Returns whether it is new.
    pub(crate) fn set(&mut self, rows: &mut dyn Rows, name: &[u8], value: &[u8]) -> Result<bool, Halt> {
        let before = self.lookup(rows, name)?;
        match before {
            Some((number, _)) => {
                self.set_value(rows, &with_u64_prefix(number, name), with_u64_prefix(number, value))?
            }
            None => {
                let number = self.allocate_sequence_number();
                self.add(rows, number, name, value)?;
            }
        }
        Ok(before.is_none())
    }

    /// Removes an element. Returns whether it existed.
    pub(crate) fn remove_named(&mut self, rows: &mut dyn Rows, name: &[u8]) -> Result<bool, Halt> {
        let Some((number, _)) = self.lookup(rows, name)? else {
            return Ok(false);
        };
        let rank = self.rank_of(rows, number, name)?;
        self.remove(rows, rank).map(|_| true)
    }
}
