//! From the bytes of a Fetch answer to records: whole batches, checked, decompressed, without what was aborted.

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::record_batch::{BatchError, BatchHeader, HEADER_LEN, Record, Records, TimestampType, verify_crc};

use crate::MAX_DECOMPRESSED_BYTES;

/// Where the type stands in the key of a control record: version i16, type i16.
const ABORT: [u8; 2] = [0, 0];

/// Records are handed on once they come to so many bytes, about.
const PIECE_BYTES: usize = 1 << 20;

/// A piece of what an answer held.
#[derive(Debug, Default)]
pub struct Decoded {
    /// Its records, each with what its timestamp is.
    pub records: Vec<(Record, TimestampType)>,
}

/// The response is not a valid log: from this offset on, records would be missing or wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DecodeFailure {
    pub(super) offset: i64,
    pub(super) reason: String,
}

impl DecodeFailure {
    fn at(offset: i64) -> impl Fn(BatchError) -> Self {
        move |error| DecodeFailure {
            offset,
            reason: error.to_string(),
        }
    }
}

/// The valid batches at the start of a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ValidBatches {
    /// Their bytes.
    pub(super) len: usize,
    /// Where the next fetch goes on: behind the last of them, or where this one began if there is none.
    pub(super) next: i64,
    /// What stands behind them, where that is no log.
    pub(super) broken: Option<DecodeFailure>,
}

/// Looks at the batches of an answer. Offsets lie outside a batch's CRC: they are right where they go up from `offset`, and do
/// not leap beyond `end`, the end of the log when it was asked. Compaction leaves gaps below that.
pub(super) fn sound(bytes: &Bytes, offset: i64, end: i64) -> ValidBatches {
    let mut sound = ValidBatches {
        len: 0,
        next: offset,
        broken: None,
    };
    while bytes.len() - sound.len >= HEADER_LEN {
        let header = match BatchHeader::parse(&bytes[sound.len..]) {
            Ok(header) => header,
            Err(error) => {
                sound.broken = Some(DecodeFailure::at(sound.next)(error));
                break;
            }
        };
        // Of the last one there may be the beginning alone; of an old one less than a header.
        if bytes.len() - sound.len < header.size() {
            break;
        }
        let is_below = match sound.next == offset {
            // The first batch may begin before the record that is wanted.
            true => header.last_offset() < offset,
            false => header.base_offset < sound.next,
        };
        // Records that were written meanwhile follow without a gap.
        let is_beyond = header.base_offset > sound.next && header.base_offset >= end;
        if is_below || is_beyond {
            let (first, last) = (header.base_offset, header.last_offset());
            sound.broken = Some(DecodeFailure {
                offset: sound.next,
                reason: format!("unexpected batch with offsets {first} to {last}"),
            });
            break;
        }
        sound.next = header.next_offset();
        sound.len += header.size();
    }
    sound
}

/// The records from `offset` on, below `end`, in pieces: a batch at most is decompressed beyond those that `take` has, which
/// says whether more is wanted. `aborted` are transactions by producer and first offset, of which nothing is to be seen. What
/// lies before a broken batch is handed on first. Says how many of these offsets are those of markers, or were aborted.
pub(super) fn decode(
    bytes: &Bytes,
    offset: i64,
    end: i64,
    aborted: &[(i64, i64)],
    mut take: impl FnMut(Decoded) -> bool,
) -> Result<u64, DecodeFailure> {
    let mut piece = Decoded::default();
    let ended = decode_pieces(bytes, offset, end, aborted, &mut piece, &mut take);
    if !piece.records.is_empty() {
        take(piece);
    }
    ended
}

