//! What some rows have that others lack, found on the disk: a spool keeps what is put and not deleted afterwards.

use std::path::Path;

use files::{Result, Row, Rows, Spool};

/// The new rows that are not among the old ones, or not as they are now.
pub fn changed(new: &mut Rows, old: &mut Rows, folder: &Path) -> Result<Rows> {
    // Each row is a key here, as a whole.
    let (mut left, mut whole) = (Spool::new(folder, 0)?, Vec::new());
    new.each(|row| {
        let key = as_key(row, &mut whole);
        left.put(Row { key, value: &[], ..row }).map(drop)
    })?;
    old.each(|row| left.delete(as_key(row, &mut whole)))?;
    let mut rows = Spool::new(folder, 0)?;
    left.finish()?.each(|row| match of_key(row.key) {
        Some((key, value)) => rows.put(Row { key, value, ..row }).map(drop),
        None => Ok(()),
    })?;
    rows.finish()
}

/// How many keys of the old rows the new ones lack.
pub fn count_missing(new: &mut Rows, old: &mut Rows, folder: &Path) -> Result<u64> {
    let mut left = Spool::new(folder, 0)?;
    old.each(|row| left.put(Row { value: &[], ..row }).map(drop))?;
    new.each(|row| left.delete(row.key))?;
    Ok(left.finish()?.count())
}

/// `end i64 | key's length u64 | key | value`
fn as_key<'r>(row: Row<'_>, room: &'r mut Vec<u8>) -> &'r [u8] {
    room.clear();
    room.extend_from_slice(&row.expires.unwrap_or(0).to_le_bytes());
    room.extend_from_slice(&(row.key.len() as u64).to_le_bytes());
    room.extend_from_slice(row.key);
    room.extend_from_slice(row.value);
    room
}

fn of_key(whole: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, both) = whole.get(size_of::<i64>()..)?.split_first_chunk()?;
    both.split_at_checked(u64::from_le_bytes(*length) as usize)
}
