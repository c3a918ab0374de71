//! The ids of stream entries, as arguments, in records and in replies.

use bytes::Buf;

use crate::reply::Replies;
use crate::rows::Halt;

/// Milliseconds in the high half, and a sequence number in the low one.
pub(super) type Id = u128;

const INVALID: &str = "ERR Invalid stream ID specified as stream command argument";

/// Parses `ms-sequence`, or a bare `ms` with `sequence` as the default.
pub(super) fn parse(arg: &[u8], sequence: u64) -> Result<Id, Halt> {
    let text = str::from_utf8(arg).map_err(|_| INVALID)?;
    let (ms, sequence) = match text.split_once('-') {
        Some((ms, sequence)) => (ms, sequence.parse().map_err(|_| INVALID)?),
        None => (text, sequence),
    };
    Ok(Id::from(ms.parse::<u64>().map_err(|_| INVALID)?) << 64 | Id::from(sequence))
}

/// Like [`parse`], but also accepts `-` and `+`.
pub(super) fn parse_bound(arg: &[u8], sequence: u64) -> Result<Id, Halt> {
    match arg {
        b"-" => Ok(0),
        b"+" => Ok(Id::MAX),
        _ => parse(arg, sequence),
    }
}

/// Parses the start of an interval. A `(` prefix makes it exclusive.
pub(super) fn parse_start(arg: &[u8]) -> Result<Id, Halt> {
    match arg.strip_prefix(b"(") {
        Some(arg) => Ok(parse(arg, 0)?
            .checked_add(1)
            .ok_or("ERR invalid start ID for the interval")?),
        None => parse_bound(arg, 0),
    }
}

pub(super) fn parse_end(arg: &[u8]) -> Result<Id, Halt> {
    match arg.strip_prefix(b"(") {
        Some(arg) => Ok(parse(arg, u64::MAX)?
            .checked_sub(1)
            .ok_or("ERR invalid end ID for the interval")?),
        None => parse_bound(arg, u64::MAX),
    }
}

/// Decodes the id in the first 16 bytes.
pub(super) fn decode(mut entry: &[u8]) -> Id {
    entry.try_get_u128().unwrap_or_default()
}

pub(super) fn reply(id: Id, out: &mut Replies) {
    out.bulk(format!("{}-{}", id >> 64, id as u64).as_bytes());
}
