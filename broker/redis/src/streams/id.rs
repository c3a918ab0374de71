//! The ids of stream entries, as arguments, in records and in replies.

use bytes::Buf;

use crate::reply::Replies;
use crate::rows::Halt;

/// Milliseconds in the high half, and a sequence number in the low one.
pub(super) type Id = u128;

const INVALID: &str = "ERR Invalid stream ID specified as stream command argument";

/// `ms-sequence`, or `ms` with this sequence number.
pub(super) fn parse(word: &[u8], sequence: u64) -> Result<Id, Halt> {
    let text = str::from_utf8(word).map_err(|_| INVALID)?;
    let (ms, sequence) = match text.split_once('-') {
        Some((ms, sequence)) => (ms, sequence.parse().map_err(|_| INVALID)?),
        None => (text, sequence),
    };
    Ok(Id::from(ms.parse::<u64>().map_err(|_| INVALID)?) << 64 | Id::from(sequence))
}

/// The same, or `-` or `+`.
pub(super) fn parse_bound(word: &[u8], sequence: u64) -> Result<Id, Halt> {
    match word {
        b"-" => Ok(0),
        b"+" => Ok(Id::MAX),
        _ => parse(word, sequence),
    }
}

/// The first id of an interval. `(` excludes it.
pub(super) fn parse_start(word: &[u8]) -> Result<Id, Halt> {
    match word.strip_prefix(b"(") {
        Some(word) => Ok(parse(word, 0)?
            .checked_add(1)
            .ok_or("ERR invalid start ID for the interval")?),
        None => parse_bound(word, 0),
    }
}

pub(super) fn parse_end(word: &[u8]) -> Result<Id, Halt> {
    match word.strip_prefix(b"(") {
        Some(word) => Ok(parse(word, u64::MAX)?
            .checked_sub(1)
            .ok_or("ERR invalid end ID for the interval")?),
        None => parse_bound(word, u64::MAX),
    }
}

/// The id that some bytes start with.
pub(super) fn of(mut entry: &[u8]) -> Id {
    entry.try_get_u128().unwrap_or_default()
}

pub(super) fn reply(id: Id, out: &mut Replies) {
    out.bulk(format!("{}-{}", id >> 64, id as u64).as_bytes());
}
