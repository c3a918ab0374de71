//! This node's copy of the cluster metadata: the committed image, and the image with all appended records.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use consensus::AppendError;
use parking_lot::Mutex;
use storage::planted::Bug;
use tokio::sync::watch;
use uuid::Uuid;

use super::metadata_batches::{CommittedLog, corrupt};
use super::metadata_log::{AppendedState, MetadataError, Proposal, ReplayedState};
use super::metadata_snapshot::load_newest;
use crate::metadata::Decision;
use crate::metadata::image::Image;
use crate::metadata::record::SnapshotPart;
use crate::store::context::NodeContext;
use crate::store::partition::{HostedPartitions, Partition};

/// A smaller log is replayed from offset 0, without a search for a snapshot.
const MIN_BYTES_FOR_SNAPSHOT_SEARCH: u64 = 1 << 20;

/// The metadata of the cluster.
pub(crate) struct Metadata {
    hosted: Arc<HostedPartitions>,
    /// The committed image.
    image: ArcSwap<Image>,
    /// The replayed state that `image` belongs to.
    published: ArcSwap<ReplayedState>,
    /// The committed state that was read last. It is ahead of the published one while the reconciler applies it.
    read: ArcSwap<ReplayedState>,
    /// Includes uncommitted records. The controller decides on this state.
    appended: Mutex<AppendedState>,
    /// Topics recorded as deleted in the metadata read since startup. Their directories may be removed.
    pub(crate) deleted: Mutex<BTreeSet<Uuid>>,
    /// The offset up to which the image is applied, and its topics opened.
    applied: watch::Sender<i64>,
}

impl Metadata {
    pub(crate) fn new(hosted: Arc<HostedPartitions>, cluster_id: &str) -> Self {
        let state = ReplayedState::empty_at(cluster_id, 0);
        Metadata {
            hosted,
            image: ArcSwap::from_pointee(state.image.clone()),
            published: ArcSwap::from_pointee(state.clone()),
            read: ArcSwap::from_pointee(state.clone()),
            appended: Mutex::new(AppendedState { state, epoch: None }),
            deleted: Mutex::default(),
            applied: watch::Sender::new(0),
        }
    }

    /// Loads the committed metadata at startup. The image takes effect when it is published.
    pub(crate) fn load(&self, context: &NodeContext) -> Result<Image, MetadataError> {
        let (metadata, empty) = (self.hosted.metadata(), self.image.load());
        let (reader, cluster_id) = (metadata.reader(), empty.cluster_id());
        let (log, start) = (CommittedLog::of(reader), reader.start_offset());
        let snapshot = match start > 0 || reader.size() >= MIN_BYTES_FOR_SNAPSHOT_SEARCH {
            true => load_newest(&log, cluster_id)?,
            false => None,
        };
        // A trimmed log must have a snapshot. An untrimmed log starts after offset 0 only if the operator accepted that
        // loss in a repair.
        let is_trimmed = || context.journal.group(metadata.id).and_then(|it| it.start_offset) > Some(0);
        let base = match snapshot {
            Some(snapshot) => snapshot,
            None if is_trimmed() => return Err(missing_snapshot_error(start)),
            None => ReplayedState::empty_at(cluster_id, start),
        };
        let state = Arc::new(base.replay(&log)?);
        self.deleted.lock().extend(state.history.deleted_after(0));
        self.appended.lock().state = ReplayedState::clone(&state);
        self.read.store(state.clone());
        Ok(state.image.clone())
    }

    /// Reads newly committed records, if any, and returns the resulting image without publishing it.
    pub(crate) fn read_committed(&self) -> Result<Image, MetadataError> {
        let state = Arc::new(self.committed_state(&self.hosted.metadata())?);
        self.read.store(state.clone());
        Ok(state.image.clone())
    }

