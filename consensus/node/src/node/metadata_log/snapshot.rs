//! The controller appends snapshots to the metadata log, where they are replicated and synced like any other batch.
//!
//! Metadata changes wait for one append at most. The image is immutable, so it is encoded without a lock, and other
//! changes are appended between the snapshot's batches. If leadership is lost first, the snapshot gets no footer.

use std::collections::VecDeque;

use bytes::Bytes;
use weir_settings::SnapshotSettings;

use crate::metadata::record::SnapshotPart;
use crate::metadata::snapshot;
use crate::node::Node;
use crate::reconciler::metadata_log::{MetadataError, ReplayedState};
use crate::store::flush::Urgency;

/// Batches of a snapshot that may be uncommitted at once. A change that follows them waits for their commit.
const MAX_UNCOMMITTED_PARTS: usize = 4;
/// How long to wait after an image could not be encoded.
const RETRY_MS: u64 = 600_000;

/// The controller's progress with snapshots. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct SnapshotWriter {
    writing: Option<PendingSnapshot>,
    /// When this controller first saw a change that the newest snapshot lacks.
    changed_at_ms: Option<u64>,
    not_before_ms: u64,
}

/// A snapshot whose header is appended.
#[derive(Debug)]
struct PendingSnapshot {
    /// The leader epoch of its batches.
    epoch: i32,
    remaining: VecDeque<SnapshotPart>,
    /// The end of the last batch that was appended.
    end: i64,
}

impl Node {
    /// As the controller, begins a snapshot if one is due, or continues it.
    pub(crate) fn write_snapshot(&self, now_ms: u64) {
        let writer = &mut *self.metadata_maintenance.writer.lock();
        let Some(epoch) = self.hosted.metadata().established_epoch() else {
            *writer = SnapshotWriter::default();
            return;
        };
        if let Err(error) = self.advance_snapshot(writer, epoch, now_ms)
            && let Some(repeated) = self.allow_log("writing a metadata snapshot", &error)
        {
            tracing::info!(reason = %error, repeated, "the metadata snapshot is postponed");
        }
    }

    fn advance_snapshot(&self, writer: &mut SnapshotWriter, epoch: i32, now_ms: u64) -> Result<(), MetadataError> {
        let committed = self.metadata.published_state();
        let settings = *self.metadata_maintenance.settings.lock();
        let is_committed = |writing: &PendingSnapshot| committed.image.offset() + 1 >= writing.end;
        let is_over = |it: &mut PendingSnapshot| it.epoch != epoch || (it.remaining.is_empty() && is_committed(it));
        writer.writing.take_if(is_over);
        // The reserve of a full disk is for the changes that free space.
        if self.is_full() {
            return Ok(());
        }
        match &mut writer.writing {
            Some(writing) if is_committed(writing) => self.append_parts(writing),
            Some(_) => Ok(()),
            None => match writer.is_due(&committed, &settings, now_ms) {
                true => self.begin_snapshot(writer, (epoch, now_ms), settings.batch_bytes),
                false => Ok(()),
            },
        }
    }

    fn begin_snapshot(
        &self,
        writer: &mut SnapshotWriter,
        (epoch, now_ms): (i32, u64),
        batch_bytes: usize,
    ) -> Result<(), MetadataError> {
        let (before, end) = self.append_part(epoch, &SnapshotPart::Header)?;
        let offset = end - 1;
        debug_assert_eq!(before.end(), offset, "the snapshot's image does not end at its header");
        match snapshot::encode(&before.image, &before.history) {
            Ok(payload) => {
                tracing::info!(offset, bytes = payload.len(), "writing a metadata snapshot");
                let remaining = split_into_parts(offset, &payload, batch_bytes);
                writer.changed_at_ms = None;
                self.append_parts(writer.writing.insert(PendingSnapshot { epoch, remaining, end }))
            }
            Err(error) => {
                tracing::error!(offset, %error, "cannot snapshot the metadata, so its log keeps growing; please report this");
                writer.not_before_ms = now_ms + RETRY_MS;
                Ok(())
            }
        }
    }

    fn append_parts(&self, writing: &mut PendingSnapshot) -> Result<(), MetadataError> {
        for _ in 0..MAX_UNCOMMITTED_PARTS {
            let Some(part) = writing.remaining.front() else { break };
            (_, writing.end) = self.append_part(writing.epoch, part)?;
            writing.remaining.pop_front();
        }
        Ok(())
    }

    /// Returns the metadata before the part, and the log's end after it.
    fn append_part(&self, epoch: i32, part: &SnapshotPart) -> Result<(ReplayedState, i64), MetadataError> {
        let appended = self.metadata.append_part(epoch, part, &self.context)?;
        self.flusher.push(&self.hosted.metadata(), Urgency::Now);
        Ok(appended)
    }
}

impl SnapshotWriter {
    fn is_due(&mut self, committed: &ReplayedState, settings: &SnapshotSettings, now_ms: u64) -> bool {
        let changed_bytes = committed.snapshots.changed_bytes;
        if changed_bytes == 0 || now_ms < self.not_before_ms {
            return false;
        }
        let age_ms = now_ms.saturating_sub(*self.changed_at_ms.get_or_insert(now_ms));
        let is_old = settings.max_interval_ms.is_some_and(|max| age_ms >= max);
        is_old || changed_bytes >= settings.max_bytes_between
    }
}

/// The parts that follow the header at `offset`.
fn split_into_parts(offset: i64, payload: &Bytes, batch_bytes: usize) -> VecDeque<SnapshotPart> {
    let data = payload.chunks(batch_bytes.max(1));
    let data = data.map(|chunk| SnapshotPart::Data(payload.slice_ref(chunk)));
    data.chain([SnapshotPart::footer(offset, payload)]).collect()
}
