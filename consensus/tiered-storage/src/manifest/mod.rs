//! The list of a partition's remote segments. It is immutable: each round writes a new one.
//!
//! Invariant: the pages and then the tail cover the offsets from the log start to the end, without gap or overlap.

mod edit;

use bytes::BufMut;
use storage::leader_epochs::LeaderEpochs;

use crate::codec::{Encodable, Input, encode_fields};
use crate::{Extent, ObjectId, Pointer, Segment};

/// A partition's remote log. The fields are encoded in declaration order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    pub id: ObjectId,
    /// The topic's name, for people and tools.
    pub topic: String,
    /// See [`Pointer::is_enabled`].
    pub is_enabled: bool,
    /// See [`Pointer::has_uploaded`].
    pub has_uploaded: bool,
    /// The log start offset, which may lie inside the first segment.
    pub log_start: i64,
    /// The end offset of the remote log.
    pub end: i64,
    /// Compaction has mapped the keys below this offset.
    pub clean_end: i64,
    /// The batch that ends at `end`.
    pub last_batch: LastBatch,
    /// The leader epochs of the batches.
    pub epochs: LeaderEpochs,
    /// The transactions whose markers lie at or after `end`.
    pub open_transactions: Vec<OpenTransaction>,
    /// The older segments.
    pub pages: Vec<Page>,
    /// The newest segments.
    pub tail: Vec<Segment>,
}

/// Identifies the last batch, so that a log can be compared with a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastBatch {
    /// The leader epoch, or -1 if there is no batch.
    pub epoch: i32,
    /// Its CRC, unless compaction may have changed or removed the batch.
    pub crc: Option<u32>,
}

/// A transaction with records below the remote end and its marker after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer_id: i64,
    /// The producer's epoch in its records.
    pub producer_epoch: i16,
    /// Whether the marker is a commit rather than an abort.
    pub commits: bool,
}

/// A run of consecutive segments whose list is stored in a separate object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Page {
    /// The object that stores the list.
    pub id: ObjectId,
    /// The combined extent of the segments.
    pub extent: Extent,
    /// The extent of the first segment.
    pub first: Extent,
}

impl Manifest {
    /// A log without segments that begins at `log_start`.
    pub fn empty(id: ObjectId, topic: &str, log_start: i64) -> Self {
        Manifest {
            id,
            topic: topic.to_owned(),
            is_enabled: true,
            has_uploaded: false,
            log_start,
            end: log_start,
            clean_end: log_start,
            last_batch: LastBatch::NONE,
            epochs: LeaderEpochs::default(),
            open_transactions: Vec::new(),
            pages: Vec::new(),
            tail: Vec::new(),
        }
    }

    pub fn pointer(&self) -> Pointer {
        let empty = Extent::empty_at(self.end);
        let first = self.pages.first().map(|page| page.first);
        Pointer {
            manifest: self.id,
            is_enabled: self.is_enabled,
            has_uploaded: self.has_uploaded,
            log_start: self.log_start,
            log_start_epoch: self.epochs.epoch_for_offset(self.log_start).unwrap_or(-1),
            all: self.extents().reduce(Extent::and).unwrap_or(empty),
            first: first.or(self.tail.first().map(|it| it.extent)).unwrap_or(empty),
            last_batch: self.last_batch,
        }
    }

    /// Checks that the extents have no gap or overlap, without reading the pages.
    pub fn is_contiguous(&self) -> bool {
        let start = self.extents().next().map_or(self.end, |first| first.start);
        let follow = |end, it: Extent| (it.start == end && it.end > end).then_some(it.end);
        (start..=self.end).contains(&self.log_start) && self.extents().try_fold(start, follow) == Some(self.end)
    }

    /// The page that contains `offset`, or else the next page.
    pub fn page_from(&self, offset: i64) -> Option<&Page> {
        self.pages.get(self.pages.partition_point(|it| it.extent.end <= offset))
    }

    fn extents(&self) -> impl Iterator<Item = Extent> {
        let pages = self.pages.iter().map(|it| it.extent);
        pages.chain(self.tail.iter().map(|it| it.extent))
    }
}

impl LastBatch {
    /// The value for an empty log.
    pub const NONE: Self = LastBatch { epoch: -1, crc: None };
}

impl Encodable for Manifest {
    fn put(&self, out: &mut Vec<u8>) {
        self.id.put(out);
        self.topic.as_bytes().to_vec().put(out);
        out.put_u8(self.is_enabled.into());
        out.put_u8(self.has_uploaded.into());
        out.put_i64(self.log_start);
        out.put_i64(self.end);
        out.put_i64(self.clean_end);
        self.last_batch.put(out);
        self.epochs.encode().put(out);
        self.open_transactions.put(out);
        self.pages.put(out);
        self.tail.put(out);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let manifest = Manifest {
            id: ObjectId::get(input)?,
            topic: String::from_utf8(Vec::get(input)?).ok()?,
            is_enabled: bool::get(input)?,
            has_uploaded: bool::get(input)?,
            log_start: i64::get(input)?,
            end: i64::get(input)?,
            clean_end: i64::get(input)?,
            last_batch: LastBatch::get(input)?,
            epochs: LeaderEpochs::decode(&Vec::get(input)?).ok()?,
            open_transactions: Vec::get(input)?,
            pages: Vec::get(input)?,
            tail: Vec::get(input)?,
        };
        manifest.is_contiguous().then_some(manifest)
    }
}

impl Encodable for LastBatch {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_i32(self.epoch);
        out.put_u8(self.crc.is_some().into());
        out.put_u32(self.crc.unwrap_or(0));
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        Some(LastBatch {
            epoch: i32::get(input)?,
            crc: bool::get(input)?.then_some(u32::get(input)?),
        })
    }
}

encode_fields!(OpenTransaction: producer_id, producer_epoch, commits);
encode_fields!(Page: id, extent, first);
