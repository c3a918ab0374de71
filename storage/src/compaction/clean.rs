//! One compaction round: builds the offset map from the dirty range, then rewrites the segments group by group.
//!
//! Invariant: the log is only read here. Output goes to separate files, which are synced, with their directory, before
//! they are returned. The log's owner records the replacement in the journal and then swaps them in.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::idempotency_hold::has_held_record;
use super::retain_records::{Filter, Filtered, LastBatch, PREFETCH_KEYS};
use super::transactions::OpenTransactions;
use super::{Choice, KeyHash, OffsetMap, SegmentSize, group};
use crate::compression::{Codec, decompress};
use crate::log::{
    BatchReader, CleanedWriter, Corruption, LogError, LogPosition, LogReader, NextBatch, Replacement, Segment,
};
use crate::planted::Bug;
use crate::record_batch::{BatchError, BatchHeader, HEADER_LEN, KeyedRecords};
use crate::txn_index::AbortedSet;

/// Settings of a compaction round.
#[derive(Debug, Clone, Copy)]
pub struct CleanOptions {
    /// Start time of the round, in milliseconds since the epoch.
    pub now_ms: i64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `segment.bytes`: the maximum size of a merged segment.
    pub segment_bytes: u64,
    /// `segment.index.bytes`: the maximum size of each index of a merged segment.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u64,
    /// Maximum size of the offset map (`log.cleaner.dedupe.buffer.size`, shared by the threads).
    pub map_bytes: usize,
    /// `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// Bytes read and written at once (`log.cleaner.io.buffer.size`).
    pub io_bytes: usize,
    /// Bytes written between syncs. Bounds how long cancelling a round can block on a sync.
    pub sync_bytes: u64,
    /// Maximum decompressed size of a batch.
    pub max_decompressed: usize,
    /// SipHash key of the offset map.
    pub secret: (u64, u64),
}

/// Why a round ended early. The log is as it was after the last replacement.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// A batch is corrupt. The position is the end of the valid batches.
    #[error("{0}")]
    Damaged(Corruption, LogPosition),
    /// An I/O operation failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The directory sync failed, so its entries may not be durable.
    #[error("the partition directory could not be synced: {0}")]
    DirectoryUnsynced(LogError),
    /// A batch has a valid CRC but cannot be parsed.
    #[error("cannot read the batch at offset {offset}: {source}")]
    Batch { offset: i64, source: BatchError },
    #[error("the partition no longer exists")]
    Gone,
}

/// The result of one compaction step.
#[derive(Debug)]
pub enum Progress {
    /// There is more to do.
    More,
    /// The caller must swap in this cleaned segment before the next step.
    Replace(Box<Replacement>),
    /// The round is complete.
    Done {
        /// First dirty offset for the next round.
        dirty_from: i64,
    },
}

/// Statistics of a compaction round.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CleanStats {
    /// Bytes read in both the map and the rewrite phase.
    pub bytes_read: u64,
    /// Bytes of batches written.
    pub bytes_written: u64,
    /// Bytes of the segments that were replaced.
    pub bytes_replaced: u64,
    /// Batches read in the rewrite phase.
    pub batches_read: u64,
    /// Batches removed entirely.
    pub batches_dropped: u64,
    /// Batches that lost records or were given a delete horizon.
    pub batches_rewritten: u64,
    /// Keys in the map.
    pub keys: u64,
    /// How full the map is, 0 to 1.
    pub map_utilization: f64,
}

/// A compaction round in progress.
#[derive(Debug)]
pub struct Clean {
    reader: Arc<LogReader>,
    options: CleanOptions,
    choice: Choice,
    /// The sealed segments below the round's end.
    segments: Vec<Arc<Segment>>,
    /// All segments at the start of the round: a transaction's marker may lie beyond the round's end.
    all_segments: Arc<Vec<Arc<Segment>>>,
    /// Aborted transactions that overlap the current segment.
    aborted: AbortedSet,
    open_txns: OpenTransactions,
    map: OffsetMap,
    mapped_until: i64,
    stopped_at_kept_record: bool,
    /// `None` once the offset map is complete.
    mapping: Option<MapCursor>,
    /// The segment groups that remain to be rewritten, in reverse order.
    groups: Vec<Range<usize>>,
    current: Option<GroupRewrite>,
    stats: CleanStats,
}

