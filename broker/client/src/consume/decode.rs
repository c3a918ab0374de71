//! Decodes the batches of a Fetch response: validates and decompresses them, and filters out aborted records.

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::record_batch::{BatchError, BatchHeader, HEADER_LEN, Record, Records, TimestampType, verify_crc};

use crate::MAX_DECOMPRESSED_BYTES;

/// The type of an abort marker. A control record's key is a version (i16) followed by a type (i16).
const ABORT_MARKER_TYPE: [u8; 2] = [0, 0];

/// Approximate size of the chunks in which records are delivered.
const CHUNK_BYTES: usize = 1 << 20;

/// A chunk of the records in a Fetch response.
#[derive(Debug, Default)]
pub struct Decoded {
    pub records: Vec<(Record, TimestampType)>,
}

/// The response is not a valid log: from this offset on, records would be missing or wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DecodeFailure {
    pub(super) offset: i64,
    pub(super) reason: String,
}

impl DecodeFailure {
    fn at_offset(offset: i64) -> impl Fn(BatchError) -> Self {
        move |error| DecodeFailure {
            offset,
            reason: error.to_string(),
        }
    }
}

/// The valid batches at the start of a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ValidBatches {
    /// Total size in bytes.
    pub(super) len: usize,
    /// The next fetch offset: after the last valid batch, or unchanged if there is none.
    pub(super) next: i64,
    /// Set if an invalid batch follows.
    pub(super) failure: Option<DecodeFailure>,
}

/// Finds the valid prefix of a response. The CRC does not cover base offsets, so this checks that they increase from
/// `offset` and do not jump past `end`, the high watermark. Compaction may leave gaps below `end`.
pub(super) fn valid_batches(bytes: &Bytes, offset: i64, end: i64) -> ValidBatches {
    let mut valid = ValidBatches {
        len: 0,
        next: offset,
        failure: None,
    };
    while bytes.len() - valid.len >= HEADER_LEN {
        let header = match BatchHeader::parse(&bytes[valid.len..]) {
            Ok(header) => header,
            Err(error) => {
                valid.failure = Some(DecodeFailure::at_offset(valid.next)(error));
                break;
            }
        };
        // The last batch may be truncated, and a legacy message may be shorter than a batch header.
        if bytes.len() - valid.len < header.size() {
            break;
        }
        let is_below = match valid.next == offset {
            // The first batch may start before the fetch offset.
            true => header.last_offset() < offset,
            false => header.base_offset < valid.next,
        };
        // Records appended after `end` must be contiguous.
        let is_beyond = header.base_offset > valid.next && header.base_offset >= end;
        if is_below || is_beyond {
            let (first, last) = (header.base_offset, header.last_offset());
            valid.failure = Some(DecodeFailure {
                offset: valid.next,
                reason: format!("unexpected batch with offsets {first} to {last}"),
            });
            break;
        }
        valid.next = header.next_offset();
        valid.len += header.size();
    }
    valid
}

/// Passes the records in `offset..end` to `emit` in chunks, until it returns false. Decompresses one batch at a time.
/// Skips the `aborted` transactions, given as (producer id, first offset). Records before a corrupt batch are emitted
/// before the error is returned. Returns the number of offsets skipped as markers or aborted records.
pub(super) fn decode(
    bytes: &Bytes,
    offset: i64,
    end: i64,
    aborted: &[(i64, i64)],
    mut emit: impl FnMut(Decoded) -> bool,
) -> Result<u64, DecodeFailure> {
    let mut chunk = Decoded::default();
    let result = decode_chunks(bytes, offset, end, aborted, &mut chunk, &mut emit);
    if !chunk.records.is_empty() {
        emit(chunk);
    }
    result
}

