//! A partition: one file of batches, with an in-memory index of their positions. A batch is visible in `Log::batches`
//! only after it is written, so a fetch sees only whole batches.

#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Size of the base offset and `batchLength` fields, which `batchLength` does not count.
const LOG_OVERHEAD: usize = 12;
/// Position of the magic byte in a batch, right after the leader epoch.
const MAGIC_POS: usize = 16;
/// Position of the CRC, which covers everything after it.
const CRC_POS: usize = 17;
/// Position of `lastOffsetDelta` in a batch.
const LAST_OFFSET_DELTA_POS: usize = 23;
/// Size of a batch header.
const BATCH_HEADER_BYTES: usize = 61;

#[derive(Debug, thiserror::Error)]
pub(super) enum AppendError {
    /// The batch is truncated, is not magic 2, or fails its CRC check.
    #[error("a batch is corrupt")]
    Corrupt,
    #[error("cannot append to the partition file: {0}")]
    Io(#[from] io::Error),
}

/// The part of a log that a fetch returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogSlice {
    /// File position of the first batch.
    pub(super) position: u64,
    /// Total size of the batches in bytes.
    pub(super) length: usize,
    /// The log end offset, which is also the high watermark.
    pub(super) end_offset: i64,
    /// Whether the fetch offset is within the log or at its end.
    pub(super) in_range: bool,
}

impl LogSlice {
    /// The result for an unknown partition.
    pub(super) fn empty() -> Self {
        Self {
            position: 0,
            length: 0,
            end_offset: -1,
            in_range: false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) file: File,
    log: Mutex<Log>,
    grown: Condvar,
}

#[derive(Debug, Default)]
struct Log {
    batches: Vec<Batch>,
    end_offset: i64,
    end_position: u64,
    /// Number of waiting fetches. If it is 0, an append skips the notification.
    waiting: usize,
}

#[derive(Debug)]
struct Batch {
    base_offset: i64,
    position: u64,
}

impl Partition {
    /// Creates an empty partition, truncating any file at `path`.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)?;
        Ok(Self {
            file,
            log: Mutex::default(),
            grown: Condvar::new(),
        })
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stamps `records`, one or more whole batches, with their offsets, writes them, and returns the first offset.
    pub(super) fn append(&self, records: &mut [u8]) -> Result<i64, AppendError> {
        validate_batches(records)?;
        let mut log = self.log();
        let (known, base_offset) = (log.batches.len(), log.end_offset);
        let mut end_offset = base_offset;
        let mut at = 0;
        while at < records.len() {
            let batch = &mut records[at..];
            let position = log.end_position + at as u64;
            log.batches.push(Batch {
                base_offset: end_offset,
                position,
            });
            batch[..8].copy_from_slice(&end_offset.to_be_bytes());
            batch[LOG_OVERHEAD..MAGIC_POS].copy_from_slice(&0_i32.to_be_bytes());
            end_offset += i64::from(read_i32(batch, LAST_OFFSET_DELTA_POS)) + 1;
            at += size(batch);
        }
        if let Err(error) = self.file.write_all_at(records, log.end_position) {
            log.batches.truncate(known);
            return Err(error.into());
        }
        log.end_offset = end_offset;
        log.end_position += at as u64;
        let awaited = log.waiting > 0;
        drop(log);
        if awaited {
            self.grown.notify_all();
        }
        Ok(base_offset)
    }

    /// Checks `records` and returns their first offset without storing them. The partition cannot be fetched afterwards.
    pub(super) fn assign_offsets(&self, mut records: &[u8]) -> Result<i64, AppendError> {
        validate_batches(records)?;
        let mut log = self.log();
        let base_offset = log.end_offset;
        while !records.is_empty() {
            log.end_offset += i64::from(read_i32(records, LAST_OFFSET_DELTA_POS)) + 1;
            records = &records[size(records)..];
        }
        Ok(base_offset)
    }

    /// Returns up to `limit` bytes of whole batches, starting with the one that contains `offset`. With `at_least_one`,
    /// the first batch may exceed the limit.
    pub(super) fn find_batches(&self, offset: i64, limit: usize, at_least_one: bool) -> LogSlice {
        let log = self.log();
        let Log {
            end_offset,
            end_position,
            ..
        } = *log;
        let in_range = (0..=end_offset).contains(&offset);
        if !in_range || offset == end_offset {
            return LogSlice {
                position: end_position,
                length: 0,
                end_offset,
                in_range,
            };
        }
        let first = log.batches.partition_point(|batch| batch.base_offset <= offset) - 1;
        let position = log.batches[first].position;
        let max_end = position + limit as u64;
        let end_of = |index: usize| log.batches.get(index + 1).map_or(end_position, |next| next.position);
        let end = if max_end >= end_position {
            end_position
        } else if at_least_one && end_of(first) > max_end {
            end_of(first)
        } else {
            log.batches[log.batches.partition_point(|batch| batch.position <= max_end) - 1].position
        };
        let length = usize::try_from(end - position).expect("bounded by the limit or by the frame size");
        LogSlice {
            position,
            length,
            end_offset,
            in_range,
        }
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.log().end_offset
    }

    /// Waits until the log grows past `end_offset`, or until `deadline`.
    pub(super) fn wait_past(&self, end_offset: i64, deadline: Instant) {
        let mut log = self.log();
        log.waiting += 1;
        while log.end_offset <= end_offset {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            log = self
                .grown
                .wait_timeout(log, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        log.waiting -= 1;
    }
}

/// Checks that `records` are one or more whole batches with valid CRCs.
fn validate_batches(records: &[u8]) -> Result<(), AppendError> {
    let mut rest = records;
    while {
        if rest.len() < BATCH_HEADER_BYTES
            || rest[MAGIC_POS] != 2
            || read_i32(rest, 8) < 0
            || read_i32(rest, LAST_OFFSET_DELTA_POS) < 0
        {
            return Err(AppendError::Corrupt);
        }
        let size = size(rest);
        if !(BATCH_HEADER_BYTES..=rest.len()).contains(&size) {
            return Err(AppendError::Corrupt);
        }
        let (batch, tail) = rest.split_at(size);
        if crc32c::crc32c(&batch[CRC_POS + 4..]).to_be_bytes() != batch[CRC_POS..CRC_POS + 4] {
            return Err(AppendError::Corrupt);
        }
        rest = tail;
        !rest.is_empty()
    } {}
    Ok(())
}

/// Returns a batch's total size from its header.
fn size(batch: &[u8]) -> usize {
    LOG_OVERHEAD + usize::try_from(read_i32(batch, 8)).expect("checked not to be negative")
}

fn read_i32(batch: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(batch[at..at + 4].try_into().expect("four bytes"))
}
