//! The offset range that is restored of one partition, and its reader.

use bytes::Bytes;
use storage::journal::GroupId;
use storage::record_batch::{BatchHeader, Marker};

use crate::batches::Batch;
use crate::manifest::{Chain, Piece};
use crate::{Error, Store};

/// The part of one partition that is restored.
#[derive(Debug)]
pub(super) struct RestoreRange {
    pub(super) topic: String,
    pub(super) group: GroupId,
    pub(super) start: i64,
    /// Batches from here on are left out.
    pub(super) end: i64,
    /// So far the end could be moved.
    pub(super) reach: i64,
    /// The end may be moved back as far as this.
    pub(super) optional_from: Option<i64>,
    pub(super) leader_epoch: i32,
    /// The brokers that had it, if the backup says so.
    pub(super) replicas: Vec<i32>,
    /// Those of a later backup may begin with batches that the earlier has, too.
    pub(super) pieces: Vec<Piece>,
    pub(super) undone: UndoneCommits,
    /// Batches of rows that transactions of tables have yet to write.
    pub(super) owed: Vec<Bytes>,
}

/// The commit markers that do not count.
#[derive(Debug, Clone, Default)]
pub(super) struct UndoneCommits {
    /// By their offsets, in order.
    pub(super) offsets: Vec<i64>,
    pub(super) later: Option<LaterMarkers>,
}

/// The markers that are later than a moment, but for those that count in the backup before it.
#[derive(Debug, Clone)]
pub(super) struct LaterMarkers {
    pub(super) until_ms: i64,
    /// Where that backup ends.
    pub(super) from: i64,
    /// The offsets of those that do not count in it, in order.
    pub(super) below: Vec<i64>,
}

/// Gives the batches of a stretch, each once and in order, a file at a time.
pub(super) struct Reader<'a> {
    store: &'a Store,
    stretch: &'a RestoreRange,
    pieces: std::slice::Iter<'a, Piece>,
    position: i64,
    end: i64,
}

impl RestoreRange {
    /// All that a backup has of a partition.
    pub(super) fn of(topic: &str, group: GroupId, chain: &Chain) -> Self {
        RestoreRange {
            topic: topic.to_owned(),
            group,
            start: chain.start,
            end: chain.end,
            reach: chain.end,
            optional_from: chain.optional_from,
            leader_epoch: chain.leader_epoch,
            replicas: chain.replicas.clone(),
            pieces: chain.pieces.clone(),
            undone: UndoneCommits {
                offsets: chain.undone.clone(),
                later: None,
            },
            owed: Vec::new(),
        }
    }

    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.group.partition)
    }

    pub(super) fn path(&self, piece: &Piece) -> String {
        piece.path(&self.topic, self.group.partition)
    }

    /// Reads the batches that have offsets in a range.
    pub(super) fn read<'a>(&'a self, store: &'a Store, from: i64, end: i64) -> Reader<'a> {
        Reader {
            store,
            stretch: self,
            pieces: self.pieces.iter(),
            position: from,
            end,
        }
    }

    /// The offset after its last batch, which compaction may have left below its end. Normally reads one file.
    pub(super) async fn end_of_batches(&self, store: &Store) -> Result<i64, Error> {
        for piece in self.pieces.iter().rev().filter(|piece| piece.base < self.end) {
            let (mut reader, mut end) = (self.read(store, piece.base.max(self.start), self.end), None);
            while let Some(batches) = reader.next().await? {
                end = batches.last().map(|batch| batch.header.next_offset()).or(end);
            }
            if let Some(end) = end {
                return Ok(end);
            }
        }
        Ok(self.start)
    }

    /// For what cannot be read though its checksums are right.
    pub(super) fn senseless(&self, offset: i64, reason: impl ToString) -> Error {
        Error::Damaged {
            file: format!("the backup of {} at offset {offset}", self.name()),
            reason: reason.to_string(),
        }
    }
}

impl Reader<'_> {
    /// `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Batch>>, Error> {
        let (position, end) = (self.position, self.end);
        let piece = self.pieces.find(|piece| piece.end > position);
        let Some(piece) = piece.filter(|piece| piece.base.max(position) < end) else {
            return Ok(None);
        };
        let mut batches = self.store.batches(&self.stretch.path(piece), piece).await?;
        batches.retain(|batch| batch.header.next_offset() > position && batch.header.base_offset < end);
        self.position = piece.end;
        Ok(Some(batches))
    }
}

impl UndoneCommits {
    /// The marker in a batch, as it counts.
    pub(super) fn marker(&self, batch: &Batch) -> Option<Marker> {
        let marker = Marker::read(&batch.header, &batch.bytes)?;
        let commits = marker.commits && !self.has(&batch.header);
        Some(Marker { commits, ..marker })
    }

    fn has(&self, marker: &BatchHeader) -> bool {
        let offset = marker.base_offset;
        let is_later = |LaterMarkers { until_ms, from, below }: &LaterMarkers| {
            marker.max_timestamp > *until_ms && (offset >= *from || below.binary_search(&offset).is_ok())
        };
        self.offsets.binary_search(&offset).is_ok() || self.later.as_ref().is_some_and(is_later)
    }
}
