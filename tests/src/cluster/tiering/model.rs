//! The reference model: every committed record of a partition, and which records a copy may omit.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use storage::log::LogReader;
use storage::record_batch::{BatchHeader, Marker, Record, Records, verify_crc};
use storage::txn_index::Aborted;
use tiered_storage::Footer;

pub(super) const MAX_DECOMPRESSED: usize = 1 << 20;
/// A batch grows by at most this much when compaction stamps it.
const STAMP_BYTES: u64 = 20;

/// The settings under which a topic may lose records.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Policy {
    pub(super) is_compacted: bool,
    pub(super) is_cached: bool,
    /// Even without a limit, retention removes segments that compaction has emptied.
    pub(super) expires: bool,
    pub(super) retention_bytes: Option<u64>,
    pub(super) retention_ms: Option<i64>,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) policy: Policy,
    /// Appended and not known to be committed, by base offset and epoch.
    appended: BTreeMap<(i64, i32), Batch>,
    committed: Vec<Batch>,
    /// For each producer, the indexes in `committed` of its open transaction's batches.
    open: BTreeMap<i64, Vec<usize>>,
    /// The offsets of each key's records, excluding aborted and open transactions.
    keys: BTreeMap<Bytes, BTreeSet<i64>>,
    /// With `write.caching`: the newest leader's epoch, and its log end offset at election.
    newest: (i32, i64),
    /// How often committed records were lost.
    pub(super) losses: u64,
}

struct Batch {
    header: BatchHeader,
    records: Vec<Record>,
    marker: Option<Marker>,
    /// `None` while its transaction is open.
    is_aborted: Option<bool>,
}

impl Model {
    pub(super) fn new(policy: Policy) -> Self {
        Model {
            policy,
            ..Model::default()
        }
    }

    /// The high watermark.
    pub(super) fn end(&self) -> i64 {
        self.committed.last().map_or(0, |it| it.header.next_offset())
    }

    /// The last stable offset.
    pub(super) fn stable(&self) -> i64 {
        let firsts = self.open.values().map(|it| self.committed[it[0]].header.base_offset);
        firsts.min().unwrap_or(self.end())
    }

    /// Records a batch that a leader has appended.
    pub(super) fn append(&mut self, base_offset: i64, leader_epoch: i32, bytes: &Bytes) {
        let header = BatchHeader::parse(bytes).expect("the test built this batch");
        let mut records = records_of(bytes).expect("the test built this batch");
        records.iter_mut().for_each(|it| it.offset += base_offset);
        let batch = Batch {
            marker: Marker::read(&header, bytes),
            header: BatchHeader {
                base_offset,
                leader_epoch,
                ..header
            },
            records,
            is_aborted: None,
        };
        self.appended.insert((base_offset, leader_epoch), batch);
    }

    /// Advances the model to a replica's high watermark.
    pub(super) fn commit_up_to(&mut self, reader: &LogReader) -> Result<(), String> {
        while self.end() < reader.high_watermark().offset {
            let (base, epoch) = (self.end(), reader.epoch_of(self.end()).unwrap_or(-1));
            let is_lost = epoch < self.newest.0 && base >= self.newest.1;
            if self.policy.is_cached && (is_lost || !self.has_same_batch(reader, base - 1)) {
                break;
            }
            let batch = self.appended.remove(&(base, epoch));
            self.commit(batch.ok_or_else(|| format!("no batch was appended at {base} in epoch {epoch}"))?);
        }
        Ok(())
    }

    /// With `write.caching`: rolls back the batches that a new leader lacks. Returns whether there were any.
    pub(super) fn truncate_to_leader(&mut self, epoch: i32, reader: &LogReader) -> bool {
        if !self.policy.is_cached || epoch <= self.newest.0 {
            return false;
        }
        self.newest = (epoch, reader.end_offset());
        let is_kept = |it: &Batch| self.has_same_batch(reader, it.header.last_offset());
        let kept = self.committed.iter().rposition(is_kept).map_or(0, |index| index + 1);
        if kept == self.committed.len() {
            return false;
        }
        let lost = self.committed.split_off(kept).into_iter();
        self.appended
            .extend(lost.map(|it| ((it.header.base_offset, it.header.leader_epoch), it)));
        (self.open, self.losses) = (BTreeMap::new(), self.losses + 1);
        for batch in std::mem::take(&mut self.committed) {
            self.commit(batch);
        }
        true
    }

