//! Reading record batches from a log, and iterating over their keys. Every batch that is read here is verified.

use std::ops::Range;

use bytes::Bytes;
use model::Result;
use storage::compression::Codec;
use storage::disk::read_exact_at;
use storage::log::{LogPosition, LogReader, Segment, Slice, Watermarks};
use storage::record_batch::{BatchHeader, HEADER_LEN, KeyedRecords, Record, RecordHeader, Records};
use storage::txn_index::AbortedSet;

use super::expiry::EXPIRES_HEADER;
use super::{FileLocation, Location, checksum, unavailable};

/// The size of one read from the log, unless a single batch is larger.
pub(crate) const READ_BYTES: u64 = 1 << 20;

/// Reads one or more batches from the start of a segment's byte range, where `offset` is expected.
pub(crate) fn read_batches(reader: &LogReader, segment: &Segment, range: Range<u64>, offset: i64) -> Result<Bytes> {
    let read = |len: u64| {
        let mut bytes = vec![0; len.min(range.end - range.start) as usize];
        read_exact_at(&**segment.file(), &mut bytes, range.start)
            .map(|()| bytes)
            .map_err(unavailable)
    };
    let (mut bytes, mut whole) = (read(READ_BYTES)?, 0);
    while let Ok(header) = BatchHeader::parse(&bytes[whole..])
        && whole + header.size() <= bytes.len()
    {
        whole += header.size();
    }
    if whole > 0 {
        bytes.truncate(whole);
    } else if let Ok(first) = BatchHeader::parse(&bytes) {
        bytes = read(first.size() as u64)?;
    }
    reader
        .verify_batches(segment, range.start, offset, &bytes)
        .map_err(unavailable)?;
    reader
        .verify_stamps(segment, range.start..range.start + bytes.len() as u64)
        .map_err(unavailable)?;
    Ok(bytes.into())
}

/// Calls `visit` with the position, header and bytes of each batch.
pub(crate) fn for_each_batch(
    bytes: &Bytes,
    mut visit: impl FnMut(usize, &BatchHeader, &Bytes) -> Result<()>,
) -> Result<()> {
    let mut at = 0;
    while at < bytes.len() {
        let header = BatchHeader::parse(&bytes[at..]).map_err(unavailable)?;
        let end = (at + header.size()).min(bytes.len());
        visit(at, &header, &bytes.slice(at..end))?;
        at = end;
    }
    Ok(())
}

/// The value of a record, and its expiry time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Value<'r> {
    pub(crate) bytes: &'r [u8],
    pub(crate) expiry_ms: Option<i64>,
}

/// Whether a record's `expires` header is absent or an integer. A value below [`model::MIN_EXPIRY_MS`] is accepted, but
/// does not expire the row.
pub fn has_valid_expiry(headers: &[RecordHeader]) -> bool {
    let expires = headers.iter().rfind(|header| header.key == EXPIRES_HEADER);
    let is_number = |value: &[u8]| str::from_utf8(value).is_ok_and(|text| text.trim().parse::<i64>().is_ok());
    expires.is_none_or(|header| header.value.as_deref().is_some_and(is_number))
}

/// The expiry time in a record's `expires` header.
pub(crate) fn expiry_of(record: &Record) -> Option<i64> {
    let expires = record.headers.iter().rfind(|header| header.key == EXPIRES_HEADER);
    parse_expiry(expires?.value.as_deref())
}

/// Parses the value of an `expires` header.
pub(crate) fn parse_expiry(header: Option<&[u8]>) -> Option<i64> {
    model::expiry_of_header(header?)
}

/// Visits the key, location and value of each keyed record. `at` is the batch's file number and byte position.
pub(crate) fn for_each_key(
    header: &BatchHeader,
    batch: &Bytes,
    at: Option<(u16, u64)>,
    max_decompressed: usize,
    mut visit: impl FnMut(&[u8], Location, Option<Value<'_>>),
) -> Result<()> {
    if header.attributes.is_control() {
        return Ok(());
    }
    if header.attributes.codec().map_err(unavailable)? != Codec::None {
        for record in Records::new(batch, max_decompressed).map_err(unavailable)? {
            let record = record.map_err(unavailable)?;
            if let Some(key) = &record.key {
                let location = Location {
                    offset: record.offset,
                    bytes: None,
                };
                let expiry_ms = expiry_of(&record);
                let value = record.value.as_deref().map(|bytes| Value { bytes, expiry_ms });
                visit(key, location, value);
            }
        }
        return Ok(());
    }
    let records = batch.get(HEADER_LEN..).unwrap_or_default();
    for record in KeyedRecords::new(header, records) {
        let record = record.map_err(unavailable)?;
        let Some(key) = record.key else { continue };
        let in_file = |(file, position): (u16, u64)| {
            Some(FileLocation {
                file,
                position: u32::try_from(position + (HEADER_LEN + record.start) as u64).ok()?,
                len: record.end - record.start,
                checksum: checksum(&records[record.start..record.end]) as u32,
            })
        };
        let location = Location {
            offset: header.base_offset + i64::from(record.offset_delta),
            bytes: at.and_then(in_file),
        };
        let value = record.has_value.then(|| Value {
            bytes: record.value.unwrap_or_default(),
            expiry_ms: parse_expiry(record.header(EXPIRES_HEADER)),
        });
        visit(key, location, value);
    }
    Ok(())
}

/// Reads whole batches from offset `from` on: [`READ_BYTES`] of them, or one larger batch. `None` if there is none below `limit`.
pub(crate) fn read_log(reader: &LogReader, from: i64, limit: LogPosition) -> Result<Option<Bytes>> {
    Ok(read_up_to(reader, from, limit, READ_BYTES)?.map(|(_, bytes)| bytes))
}

/// Like [`read_log`] with a limit of `max_bytes`. Also returns the location of the batches.
pub(crate) fn read_up_to(
    reader: &LogReader,
    from: i64,
    limit: LogPosition,
    max_bytes: u64,
) -> Result<Option<(Slice, Bytes)>> {
    let read = reader
        .read_verified(from, limit, max_bytes, false)
        .map_err(unavailable)?;
    Ok(read.map(|(fetched, bytes)| (fetched.slice, bytes)))
}

/// Like [`read_up_to`], below a last stable offset. Also returns the aborted transactions.
pub(crate) fn read_stable(
    reader: &LogReader,
    from: i64,
    limit: LogPosition,
    max_bytes: u64,
) -> Result<Option<(Slice, Bytes, AbortedSet)>> {
    let read = reader
        .read_verified(from, limit, max_bytes, true)
        .map_err(unavailable)?;
    if read.is_none() {
        // Either compaction has removed all records up to the limit, or the log is corrupt there.
        reader.check_damage(limit.offset - 1).map_err(unavailable)?;
    }
    Ok(read.map(|(fetched, bytes)| (fetched.slice, bytes, AbortedSet::new(fetched.aborted))))
}

/// Like [`read_stable`], and continues up to the high watermark once `from` has reached the last stable offset. From there on,
/// only the markers tell which transactions were aborted.
pub(crate) fn read_committed(
    reader: &LogReader,
    from: i64,
    marks: Watermarks,
    max_bytes: u64,
) -> Result<Option<(Slice, Bytes, AbortedSet)>> {
    if from < marks.stable.offset {
        return read_stable(reader, from, marks.stable, max_bytes);
    }
    let read = read_up_to(reader, from, marks.committed, max_bytes)?;
    if read.is_none() {
        reader.check_damage(marks.committed.offset - 1).map_err(unavailable)?;
    }
    Ok(read.map(|(slice, bytes)| (slice, bytes, AbortedSet::default())))
}
