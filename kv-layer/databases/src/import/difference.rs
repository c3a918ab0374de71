//! Computes differences between row sets on disk, by putting one set into a spool and deleting the other.

use std::path::Path;

use files::{Result, Row, Rows, Spool};

/// Returns the rows of `new` that are absent from `old` or differ from it.
pub fn changed(new: &mut Rows, old: &mut Rows, folder: &Path) -> Result<Rows> {
    // Use the whole encoded row as the spool key.
    let (mut left, mut whole) = (Spool::new(folder, 0)?, Vec::new());
    new.each(|row| {
        let key = encode_row(row, &mut whole);
        left.put(Row { key, value: &[], ..row }).map(drop)
    })?;
    old.each(|row| left.delete(encode_row(row, &mut whole)))?;
    let mut rows = Spool::new(folder, 0)?;
    left.finish()?.each(|row| match decode_row(row.key) {
        Some((key, value)) => rows.put(Row { key, value, ..row }).map(drop),
        None => Ok(()),
    })?;
    rows.finish()
}

/// Counts the keys of `old` that are absent from `new`.
pub fn count_missing(new: &mut Rows, old: &mut Rows, folder: &Path) -> Result<u64> {
    let mut left = Spool::new(folder, 0)?;
    old.each(|row| left.put(Row { value: &[], ..row }).map(drop))?;
    new.each(|row| left.delete(row.key))?;
    Ok(left.finish()?.count())
}

/// Format: `expiry i64 | key length u64 | key | value`.
fn encode_row<'r>(row: Row<'_>, buffer: &'r mut Vec<u8>) -> &'r [u8] {
    buffer.clear();
    buffer.extend_from_slice(&row.expires.unwrap_or(0).to_le_bytes());
    buffer.extend_from_slice(&(row.key.len() as u64).to_le_bytes());
    buffer.extend_from_slice(row.key);
    buffer.extend_from_slice(row.value);
    buffer
}

fn decode_row(encoded: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, both) = encoded.get(size_of::<i64>()..)?.split_first_chunk()?;
    both.split_at_checked(u64::from_le_bytes(*length) as usize)
}
