//! Locates the batches that a queue will deliver. Only batch headers are read; the data is sent directly from the file
//! or the remote store's cache.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::task::Waker;

use storage::disk::read_exact_at;
use storage::log::{Fetched, LogError, LogPosition};
use storage::record_batch::{BatchHeader, HEADER_LEN};
use storage::txn_index::Aborted;
use tiered_storage::Batches;
use weir_wire::Part;

use super::queue::{Acquired, Batch};
use node::tiering::{self, TieredRead};
use node::{Isolation, Node, Partition, Visible};

/// Size of the first read, doubled for each further one. It starts small because in a cluster every byte read is
/// verified.
const INITIAL_READ_BYTES: u64 = 32 << 10;
/// Read-ahead for the following headers, used after a small batch.
const READ_AHEAD_BYTES: usize = 8 << 10;

/// Why batches cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("cannot read the log: {0}")]
    Io(#[from] std::io::Error),
    /// The batch at this offset is malformed or has unexpected offsets.
    #[error("the batch at offset {0} is corrupt")]
    Damaged(i64),
    /// The remote store cannot be read now.
    #[error("{0}")]
    Remote(String),
}

/// Consecutive batches found in the log.
#[derive(Debug, Default)]
pub struct Found {
    pub batches: Vec<Batch>,
    /// The file range or bytes of each batch.
    parts: Vec<Part>,
}

impl Found {
    /// Returns the data of the batches that overlap `acquired`, merging adjacent file ranges.
    pub fn slices(self, acquired: &[Acquired]) -> Vec<Part> {
        let mut slices: Vec<Part> = Vec::new();
        for (batch, part) in self.batches.into_iter().zip(self.parts) {
            let next = acquired.partition_point(|it| it.offsets.end <= batch.offsets.start);
            if acquired
                .get(next)
                .is_none_or(|it| it.offsets.start >= batch.offsets.end)
            {
                continue;
            }
            match (slices.last_mut(), &part) {
                (
                    Some(Part::File { file, position, len }),
                    Part::File {
                        file: next,
                        position: at,
                        ..
                    },
                ) if Arc::ptr_eq(file, next) && *position + *len == *at => {
                    *len += part.len();
                }
                _ => slices.push(part),
            }
        }
        slices
    }
}

/// Wraps [`Node::fetch_tiered`]. While a failed download is retried, keeps returning its error, so that the result does
/// not flap.
pub(super) fn fetch(
    (node, partition): (&Node, &Partition),
    from: i64,
    limit: (LogPosition, Isolation),
    max_bytes: u64,
    waker: &Waker,
) -> Result<TieredRead, ReadError> {
    match node.fetch_tiered(partition, from, limit, max_bytes, waker) {
        Ok(TieredRead::Pending) => {
            let failure = node.remote_status(partition).and_then(|status| status.read_error);
            failure.map_or(Ok(TieredRead::Pending), |failure| Err(ReadError::Remote(failure)))
        }
        Ok(read) => Ok(read),
        Err(tiering::ReadError::Log(error)) => Err(error.into()),
        Err(tiering::ReadError::Remote(error)) => Err(ReadError::Remote(error.to_string())),
    }
}

/// Whether [`find`] or [`bytes_from`] may block on the disk, and so must not run on an I/O thread.
pub fn may_wait(partition: &Partition, from: i64, isolation: Isolation) -> bool {
    partition.fetch_may_wait(from, 0) || isolation == Isolation::Committed && partition.reader().aborted_may_wait(from)
}

/// Estimates the bytes visible from an offset; `u64::MAX` if they span several segments.
pub fn bytes_from(partition: &Partition, from: i64, isolation: Isolation) -> u64 {
    let limit = Visible::of(partition.reader()).end(isolation);
    match (from < limit.offset).then(|| partition.reader().fetch(from, limit, 0)) {
        None | Some(Ok(None)) => 0,
        Some(Ok(Some(fetched))) if !fetched.is_older => fetched.available,
        Some(_) => u64::MAX,
    }
}

