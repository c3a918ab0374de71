//! Decides which records of a batch are retained (Kafka: `Cleaner.shouldRetainRecord`, `MemoryRecords.filterTo`; KIP-534 for
//! tombstones).
//!
//! Invariant: an unchanged batch is copied byte for byte. A rewritten batch keeps its base and last offset, epoch,
//! producer fields and codec, and its records keep their offsets and timestamps.

use std::collections::BTreeMap;

use super::{KeyHash, OffsetMap};
use crate::compression::{Codec, compress, decompress};
use crate::planted::Bug;
use crate::producer_state::{ProducerEntry, ProducerStates};
use crate::record_batch::{
    BatchError, BatchHeader, HEADER_LEN, KeyedRecord, KeyedRecords, TimestampType, put_varlong, varlong_len,
};

/// Number of keys whose offset map slots are prefetched together.
pub(super) const PREFETCH_KEYS: usize = 64;

/// Identifies a producer's last batch, which is retained, even if empty, to preserve the producer's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastBatch {
    /// The batch that ends at this offset holds the producer's last sequence number.
    Records(i64),
    /// The producer has written no data in its current epoch, so a transaction marker preserves the epoch.
    Marker {
        epoch: i16,
        /// Markers that end below this offset are superseded.
        from: i64,
    },
}

impl LastBatch {
    /// Returns the last batch of each producer, by producer id.
    pub fn of_all(producers: &ProducerStates) -> BTreeMap<i64, LastBatch> {
        let last = |entry: &ProducerEntry| match entry.batches().last() {
            Some(batch) => LastBatch::Records(batch.last_offset),
            None => LastBatch::Marker {
                epoch: entry.epoch(),
                from: entry.offset_after_last_marker(),
            },
        };
        producers.iter().map(|(id, entry)| (id, last(entry))).collect()
    }

    fn matches(self, header: &BatchHeader) -> bool {
        match self {
            LastBatch::Records(last_offset) => header.last_offset() == last_offset,
            LastBatch::Marker { epoch, from } => {
                header.attributes.is_control() && header.producer_epoch == epoch && header.next_offset() >= from
            }
        }
    }
}

/// The result of filtering a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filtered {
    /// The whole batch is removed.
    Dropped,
    /// The batch is retained unchanged.
    Whole,
    /// The batch was rewritten with this header.
    Rewritten(BatchHeader),
}

/// Filters the batches of one compaction round.
#[derive(Debug)]
pub struct Filter<'a> {
    /// The latest offset of each key in the mapped range.
    pub map: &'a OffsetMap,
    /// The last mapped offset. All later records are retained.
    pub mapped_until: i64,
    /// Exclusive end offset of the round. The batch that ends there is retained even if empty, so a fetch from any
    /// lower offset returns a batch.
    pub round_end: i64,
    /// The last batch of each producer.
    pub producers: &'a BTreeMap<i64, LastBatch>,
    /// Current time, in milliseconds since the epoch.
    pub now_ms: i64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// Maximum decompressed size of a batch.
    pub max_decompressed: usize,
    scratch: Scratch,
}

/// Buffers reused across batches.
#[derive(Debug, Default)]
struct Scratch {
    /// Byte ranges of the retained records. Adjacent ranges are merged.
    runs: Vec<(usize, usize)>,
    records: Vec<u8>,
}

/// The result of a scan of all records.
struct RecordSummary {
    count: i32,
    max_timestamp: i64,
    has_tombstone: bool,
    all_retained: bool,
}

impl<'a> Filter<'a> {
    pub fn new(
        map: &'a OffsetMap,
        mapped_until: i64,
        round_end: i64,
        producers: &'a BTreeMap<i64, LastBatch>,
        now_ms: i64,
        delete_retention_ms: i64,
        max_decompressed: usize,
    ) -> Self {
        Filter {
            map,
            mapped_until,
            round_end,
            producers,
            now_ms,
            delete_retention_ms,
            max_decompressed,
            scratch: Scratch::default(),
        }
    }

