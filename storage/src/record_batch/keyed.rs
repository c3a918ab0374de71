//! Zero-copy iteration over record keys that skips parsing headers, for scans of a whole log.

use super::record::{MALFORMED_LENGTH, read_nullable};
use super::records::{record_error, timestamp};
use super::source::{ReadError, SliceSource, Source};
use super::{BatchError, BatchHeader};

/// A partially parsed record. Positions are relative to the bytes passed to [`KeyedRecords::new`].
#[derive(Debug, Clone, Copy)]
pub struct KeyedRecord<'a> {
    /// Position of the record's length prefix.
    pub start: usize,
    /// Position of the timestamp delta.
    pub(crate) timestamp_at: usize,
    /// Position after the timestamp delta.
    pub(crate) rest_at: usize,
    /// Position after the record.
    pub end: usize,
    pub(crate) timestamp_delta: i64,
    /// Offset relative to the batch's base offset.
    pub offset_delta: i32,
    pub key: Option<&'a [u8]>,
    /// False for a tombstone.
    pub has_value: bool,
    /// `None` for a tombstone, or if the value extends beyond the record.
    pub value: Option<&'a [u8]>,
    /// The header count and the headers.
    headers: &'a [u8],
}

impl<'a> KeyedRecord<'a> {
    /// The record's timestamp, given its batch's header.
    pub fn timestamp(&self, batch: &BatchHeader) -> i64 {
        timestamp(batch, self.timestamp_delta)
    }

    /// The value of its last header with this name. `None` also if the headers are malformed.
    #[inline]
    pub fn header(&self, name: &str) -> Option<&'a [u8]> {
        let (mut source, mut found) = (SliceSource::new(self.headers, 0), None);
        for _ in 0..source.varint().ok()? {
            let (key, value) = (read_nullable(&mut source).ok()??, read_nullable(&mut source).ok()?);
            if key == name.as_bytes() {
                found = value;
            }
        }
        found
    }
}

/// Iterates over decompressed records. Ends after the first error.
#[derive(Debug)]
pub struct KeyedRecords<'a> {
    bytes: &'a [u8],
    position: usize,
    next: i32,
    count: i32,
}

impl<'a> KeyedRecords<'a> {
    /// `bytes` are the batch's decompressed records.
    pub fn new(header: &BatchHeader, bytes: &'a [u8]) -> Self {
        KeyedRecords {
            bytes,
            position: 0,
            next: 0,
            count: header.record_count,
        }
    }

    #[inline(always)]
    fn read(&mut self) -> Result<KeyedRecord<'a>, ReadError> {
        let start = self.position;
        let mut source = SliceSource::new(self.bytes, start);
        let length = usize::try_from(source.varint()?).map_err(|_| MALFORMED_LENGTH)?;
        let body = source.position();
        let end = body.checked_add(length).filter(|&end| end <= self.bytes.len());
        let end = end.ok_or(ReadError::Malformed("it is longer than its batch"))?;
        source.byte()?; // attributes
        let timestamp_at = source.position();
        let timestamp_delta = source.varlong()?;
        let rest_at = source.position();
        let offset_delta = source.varint()?;
        let key = match usize::try_from(source.varint()?) {
            Ok(len) => Some(source.take(len)?),
            Err(_) => None,
        };
        let value_len = usize::try_from(source.varint()?);
        let Some(rest) = self.bytes.get(source.position()..end) else {
            return Err(ReadError::Malformed("its declared length does not match its content"));
        };
        let parts = rest.split_at_checked(value_len.unwrap_or(0));
        self.position = end;
        Ok(KeyedRecord {
            start,
            timestamp_at,
            rest_at,
            end,
            timestamp_delta,
            offset_delta,
            key,
            has_value: value_len.is_ok(),
            value: value_len.ok().and(parts).map(|(value, _)| value),
            headers: parts.unwrap_or_default().1,
        })
    }
}

impl<'a> Iterator for KeyedRecords<'a> {
    type Item = Result<KeyedRecord<'a>, BatchError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.next >= self.count {
            return None;
        }
        let record = self.read().map_err(|error| record_error(self.next, error));
        self.next = if record.is_ok() { self.next + 1 } else { i32::MAX };
        Some(record)
    }
}
