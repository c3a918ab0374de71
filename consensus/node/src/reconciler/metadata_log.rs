//! The metadata log: an ordinary partition whose committed records form the metadata image.
//!
//! Invariant: the controller's decisions see every appended record, but only committed records are exposed or acted on.
//! Each operation is one batch, and so atomic.

use bytes::Bytes;
use consensus::{AppendError, BatchEnd};
use storage::compression::Codec;
use storage::journal::JournalError;
use storage::log::{LogError, LogFiles};
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch, Records};

use super::metadata_batches::{BatchSource, OfflineLog, corrupt};
use super::metadata_snapshot::{SnapshotProgress, load_newest};
use crate::metadata::Decision;
use crate::metadata::image::{History, Image, ImageBuilder, ImageError};
use crate::metadata::record::{Record, RecordError, SnapshotPart};
use crate::store::partition::Partition;

/// The maximum decompressed size of a batch. Metadata batches are written uncompressed.
pub(super) const MAX_BATCH_BYTES: usize = 64 << 20;

/// Why the metadata log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    #[error("cannot read the metadata log: {0}")]
    Log(#[from] LogError),
    /// A batch or record is malformed, or inconsistent with the image.
    #[error(
        "the metadata log is corrupt at offset {offset}: {reason}; restore the data directory from a backup, or run `weir log \
         repair --accept-loss DATA_DIR/__cluster_metadata-0`"
    )]
    Content { offset: i64, reason: String },
    #[error("the metadata replica on this node is out of service")]
    OutOfService,
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The applied index cannot be written to the journal.
    #[error(transparent)]
    Journal(JournalError),
    /// A record cannot be encoded.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The proposed records are inconsistent with the image. Nothing was appended.
    #[error(transparent)]
    Image(#[from] ImageError),
}

/// The state after replaying the log up to some offset. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct ReplayedState {
    pub(crate) image: Image,
    pub(crate) history: History,
    pub(crate) snapshots: SnapshotProgress,
}

/// The state including uncommitted records, on which the controller makes its next decision.
#[derive(Debug)]
pub(crate) struct AppendedState {
    pub(crate) state: ReplayedState,
    /// The leader epoch for which `state` is valid.
    pub(crate) epoch: Option<i32>,
}

/// A response to send after the metadata log has committed the proposed records.
#[derive(Debug)]
pub struct Proposal<R> {
    pub response: R,
    /// The end of the proposed records; `None` if there were none.
    pub end: Option<BatchEnd>,
}

impl AppendedState {
    /// Appends a decision's records as one batch.
    pub(crate) fn propose<R>(
        &mut self,
        log: &Partition,
        decision: Decision<R>,
        now_ms: i64,
    ) -> Result<Proposal<R>, MetadataError> {
        let Decision { records, response } = decision;
        if records.is_empty() {
            return Ok(Proposal { response, end: None });
        }
        let mut replay = ReplayBuilder::from_state(&self.state);
        let mut batch = BatchBuilder::new(Codec::None);
        for record in &records {
            replay.apply(record, now_ms)?;
            batch.push(now_ms, None, Some(&record.encode()?), &[]);
        }
        let batch = build_batch(&batch);
        let end = log.append(&batch, now_ms)?.end();
        let base_offset = end.offset - records.len() as i64;
        replay.snapshots.observe(base_offset, batch.bytes.len(), None);
        self.state = replay.finish(end);
        Ok(Proposal {
            response,
            end: Some(end),
        })
    }

    /// Appends a part of a snapshot, if this node still leads in `epoch`.
    pub(crate) fn append_part(
        &mut self,
        log: &Partition,
        (epoch, part): (i32, &SnapshotPart),
        now_ms: i64,
    ) -> Result<BatchEnd, MetadataError> {
        if self.epoch != Some(epoch) {
            return Err(AppendError::NotLeader.into());
        }
        let batch = build_batch(BatchBuilder::new(Codec::None).push(now_ms, None, Some(&part.encode()), &[]));
        let end = log.append_ungated(&batch, Some(epoch), now_ms)?.end();
        let mut replay = ReplayBuilder::from_state(&self.state);
        replay.snapshots.observe(end.offset - 1, batch.bytes.len(), Some(part));
        self.state = replay.finish(end);
        Ok(end)
    }
}

fn build_batch(batch: &BatchBuilder) -> ProducedBatch {
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).expect("the builder builds whole batches");
    ProducedBatch::new(header, bytes)
}

impl ReplayedState {
    /// An empty state whose next record is at `offset`.
    pub(crate) fn empty_at(cluster_id: &str, offset: i64) -> Self {
        ReplayedState {
            image: ImageBuilder::after(&Image::empty(cluster_id)).finish(offset - 1, 0),
            history: History::default(),
            snapshots: SnapshotProgress::default(),
        }
    }

    /// The offset of the next record to apply.
    pub(crate) fn end(&self) -> i64 {
        self.image.offset() + 1
    }

    /// The state after the rest of the log.
    pub(crate) fn replay(&self, log: &impl BatchSource) -> Result<ReplayedState, MetadataError> {
        let mut replay = ReplayBuilder::from_state(self);
        let mut end = BatchEnd {
            offset: self.end(),
            epoch: self.image.epoch(),
        };
        log.scan(self.end(), &mut |header, batch| {
            replay.apply_batch(header, batch)?;
            (end.offset, end.epoch) = (header.next_offset(), header.leader_epoch);
            Ok(true)
        })?;
        Ok(replay.finish(end))
    }
}

/// Builds the image from a stopped node's files, which must be verified up to the offset `end`. Replays from the newest
/// snapshot below `end`, or else from the first batch, as would happen after a repair at `end`.
pub fn replay_files(files: &LogFiles, end: i64, cluster_id: &str) -> Result<Image, MetadataError> {
    let log = OfflineLog::open(files, end)?;
    let from_start = || ReplayedState::empty_at(cluster_id, log.segments().first().copied().unwrap_or(0));
    let base = load_newest(&log, cluster_id)?.unwrap_or_else(from_start);
    Ok(base.replay(&log)?.image)
}

/// A [`ReplayedState`] that is being built.
struct ReplayBuilder {
    builder: ImageBuilder,
    history: History,
    snapshots: SnapshotProgress,
}

impl ReplayBuilder {
    fn from_state(state: &ReplayedState) -> Self {
        ReplayBuilder {
            builder: ImageBuilder::after(&state.image),
            history: state.history.clone(),
            snapshots: state.snapshots,
        }
    }

    fn apply(&mut self, record: &Record, timestamp_ms: i64) -> Result<(), ImageError> {
        self.history.apply(self.builder.image(), record, timestamp_ms);
        self.builder.apply(record)
    }

    fn apply_batch(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), MetadataError> {
        let (offset, mut part) = (header.base_offset, None);
        for stored in Records::new(batch, MAX_BATCH_BYTES).map_err(|error| corrupt(offset, error))? {
            let stored = stored.map_err(|error| corrupt(offset, error))?;
            let value = stored.value.unwrap_or_default();
            match Record::decode(&value).map_err(|error| corrupt(offset, error))? {
                Record::NoOp => part = SnapshotPart::decode(&value),
                change => self
                    .apply(&change, stored.timestamp)
                    .map_err(|error| corrupt(offset, error))?,
            }
        }
        self.snapshots.observe(offset, batch.len(), part.as_ref());
        Ok(())
    }

    fn finish(self, end: BatchEnd) -> ReplayedState {
        ReplayedState {
            image: self.builder.finish(end.offset - 1, end.epoch),
            history: self.history,
            snapshots: self.snapshots,
        }
    }
}