/// How far the dirty range has been read into the offset map.
#[derive(Debug)]
struct MapCursor {
    index: usize,
    batches: Option<BatchReader>,
}

/// State of the segment group being rewritten.
#[derive(Debug)]
struct GroupRewrite {
    group: Range<usize>,
    index: usize,
    batches: BatchReader,
    writer: CleanedWriter,
    producers: BTreeMap<i64, LastBatch>,
    out: Vec<u8>,
}

impl Clean {
    /// Starts a round over the offset range in `choice`.
    pub fn new(reader: Arc<LogReader>, choice: Choice, options: CleanOptions) -> Self {
        let all_segments = reader.segments();
        let below = all_segments.partition_point(|segment| segment.base_offset() < choice.first_uncleanable);
        let segments = all_segments[..below.min(all_segments.len() - 1)].to_vec();
        // The number of dirty offsets is an upper bound on the number of keys.
        let keys = (choice.first_uncleanable - choice.first_dirty).max(0) as u64;
        let map = OffsetMap::new(keys, options.map_bytes, options.load_factor, options.secret);
        let index = segments.partition_point(|segment| segment.base_offset() <= choice.first_dirty);
        Clean {
            reader,
            options,
            choice,
            segments,
            all_segments,
            aborted: AbortedSet::default(),
            open_txns: OpenTransactions::default(),
            map,
            mapped_until: choice.first_dirty - 1,
            stopped_at_kept_record: false,
            mapping: Some(MapCursor {
                index: index.saturating_sub(1),
                batches: None,
            }),
            groups: Vec::new(),
            current: None,
            stats: CleanStats::default(),
        }
    }

    pub fn stats(&self) -> CleanStats {
        CleanStats {
            keys: self.map.len() as u64,
            map_utilization: self.map.utilization(),
            ..self.stats
        }
    }

    /// Upper bound on the bytes that the next step writes, unless a single batch exceeds `budget`.
    pub fn next_writes(&self, budget: u64) -> u64 {
        let Some(writing) = &self.current else { return 0 };
        writing.out.len() as u64 + budget + writing.writer.index_bytes()
    }

    /// Whether the round ends early, at a record with [`KEEP_HEADER`](super::KEEP_HEADER). The log then stays dirty, and another round
    /// is of little use before [`KEEP_MS`](super::KEEP_MS) has passed.
    pub fn stopped_at_kept_record(&self) -> bool {
        self.stopped_at_kept_record
    }

    /// Exclusive end offset of the round.
    pub fn end(&self) -> i64 {
        self.choice.first_uncleanable
    }

    /// Does about `budget` bytes of I/O. `producers` returns each producer's current last batch, or `None` if the
    /// partition was removed. After an error, the caller must abandon the round.
    pub fn step(
        &mut self,
        budget: u64,
        producers: impl FnOnce() -> Option<BTreeMap<i64, LastBatch>>,
    ) -> Result<Progress, CleanError> {
        if let Some(cursor) = self.mapping.take() {
            return self.build_map(cursor, budget);
        }
        if let Some(writing) = self.current.take() {
            return self.advance_rewrite(writing, budget);
        }
        let Some(group) = self.groups.pop() else {
            let dirty_from = self.mapped_until + 1;
            return Ok(Progress::Done { dirty_from });
        };
        self.current = Some(self.begin_group(group, producers().ok_or(CleanError::Gone)?)?);
        Ok(Progress::More)
    }

    /// Cancels the round and deletes its unfinished output.
    pub fn abandon(self) {
        if let Some(writing) = self.current {
            writing.writer.discard();
        }
    }

    /// Exclusive end offset of the segment at `index`.
    fn segment_end(&self, index: usize) -> i64 {
        let next = self.segments.get(index + 1);
        next.map_or(self.choice.first_uncleanable, |next| next.base_offset())
    }

    fn aborted_txns_in_segment(&self, index: usize) -> Result<AbortedSet, LogError> {
        let (from, until) = (self.segments[index].base_offset(), self.segment_end(index));
        Ok(AbortedSet::new(self.reader.aborted_in_range(
            &self.all_segments,
            from,
            until,
        )?))
    }

