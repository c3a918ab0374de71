//! Reads one record at a known position in an uncompressed batch, without reading the batch.

use super::BatchError;
use super::record::read_record;
use super::records::record_error;
use super::source::{SliceSource, Source};

/// A single record read directly from a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SingleRecord<'a> {
    pub key: Option<&'a [u8]>,
    /// `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// The value of the requested header.
    pub header: Option<&'a [u8]>,
}

impl<'a> SingleRecord<'a> {
    /// Minimum encoded size of a record.
    pub const MIN_LEN: usize = 7;

    /// Size of the record at the start of `front`, including its length prefix. `None` if the prefix is truncated or
    /// invalid.
    pub fn size(front: &[u8]) -> Option<usize> {
        let mut source = SliceSource::new(front, 0);
        let length = usize::try_from(source.varint().ok()?).ok()?;
        source.position().checked_add(length)
    }

    /// The value of the last header called `name` in the record at the start of `front`. `None` if it is absent or the
    /// record is malformed.
    pub fn header(front: &'a [u8], name: &str) -> Option<&'a [u8]> {
        Self::read(front, name).ok()?.header
    }

    /// Reads the record at the start of `front`, and its last header called `name`. No CRC is checked, since only
    /// batches have one.
    #[inline]
    pub fn read(front: &'a [u8], name: &str) -> Result<SingleRecord<'a>, BatchError> {
        let mut header = None;
        let mut source = SliceSource::new(front, 0);
        let read = read_record(&mut source, |key: &[u8], value: Option<&'a [u8]>| {
            if key == name.as_bytes() {
                header = value;
            }
        });
        let record = read.map_err(|error| record_error(0, error))?;
        Ok(SingleRecord {
            key: record.key,
            value: record.value,
            header,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compression::Codec;
    use crate::record_batch::{BatchBuilder, BatchHeader, HEADER_LEN, KeyedRecords};

    #[test]
    fn reads_single_record_at_its_position() {
        let mut batch = BatchBuilder::new(Codec::None);
        let long = vec![b'v'; 300];
        batch.push(5, Some(b"a"), Some(&long), &[("h", Some(b"x"))]);
        batch.push(6, Some(b"b"), None, &[]);
        let bytes = batch.build();
        let header = BatchHeader::parse(&bytes).unwrap();
        let records = bytes.slice(HEADER_LEN..);
        let read: Vec<_> = KeyedRecords::new(&header, &records)
            .map(|record| {
                let record = record.unwrap();
                let alone = records.slice(record.start..);
                assert_eq!(SingleRecord::size(&alone[..3]), Some(record.end - record.start));
                assert!(record.end - record.start >= SingleRecord::MIN_LEN);
                let read = SingleRecord::read(&records[record.start..], "h").unwrap();
                assert_eq!((record.value, record.header("h")), (read.value, read.header));
                assert_eq!(record.header("g"), None);
                assert_eq!(record.timestamp(&header), 5 + i64::from(record.offset_delta));
                (read.key, read.value, read.header)
            })
            .collect();
        let (a, b) = (Some(&b"a"[..]), Some(&b"b"[..]));
        assert_eq!(read, [(a, Some(&long[..]), Some(&b"x"[..])), (b, None, None)]);
        assert_eq!(SingleRecord::header(&records, "h"), Some(&b"x"[..]));
        assert_eq!(
            (SingleRecord::header(&records, "g"), SingleRecord::header(&[4], "h")),
            (None, None)
        );
        assert_eq!(SingleRecord::size(&[]), None);
        assert!(SingleRecord::read(&[4, 0], "h").is_err());
    }
}
