//! Named elements: those of hashes, sets and sorted sets. An entry is a number and the name, a record that number and the value.
//! The number says when the element came, or what its score is; entries are in the order of their bytes.

use bytes::{Buf, Bytes};

use super::{Collection, DAMAGED, Kind};
use crate::layout;
use crate::rows::{Done, Halt, Read, Rows};

/// Bytes of a name: some have to fit into a page.
const LONGEST_NAME: usize = 128 << 10;

/// The number that an entry begins with.
pub(crate) fn number_of(mut entry: &[u8]) -> u64 {
    entry.try_get_u64().unwrap_or_default()
}

/// What stands behind that number.
pub(crate) fn name_of(entry: &[u8]) -> &[u8] {
    entry.get(8..).unwrap_or_default()
}

fn joined(number: u64, bytes: &[u8]) -> Bytes {
    [&number.to_be_bytes(), bytes].concat().into()
}

impl Collection {
    /// The number and the value of an element.
    pub(crate) fn get(&mut self, rows: &mut dyn Rows, name: &[u8]) -> Result<Option<(u64, Bytes)>, Halt> {
        let found = self.lookup(rows, name)?;
        self.count_read(found.as_ref().map_or(&[], |(_, value)| value))?;
        Ok(found)
    }

    fn lookup(&mut self, rows: &mut dyn Rows, name: &[u8]) -> Result<Option<(u64, Bytes)>, Halt> {
        if self.len() == 0 {
            return Ok(None);
        }
        let may_be_trimmed = self.kind == Kind::Sorted && self.has_garbage(rows)?;
        let Some(mut row) = rows.read(&layout::element(&self.pages.id, name), Read::Along)? else {
            return Ok(None);
        };
        let number = row.value.try_get_u64().map_err(|_| DAMAGED)?;
        if may_be_trimmed {
            let entry = joined(number, name);
            if !self.has_any(rows, &entry, &entry)? {
                return Ok(None);
            }
        }
        Ok(Some((number, row.value)))
    }

    /// The rank that an element has, or would have.
    pub(crate) fn rank_of(&self, rows: &mut dyn Rows, number: u64, name: &[u8]) -> Result<u64, Halt> {
        self.rank(rows, |entry| (number_of(entry), name_of(entry)) < (number, name))
    }

    /// Adds an element that is not there.
    pub(crate) fn add(&mut self, rows: &mut dyn Rows, number: u64, name: &[u8], value: &[u8]) -> Done {
        if name.len() > LONGEST_NAME {
            return Err("ERR field or member exceeds 128 KiB".into());
        }
        let rank = self.rank_of(rows, number, name)?;
        self.insert(rows, rank, joined(number, name), joined(number, value))
    }

    /// Gives an element a value, and puts it last if it is new; whether it is.
    pub(crate) fn set(&mut self, rows: &mut dyn Rows, name: &[u8], value: &[u8]) -> Result<bool, Halt> {
        let before = self.lookup(rows, name)?;
        match before {
            Some((number, _)) => self.set_value(rows, &joined(number, name), joined(number, value))?,
            None => {
                let number = self.number();
                self.add(rows, number, name, value)?;
            }
        }
        Ok(before.is_none())
    }

    /// Takes an element out; whether it was there.
    pub(crate) fn unset(&mut self, rows: &mut dyn Rows, name: &[u8]) -> Result<bool, Halt> {
        let Some((number, _)) = self.lookup(rows, name)? else {
            return Ok(false);
        };
        let rank = self.rank_of(rows, number, name)?;
        self.remove(rows, rank).map(|_| true)
    }
}