    fn build_map(&mut self, cursor: MapCursor, budget: u64) -> Result<Progress, CleanError> {
        let MapCursor { mut index, mut batches } = cursor;
        let mut left = budget;
        let mut is_full = false;
        while left > 0 && !is_full && index < self.segments.len() {
            let end = self.segment_end(index);
            let reading = match &mut batches {
                Some(reading) => reading,
                None => {
                    let segment = self.segments[index].clone();
                    let io_bytes = self.options.io_bytes;
                    let from = self.choice.first_dirty.max(segment.base_offset());
                    self.aborted = self.aborted_txns_in_segment(index)?;
                    batches.insert(BatchReader::from_offset(&self.reader, segment, from, end, io_bytes)?)
                }
            };
            match reading.next(&self.reader)? {
                NextBatch::Batch { header, bytes, .. } => {
                    left = left.saturating_sub(bytes.len() as u64);
                    self.stats.bytes_read += bytes.len() as u64;
                    let first = self.choice.first_dirty;
                    if self.aborted.of(&header).is_some() && !Bug::AbortedRecordMapped.is_planted() {
                        self.mapped_until = self.mapped_until.max(header.last_offset());
                        continue;
                    }
                    if header.base_offset >= first && has_held_record(&header, bytes, self.options.now_ms) {
                        self.stopped_at_kept_record = true;
                        break;
                    }
                    is_full = !self.map_batch_keys(&header, bytes).map_err(unreadable(&header))?;
                }
                NextBatch::End => {
                    self.mapped_until = self.mapped_until.max(end - 1);
                    index += 1;
                    batches = None;
                }
                NextBatch::Corrupt(damage, end) => return Err(CleanError::Damaged(damage, end)),
            }
        }
        if index < self.segments.len() && !is_full && !self.stopped_at_kept_record {
            self.mapping = Some(MapCursor { index, batches });
            return Ok(Progress::More);
        }
        if !(self.stopped_at_kept_record && self.map.is_empty()) {
            // Includes the segment in which the map filled up.
            self.groups = self.segment_groups(self.mapped_until);
            self.groups.reverse();
        }
        Ok(Progress::More)
    }

    /// The groups of the segments that begin at or below `until`.
    fn segment_groups(&self, until: i64) -> Vec<Range<usize>> {
        let below = self.segments.partition_point(|segment| segment.base_offset() <= until);
        let sizes: Vec<SegmentSize> = self.segments[..below]
            .iter()
            .map(|segment| SegmentSize {
                base_offset: segment.base_offset(),
                size: segment.size(),
            })
            .collect();
        let end = match below {
            0 => return Vec::new(),
            below => self.segment_end(below - 1),
        };
        let (max_bytes, max_index_bytes) = (self.options.segment_bytes, self.options.segment_index_bytes);
        let interval = self.options.index_interval_bytes;
        group(&sizes, end, max_bytes, max_index_bytes, interval)
    }

    fn begin_group(
        &mut self,
        group: Range<usize>,
        producers: BTreeMap<i64, LastBatch>,
    ) -> Result<GroupRewrite, CleanError> {
        let base = self.segments[group.start].base_offset();
        self.aborted = self.aborted_txns_in_segment(group.start)?;
        let (interval, sync_bytes) = (self.options.index_interval_bytes, self.options.sync_bytes);
        let writer = CleanedWriter::create(self.reader.files(), base, interval, sync_bytes)?;
        let writer = writer.ok_or(CleanError::Gone)?;
        Ok(GroupRewrite {
            index: group.start,
            batches: self.batch_reader(group.start),
            group,
            writer,
            producers,
            out: Vec::with_capacity(self.options.io_bytes),
        })
    }

    fn batch_reader(&self, index: usize) -> BatchReader {
        BatchReader::from_start(
            self.segments[index].clone(),
            self.segment_end(index),
            self.options.io_bytes,
        )
    }

    fn advance_rewrite(&mut self, mut writing: GroupRewrite, budget: u64) -> Result<Progress, CleanError> {
        match self.rewrite_batches(&mut writing, budget) {
            Ok(false) => {
                self.current = Some(writing);
                Ok(Progress::More)
            }
            Ok(true) => {
                let end = self.segment_end(writing.group.end - 1);
                let old = self.segments[writing.group.clone()].to_vec();
                self.stats.bytes_replaced += old.iter().map(|segment| segment.size()).sum::<u64>();
                Ok(Progress::Replace(Box::new(writing.writer.finish(old, end)?)))
            }
            Err(error) => {
                writing.writer.discard();
                Err(error)
            }
        }
    }

