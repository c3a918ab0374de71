//! Rows, and how to read one from a segment file at the location that the keydir has for it.

use std::cell::RefCell;

use bytes::Bytes;
use model::{Error, KvRow, Revision};
use storage::disk::{DiskFile, read_exact_at};
use storage::record_batch::LoneRecord;

use super::batches::end_of;
use super::expiry::EXPIRES;
use super::{FileLocation, checksum};

/// A row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Its key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// The offset of the record that wrote it.
    pub offset: i64,
    /// When it ends, in milliseconds since 1970.
    pub ends_ms: Option<i64>,
}

impl Row {
    /// The row as it is known outside of its partition, which has this number.
    pub(crate) fn of(self, partition: i32) -> KvRow {
        KvRow {
            key: self.key,
            value: self.value,
            revision: Revision {
                partition,
                offset: self.offset,
            },
            expires: self.ends_ms.map(model::time),
        }
    }
}

/// Records up to here are copied to where the last one was, and their fields out of there: that costs less than memory that the
/// fields share.
const SHORT: usize = 4 << 10;

/// The row at a place, if it is that of the key that is meant; `None` if the record has moved or is corrupt: reading its batch
/// tells which.
pub(crate) fn read_row(
    file: &dyn DiskFile,
    place: FileLocation,
    offset: i64,
    is_meant: impl Fn(&[u8]) -> bool,
) -> Option<Row> {
    thread_local! {
        static LAST: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    let copy_verified =
        |bytes: &mut Vec<u8>| copy(file, place, bytes).filter(|()| checksum(bytes) as u32 == place.checksum);
    if place.len <= SHORT {
        return LAST.with_borrow_mut(|bytes| {
            copy_verified(bytes)?;
            row(bytes, offset, is_meant, Bytes::copy_from_slice)
        });
    }
    let mut bytes = Vec::new();
    copy_verified(&mut bytes)?;
    let bytes = Bytes::from(bytes);
    row(&bytes, offset, is_meant, |field| bytes.slice_ref(field))
}

/// Copies the row out of a record's bytes; `None` for a tombstone.
pub(crate) fn copy_row(record: &[u8], offset: i64) -> Option<Row> {
    row(record, offset, |_| true, Bytes::copy_from_slice)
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
fn copy(file: &dyn DiskFile, place: FileLocation, bytes: &mut Vec<u8>) -> Option<()> {
    let position = u64::from(place.position);
    let mut front = [0; LoneRecord::MIN_LEN];
    // The length of a long record is not verified yet, so it is not trusted with an allocation.
    let is_possible = |size: usize| {
        size <= place.len || place.may_be_longer() && file.len().is_ok_and(|len| position + size as u64 <= len)
    };
    file.prefetch(position, place.len);
    if file.copy_resident(&mut front, position)
        && let Some(size) = LoneRecord::size(&front)
        && is_possible(size)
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
        if !is_possible(size) {
            return None;
        }
        bytes.resize(size, 0);
        read_exact_at(file, &mut bytes[read..], position + read as u64).ok()?;
    }
    bytes.truncate(size);
    Some(())
}

/// A key as messages show it.
pub(crate) fn key_text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

/// Adds the row's key to a validation error.
pub(crate) fn name_row(key: &[u8], mut error: Error) -> Error {
    if let Error::Invalid { reason, .. } = &mut error {
        *reason = format!("row '{}': {reason}", key_text(key));
    }
    error
}