    /// False if a replica still reports records as committed that the other replicas lost in a power cut.
    pub(super) fn has_history_of(&self, reader: &LogReader) -> bool {
        let last = reader.high_watermark().offset - 1;
        !self.policy.is_cached || (last < self.end() && self.has_same_batch(reader, last))
    }

    fn has_same_batch(&self, reader: &LogReader, offset: i64) -> bool {
        let epoch = self.batches(offset..offset + 1).next().map(|it| it.header.leader_epoch);
        offset < reader.start_offset() || (offset < reader.end_offset() && reader.epoch_of(offset) == epoch)
    }

    fn commit(&mut self, mut batch: Batch) {
        let (index, header, marker) = (self.committed.len(), batch.header, batch.marker);
        batch.is_aborted = None;
        self.committed.push(batch);
        match marker {
            Some(marker) => {
                self.committed[index].is_aborted = Some(false);
                for index in self.open.remove(&header.producer_id).unwrap_or_default() {
                    self.decide(index, !marker.commits);
                }
            }
            None if header.is_of_transaction() => self.open.entry(header.producer_id).or_default().push(index),
            None => self.decide(index, false),
        }
    }

    fn decide(&mut self, index: usize, is_aborted: bool) {
        let batch = &mut self.committed[index];
        batch.is_aborted = Some(is_aborted);
        for record in batch.records.iter().filter(|_| self.policy.is_compacted && !is_aborted) {
            let key = record.key.clone().expect("a compacted topic has keys");
            self.keys.entry(key).or_default().insert(record.offset);
        }
    }

    fn batches(&self, offsets: Range<i64>) -> impl Iterator<Item = &Batch> {
        let first = (self.committed).partition_point(|it| it.header.next_offset() <= offsets.start);
        (self.committed[first..].iter()).take_while(move |it| it.header.base_offset < offsets.end)
    }

    fn records(&self, offsets: Range<i64>) -> impl Iterator<Item = (&Batch, &Record)> {
        let all = self.batches(offsets.clone());
        let all = all.flat_map(|batch| batch.records.iter().map(move |it| (batch, it)));
        all.filter(move |(_, it)| offsets.contains(&it.offset))
    }

    /// The offset of the key's next record, ignoring aborted and open transactions.
    fn successor(&self, record: &Record) -> Option<i64> {
        let offsets = self.keys.get(record.key.as_ref()?)?;
        offsets.range(record.offset + 1..).next().copied()
    }

    /// Whether compaction may have removed a record.
    fn is_removable(&self, batch: &Batch, record: &Record) -> bool {
        let is_obsolete = || batch.marker.is_some() || record.value.is_none() || self.successor(record).is_some();
        self.policy.is_compacted && batch.is_aborted.is_some_and(|is_aborted| is_aborted || is_obsolete())
    }

    /// The records in this range that compaction must keep.
    pub(super) fn required(&self, offsets: Range<i64>) -> impl Iterator<Item = &Record> {
        let required = self.records(offsets).filter(|it| !self.is_removable(it.0, it.1));
        required.map(|(_, record)| record)
    }

    /// Each key's latest record, ignoring aborted and open transactions.
    pub(super) fn latest(&self) -> impl Iterator<Item = &Record> {
        let offsets = self.keys.values().filter_map(BTreeSet::last);
        offsets
            .flat_map(|at| self.records(*at..at + 1))
            .map(|(_, record)| record)
    }

    /// The timestamp and the leader epoch of a record.
    pub(super) fn timestamp_and_epoch(&self, offset: i64) -> Option<(i64, i32)> {
        let (batch, record) = self.records(offset..offset + 1).next()?;
        Some((record.timestamp, batch.header.leader_epoch))
    }