    /// Returns `true` once the whole group is written.
    fn rewrite_batches(&mut self, writing: &mut GroupRewrite, budget: u64) -> Result<bool, CleanError> {
        let GroupRewrite {
            group,
            index,
            batches,
            writer,
            producers,
            out,
        } = writing;
        let mut filter = Filter::new(
            &self.map,
            self.mapped_until,
            self.choice.first_uncleanable,
            producers,
            self.options.now_ms,
            self.options.delete_retention_ms,
            self.options.max_decompressed,
        );
        let mut left = budget;
        while left > 0 {
            let (header, bytes) = match batches.next(&self.reader)? {
                NextBatch::Batch { header, bytes, .. } => (header, bytes),
                NextBatch::Corrupt(damage, end) => return Err(CleanError::Damaged(damage, end)),
                NextBatch::End => {
                    *index += 1;
                    if *index == group.end {
                        writer.write(out)?;
                        return Ok(true);
                    }
                    *batches = self.batch_reader(*index);
                    self.aborted = self.aborted_txns_in_segment(*index)?;
                    continue;
                }
            };
            let begin = out.len();
            let verdict = self.open_txns.classify_batch(&header, &self.aborted);
            if let Some(entry) = verdict.entry {
                writer.add_aborted(entry);
            }
            let filtered = filter.batch(&header, bytes, verdict.may_discard, out);
            let filtered = filtered.map_err(unreadable(&header))?;
            self.stats.bytes_read += bytes.len() as u64;
            self.stats.batches_read += 1;
            left = left.saturating_sub((bytes.len() + out.len() - begin) as u64);
            match filtered {
                Filtered::Dropped => {
                    self.stats.batches_dropped += 1;
                    continue;
                }
                Filtered::Whole => writer.add_batch(&header, &out[begin..]),
                Filtered::Rewritten(new) => {
                    assert!(
                        (new.base_offset, new.last_offset()) == (header.base_offset, header.last_offset()),
                        "compaction changed the offsets of a batch"
                    );
                    self.stats.batches_rewritten += 1;
                    writer.add_batch(&new, &out[begin..]);
                }
            }
            self.stats.bytes_written += (out.len() - begin) as u64;
            if out.len() >= self.options.io_bytes {
                writer.write(out)?;
            }
        }
        Ok(false)
    }

    /// Adds a batch's keys to the map and advances `mapped_until` to the last mapped offset. Returns `false` if the map is
    /// full.
    fn map_batch_keys(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<bool, BatchError> {
        let (map, first_dirty) = (&mut self.map, self.choice.first_dirty);
        if header.last_offset() < first_dirty {
            return Ok(true);
        }
        if !header.attributes.is_control() && header.record_count > 0 {
            let plain;
            let records = match header.attributes.codec()? {
                Codec::None => &batch[HEADER_LEN..],
                codec => {
                    plain = decompress(codec, &batch[HEADER_LEN..], self.options.max_decompressed)?;
                    &plain[..]
                }
            };
            let mut all = KeyedRecords::new(header, records);
            let mut chunk: Vec<(i64, Option<KeyHash>)> = Vec::with_capacity(PREFETCH_KEYS);
            loop {
                chunk.clear();
                for record in all.by_ref().take(PREFETCH_KEYS) {
                    let record = record?;
                    let offset = header.base_offset + i64::from(record.offset_delta);
                    let key = record.key.filter(|_| offset >= first_dirty);
                    chunk.push((offset, key.map(|key| map.hash(key))));
                }
                if chunk.is_empty() {
                    break;
                }
                std::hint::black_box(map.prefetch_slots(chunk.iter().filter_map(|(_, key)| *key)));
                for &(offset, key) in &chunk {
                    if key.is_some_and(|key| !map.insert(key, offset)) {
                        return Ok(false);
                    }
                    self.mapped_until = self.mapped_until.max(offset);
                }
            }
        }
        self.mapped_until = self.mapped_until.max(header.last_offset());
        Ok(true)
    }
}

fn unreadable(header: &BatchHeader) -> impl Fn(BatchError) -> CleanError {
    let offset = header.base_offset;
    move |source| CleanError::Batch { offset, source }
}
