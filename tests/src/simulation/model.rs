//! The expected state of a partition, built from the clients' history.

use std::collections::{BTreeMap, BTreeSet};

use storage::journal::GroupId;
use storage::record_batch::{BatchHeader, Record};

#[derive(Debug, Clone)]
pub(crate) struct SentBatch {
    pub(crate) partition: GroupId,
    /// Whether any attempt succeeded or had an unknown outcome.
    pub(crate) may_be_in_log: bool,
}

/// A batch as it was read below the high watermark.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObservedBatch {
    pub(crate) token: u64,
    pub(crate) next_offset: i64,
    /// The leader epoch.
    pub(crate) epoch: i32,
    /// Hash of the whole batch, including the offset and epoch set by the broker.
    pub(crate) hash: u64,
    pub(crate) size: u64,
    pub(crate) timestamps: Vec<i64>,
}

/// A batch appended since the node last started that must survive a kill: it has `acks=1`, or it went to its file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Written {
    pub(crate) base_offset: i64,
    pub(crate) token: u64,
}

/// The expected state of an uncompacted partition.
#[derive(Debug)]
pub(crate) struct PartitionModel {
    /// With `write.caching`, a power cut may lose acknowledged batches.
    pub(crate) is_cached: bool,
    /// The batches observed below the high watermark, by base offset.
    pub(crate) log: BTreeMap<i64, ObservedBatch>,
    /// The base offset of each observed batch, by token.
    pub(crate) offsets: BTreeMap<u64, i64>,
    /// The tokens of batches acknowledged with `acks=all`, by base offset.
    pub(crate) acked: BTreeMap<i64, u64>,
    pub(crate) written: Vec<Written>,
    /// Each producer's next sequence number, according to the observed log.
    pub(crate) sequences: BTreeMap<i64, i32>,
    /// The highest log start offset seen.
    pub(crate) start: i64,
    /// The highest offset in any DeleteRecords request.
    pub(crate) requested_start: i64,
    /// The highest log start offset in any DeleteRecords response.
    pub(crate) acked_start: i64,
    /// Every `retention.ms` and `retention.bytes` that was in force.
    pub(crate) retentions: Vec<(i64, i64)>,
    /// A bit was flipped on the device in the batch with this base offset.
    pub(crate) flipped: Option<i64>,
}

impl PartitionModel {
    pub(crate) fn new(topic: &str) -> Self {
        PartitionModel {
            is_cached: topic.starts_with('w'),
            log: BTreeMap::new(),
            offsets: BTreeMap::new(),
            acked: BTreeMap::new(),
            written: Vec::new(),
            sequences: BTreeMap::new(),
            start: 0,
            requested_start: 0,
            acked_start: 0,
            retentions: Vec::new(),
            flipped: None,
        }
    }

    /// The end offset of the observed log.
    pub(crate) fn end(&self) -> i64 {
        self.log.last_key_value().map_or(0, |(_, batch)| batch.next_offset)
    }

    /// Drops the batches at and above `end`, after a `write.caching` partition has lost them.
    pub(crate) fn truncate(&mut self, end: i64) {
        for (_, batch) in self.log.split_off(&end) {
            self.offsets.remove(&batch.token);
        }
        self.acked.split_off(&end);
    }

