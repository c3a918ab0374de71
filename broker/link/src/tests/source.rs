//! A partition of the source, as fetches see it: it grows, is cleaned, expires, and is cut back.

use bytes::Bytes;
use rand::RngExt;
use rand::rngs::StdRng;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, Marker, ProducedBatch};

/// Where a header has its CRC, what that covers, and its last offset's distance from the first.
const CRC_AT: usize = 17;
const COVERED_AT: usize = 21;
const DELTA_AT: usize = 23;

/// A batch, and which of all that were ever produced it is or was made of.
#[derive(Debug, Clone)]
pub(super) struct Stored {
    pub(super) batch: ProducedBatch,
    pub(super) number: i64,
}

#[derive(Debug, Default)]
pub(super) struct Source {
    pub(super) batches: Vec<Stored>,
    pub(super) start: i64,
    pub(super) end: i64,
    /// The numbers of all batches that were not cut off, whether they are still there or not.
    pub(super) history: Vec<(i64, i64)>,
    produced: i64,
}

/// The same batch at an offset, and with so many offsets.
pub(super) fn placed(bytes: &[u8], base_offset: i64, offsets: i32) -> ProducedBatch {
    let mut bytes = bytes.to_vec();
    bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
    bytes[DELTA_AT..DELTA_AT + 4].copy_from_slice(&(offsets - 1).to_be_bytes());
    let crc = crc32c::crc32c(&bytes[COVERED_AT..]);
    bytes[CRC_AT..COVERED_AT].copy_from_slice(&crc.to_be_bytes());
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes.into())
}

/// So many records whose time is the batch's number, in a producer's transaction or in none.
pub(super) fn records(number: i64, count: i32, producer: Option<i64>) -> Bytes {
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

impl Stored {
    /// As a cleaner leaves it: with its first record alone.
    pub(super) fn thin_out(&mut self) {
        let header = self.batch.header;
        if !header.attributes.is_control() && header.record_count > 1 {
            let bytes = records(self.number, 1, header.has_producer().then_some(header.producer_id));
            self.batch = placed(&bytes, header.base_offset, header.last_offset_delta + 1);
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
            0 => placed(&marker(random.random_range(0..2)).batch(number).bytes, self.end, 1),
            1 => placed(
                &records(number, count, Some(random.random_range(0..2))),
                self.end,
                count,
            ),
            _ => placed(&records(number, count, None), self.end, count),
        };
        self.history.push((self.end, number));
        self.end = batch.header.next_offset();
        self.batches.push(Stored { batch, number });
    }

    /// The last batch stays, and those of transactions.
    pub(super) fn clean(&mut self, random: &mut StdRng) {
        let end = self.end;
        let must_stay = |it: &Stored| it.batch.header.has_producer() || it.batch.header.next_offset() == end;
        self.batches.retain(|it| must_stay(it) || random.random_bool(0.7));
        let some = self.batches.iter_mut().filter(|_| random.random_bool(0.3));
        some.for_each(Stored::thin_out);
    }

    /// It may begin in the middle of a batch then.
    pub(super) fn delete_below(&mut self, offset: i64) {
        (self.start, self.end) = (offset, self.end.max(offset));
        self.batches.retain(|it| it.batch.header.next_offset() > offset);
    }

    /// Loses its last batches, as by an unclean election.
    pub(super) fn cut_back(&mut self, random: &mut StdRng) {
        let whole = self.batches.iter().map(|it| it.batch.header.base_offset);
        let whole: Vec<_> = whole.filter(|base| *base >= self.start).collect();
        if !whole.is_empty() {
            self.end = whole[random.random_range(0..whole.len())];
            self.batches.retain(|it| it.batch.header.base_offset < self.end);
            self.history.retain(|(base, _)| *base < self.end);
        }
    }

    /// At least one batch if there is any, and the last one perhaps in part. `None` where the offset is out of range.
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