/// Like [`decode`], but leaves the last records in `chunk`.
fn decode_chunks(
    bytes: &Bytes,
    offset: i64,
    end: i64,
    aborted: &[(i64, i64)],
    chunk: &mut Decoded,
    emit: &mut impl FnMut(Decoded) -> bool,
) -> Result<u64, DecodeFailure> {
    let mut aborted = aborted.to_vec();
    aborted.sort_unstable_by_key(|(_, first)| std::cmp::Reverse(*first));
    let mut aborting = BTreeSet::new();
    let (mut chunk_bytes, mut skipped) = (0, 0);
    let mut rest = bytes.clone();
    while rest.len() >= HEADER_LEN {
        let header = BatchHeader::parse(&rest).map_err(DecodeFailure::at_offset(offset))?;
        if rest.len() < header.size() {
            break;
        }
        let to_failure = DecodeFailure::at_offset(header.base_offset.max(offset));
        let batch = rest.split_to(header.size());
        verify_crc(&batch, &header).map_err(&to_failure)?;
        while let Some((producer, _)) = aborted.pop_if(|(_, first)| *first <= header.last_offset()) {
            aborting.insert(producer);
        }
        let attributes = header.attributes;
        let wanted = header
            .next_offset()
            .min(end)
            .saturating_sub(header.base_offset.max(offset));
        let wanted = u64::try_from(wanted).unwrap_or(0);
        if attributes.is_control() {
            let mut marker = Records::new(&batch, MAX_DECOMPRESSED_BYTES).map_err(&to_failure)?;
            let key = marker
                .next()
                .transpose()
                .map_err(&to_failure)?
                .and_then(|record| record.key);
            if key.as_ref().and_then(|key| key.get(2..4)) == Some(&ABORT_MARKER_TYPE) {
                aborting.remove(&header.producer_id);
            }
            skipped += wanted;
            continue;
        }
        if attributes.is_transactional() && aborting.contains(&header.producer_id) {
            skipped += wanted;
            continue;
        }
        for record in Records::new(&batch, MAX_DECOMPRESSED_BYTES).map_err(&to_failure)? {
            let record = record.map_err(&to_failure)?;
            if !(offset..end).contains(&record.offset) {
                continue;
            }
            chunk_bytes += estimated_memory(&record);
            chunk.records.push((record, attributes.timestamp_type()));
            if chunk_bytes >= CHUNK_BYTES {
                chunk_bytes = 0;
                if !emit(std::mem::take(chunk)) {
                    return Ok(skipped);
                }
            }
        }
    }
    Ok(skipped)
}