    /// Checks that some past or present retention setting allows deleting everything below `start` at `now_ms`.
    /// `log_bytes` is the remaining size, or `None` if it has changed since retention ran.
    pub(crate) fn may_be_removed_below(&self, start: i64, now_ms: i64, log_bytes: Option<u64>) -> Result<(), String> {
        let justified = |(retention_ms, retention_bytes): (i64, i64)| -> Result<(), String> {
            let mut bytes_after = log_bytes.map_or(i64::MAX, |log_bytes| log_bytes as i64);
            for (base, batch) in self.log.range(self.start..start).rev() {
                let newest = batch.timestamps.iter().max().copied().unwrap_or(i64::MAX);
                let is_expired = retention_ms >= 0 && now_ms.saturating_sub(newest) > retention_ms;
                let is_too_much = retention_bytes >= 0 && bytes_after >= retention_bytes;
                if !is_expired && !is_too_much {
                    return Err(format!(
                        "the batch at {base}, {} ms old, with {bytes_after} bytes after it, is gone with \
                         retention.ms={retention_ms} retention.bytes={retention_bytes}",
                        now_ms - newest
                    ));
                }
                bytes_after = bytes_after.saturating_add(batch.size as i64);
            }
            Ok(())
        };
        let mut result = Err("no removal was expected".to_string());
        for retention in &self.retentions {
            result = justified(*retention);
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

/// The expected state of a compacted partition.
#[derive(Debug, Default)]
pub(crate) struct Compacted {
    /// Every record that was seen below the high watermark, by offset.
    pub(crate) known: BTreeMap<i64, Record>,
    /// All records below this offset have been observed.
    pub(crate) seen_end: i64,
    /// The earliest time at which each tombstone may be removed, by offset. Set by the first compaction round that can
    /// reach it.
    pub(crate) horizons: BTreeMap<i64, i64>,
    /// Batches written but not yet observed, by base offset, with one entry per attempt.
    written: BTreeMap<i64, Vec<Vec<Record>>>,
    /// Producers in use, and their next sequences.
    producers: BTreeMap<usize, (i64, i32)>,
    /// The last offset of each producer's last observed batch.
    last_seen: BTreeMap<i64, i64>,
    /// Producers with batches that have not been observed yet.
    ahead: BTreeSet<i64>,
}

impl Compacted {
    /// The id and next sequence number of the producer in `slot`, which is created if needed.
    pub(crate) fn producer(&mut self, slot: usize, next_id: &mut u64) -> (i64, i32) {
        *self.producers.entry(slot).or_insert_with(|| {
            *next_id += 1;
            (1_000_000 + *next_id as i64, 0)
        })
    }

    /// Records a write at offset `base`. Its outcome is unknown unless `is_certain`.
    pub(crate) fn record_write(&mut self, base: i64, records: &[Record], producer: Option<i64>, is_certain: bool) {
        let at = |record: &Record| Record {
            offset: base + record.offset,
            ..record.clone()
        };
        self.written
            .entry(base)
            .or_default()
            .push(records.iter().map(at).collect());
        let Some(producer) = producer else { return };
        self.ahead.insert(producer);
        match is_certain {
            true => {
                let used = self.producers.values_mut().filter(|(id, _)| *id == producer);
                used.for_each(|(_, sequence)| *sequence += records.len() as i32);
            }
            false => self.producers.retain(|_, (id, _)| *id != producer),
        }
    }

    /// Records the next committed batch, and checks that it matches a write.
    pub(crate) fn observe(&mut self, header: &BatchHeader, records: &[Record]) -> Result<(), String> {
        let written = self.written.remove(&header.base_offset).unwrap_or_default();
        if !written.iter().any(|written| written == records) {
            return Err(format!("found {records:?}, but {written:?} was written"));
        }
        self.known
            .extend(records.iter().map(|record| (record.offset, record.clone())));
        self.seen_end = header.next_offset();
        if header.has_producer() {
            self.last_seen.insert(header.producer_id, header.last_offset());
            let is_ahead = self.written.range(self.seen_end..).next().is_some();
            if !is_ahead {
                self.ahead.clear();
            }
        }
        Ok(())
    }

    /// Called when a compaction round starts: sets the delete horizon of observed tombstones that have none.
    pub(crate) fn set_delete_horizons(&mut self, horizon_ms: i64) {
        for (offset, _) in self.known.iter().filter(|(_, record)| record.value.is_none()) {
            self.horizons.entry(*offset).or_insert(horizon_ms);
        }
    }

    /// After a restart, drops the writes beyond the log end offset `end`. Also retires the producers, which may have
    /// lost batches.
    pub(crate) fn restarted(&mut self, end: i64) {
        self.written.split_off(&end);
        self.producers.clear();
    }

    /// The last offset of each producer whose batches have all been observed.
    pub(crate) fn last_batches(&self) -> impl Iterator<Item = (i64, i64)> {
        let seen = self.last_seen.iter().map(|(id, last)| (*id, *last));
        seen.filter(|(id, _)| !self.ahead.contains(id))
    }
}