    /// The state at the high watermark of the metadata's replica, or the published one if that is newer.
    pub(crate) fn committed_state(&self, metadata: &Partition) -> Result<ReplayedState, MetadataError> {
        // Read the start offset first: the log is never trimmed beyond the published state.
        let start = metadata.reader().start_offset();
        let (published, log) = (self.published.load_full(), CommittedLog::of(metadata.reader()));
        if published.end() >= start {
            return published.replay(&log);
        }
        // The log starts after the published state, so it was replaced by the leader's files.
        let snapshot = load_newest(&log, published.image.cluster_id())?;
        snapshot.ok_or_else(|| missing_snapshot_error(start))?.replay(&log)
    }

    /// The state of the published image.
    pub(crate) fn published_state(&self) -> Arc<ReplayedState> {
        self.published.load_full()
    }

    /// Whether a topic of this name was deleted. Uses the last state read, which the reconciler may still be applying.
    pub(crate) fn was_name_deleted(&self, name: &str) -> bool {
        self.read.load().history.was_name_deleted(name)
    }

    /// Whether more is committed than was applied.
    pub(crate) fn is_behind(&self) -> bool {
        *self.applied.borrow() < self.hosted.metadata().reader().high_watermark().offset
    }

    /// Publishes the image that was read last. Its partitions must be open.
    pub(crate) fn publish(&self, image: Arc<Image>) {
        let (offset, state) = (image.offset() + 1, self.read.load_full());
        assert_eq!(state.end(), offset, "the published image is not the one that was read");
        let known = self.published.swap(state.clone()).history.deletions();
        self.deleted.lock().extend(state.history.deleted_after(known));
        self.image.store(image);
        self.applied.send_replace(offset);
    }

    pub(crate) fn image(&self) -> Guard<Arc<Image>> {
        self.image.load()
    }

    pub(crate) fn image_full(&self) -> Arc<Image> {
        self.image.load_full()
    }

    pub(crate) fn watch_applied_offset(&self) -> watch::Receiver<i64> {
        self.applied.subscribe()
    }

    /// Calls `decide`, even if appending is impossible, and appends the resulting records.
    pub(crate) fn propose<R>(
        &self,
        decide: impl FnOnce(&Image) -> Decision<R>,
        context: &NodeContext,
    ) -> Result<Proposal<R>, MetadataError> {
        let mut appended = self.appended.lock();
        let log = self.hosted.metadata();
        if let Err(error) = self.prepare_append(&mut appended, &log) {
            // Call `decide` anyway, because callers need a response to attach the error to. Use the committed image: a
            // follower's appended image dates from its last leadership.
            decide(&self.image.load());
            return Err(error);
        }
        let decision = decide(&appended.state.image);
        appended.propose(&log, decision, context.clock.wall_ms())
    }

    /// As the leader of `epoch`, appends a part of a snapshot. Returns the state before the part, and the log's end after it.
    pub(crate) fn append_part(
        &self,
        epoch: i32,
        part: &SnapshotPart,
        context: &NodeContext,
    ) -> Result<(ReplayedState, i64), MetadataError> {
        let mut appended = self.appended.lock();
        let log = self.hosted.metadata();
        self.prepare_append(&mut appended, &log)?;
        let before = appended.state.clone();
        let end = appended.append_part(&log, (epoch, part), context.clock.wall_ms())?;
        Ok((before, end.offset))
    }

    /// Resets the appended image at the start of each leader epoch. After an error, nothing may be appended.
    fn prepare_append(&self, appended: &mut AppendedState, log: &Partition) -> Result<(), MetadataError> {
        let epoch = log.established_epoch();
        if epoch.is_some() && appended.epoch != epoch && !Bug::DecidedOnLostRecords.is_planted() {
            // Records appended in this node's previous epoch may be lost, and everything now in the log is committed.
            appended.state = self.committed_state(log)?;
            appended.epoch = epoch;
        }
        if epoch.is_none() && log.out_of_service().is_none() {
            return Err(AppendError::NotLeader.into());
        }
        Ok(())
    }
}

fn missing_snapshot_error(start: i64) -> MetadataError {
    corrupt(start, "the log was trimmed, but has no complete snapshot")
}