    /// Filters a CRC-checked batch and appends what is retained to `out`. Appends nothing if the batch cannot be
    /// parsed. `may_discard` means that the batch is aborted or an obsolete transaction marker.
    pub fn batch(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        may_discard: bool,
        out: &mut Vec<u8>,
    ) -> Result<Filtered, BatchError> {
        if header.base_offset > self.mapped_until {
            out.extend_from_slice(batch);
            return Ok(Filtered::Whole);
        }
        let is_control = header.attributes.is_control();
        // Like a tombstone, a marker is removed only after its delete horizon.
        let discards = may_discard && (!is_control || self.is_past_horizon(header));
        let retain_empty = header.next_offset() == self.round_end
            || (header.has_producer()
                && self
                    .producers
                    .get(&header.producer_id)
                    .is_some_and(|last| last.matches(header))
                && !Bug::LastBatchOfProducerDropped.is_planted());
        let codec = header.attributes.codec()?;
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.runs.clear();
        let plain;
        let records: &[u8] = match codec {
            _ if discards || header.record_count == 0 => &[],
            Codec::None => &batch[HEADER_LEN..],
            codec => {
                plain = decompress(codec, &batch[HEADER_LEN..], self.max_decompressed)?;
                &plain
            }
        };
        let summary = match discards {
            true => RecordSummary {
                count: 0,
                max_timestamp: -1,
                has_tombstone: false,
                all_retained: header.record_count == 0,
            },
            false => self.scan_records(header, records, &mut scratch.runs)?,
        };
        let sets_horizon =
            (summary.has_tombstone || (may_discard && is_control)) && !header.attributes.has_delete_horizon();
        let filtered = if summary.count == 0 {
            match retain_empty {
                true if summary.all_retained => Ok(Filtered::Whole),
                true => write_empty_batch(header, out).map(Filtered::Rewritten),
                false => Ok(Filtered::Dropped),
            }
        } else if summary.all_retained && !sets_horizon {
            Ok(Filtered::Whole)
        } else {
            let horizon = sets_horizon.then(|| self.now_ms.saturating_add(self.delete_retention_ms.max(0)));
            rewrite_batch(header, &summary, horizon, records, &mut scratch, out).map(Filtered::Rewritten)
        };
        if filtered == Ok(Filtered::Whole) {
            out.extend_from_slice(batch);
        }
        self.scratch = scratch;
        filtered
    }

    /// Collects the byte ranges of the retained records in `runs`.
    fn scan_records(
        &self,
        header: &BatchHeader,
        records: &[u8],
        runs: &mut Vec<(usize, usize)>,
    ) -> Result<RecordSummary, BatchError> {
        let is_control = header.attributes.is_control();
        let is_past_horizon = self.is_past_horizon(header);
        let mut summary = RecordSummary {
            count: 0,
            max_timestamp: -1,
            has_tombstone: false,
            all_retained: true,
        };
        let mut all = KeyedRecords::new(header, records);
        let mut chunk: Vec<(KeyedRecord<'_>, Option<KeyHash>)> = Vec::with_capacity(PREFETCH_KEYS);
        loop {
            chunk.clear();
            for record in all.by_ref().take(PREFETCH_KEYS) {
                let record = record?;
                chunk.push((record, record.key.map(|key| self.map.hash(key))));
            }
            if chunk.is_empty() {
                return Ok(summary);
            }
            std::hint::black_box(self.map.prefetch_slots(chunk.iter().filter_map(|(_, key)| *key)));
            for (record, key) in &chunk {
                let offset = header.base_offset + i64::from(record.offset_delta);
                if !is_control && !self.should_retain(record, *key, offset, is_past_horizon) {
                    summary.all_retained = false;
                    continue;
                }
                summary.count += 1;
                summary.has_tombstone |= !record.has_value && !is_control;
                let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
                summary.max_timestamp = summary.max_timestamp.max(timestamp);
                match runs.last_mut().filter(|(_, end)| *end == record.start) {
                    Some((_, end)) => *end = record.end,
                    None => runs.push((record.start, record.end)),
                }
            }
        }
    }

    #[inline]
    fn should_retain(
        &self,
        record: &KeyedRecord<'_>,
        key: Option<KeyHash>,
        offset: i64,
        is_past_horizon: bool,
    ) -> bool {
        if offset > self.mapped_until {
            return true;
        }
        let Some(key) = key else { return false };
        if !record.has_value && (is_past_horizon || Bug::TombstoneDroppedAtOnce.is_planted()) {
            return false;
        }
        self.map
            .get(key)
            .is_none_or(|latest| offset > latest || (offset == latest && !Bug::LatestRecordDropped.is_planted()))
    }

    /// Whether the batch's delete horizon has passed, so that its tombstones can be removed.
    fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        header.attributes.has_delete_horizon() && header.base_timestamp <= self.now_ms
    }
}