/// Approximate memory usage of a record.
fn estimated_memory(record: &Record) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    size_of::<Record>() + len(&record.key) + len(&record.value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::compression::Codec;
    use storage::record_batch::BatchBuilder;

    fn batch(base: i64, values: &[&str], make: impl FnOnce(BatchBuilder) -> BatchBuilder) -> Bytes {
        let mut builder = make(BatchBuilder::new(Codec::Lz4)).base_offset(base);
        for value in values {
            builder.push(1, None, Some(value.as_bytes()), &[]);
        }
        builder.build()
    }

    /// Returns the next fetch offset, or the offset of the first invalid batch as an error.
    fn next_offset(bytes: &Bytes, offset: i64, end: i64) -> Result<i64, i64> {
        let sound = valid_batches(bytes, offset, end);
        sound.failure.map_or(Ok(sound.next), |broken| Err(broken.offset))
    }

    /// Decodes all record values.
    fn values(bytes: &Bytes, offset: i64, end: i64, aborted: &[(i64, i64)]) -> Vec<String> {
        let mut values = Vec::new();
        let emit = |chunk: Decoded| {
            let value = |record: &Record| String::from_utf8(record.value.as_ref().unwrap().to_vec()).unwrap();
            values.extend(chunk.records.iter().map(|(record, _)| value(record)));
            true
        };
        decode(bytes, offset, end, aborted, emit).unwrap();
        values
    }

    #[test]
    fn decodes_only_complete_batches_in_requested_range() {
        let (one, two) = (batch(5, &["a", "b", "c"], |it| it), batch(8, &["d"], |it| it));
        let all: Bytes = [&one[..], &two[..], &one[..20]].concat().into();
        assert_eq!(next_offset(&all, 6, 9), Ok(9));
        assert_eq!(values(&all, 6, i64::MAX, &[]), ["b", "c", "d"]);
        assert_eq!(values(&all, 6, 7, &[]), ["b"]);
        let cut: Bytes = all.slice(..one.len() + 70);
        assert_eq!(next_offset(&cut, 6, 9), Ok(8));
        assert_eq!(next_offset(&Bytes::new(), 6, 9), Ok(6));
    }

    #[test]
    fn skips_aborted_transactions() {
        let producer = |id| move |it: BatchBuilder| it.producer(id, 0, 0).transactional();
        let abort = {
            let mut builder = BatchBuilder::new(Codec::None)
                .producer(1, 0, -1)
                .transactional()
                .control()
                .base_offset(3);
            builder.push(1, Some(&[0, 0, 0, 0]), Some(&[0; 6]), &[]);
            builder.build()
        };
        let all = [
            batch(0, &["gone"], producer(1)),
            batch(1, &["stays"], producer(2)),
            batch(2, &["plain"], |it| it),
            abort,
            batch(4, &["later"], producer(1)),
        ];
        let all: Bytes = all.concat().into();
        assert_eq!(values(&all, 0, i64::MAX, &[(1, 0)]), ["stays", "plain", "later"]);
        assert_eq!(values(&all, 0, i64::MAX, &[]).len(), 4);
        let skipped = |offset, end| decode(&all, offset, end, &[(1, 0)], |_| true).unwrap();
        assert_eq!(
            [skipped(0, 5), skipped(1, 5), skipped(0, 3), skipped(1, 3)],
            [2, 1, 1, 0]
        );
    }

    #[test]
    fn rejects_bad_crc_and_legacy_magic() {
        let mut one = batch(5, &["a"], |it| it).to_vec();
        *one.last_mut().unwrap() ^= 1;
        let broken = decode(&one.into(), 0, i64::MAX, &[], |_| true).unwrap_err();
        assert!(broken.offset == 5 && broken.reason.contains("CRC"), "{broken:?}");
        let mut old = vec![0; 70];
        old[16] = 1;
        assert!(next_offset(&old.into(), 0, 9).is_err());
    }

    #[test]
    fn returns_records_before_corrupt_batch() {
        let whole = [batch(5, &["a"], |it| it), batch(6, &["b", "c"], |it| it)].concat();
        let mut wrong = batch(8, &["d"], |it| it).to_vec();
        *wrong.last_mut().unwrap() ^= 1;
        let mut read = 0;
        let emit = |chunk: Decoded| {
            read += chunk.records.len();
            true
        };
        let all: Bytes = [&whole[..], &wrong].concat().into();
        let broken = decode(&all, 5, i64::MAX, &[], emit).unwrap_err();
        assert_eq!((read, broken.offset), (3, 8));
        wrong[16] = 1; // the magic of an old batch
        let sound = valid_batches(&[&whole[..], &wrong].concat().into(), 5, 9);
        assert_eq!((sound.len, sound.next), (whole.len(), 8));
        assert!(sound.failure.is_some_and(|broken| broken.offset == 8));
    }

    #[test]
    fn rejects_offset_jumps_but_allows_compaction_gaps() {
        let next = |bases: &[i64], offset, end| {
            let batches: Vec<Bytes> = bases.iter().map(|&base| batch(base, &["a", "b"], |it| it)).collect();
            next_offset(&batches.concat().into(), offset, end)
        };
        assert_eq!(next(&[4, 6, 8], 5, 10), Ok(10));
        assert_eq!(next(&[4, 20, 30], 5, 40), Ok(32), "compaction leaves gaps");
        assert_eq!(next(&[4, 6], 5, 4), Ok(8), "written since the end was asked for");
        assert_eq!(next(&[4, 6 + (1 << 40), 8], 5, 10), Err(6));
        assert_eq!(next(&[6 + (1 << 40)], 6, 10), Err(6));
        assert_eq!(next(&[4, 7, 8], 5, 10), Err(9));
        assert_eq!(next(&[4, 2, 8], 5, 10), Err(6));
        assert_eq!(next(&[4], 6, 10), Err(6));
    }

    #[test]
    fn emits_chunks_until_receiver_stops() {
        const COUNT: usize = 5;
        let large = "x".repeat(CHUNK_BYTES / 2);
        let all = batch(0, &[large.as_str(); COUNT], |it| it);
        assert!(all.len() < CHUNK_BYTES / 10);
        let mut chunks = Vec::new();
        let emit = |chunk: Decoded| {
            chunks.push(chunk.records.len());
            true
        };
        decode(&all, 0, i64::MAX, &[], emit).unwrap();
        assert_eq!(chunks, [2, 2, 1]);
        let mut taken = 0;
        let emit = |_| {
            taken += 1;
            false
        };
        decode(&all, 0, i64::MAX, &[], emit).unwrap();
        assert_eq!(taken, 1);
    }
}