    /// Compares batches read from offset `from` with the model, and adds their record offsets to `present`. If
    /// `aborted` is given, a consumer must derive each transaction's correct outcome from it. Returns the next offset,
    /// at least `min_end`.
    pub(super) fn check_copy(
        &self,
        (from, min_end): (i64, i64),
        bytes: &Bytes,
        aborted: Option<&[Aborted]>,
        present: &mut Vec<i64>,
    ) -> Result<i64, String> {
        let (mut end, first) = (from, present.len());
        let (mut announced, mut aborting) = (aborted.unwrap_or_default().to_vec(), BTreeSet::new());
        for (header, range) in Footer::batches(bytes).filter(|(it, _)| it.next_offset() > from) {
            let (base, bytes) = (header.base_offset, bytes.slice(range));
            let identity = |it: &BatchHeader| (it.base_offset, it.next_offset(), it.leader_epoch, it.producer_id);
            let known = self.batches(base..base + 1).next();
            let known = known.filter(|it| identity(&it.header) == identity(&header) && header.next_offset() > end);
            let known = known.ok_or_else(|| format!("{header:?} was not committed, or is out of order"))?;
            verify_crc(&bytes, &header).map_err(|error| format!("the batch at {base}: {error}"))?;
            if header.crc == known.header.crc {
                present.extend(known.records.iter().map(|it| it.offset));
            } else {
                let records = records_of(&bytes).filter(|it| it.iter().all(|record| known.records.contains(record)));
                let records = records.filter(|_| self.policy.is_compacted);
                let records = records.ok_or_else(|| format!("the batch at {base} has different records"))?;
                present.extend(records.iter().map(|it| it.offset));
            }
            end = header.next_offset();
            if aborted.is_none() || !header.is_of_transaction() {
                continue;
            }
            // Filter aborted transactions as Kafka's consumer does.
            let begun = announced.extract_if(.., |it| it.first_offset <= header.last_offset());
            aborting.extend(begun.map(|it| it.producer_id));
            let is_aborted = aborting.contains(&header.producer_id);
            match Marker::read(&header, &bytes) {
                Some(marker) if !marker.commits => _ = aborting.remove(&header.producer_id),
                None if header.record_count > 0 && known.is_aborted != Some(is_aborted) => {
                    let outcome = known.is_aborted;
                    return Err(format!(
                        "the batch at {base} is aborted: {outcome:?}; reported {aborted:?}"
                    ));
                }
                _ => {}
            }
        }
        let is_skipped = |it: &&Record| present[first..].binary_search(&it.offset).is_err();
        match self.required(from..end.max(min_end)).find(is_skipped) {
            Some(record) => Err(format!("reading from {from} skips {record:?}")),
            None => Ok(end.max(min_end)),
        }
    }

    /// An error if the last record of a key among `present` is a value that was overwritten or deleted below `end`.
    pub(super) fn check_keys(&self, present: &[i64], end: i64) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for (batch, record) in present.iter().rev().flat_map(|at| self.records(*at..at + 1)) {
            if batch.is_aborted == Some(false)
                && batch.marker.is_none()
                && seen.insert(&record.key)
                && record.value.is_some()
                && let Some(later) = self.successor(record).filter(|later| *later < end)
            {
                return Err(format!("{record:?} reappeared: the record at {later} is gone"));
            }
        }
        Ok(())
    }

    /// An error if a record among `present` was overwritten or deleted below `clean_end`.
    pub(super) fn check_compacted(&self, present: &[i64], clean_end: i64) -> Result<(), String> {
        let clean = present.iter().take_while(|at| **at < clean_end);
        for (batch, record) in clean.flat_map(|at| self.records(*at..at + 1)) {
            if batch.is_aborted == Some(false) && self.successor(record).is_some_and(|later| later < clean_end) {
                return Err(format!(
                    "{record:?} remains, although the log is clean up to {clean_end}"
                ));
            }
        }
        Ok(())
    }

    /// How far retention may have moved a log start offset that was at `start`.
    pub(super) fn expired_below(&self, mut start: i64, wall_ms: i64) -> i64 {
        let stamp_bytes = if self.policy.is_compacted { STAMP_BYTES } else { 0 };
        let size = |it: &Batch| it.header.size() as u64 + stamp_bytes;
        let mut bytes: u64 = self.appended.values().map(size).sum();
        for batch in self.committed.iter().rev() {
            if self.policy.retention_bytes.is_some_and(|max| bytes >= max) {
                start = start.max(batch.header.next_offset());
                break;
            }
            bytes += size(batch);
        }
        let oldest_ms = self.policy.retention_ms.map_or(i64::MIN, |ms| wall_ms - ms);
        let first_kept = self.required(start..i64::MAX).find(|it| it.timestamp >= oldest_ms);
        match self.policy.expires {
            true => first_kept.map_or(self.end(), |it| it.offset).max(start),
            false => start,
        }
    }
}

fn records_of(batch: &Bytes) -> Option<Vec<Record>> {
    Records::new(batch, MAX_DECOMPRESSED).ok()?.map(Result::ok).collect()
}