/// As [`decode`]; the last piece is left in `piece`.
fn decode_pieces(
    bytes: &Bytes,
    offset: i64,
    end: i64,
    aborted: &[(i64, i64)],
    piece: &mut Decoded,
    take: &mut impl FnMut(Decoded) -> bool,
) -> Result<u64, DecodeFailure> {
    let mut aborted = aborted.to_vec();
    aborted.sort_unstable_by_key(|(_, first)| std::cmp::Reverse(*first));
    let mut aborting = BTreeSet::new();
    let (mut piece_bytes, mut unseen) = (0, 0);
    let mut rest = bytes.clone();
    while rest.len() >= HEADER_LEN {
        let header = BatchHeader::parse(&rest).map_err(DecodeFailure::at(offset))?;
        if rest.len() < header.size() {
            break;
        }
        let broken = DecodeFailure::at(header.base_offset.max(offset));
        let batch = rest.split_to(header.size());
        verify_crc(&batch, &header).map_err(&broken)?;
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
            let mut marker = Records::new(&batch, MAX_DECOMPRESSED_BYTES).map_err(&broken)?;
            let key = marker
                .next()
                .transpose()
                .map_err(&broken)?
                .and_then(|record| record.key);
            if key.as_ref().and_then(|key| key.get(2..4)) == Some(&ABORT) {
                aborting.remove(&header.producer_id);
            }
            unseen += wanted;
            continue;
        }
        if attributes.is_transactional() && aborting.contains(&header.producer_id) {
            unseen += wanted;
            continue;
        }
        for record in Records::new(&batch, MAX_DECOMPRESSED_BYTES).map_err(&broken)? {
            let record = record.map_err(&broken)?;
            if !(offset..end).contains(&record.offset) {
                continue;
            }
            piece_bytes += size(&record);
            piece.records.push((record, attributes.timestamp_type()));
            if piece_bytes >= PIECE_BYTES {
                piece_bytes = 0;
                if !take(std::mem::take(piece)) {
                    return Ok(unseen);
                }
            }
        }
    }
    Ok(unseen)
}

/// The memory that a record takes, about.
fn size(record: &Record) -> usize {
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

    /// Where the next fetch goes on, or where that is not known.
    fn next_offset(bytes: &Bytes, offset: i64, end: i64) -> Result<i64, i64> {
        let sound = sound(bytes, offset, end);
        sound.broken.map_or(Ok(sound.next), |broken| Err(broken.offset))
    }

    /// The values of all pieces.
    fn values(bytes: &Bytes, offset: i64, end: i64, aborted: &[(i64, i64)]) -> Vec<String> {
        let mut values = Vec::new();
        let take = |piece: Decoded| {
            let value = |record: &Record| String::from_utf8(record.value.as_ref().unwrap().to_vec()).unwrap();
            values.extend(piece.records.iter().map(|(record, _)| value(record)));
            true
        };
        decode(bytes, offset, end, aborted, take).unwrap();
        values
    }

    #[test]
    fn only_whole_batches_and_only_what_was_asked_for() {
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
    fn what_was_aborted_is_not_seen() {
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
        let unseen = |offset, end| decode(&all, offset, end, &[(1, 0)], |_| true).unwrap();
        assert_eq!([unseen(0, 5), unseen(1, 5), unseen(0, 3), unseen(1, 3)], [2, 1, 1, 0]);
    }

    #[test]
    fn damage_is_told() {
        let mut one = batch(5, &["a"], |it| it).to_vec();
        *one.last_mut().unwrap() ^= 1;
        let broken = decode(&one.into(), 0, i64::MAX, &[], |_| true).unwrap_err();
        assert!(broken.offset == 5 && broken.reason.contains("CRC"), "{broken:?}");
        let mut old = vec![0; 70];
        old[16] = 1;
        assert!(next_offset(&old.into(), 0, 9).is_err());
    }

    #[test]
    fn what_lies_before_the_damage_is_read() {
        let whole = [batch(5, &["a"], |it| it), batch(6, &["b", "c"], |it| it)].concat();
        let mut wrong = batch(8, &["d"], |it| it).to_vec();
        *wrong.last_mut().unwrap() ^= 1;
        let mut read = 0;
        let take = |piece: Decoded| {
            read += piece.records.len();
            true
        };
        let all: Bytes = [&whole[..], &wrong].concat().into();
        let broken = decode(&all, 5, i64::MAX, &[], take).unwrap_err();
        assert_eq!((read, broken.offset), (3, 8));
        wrong[16] = 1; // the magic of an old batch
        let sound = sound(&[&whole[..], &wrong].concat().into(), 5, 9);
        assert_eq!((sound.len, sound.next), (whole.len(), 8));
        assert!(sound.broken.is_some_and(|broken| broken.offset == 8));
    }

    #[test]
    fn an_offset_that_leaps_or_goes_back_is_told_and_a_gap_is_none() {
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
    fn much_comes_in_pieces_and_ends_when_nobody_wants_more() {
        const COUNT: usize = 5;
        let large = "x".repeat(PIECE_BYTES / 2);
        let all = batch(0, &[large.as_str(); COUNT], |it| it);
        assert!(all.len() < PIECE_BYTES / 10);
        let mut pieces = Vec::new();
        let take = |piece: Decoded| {
            pieces.push(piece.records.len());
            true
        };
        decode(&all, 0, i64::MAX, &[], take).unwrap();
        assert_eq!(pieces, [2, 2, 1]);
        let mut taken = 0;
        let take = |_| {
            taken += 1;
            false
        };
        decode(&all, 0, i64::MAX, &[], take).unwrap();
        assert_eq!(taken, 1);
    }
}
