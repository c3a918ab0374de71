//! Rows, and how to read one from a segment file at the location that the keydir has for it.

use std::cell::RefCell;

use bytes::Bytes;
use model::{Error, KvRow, Revision};
use storage::disk::{DiskFile, read_exact_at};
use storage::record_batch::SingleRecord;

use super::batches::parse_expiry;
use super::expiry::EXPIRES_HEADER;
use super::{FileLocation, checksum};

/// A row of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    pub key: Bytes,
    pub value: Bytes,
    /// The offset of the record that wrote it.
    pub offset: i64,
    /// The expiry time in Unix milliseconds.
    pub ends_ms: Option<i64>,
}

impl Row {
    /// Converts to a [`KvRow`], whose revision includes the partition.
    pub(crate) fn into_kv(self, partition: i32) -> KvRow {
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

/// Records up to this size are read into a reused buffer and copied out, which is cheaper than a shared allocation.
const SMALL_RECORD_BYTES: usize = 4 << 10;

/// Reads a row if its key matches. `None` if the record has moved or is corrupt; reading its batch tells which.
pub(crate) fn read_row(
    file: &dyn DiskFile,
    location: FileLocation,
    offset: i64,
    is_match: impl Fn(&[u8]) -> bool,
) -> Option<Row> {
    thread_local! {
        static LAST: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    let copy_verified = |bytes: &mut Vec<u8>| {
        read_record_bytes(file, location, bytes).filter(|()| checksum(bytes) as u32 == location.checksum)
    };
    if location.len <= SMALL_RECORD_BYTES {
        return LAST.with_borrow_mut(|bytes| {
            copy_verified(bytes)?;
            parse_row(bytes, offset, is_match, Bytes::copy_from_slice)
        });
    }
    let mut bytes = Vec::new();
    copy_verified(&mut bytes)?;
    let bytes = Bytes::from(bytes);
    parse_row(&bytes, offset, is_match, |field| bytes.slice_ref(field))
}

/// Copies the row out of a record's bytes; `None` for a tombstone.
pub(crate) fn copy_row(record: &[u8], offset: i64) -> Option<Row> {
    parse_row(record, offset, |_| true, Bytes::copy_from_slice)
}

#[inline]
fn parse_row(
    record: &[u8],
    offset: i64,
    is_match: impl Fn(&[u8]) -> bool,
    keep: impl Fn(&[u8]) -> Bytes,
) -> Option<Row> {
    let record = SingleRecord::read(record, EXPIRES_HEADER).ok()?;
    let key = record.key.filter(|key| is_match(key))?;
    Some(Row {
        key: keep(key),
        value: keep(record.value?),
        offset,
        ends_ms: parse_expiry(record.header),
    })
}

/// Copies a record from the page cache, or else with a blocking read.
fn read_record_bytes(file: &dyn DiskFile, location: FileLocation, bytes: &mut Vec<u8>) -> Option<()> {
    let position = u64::from(location.position);
    let mut front = [0; SingleRecord::MIN_LEN];
    // The length of a long record is not verified yet, so it is not trusted with an allocation.
    let is_possible = |size: usize| {
        size <= location.len
            || location.is_length_saturated() && file.len().is_ok_and(|len| position + size as u64 <= len)
    };
    file.prefetch(position, location.len);
    if file.copy_resident(&mut front, position)
        && let Some(size) = SingleRecord::size(&front)
        && is_possible(size)
    {
        bytes.resize(size, 0);
        if file.copy_resident(bytes, position) {
            return Some(());
        }
    }
    // The read may be short at the end of the file, because the length is only an upper bound.
    bytes.resize(location.len, 0);
    let mut read = 0;
    while read < bytes.len() {
        match file.read_at(&mut bytes[read..], position + read as u64) {
            Ok(0) => break,
            Ok(n) => read += n,
            Err(_) => return None,
        }
    }
    let size = SingleRecord::size(&bytes[..read])?;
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

/// Formats a key for a message.
pub(crate) fn key_text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

/// Adds the row's key to a validation error.
pub(crate) fn with_row_key(key: &[u8], mut error: Error) -> Error {
    if let Error::Invalid { reason, .. } = &mut error {
        *reason = format!("row '{}': {reason}", key_text(key));
    }
    error
}
