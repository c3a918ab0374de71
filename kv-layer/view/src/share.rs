//! The source leader's side of a view's fetch: selects a view partition's next changes and detects lost records. It is
//! stateless.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Change, Position, Target};

/// The changes that a range of one source partition makes to one view partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The source partition.
    pub partition: i32,
    /// The requested position.
    pub from: Position,
    /// The position for the next request.
    pub next: Position,
    /// The source's last stable offset.
    pub last_stable: i64,
    /// The source's high watermark.
    pub high_watermark: i64,
    /// Whether records have been removed from the range.
    pub has_gaps: bool,
    /// Why the source cannot be read from `from`. Then `next` is the nearest position that can be read.
    pub loss: Option<Loss>,
    /// Encoded [`Change`]s, in offset order.
    #[serde(skip)]
    pub(crate) changes: Bytes,
}

/// Why reading cannot resume at a position in a source partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Loss {
    /// Records were deleted before the view had read them.
    Deleted,
    /// The source no longer has records that the view has read.
    Diverged,
}

/// The offsets of a source partition on its leader.
#[derive(Debug, Clone, Copy)]
pub struct SourceBounds {
    /// The log start offset.
    pub start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
    /// The log end offset.
    pub end: i64,
    /// Where the epoch of the requested position ends (KIP-320), if the log knows that epoch.
    pub epoch_end: Option<i64>,
}

/// The changes of one source batch, for all view partitions. Markers and aborted batches have none.
#[derive(Debug)]
pub struct MappedBatch {
    base_offset: i64,
    /// The offset after the batch's last record.
    next_offset: i64,
    /// The source's leader epoch.
    pub(crate) epoch: i32,
    /// Whether compaction has removed records from the batch.
    has_gaps: bool,
    encoded: Vec<u8>,
    /// The location of each change in `encoded`, in offset order.
    entries: Vec<EncodedChange>,
}

/// One change of a [`MappedBatch`].
#[derive(Debug)]
struct EncodedChange {
    target: Target,
    offset: i64,
    encoded: Range<usize>,
}

/// Collects a [`Share`] from consecutive batches.
#[derive(Debug)]
pub struct ShareBuilder {
    share: Share,
    view_partition: i32,
    /// The offset below which records are read.
    limit: i64,
    changes: Vec<u8>,
    max_bytes: usize,
}

impl SourceBounds {
    /// If reading cannot resume at `from`, returns the reason and the nearest offset at which it can.
    pub fn loss(&self, from: Position) -> Option<(Loss, i64)> {
        let common_end = match from.epoch >= 0 && from.next > self.start {
            true => self.epoch_end.unwrap_or(self.start),
            false => self.high_watermark,
        };
        if from == Position::EARLIEST {
            None
        } else if from.next < self.start {
            Some((Loss::Deleted, self.start))
        } else if from.next > common_end.min(self.high_watermark) {
            let resume_at = self.epoch_end.unwrap_or(i64::MAX).min(self.last_stable);
            Some((Loss::Diverged, resume_at.max(self.start)))
        } else {
            None
        }
    }
}

impl MappedBatch {
    /// Creates an empty batch for this offset range.
    pub fn new(offsets: Range<i64>, epoch: i32, has_gaps: bool) -> Self {
        MappedBatch {
            base_offset: offsets.start,
            next_offset: offsets.end,
            epoch,
            has_gaps,
            encoded: Vec::new(),
            entries: Vec::new(),
        }
    }

    /// Reserves buffer capacity for encoded changes.
    pub fn reserve(&mut self, bytes: usize) {
        self.encoded.reserve(bytes);
    }

    /// The approximate memory in use.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.encoded.capacity() + self.entries.capacity() * size_of::<EncodedChange>()
    }

    pub(crate) fn push(&mut self, target: Target, change: Change<'_>) {
        let start = self.encoded.len();
        change.encode(&mut self.encoded);
        self.entries.push(EncodedChange {
            target,
            offset: change.offset,
            encoded: start..self.encoded.len(),
        });
    }
}

impl ShareBuilder {
    /// Starts an empty share for `view_partition`. The share is full once the total size of its changes reaches
    /// `max_bytes`.
    pub fn new(partition: i32, from: Position, bounds: SourceBounds, view_partition: i32, max_bytes: usize) -> Self {
        let loss = bounds.loss(from);
        let next = match loss {
            Some((_, resume_at)) => Position::at(resume_at),
            None if from.next < bounds.start => Position::at(bounds.start),
            None => from,
        };
        let share = Share {
            partition,
            from,
            next,
            last_stable: bounds.last_stable,
            high_watermark: bounds.high_watermark,
            has_gaps: false,
            loss: loss.map(|(loss, _)| loss),
            changes: Bytes::new(),
        };
        ShareBuilder {
            share,
            view_partition,
            limit: if loss.is_some() { next.next } else { bounds.last_stable },
            changes: Vec::new(),
            max_bytes,
        }
    }

    /// The offset to read next, unless the share is complete.
    pub fn wanted(&self) -> Option<i64> {
        Some(self.share.next.next).filter(|next| *next < self.limit && self.bytes() < self.max_bytes)
    }

    /// Adds the first batch that ends after [`wanted`](Self::wanted).
    pub fn push(&mut self, batch: &MappedBatch) {
        let from = self.wanted().expect("the share is not complete");
        assert!(from < batch.next_offset, "the batch ends at or before offset {from}");
        let at = |next| Position::from((next, batch.epoch));
        self.share.has_gaps |= batch.has_gaps || batch.base_offset > from;
        self.share.next = at(batch.next_offset);
        for entry in &batch.entries {
            if entry.offset < from || ![Target::All, Target::One(self.view_partition)].contains(&entry.target) {
                continue;
            }
            self.changes.extend_from_slice(&batch.encoded[entry.encoded.clone()]);
            if self.bytes() >= self.max_bytes {
                self.share.next = at(entry.offset + 1);
                return;
            }
        }
    }

    /// Completes the share if compaction has left no batch between [`wanted`](Self::wanted) and the last stable offset.
    pub fn skip_to_end(&mut self) {
        self.share.has_gaps = true;
        self.share.next = Position::at(self.limit);
    }

    /// The size of the changes so far.
    pub fn bytes(&self) -> usize {
        self.changes.len()
    }

    pub fn finish(self) -> Share {
        Share {
            changes: self.changes.into(),
            ..self.share
        }
    }
}
