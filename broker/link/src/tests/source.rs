//! A simulated source partition that is appended to, compacted, expired and truncated.

use std::collections::BTreeSet;

use bytes::Bytes;
use rand::RngExt;
use rand::rngs::StdRng;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, Marker, ProducedBatch};

/// Byte positions in a batch header: the CRC, the start of the checksummed data, and the last offset delta.
const CRC_AT: usize = 17;
const COVERED_AT: usize = 21;
const DELTA_AT: usize = 23;

/// A batch with a unique serial number, which survives compaction.
#[derive(Debug, Clone)]
pub(super) struct NumberedBatch {
    pub(super) batch: ProducedBatch,
    pub(super) number: i64,
}

#[derive(Debug, Default)]
pub(super) struct Source {
    pub(super) batches: Vec<NumberedBatch>,
    pub(super) start: i64,
    pub(super) end: i64,
    /// The base offset and number of every batch that was not truncated, including deleted batches.
    pub(super) history: Vec<(i64, i64)>,
    /// The producers with an open transaction. Truncation does not update this.
    pub(super) open: BTreeSet<i64>,
    produced: i64,
}

/// Rewrites a batch to start at `base_offset` and span `offsets` offsets.
pub(crate) fn at_offset(bytes: &[u8], base_offset: i64, offsets: i32) -> ProducedBatch {
    let mut bytes = bytes.to_vec();
    bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
    bytes[DELTA_AT..DELTA_AT + 4].copy_from_slice(&(offsets - 1).to_be_bytes());
    let crc = crc32c::crc32c(&bytes[COVERED_AT..]);
    bytes[CRC_AT..COVERED_AT].copy_from_slice(&crc.to_be_bytes());
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes.into())
}

/// Builds a batch of `count` records with timestamp `number`. It is transactional if `producer` is set.
pub(crate) fn records(number: i64, count: i32, producer: Option<i64>) -> Bytes {
    let mut builder = match producer {
        Some(id) => BatchBuilder::new(Codec::None)
            .producer(id, 0, number as i32)
            .transactional(),
        None => BatchBuilder::new(Codec::None),
    };
    for _ in 0..count {
        builder.push(number, None, Some(b"value"), &[]);
    }
    builder.build()
}

impl NumberedBatch {
    /// Simulates compaction by keeping only the first record.
    pub(super) fn compact(&mut self) {
        let header = self.batch.header;
        if !header.attributes.is_control() && header.record_count > 1 {
            let bytes = records(self.number, 1, header.has_producer().then_some(header.producer_id));
            self.batch = at_offset(&bytes, header.base_offset, header.last_offset_delta + 1);
        }
    }
}

impl Source {
    pub(super) fn produce(&mut self, random: &mut StdRng) {
        self.produced += 1;
        let (number, count) = (self.produced, random.random_range(1..4));
        let marker = |producer_id| Marker {
            producer_id,
            producer_epoch: 0,
            coordinator_epoch: 0,
            commits: true,
        };
        let batch = match random.random_range(0..4) {
            0 => at_offset(&marker(random.random_range(0..2)).batch(number).bytes, self.end, 1),
            1 => at_offset(
                &records(number, count, Some(random.random_range(0..2))),
                self.end,
                count,
            ),
            _ => at_offset(&records(number, count, None), self.end, count),
        };
        if batch.header.attributes.is_control() {
            self.open.remove(&batch.header.producer_id);
        } else if batch.header.is_of_transaction() {
            self.open.insert(batch.header.producer_id);
        }
        self.history.push((self.end, number));
        self.end = batch.header.next_offset();
        self.batches.push(NumberedBatch { batch, number });
    }

    /// Randomly removes and shrinks batches. Never removes transactional batches or the last batch.
    pub(super) fn compact(&mut self, random: &mut StdRng) {
        let end = self.end;
        let must_stay = |it: &NumberedBatch| it.batch.header.has_producer() || it.batch.header.next_offset() == end;
        self.batches.retain(|it| must_stay(it) || random.random_bool(0.7));
        let some = self.batches.iter_mut().filter(|_| random.random_bool(0.3));
        some.for_each(NumberedBatch::compact);
    }

    /// Advances the log start offset, possibly into the middle of a batch.
    pub(super) fn delete_below(&mut self, offset: i64) {
        (self.start, self.end) = (offset, self.end.max(offset));
        self.batches.retain(|it| it.batch.header.next_offset() > offset);
    }

    /// Drops the last batches, as an unclean election does.
    pub(super) fn truncate(&mut self, random: &mut StdRng) {
        let whole = self.batches.iter().map(|it| it.batch.header.base_offset);
        let whole: Vec<_> = whole.filter(|base| *base >= self.start).collect();
        if !whole.is_empty() {
            self.end = whole[random.random_range(0..whole.len())];
            self.batches.retain(|it| it.batch.header.base_offset < self.end);
            self.history.retain(|(base, _)| *base < self.end);
        }
    }

    /// Returns at least one batch, if available; the last may be partial. Returns `None` if the offset is out of range.
    pub(super) fn fetch(&self, offset: i64, bytes: usize) -> Option<Bytes> {
        let mut from = self
            .batches
            .iter()
            .filter(|it| it.batch.header.next_offset() > offset)
            .peekable();
        let least = from.peek().map_or(0, |it| it.batch.bytes.len());
        let all = from.flat_map(|it| it.batch.bytes.iter().copied());
        (self.start..=self.end)
            .contains(&offset)
            .then(|| all.take(bytes.max(least)).collect())
    }
}
