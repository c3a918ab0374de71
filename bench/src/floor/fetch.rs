//! Fetch v4-11, without sessions. Headers are written from a buffer, and batches with `sendfile`. A fetch of one
//! partition blocks on it; a fetch of several polls them every few milliseconds.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::fs::sendfile;
use rustix::net::{SendFlags, send};

use super::connection::{Connection, ConnectionError, Header};
use super::partition::{LogSlice, Partition};
use super::topics::Topics;
use crate::wire::{Malformed, Put as _, Reader, begin_response, end_frame};

const OFFSET_OUT_OF_RANGE: i16 = 1;
/// How often a waiting fetch of several partitions checks them.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A file range that is part of a response.
#[derive(Debug)]
pub(super) struct FileRange {
    /// The position in the response buffer where this range is inserted.
    at: usize,
    partition: Arc<Partition>,
    found: LogSlice,
}

/// The request's `max_wait_ms` and `min_bytes`.
#[derive(Debug)]
struct Limits {
    wait: Duration,
    min_bytes: usize,
}

/// Waits for `min_bytes` or the deadline, then responds.
pub(super) fn fetch(header: Header, request: Reader<'_>, connection: &mut Connection) -> Result<(), ConnectionError> {
    // Flush earlier responses first: this fetch may block, and range positions count from the start of the buffer.
    connection.flush()?;
    let body = request.into_rest();
    let begun = Instant::now();
    loop {
        let Connection {
            topics, out, ranges, ..
        } = connection;
        out.clear();
        ranges.clear();
        let (limits, failed) = build_response(header, Reader::new(&mut *body), topics, out, ranges)?;
        let length = ranges.iter().map(|range| range.found.length).sum::<usize>();
        let deadline = begun + limits.wait;
        let now = Instant::now();
        if failed || length >= limits.min_bytes || now >= deadline || ranges.is_empty() {
            end_frame(out, 0, length);
            return Ok(connection.send_with_ranges()?);
        }
        let until = if ranges.len() == 1 {
            deadline
        } else {
            deadline.min(now + POLL_INTERVAL)
        };
        ranges[0].partition.wait_past(ranges[0].found.end_offset, until);
    }
}

/// Builds the response from the current logs. Also returns whether a partition has an error, which ends the wait.
fn build_response(
    header: Header,
    mut request: Reader<'_>,
    topics: &Topics,
    out: &mut Vec<u8>,
    ranges: &mut Vec<FileRange>,
) -> Result<(Limits, bool), Malformed> {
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
                ranges.push(FileRange {
                    at: out.len(),
                    partition,
                    found,
                });
            }
        }
    }
    Ok((Limits { wait, min_bytes }, failed))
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

impl Connection {
    /// Sends `out` with the file ranges inserted. Copying small ranges into `out` instead would save no system call and
    /// cost more CPU.
    fn send_with_ranges(&mut self) -> io::Result<()> {
        let mut sent = 0;
        for FileRange { at, partition, found } in self.ranges.drain(..).filter(|range| range.found.length > 0) {
            while sent < at {
                sent += send(&self.stream, &self.out[sent..at], SendFlags::MORE | SendFlags::NOSIGNAL)?;
            }
            let (mut position, end) = (found.position, found.position + found.length as u64);
            while position < end {
                let left = usize::try_from(end - position).expect("at most the length found");
                if sendfile(&self.stream, &partition.file, Some(&mut position), left)? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }
        self.stream.write_all(&self.out[sent..])?;
        self.out.clear();
        Ok(())
    }
}
