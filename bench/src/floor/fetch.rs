//! Fetch v4-11, without sessions. A response is a buffer of fields, and the ranges of logs to insert into it.

use std::fs::File;
use std::io;
use std::net::TcpStream;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::sendfile;

use super::index::LogSlice;
use super::request::Header;
use super::topics::{Log, Topics};
use crate::wire::{Malformed, Put as _, Reader, begin_response, end_frame};

const OFFSET_OUT_OF_RANGE: i16 = 1;

/// A range of a log that is part of a response.
#[derive(Debug)]
pub(super) struct LogRange<L> {
    /// The position in the response buffer where this range is inserted.
    pub(super) at: usize,
    pub(super) partition: Arc<L>,
    pub(super) found: LogSlice,
}

/// Builds the response from the current logs, in place of what `out` and `ranges` held. Returns the longest time that the
/// request may wait for more: zero if it has `min_bytes`, or if a partition has an error.
pub(super) fn build_response<L: Log>(
    header: Header,
    mut request: Reader<'_>,
    topics: &Topics<L>,
    out: &mut Vec<u8>,
    ranges: &mut Vec<LogRange<L>>,
) -> Result<Duration, Malformed> {
    out.clear();
    ranges.clear();
    let version = header.version;
    let _replica_id = request.i32()?;
    let wait = Duration::from_millis(u64::try_from(request.i32()?).unwrap_or(0));
    let min_bytes = usize::try_from(request.i32()?).unwrap_or(0);
    let max_bytes = usize::try_from(request.i32()?).unwrap_or(0);
    let _isolation_level = request.i8()?;
    if version >= 7 {
        let _session = (request.i32()?, request.i32()?);
    }
    begin_response(out, header.correlation);
    out.i32(0); // throttle time
    if version >= 7 {
        out.i16(0); // error
        out.i32(0); // session id: none
    }
    let mut left = max_bytes;
    let mut failed = false;
    let count = request.array()?;
    out.count(count);
    for _ in 0..count {
        let topic = request.string()?;
        out.string(topic);
        let count = request.array()?;
        out.count(count);
        for _ in 0..count {
            let index = request.i32()?;
            if version >= 9 {
                let _leader_epoch = request.i32()?;
            }
            let offset = request.i64()?;
            if version >= 5 {
                let _log_start_offset = request.i64()?;
            }
            let limit = usize::try_from(request.i32()?).unwrap_or(0).min(left);
            let (partition, found, error) = match topics.partition(topic, index) {
                Ok(partition) => {
                    let found = partition.find_batches(offset, limit, left == max_bytes);
                    (
                        Some(partition),
                        found,
                        if found.in_range { 0 } else { OFFSET_OUT_OF_RANGE },
                    )
                }
                Err(error) => (None, LogSlice::empty(), error.code()),
            };
            failed |= error != 0;
            left = left.saturating_sub(found.length);
            put_partition(version, index, error, &found, out);
            if let Some(partition) = partition {
                ranges.push(LogRange {
                    at: out.len(),
                    partition,
                    found,
                });
            }
        }
    }
    let length = ranges.iter().map(|range| range.found.length).sum();
    end_frame(out, 0, length);
    let is_complete = failed || length >= min_bytes || ranges.is_empty();
    Ok(if is_complete { Duration::ZERO } else { wait })
}

/// Writes a partition's response fields that precede its batches.
fn put_partition(version: i16, index: i32, error: i16, found: &LogSlice, out: &mut Vec<u8>) {
    out.i32(index);
    out.i16(error);
    out.i64(found.end_offset); // high watermark
    out.i64(found.end_offset); // last stable offset
    if version >= 5 {
        out.i64(0); // log start offset
    }
    out.count(0); // aborted transactions
    if version >= 11 {
        out.i32(-1); // preferred read replica
    }
    out.count(found.length);
}

/// Sends a range of a file without copying it.
pub(super) fn send_file(stream: &TcpStream, file: &File, mut range: Range<u64>) -> io::Result<()> {
    while !range.is_empty() {
        let left = usize::try_from(range.end - range.start).expect("at most the length found");
        if sendfile(stream, file, Some(&mut range.start), left)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}
