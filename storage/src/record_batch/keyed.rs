//! The keys of a batch's records, without a copy and without a look at values and headers: for who reads all of a log.

use super::record::MALFORMED_LENGTH;
use super::records::at;
use super::source::{ReadError, SliceSource, Source};
use super::{BatchError, BatchHeader};

/// One record, as far as has to be known of all. Ranges are bytes of the records that were given.
#[derive(Debug, Clone, Copy)]
pub struct KeyedRecord<'a> {
    /// Where its length begins.
    pub start: usize,
    /// Where its timestamp begins.
    pub(crate) timestamp_at: usize,
    /// What follows its timestamp.
    pub(crate) rest_at: usize,
    /// Where it ends.
    pub end: usize,
    pub(crate) timestamp_delta: i64,
    /// Its offset, counted from its batch's base offset.
    pub offset_delta: i32,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Whether it is no tombstone.
    pub has_value: bool,
    /// The value, if nothing but a header count of zero follows it.
    pub value_without_headers: Option<&'a [u8]>,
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
    /// The records of the batch with this header: what follows the header, decompressed.
    pub fn new(header: &BatchHeader, bytes: &'a [u8]) -> Self {
        KeyedRecords {
            bytes,
            position: 0,
            next: 0,
            count: header.record_count,
        }
    }

    #[inline]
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
        let value_without_headers = match self.bytes.get(source.position()..end) {
            Some([value @ .., 0]) if value_len == Ok(value.len()) => Some(value),
            _ => None,
        };
        if source.position() > end {
            return Err(ReadError::Malformed("its declared length does not match its content"));
        }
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
            value_without_headers,
        })
    }
}

impl<'a> Iterator for KeyedRecords<'a> {
    type Item = Result<KeyedRecord<'a>, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.next >= self.count {
            return None;
        }
        let record = self.read().map_err(|error| at(self.next, error));
        self.next = if record.is_ok() { self.next + 1 } else { i32::MAX };
        Some(record)
    }
}
