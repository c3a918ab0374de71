//! The offset range to restore for one partition, and a reader for its batches.

use bytes::Bytes;
use storage::journal::GroupId;
use storage::record_batch::{BatchHeader, Marker};

use crate::batches::Batch;
use crate::manifest::{PartitionBackup, SegmentFile};
use crate::{Error, Store};

/// The part of one partition that is restored.
#[derive(Debug)]
pub(super) struct RestoreRange {
    pub(super) topic: String,
    pub(super) group: GroupId,
    pub(super) start: i64,
    /// The exclusive end offset.
    pub(super) end: i64,
    /// The highest offset that `end` may be raised to.
    pub(super) max_end: i64,
    /// The lowest offset that `end` may be lowered to.
    pub(super) optional_from: Option<i64>,
    pub(super) leader_epoch: i32,
    /// The original replica assignment; empty if the backup did not record it.
    pub(super) replicas: Vec<i32>,
    /// Segments of a later backup may overlap those of the earlier one.
    pub(super) segments: Vec<SegmentFile>,
    pub(super) undone: UndoneCommits,
    /// Batches of committed table transactions that must be appended after `end`.
    pub(super) pending_rows: Vec<Bytes>,
}

/// Commit markers that are restored as aborts.
#[derive(Debug, Clone, Default)]
pub(super) struct UndoneCommits {
    /// The markers' offsets, sorted.
    pub(super) offsets: Vec<i64>,
    pub(super) later: Option<MarkersAfterCutoff>,
}

/// Selects the markers newer than `until_ms`, except those that the earlier backup restores as commits.
#[derive(Debug, Clone)]
pub(super) struct MarkersAfterCutoff {
    pub(super) until_ms: i64,
    /// The end offset of the earlier backup.
    pub(super) from: i64,
    /// The sorted offsets of the earlier backup's undone commits.
    pub(super) below: Vec<i64>,
}

/// Reads a range's batches in order and without duplicates, one segment at a time.
pub(super) struct Reader<'a> {
    store: &'a Store,
    range: &'a RestoreRange,
    segments: std::slice::Iter<'a, SegmentFile>,
    position: i64,
    end: i64,
}

impl RestoreRange {
    /// The full range of a partition in one backup.
    pub(super) fn new(topic: &str, group: GroupId, backup: &PartitionBackup) -> Self {
        RestoreRange {
            topic: topic.to_owned(),
            group,
            start: backup.start,
            end: backup.end,
            max_end: backup.end,
            optional_from: backup.optional_from,
            leader_epoch: backup.leader_epoch,
            replicas: backup.replicas.clone(),
            segments: backup.pieces.clone(),
            undone: UndoneCommits {
                offsets: backup.undone.clone(),
                later: None,
            },
            pending_rows: Vec::new(),
        }
    }

    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.group.partition)
    }

    pub(super) fn path(&self, segment: &SegmentFile) -> String {
        segment.path(&self.topic, self.group.partition)
    }

    /// Reads the batches that overlap `from..end`.
    pub(super) fn read<'a>(&'a self, store: &'a Store, from: i64, end: i64) -> Reader<'a> {
        Reader {
            store,
            range: self,
            segments: self.segments.iter(),
            position: from,
            end,
        }
    }

    /// The offset after the last batch, which may be below `end` after compaction. Normally reads one file.
    pub(super) async fn end_of_batches(&self, store: &Store) -> Result<i64, Error> {
        for segment in self.segments.iter().rev().filter(|segment| segment.base < self.end) {
            let (mut reader, mut end) = (self.read(store, segment.base.max(self.start), self.end), None);
            while let Some(batches) = reader.next().await? {
                end = batches.last().map(|batch| batch.header.next_offset()).or(end);
            }
            if let Some(end) = end {
                return Ok(end);
            }
        }
        Ok(self.start)
    }

    /// The error for data that has valid checksums but cannot be decoded.
    pub(super) fn corrupt_at(&self, offset: i64, reason: impl ToString) -> Error {
        Error::Damaged {
            file: format!("the backup of {} at offset {offset}", self.name()),
            reason: reason.to_string(),
        }
    }
}

impl Reader<'_> {
    /// Returns the next segment's batches, or `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Batch>>, Error> {
        let (position, end) = (self.position, self.end);
        let segment = self.segments.find(|segment| segment.end > position);
        let Some(segment) = segment.filter(|segment| segment.base.max(position) < end) else {
            return Ok(None);
        };
        let mut batches = self.store.read_batches(&self.range.path(segment), segment).await?;
        batches.retain(|batch| batch.header.next_offset() > position && batch.header.base_offset < end);
        self.position = segment.end;
        Ok(Some(batches))
    }
}

impl UndoneCommits {
    /// Decodes a transaction marker, turning an undone commit into an abort.
    pub(super) fn restored_marker(&self, batch: &Batch) -> Option<Marker> {
        let marker = Marker::read(&batch.header, &batch.bytes)?;
        let commits = marker.commits && !self.contains(&batch.header);
        Some(Marker { commits, ..marker })
    }

    fn contains(&self, marker: &BatchHeader) -> bool {
        let offset = marker.base_offset;
        let is_later = |MarkersAfterCutoff { until_ms, from, below }: &MarkersAfterCutoff| {
            marker.max_timestamp > *until_ms && (offset >= *from || below.binary_search(&offset).is_ok())
        };
        self.offsets.binary_search(&offset).is_ok() || self.later.as_ref().is_some_and(is_later)
    }
}
