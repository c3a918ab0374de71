//! Rows as they stand in the log, read by the places that the keydir has for them.

use std::cell::RefCell;

use bytes::Bytes;
use storage::disk::{DiskFile, read_exact_at};
use storage::record_batch::LoneRecord;

use crate::Row;
use crate::apply::end_of;
use crate::ends::EXPIRES;
use crate::keydir::PlaceInFile;

/// Records up to here are copied to where the last one was, and their fields out of there: that costs less than memory that the
/// fields share.
const SHORT: usize = 4 << 10;

/// The row at a place, if it is that of the key that is meant; `None` where there is no such record.
pub(crate) fn read(
    file: &dyn DiskFile,
    place: PlaceInFile,
    offset: i64,
    is_meant: impl Fn(&[u8]) -> bool,
) -> Option<Row> {
    thread_local! {
        static LAST: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    if place.len <= SHORT {
        return LAST.with_borrow_mut(|bytes| {
            copy(file, place, bytes)?;
            row(bytes, offset, is_meant, Bytes::copy_from_slice)
        });
    }
    let mut bytes = Vec::new();
    copy(file, place, &mut bytes)?;
    let bytes = Bytes::from(bytes);
    row(&bytes, offset, is_meant, |field| bytes.slice_ref(field))
}

#[inline]
fn row(record: &[u8], offset: i64, is_meant: impl Fn(&[u8]) -> bool, keep: impl Fn(&[u8]) -> Bytes) -> Option<Row> {
    let record = LoneRecord::read(record, EXPIRES).ok()?;
    let key = record.key.filter(|key| is_meant(key))?;
    Some(Row {
        key: keep(key),
        value: keep(record.value?),
        offset,
        ends_ms: end_of(record.header),
    })
}

/// Copies a record: from memory if it is there, else the caller waits for the disk.
fn copy(file: &dyn DiskFile, place: PlaceInFile, bytes: &mut Vec<u8>) -> Option<()> {
    let position = u64::from(place.position);
    let mut front = [0; LoneRecord::MIN_LEN];
    file.prefetch(position, place.len);
    if file.copy_resident(&mut front, position)
        && let Some(size) = LoneRecord::size(&front)
        && (size <= place.len || place.may_be_longer())
    {
        bytes.resize(size, 0);
        if file.copy_resident(bytes, position) {
            return Some(());
        }
    }
    // The file may end before: what is known is only that the record is not longer.
    bytes.resize(place.len, 0);
    let mut read = 0;
    while read < bytes.len() {
        match file.read_at(&mut bytes[read..], position + read as u64) {
            Ok(0) => break,
            Ok(n) => read += n,
            Err(_) => return None,
        }
    }
    let size = LoneRecord::size(&bytes[..read])?;
    if size > read {
        if !place.may_be_longer() {
            return None;
        }
        bytes.resize(size, 0);
        read_exact_at(file, &mut bytes[read..], position + read as u64).ok()?;
    }
    bytes.truncate(size);
    Some(())
}
