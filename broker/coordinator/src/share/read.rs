//! Finds in a log the batches that a queue wants to deliver. Only their headers are read: they go to the socket from the file.

use std::collections::BTreeMap;
use std::ops::Range;

use storage::disk::read_exact_at;
use storage::log::{Fetched, LogError, Slice};
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchHeader, HEADER_LEN};

use super::queue::{Acquired, Batch};
use node::{Isolation, Partition, Visible};

/// The log is asked for so many bytes at first, then for twice as many each time: in a cluster it verifies all that it gives.
const FIRST_STEP: u64 = 32 << 10;
/// Behind a batch that is much smaller, so much is read for the headers that follow.
const BLOCK: usize = 8 << 10;

/// Why nothing was found.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The log says so.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A read failed.
    #[error("cannot read the log: {0}")]
    Io(#[from] std::io::Error),
    /// What stands there is no batch, or not the one that was to come.
    #[error("the batch at offset {0} is corrupt")]
    Damaged(i64),
}

/// Batches that follow each other.
#[derive(Debug, Default)]
pub struct Found {
    /// For the queue.
    pub batches: Vec<Batch>,
    /// Where each lies.
    places: Vec<Slice>,
}

impl Found {
    /// Those of the batches that have these offsets, in as few pieces as can be.
    pub fn slices(self, acquired: &[Acquired]) -> Vec<Slice> {
        let mut slices: Vec<Slice> = Vec::new();
        for (batch, place) in self.batches.into_iter().zip(self.places) {
            let next = acquired.partition_point(|it| it.offsets.end <= batch.offsets.start);
            if acquired
                .get(next)
                .is_none_or(|it| it.offsets.start >= batch.offsets.end)
            {
                continue;
            }
            match slices.last_mut() {
                Some(last)
                    if std::sync::Arc::ptr_eq(&last.file, &place.file)
                        && last.position + last.len == place.position =>
                {
                    last.len += place.len;
                }
                _ => slices.push(place),
            }
        }
        slices
    }
}

/// Whether [`find`] or [`bytes_from`] may have to wait for the disk: then they are not for a thread that serves others.
pub fn may_wait(partition: &Partition, from: i64, isolation: Isolation) -> bool {
    partition.fetch_may_wait(from) || isolation == Isolation::Committed && partition.reader().aborted_may_wait(from)
}

/// About how many bytes a reader sees from an offset on; as many as can be where they fill more than a segment.
pub fn bytes_from(partition: &Partition, from: i64, isolation: Isolation) -> u64 {
    let limit = Visible::of(partition.reader()).end(isolation);
    match (from < limit.offset).then(|| partition.reader().fetch(from, limit, 0)) {
        None | Some(Ok(None)) => 0,
        Some(Ok(Some(fetched))) if !fetched.is_older => fetched.available,
        Some(_) => u64::MAX,
    }
}

/// The batches that hold the offsets that are `wanted`, as far as a reader sees them and they fit into `max_bytes`; the first in any case.
///
/// # Errors
/// Not even the first can be read.
pub fn find(
    partition: &Partition,
    wanted: Range<i64>,
    isolation: Isolation,
    max_bytes: u64,
) -> Result<Found, ReadError> {
    let visible = Visible::of(partition.reader());
    let limit = if is_planted(Bug::OpenRecordShared) {
        visible.committed
    } else {
        visible.end(isolation)
    };
    let mut search = Search {
        found: Found::default(),
        wanted: wanted.start..wanted.end.min(limit.offset),
        bytes_left: max_bytes,
    };
    let mut step = FIRST_STEP;
    while !search.wanted.is_empty() {
        let fetched = partition.fetch_isolated(search.wanted.start, (limit, isolation), step.min(search.bytes_left));
        let taken = match fetched {
            Ok(None) => break,
            Ok(Some(fetched)) => search.take(partition, &fetched),
            Err(error) => Err(error.into()),
        };
        match taken {
            Ok(()) => step = step.saturating_mul(2),
            Err(error) if search.found.batches.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(search.found)
}

struct Search {
    found: Found,
    /// What is still to be found.
    wanted: Range<i64>,
    bytes_left: u64,
}

impl Search {
    fn take(&mut self, partition: &Partition, Fetched { slice, aborted, .. }: &Fetched) -> Result<(), ReadError> {
        // By producer and marker: where the transaction began.
        let aborted = aborted
            .iter()
            .map(|it| ((it.producer_id, it.last_offset), it.first_offset));
        let aborted: BTreeMap<_, _> = aborted.collect();
        let file = partition.reader().watched(slice.file.clone());
        let (mut position, end) = (slice.position, slice.position + slice.len);
        let (mut block, mut block_at, mut last_size) = (Vec::new(), position, BLOCK);
        while position < end && !self.wanted.is_empty() {
            if (position - block_at) as usize + HEADER_LEN > block.len() {
                let ahead = if last_size < BLOCK / 4 { BLOCK } else { HEADER_LEN };
                block.resize(ahead.min((end - position) as usize), 0);
                read_exact_at(&*slice.file, &mut block, position)?;
                block_at = position;
            }
            let header = BatchHeader::parse(&block[(position - block_at) as usize..]).ok();
            let Some(header) = header.filter(|it| self.follows(partition, it) && position + it.size() as u64 <= end)
            else {
                partition.reader().doubt(self.wanted.start, "invalid batch header");
                return Err(ReadError::Damaged(self.wanted.start));
            };
            last_size = header.size();
            let len = last_size as u64;
            if len > self.bytes_left && !self.found.batches.is_empty() {
                self.wanted.end = self.wanted.start;
                break;
            }
            let (producer, base) = (header.producer_id, header.base_offset);
            let next_abort = aborted.range((producer, base)..=(producer, i64::MAX)).next();
            let is_data = header.attributes.is_transactional() && !header.attributes.is_control();
            let is_aborted = is_data
                && !is_planted(Bug::AbortedRecordShared)
                && next_abort.is_some_and(|(_, first)| *first <= header.last_offset());
            self.found.batches.push(Batch {
                offsets: base..header.next_offset(),
                // Millions of skipped offsets would be handed out a lot at a time.
                is_aborted: is_aborted || header.is_skipping(),
            });
            let file = file.clone();
            self.found.places.push(Slice { file, position, len });
            self.bytes_left = self.bytes_left.saturating_sub(len);
            self.wanted.start = header.next_offset();
            position += len;
        }
        Ok(())
    }

    /// Whether a batch can be the next. What it leaves out is given up for good, and no checksum covers its offset.
    fn follows(&self, partition: &Partition, header: &BatchHeader) -> bool {
        let (reader, next) = (partition.reader(), self.wanted.start);
        let is_behind_last = self.found.batches.is_empty() || header.base_offset >= next;
        is_behind_last
            && (0..=next.max(reader.first_uncleaned())).contains(&header.base_offset)
            && (next + 1..=reader.end_offset()).contains(&header.next_offset())
    }
}