/// Writes the batch without records, which preserves its producer sequence and last offset.
fn write_empty_batch(header: &BatchHeader, out: &mut Vec<u8>) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader {
        attributes: header.attributes.with_codec(Codec::None).without_delete_horizon(),
        base_timestamp: -1,
        record_count: 0,
        ..*header
    };
    let begin = out.len();
    out.resize(begin + HEADER_LEN, 0);
    header.write_into(&mut out[begin..])
}

/// Writes the batch with only the retained records. A delete `horizon`, if given, becomes the new base timestamp.
fn rewrite_batch(
    header: &BatchHeader,
    summary: &RecordSummary,
    horizon: Option<i64>,
    records: &[u8],
    scratch: &mut Scratch,
    out: &mut Vec<u8>,
) -> Result<BatchHeader, BatchError> {
    let mut rewritten = BatchHeader {
        record_count: summary.count,
        ..*header
    };
    if header.attributes.timestamp_type() == TimestampType::CreateTime {
        rewritten.max_timestamp = summary.max_timestamp;
    }
    if let Some(horizon) = horizon {
        rewritten.attributes = header.attributes.with_delete_horizon();
        rewritten.base_timestamp = horizon;
    }
    let codec = header.attributes.codec()?;
    let begin = out.len();
    out.resize(begin + HEADER_LEN, 0);
    let copy = |to: &mut Vec<u8>| copy_record_ranges(records, &scratch.runs, header, rewritten.base_timestamp, to);
    let result = if codec == Codec::None {
        copy(out)
    } else {
        scratch.records.clear();
        copy(&mut scratch.records).and_then(|()| {
            out.extend_from_slice(&compress(codec, None, &scratch.records)?);
            Ok(())
        })
    };
    result
        .and_then(|()| rewritten.write_into(&mut out[begin..]))
        .inspect_err(|_| out.truncate(begin))
}

/// Copies records, making their timestamp deltas relative to `base_timestamp`.
fn copy_record_ranges(
    records: &[u8],
    runs: &[(usize, usize)],
    header: &BatchHeader,
    base_timestamp: i64,
    out: &mut Vec<u8>,
) -> Result<(), BatchError> {
    for &(start, end) in runs {
        let run = &records[start..end];
        if base_timestamp == header.base_timestamp {
            out.extend_from_slice(run);
            continue;
        }
        let all = BatchHeader {
            record_count: i32::MAX,
            ..*header
        };
        let mut left = run;
        while !left.is_empty() {
            let Some(record) = KeyedRecords::new(&all, left).next() else {
                break;
            };
            let record = record?;
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            let delta = timestamp.wrapping_sub(base_timestamp);
            let rest = &left[record.rest_at..record.end];
            let attributes = &left[record.timestamp_at - 1..record.timestamp_at];
            put_varlong(out, (1 + varlong_len(delta) + rest.len()) as i64);
            out.extend_from_slice(attributes);
            put_varlong(out, delta);
            out.extend_from_slice(rest);
            left = &left[record.end..];
        }
    }
    Ok(())
}
