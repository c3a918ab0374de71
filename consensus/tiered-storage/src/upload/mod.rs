//! Uploads: cuts a local log into remote segments, writes their objects, and adds them to a manifest. The node decides when.

mod segment_builder;
mod writer;

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use storage::leader_epochs::LeaderEpochs;
use storage::log::{LogError, LogReader, Segment as LocalSegment};
use storage::planted::Bug;

use crate::{LastBatch, Manifest, OpenTransaction, Segment};

pub use segment_builder::SegmentBuilder;
pub use writer::{Upload, UploadSlots, Writer};

/// Local records that are due for upload.
pub struct UploadableRange {
    /// The exclusive end offset.
    pub end: i64,
    /// The high watermark at which these records were stable.
    pub committed: i64,
    /// The records must all be uploaded in one round.
    pub is_indivisible: bool,
    pub segments: Arc<Vec<Arc<LocalSegment>>>,
}

/// The state of the log at the end of a manifest.
#[derive(Clone)]
pub struct RemoteEndState {
    pub offset: i64,
    last_batch: LastBatch,
    epochs: LeaderEpochs,
    open_transactions: Vec<OpenTransaction>,
}

impl RemoteEndState {
    pub fn of(manifest: &Manifest) -> Self {
        RemoteEndState {
            offset: manifest.end,
            last_batch: manifest.last_batch,
            epochs: manifest.epochs.clone(),
            open_transactions: manifest.open_transactions.clone(),
        }
    }

    /// Adds the uploaded segment that ends in this state.
    pub fn append_to(self, manifest: &mut Manifest, segment: Segment) {
        manifest.tail.push(segment);
        manifest.has_uploaded = true;
        (manifest.end, manifest.last_batch) = (self.offset, self.last_batch);
        (manifest.epochs, manifest.open_transactions) = (self.epochs, self.open_transactions);
    }

    /// Builds the next remote segment. It never spans local segments, so retention has the same granularity as without
    /// tiering.
    pub fn build_segment(
        &mut self,
        reader: &LogReader,
        writer: &Writer,
        due: &UploadableRange,
        is_compacted: bool,
        now_ms: i64,
    ) -> Result<(Segment, Bytes), LogError> {
        let (start, segments) = (self.offset, &due.segments[..]);
        let next = segments.partition_point(|it| it.base_offset() <= start);
        let mut until = segments.get(next).map_or(due.end, |it| it.base_offset().min(due.end));
        let mut builder = SegmentBuilder::new(writer, start, segments[next.saturating_sub(1)].size());
        let mut is_cut = false;
        reader.scan_batches(segments, start..until, |header, batch| {
            is_cut = !builder.has_room(batch.len());
            if is_cut {
                return ControlFlow::Break(());
            }
            builder.push(header, batch);
            self.apply_batch(header);
            ControlFlow::Continue(())
        })?;
        if is_cut {
            until = builder.end();
        } else if builder.end() < until {
            self.last_batch = LastBatch::NONE;
        }
        let mut aborted = reader.aborted_in_range(segments, start, until)?;
        for open in &mut self.open_transactions {
            open.commits &= !aborted
                .iter()
                .any(|it| it.producer_id == open.producer_id && it.last_offset >= until);
        }
        if Bug::RemoteAbortsByMarkerOnly.is_planted() {
            aborted.retain(|it| it.last_offset < until);
        }
        if is_compacted {
            self.last_batch.crc = None;
        }
        self.offset = until;
        Ok(builder.finish(until, aborted, true, now_ms))
    }

    fn apply_batch(&mut self, header: &storage::record_batch::BatchHeader) {
        self.last_batch = LastBatch {
            epoch: header.leader_epoch,
            crc: Some(header.crc),
        };
        if header.leader_epoch > self.epochs.latest().map_or(-1, |it| it.epoch) {
            self.epochs.assign(header.leader_epoch, header.base_offset);
        }
        if !header.is_of_transaction() {
            return;
        }
        let open = &mut self.open_transactions;
        let found = open.binary_search_by_key(&header.producer_id, |it| it.producer_id);
        match (found, header.attributes.is_control()) {
            (Ok(index), true) => _ = open.remove(index),
            (Err(index), false) => {
                let transaction = OpenTransaction {
                    producer_id: header.producer_id,
                    producer_epoch: header.producer_epoch,
                    commits: true,
                };
                open.insert(index, transaction);
            }
            _ => {}
        }
    }
}