/// Returns the visible batches that contain the `wanted` offsets, up to `max_bytes` but at least one. Stops before a
/// remote batch that is not downloaded yet, and wakes `waker` when that download ends.
///
/// # Errors
/// The first batch cannot be read.
pub fn find(
    (node, partition): (&Node, &Partition),
    wanted: Range<i64>,
    isolation: Isolation,
    max_bytes: u64,
    waker: &Waker,
) -> Result<Found, ReadError> {
    let limit = Visible::of(partition.reader()).end(isolation);
    let mut search = BatchCollector {
        found: Found::default(),
        wanted: wanted.start..wanted.end.min(limit.offset),
        bytes_left: max_bytes,
    };
    let mut step = INITIAL_READ_BYTES;
    while !search.wanted.is_empty() {
        let (from, bytes) = (search.wanted.start, step.min(search.bytes_left));
        let scanned = match fetch((node, partition), from, (limit, isolation), bytes, waker) {
            Ok(TieredRead::Local(None) | TieredRead::Pending) => break,
            Ok(TieredRead::Local(Some(fetched))) => search.scan_local(partition, &fetched),
            Ok(TieredRead::Remote(batches)) => search.scan_remote(&batches, isolation),
            Err(error) => Err(error),
        };
        match scanned {
            Ok(()) => step = step.saturating_mul(2),
            Err(error) if search.found.batches.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(search.found)
}

struct BatchCollector {
    found: Found,
    /// The offsets not found yet.
    wanted: Range<i64>,
    bytes_left: u64,
}

/// The first offset of each aborted transaction, keyed by producer id and marker offset.
type AbortedByMarker = BTreeMap<(i64, i64), i64>;

fn index_aborted_by_marker(aborted: &[Aborted]) -> AbortedByMarker {
    let entry = |it: &Aborted| ((it.producer_id, it.last_offset), it.first_offset);
    aborted.iter().map(entry).collect()
}

impl BatchCollector {
    fn scan_local(&mut self, partition: &Partition, Fetched { slice, aborted, .. }: &Fetched) -> Result<(), ReadError> {
        let aborted = index_aborted_by_marker(aborted);
        let file = partition.reader().watched(slice.file.clone());
        let (mut position, end) = (slice.position, slice.position + slice.len);
        let (mut block, mut block_at, mut last_size) = (Vec::new(), position, READ_AHEAD_BYTES);
        while position < end && !self.wanted.is_empty() {
            if (position - block_at) as usize + HEADER_LEN > block.len() {
                let ahead = if last_size < READ_AHEAD_BYTES / 4 {
                    READ_AHEAD_BYTES
                } else {
                    HEADER_LEN
                };
                block.resize(ahead.min((end - position) as usize), 0);
                read_exact_at(&*slice.file, &mut block, position)?;
                block_at = position;
            }
            let header = BatchHeader::parse(&block[(position - block_at) as usize..]).ok();
            let Some(header) =
                header.filter(|it| self.is_valid_next_batch(partition, it) && position + it.size() as u64 <= end)
            else {
                partition
                    .reader()
                    .report_suspect(self.wanted.start, "invalid batch header");
                return Err(ReadError::Damaged(self.wanted.start));
            };
            last_size = header.size();
            let len = last_size as u64;
            let file = file.clone();
            self.push(&header, Part::File { file, position, len }, &aborted);
            position += len;
        }
        Ok(())
    }

    /// Offsets need no validation here, because the checksums of remote blocks cover them.
    fn scan_remote(&mut self, batches: &Batches, isolation: Isolation) -> Result<(), ReadError> {
        let aborted = match isolation {
            Isolation::Committed => index_aborted_by_marker(&batches.aborted),
            Isolation::Uncommitted => AbortedByMarker::new(),
        };
        for mut rest in batches.parts.iter().cloned() {
            while !rest.is_empty() && !self.wanted.is_empty() {
                let header = BatchHeader::parse(&rest).ok().filter(|it| it.size() <= rest.len());
                let header = header.ok_or(ReadError::Damaged(self.wanted.start))?;
                self.push(&header, Part::Bytes(rest.split_to(header.size())), &aborted);
            }
        }
        Ok(())
    }

    /// Adds the next batch, or ends the search if it does not fit.
    fn push(&mut self, header: &BatchHeader, part: Part, aborted: &AbortedByMarker) {
        if part.len() > self.bytes_left && !self.found.batches.is_empty() {
            self.wanted.end = self.wanted.start;
            return;
        }
        let (producer, base) = (header.producer_id, header.base_offset);
        let next_abort = aborted.range((producer, base)..=(producer, i64::MAX)).next();
        let is_data = header.attributes.is_transactional() && !header.attributes.is_control();
        let is_aborted = is_data && next_abort.is_some_and(|(_, first)| *first <= header.last_offset());
        self.found.batches.push(Batch {
            offsets: base..header.next_offset(),
            // A batch that only skips offsets counts as aborted; otherwise millions of empty offsets could be delivered
            // range by range.
            is_aborted: is_aborted || header.is_skipping(),
        });
        self.bytes_left = self.bytes_left.saturating_sub(part.len());
        self.found.parts.push(part);
        self.wanted.start = header.next_offset();
    }

    /// Checks that a batch's offsets are plausible. The CRC does not cover the base offset, and a gap would be archived
    /// permanently.
    fn is_valid_next_batch(&self, partition: &Partition, header: &BatchHeader) -> bool {
        let (reader, next) = (partition.reader(), self.wanted.start);
        // Offset gaps are valid below `compacted_end`. That includes the end of the remote log, which compaction may
        // have emptied.
        let compacted_end = reader.first_uncleaned().max(partition.first_local_read());
        let is_after_last = self.found.batches.is_empty() || header.base_offset >= next;
        is_after_last
            && (0..=next.max(compacted_end)).contains(&header.base_offset)
            && (next + 1..=reader.end_offset()).contains(&header.next_offset())
    }
}
