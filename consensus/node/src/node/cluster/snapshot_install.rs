//! Snapshot installation: a replica that is new, or behind the leader's log start, replaces its log with the leader's files.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use consensus::{Offer, RemoteState, Replica, node_of};
use parking_lot::{Condvar, Mutex};
use storage::disk::read_exact_at;
use storage::journal::{CleanedSegment, GroupId};
use storage::log::{Beginning, IncomingError, IncomingLog, LogError, Outline, install_dir};
use storage::planted::Bug;
use tiered_storage::Pointer;

use crate::node::Node;
use crate::store::partition::Partition;
use crate::transport::{Manifest, OutboundFrame};

/// Requests beyond this limit are dropped; their leaders repeat them.
const MAX_QUEUED_INSTALLS: usize = 1_000;
const CHUNK_BYTES: u64 = 128 << 10;
/// How long the files of an interrupted transfer are kept for resuming.
const PAUSED_TRANSFER_TTL_MS: u64 = 10 * 60_000;

/// Provides the files of a manifest. Segments are identified by their index in the manifest.
pub trait Source {
    /// Whether a segment starts with the described prefix.
    fn begins_with(&mut self, segment: usize, beginning: Beginning) -> io::Result<bool>;
    /// Reads at least one byte of a segment at `position`, and returns the number of bytes read.
    fn read(&mut self, segment: usize, position: u64, chunk: &mut [u8]) -> io::Result<usize>;
    /// Reports that a segment's data was invalid, so that the source verifies it.
    fn report_suspect(&mut self, segment: usize);
}

impl Source for Offer {
    fn begins_with(&mut self, segment: usize, beginning: Beginning) -> io::Result<bool> {
        let (outline, file) = self.segments.get(segment).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(beginning.len <= outline.size && Beginning::of(&**file, beginning.len)? == beginning)
    }

    fn read(&mut self, segment: usize, position: u64, chunk: &mut [u8]) -> io::Result<usize> {
        let (_, file) = self.segments.get(segment).ok_or(io::ErrorKind::InvalidInput)?;
        read_exact_at(&**file, chunk, position).map(|()| chunk.len())
    }

    fn report_suspect(&mut self, segment: usize) {
        if let Some((outline, _)) = self.segments.get(segment) {
            self.reader
                .report_suspect(outline.base_offset, "another replica rejected its batches");
        }
    }
}

/// Why a snapshot install failed. The leader offers the snapshot again.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    /// The received data is kept, and the next attempt resumes from it.
    #[error("the transfer was interrupted: {0}")]
    Interrupted(#[from] io::Error),
    /// The received data is invalid, or cannot be written.
    #[error(transparent)]
    Refused(#[from] IncomingError),
}

impl From<LogError> for InstallError {
    fn from(error: LogError) -> Self {
        InstallError::Refused(error.into())
    }
}

/// The local replicas that need a snapshot, and their transfers.
#[derive(Debug, Default)]
pub(crate) struct SnapshotInstalls {
    state: Mutex<State>,
    has_queued: Condvar,
    /// See [`Node::note_transfer_activity`].
    pub(crate) activity: AtomicU64,
}

/// Transfers are keyed by target directory, because a recreated topic reuses its predecessor's directory.
#[derive(Debug, Default)]
struct State {
    /// The leader and target directory of each replica that needs a snapshot. Internal topics sort first.
    queued: BTreeMap<(bool, GroupId), (i32, PathBuf)>,
    in_progress: BTreeSet<PathBuf>,
    paused: BTreeMap<PathBuf, PausedTransfer>,
}

/// An interrupted transfer that can be resumed.
#[derive(Debug, Clone, Copy)]
struct PausedTransfer {
    since_ms: u64,
    /// Bytes received so far.
    bytes: u64,
}

impl Node {
    /// On the leader or a backfill source, returns the snapshot for a lagging replica; `None` if none is available yet.
    pub fn offer(&self, group: GroupId) -> Option<Offer> {
        let partition = self.partition_of(group)?;
        let offer = match partition.needs_local_log() {
            true => Replica::offer_in_any_role,
            false => Replica::offer,
        };
        let mut offer = partition.with_replica(offer).flatten()?;
        if self.skips_uploaded_segments(&partition) {
            omit_uploaded_segments(&mut offer);
        }
        Some(offer)
    }

    /// Dequeues a partition that needs a snapshot and that `accepts` allows. Returns it with its leader's node id.
    pub fn next_install(&self, accepts: impl Fn(GroupId, i32) -> bool) -> Option<(GroupId, i32)> {
        let state = &mut *self.installs.state.lock();
        let mut taken = state
            .queued
            .extract_if(.., |(_, group), (leader, _)| accepts(*group, *leader));
        let ((_, group), (leader, _)) = taken.find(|(_, (_, dir))| !state.in_progress.contains(dir))?;
        Some((group, leader))
    }

    /// Tells the watchdog that a file transfer has advanced, or is queued at the leader.
    pub fn note_transfer_activity(&self) {
        self.installs.activity.fetch_add(1, Relaxed);
    }

    /// Blocks until the install queue becomes non-empty, or the timeout passes.
    pub fn await_lacking(&self, timeout: Duration) {
        self.installs
            .has_queued
            .wait_for(&mut self.installs.state.lock(), timeout);
    }

    /// Downloads the files of a manifest and replaces the replica's log with them. Returns `false` if the replica needs
    /// no snapshot or is busy; the leader notifies it again if necessary.
    pub fn take_over(
        &self,
        group: GroupId,
        manifest: &Manifest,
        source: &mut impl Source,
    ) -> Result<bool, InstallError> {
        let Some(partition) = self.partition_of(group) else {
            return Ok(false);
        };
        let dir = install_dir(&partition.reader().files().dir);
        if !self.installs.state.lock().in_progress.insert(dir.clone()) {
            return Ok(false);
        }
        let installed = match self.needs_snapshot(&partition, manifest) {
            true => self.install(&partition, manifest, source),
            false => Ok(false),
        };
        self.installs.state.lock().in_progress.remove(&dir);
        installed
    }

    /// False while the journal has an unfinished install, whose files belong to recovery.
    fn needs_snapshot(&self, partition: &Partition, manifest: &Manifest) -> bool {
        let (index, term) = manifest.needed;
        let is_installing = self
            .context
            .journal
            .group(partition.id)
            .is_some_and(|it| it.is_installing);
        !is_installing
            && !partition.dir().is_offline()
            && manifest.has_member(partition.member)
            && (partition.with_replica(|replica| Ok(replica.has_entry(index, term))))
                .is_some_and(|has_entry| !has_entry || partition.needs_backfill_from(manifest.start_offset))
    }

    fn install(
        &self,
        partition: &Partition,
        manifest: &Manifest,
        source: &mut impl Source,
    ) -> Result<bool, InstallError> {
        let (group, dir) = (partition.id, install_dir(&partition.reader().files().dir));
        let paused = self.installs.state.lock().paused.remove(&dir);
        let mut bytes = 0;
        // If the replica is dropping batches for a backfill, extend that freeze for the whole copy, but not beyond it:
        // the source may lag, and commits may need this replica.
        let frozen_until_ms = &partition.peer_disks.frozen_until_ms;
        let was_frozen = frozen_until_ms
            .try_update(Relaxed, Relaxed, |until_ms| (until_ms > 0).then_some(u64::MAX))
            .is_ok();
        let transferred = self.download_segments(partition, manifest, source, paused, &mut bytes);
        match transferred.is_ok() && partition.needs_backfill_from(manifest.start_offset) {
            true => self.freeze_for_backfill(partition),
            false => frozen_until_ms.store(0, Relaxed),
        }
        let outcome = match transferred {
            // After an error here, the journal may have committed the install, so the files must not be touched.
            Ok(segments) if partition.is_metadata() => Ok(self.install_metadata(manifest, segments)?),
            Ok(segments) => Ok(self.reconciler.install_log((group, &dir), manifest, segments)?),
            Err(error) => Err(error),
        };
        if matches!(outcome, Ok(true)) {
            tracing::info!(%partition, end = manifest.end, "installed the replica's log from the leader");
            return outcome;
        }
        if was_frozen {
            frozen_until_ms.store(0, Relaxed);
        }
        if matches!(outcome, Err(InstallError::Refused(_))) || !self.needs_snapshot(partition, manifest) {
            self.remove_incoming_dir(&dir);
        } else {
            let since_ms = self.context.clock.monotonic_ms();
            let bytes = paused.map_or(bytes, |it| it.bytes.max(bytes));
            self.installs
                .state
                .lock()
                .paused
                .insert(dir, PausedTransfer { since_ms, bytes });
        }
        outcome
    }

    /// Downloads and syncs all files. `bytes` counts the bytes that are present locally.
    fn download_segments(
        &self,
        partition: &Partition,
        manifest: &Manifest,
        source: &mut impl Source,
        paused: Option<PausedTransfer>,
        bytes: &mut u64,
    ) -> Result<Vec<CleanedSegment>, InstallError> {
        let files = partition.reader().files();
        let total_bytes = manifest
            .segments
            .iter()
            .fold(0u64, |sum, it| sum.saturating_add(it.size));
        if !self
            .space
            .of_partition(partition)
            .can_fit(total_bytes.saturating_sub(paused.map_or(0, |it| it.bytes)))
        {
            return Err(partition.disk_full_error().into());
        }
        let kept = paused.map_or(&[][..], |_| &manifest.segments);
        let producers = (&manifest.producers[..], manifest.producers_from);
        let mut incoming = IncomingLog::begin(files, kept, &manifest.epochs, producers, self.context.clock.wall_ms())?;
        for segment in manifest.segments.iter().copied().enumerate() {
            match self.transfer_segment(partition, &mut incoming, segment, source, bytes) {
                Ok(()) => {}
                Err(InstallError::Interrupted(_)) if Bug::PartialInstall.is_planted() => break,
                Err(error @ InstallError::Interrupted(_)) => {
                    return incoming.pause().map_err(Into::into).and(Err(error));
                }
                Err(error) => {
                    if matches!(error, InstallError::Refused(IncomingError::Wrong(_))) {
                        source.report_suspect(segment.0);
                    }
                    return Err(error);
                }
            }
        }
        Ok(incoming.finish(manifest.end)?)
    }

    fn transfer_segment(
        &self,
        partition: &Partition,
        incoming: &mut IncomingLog,
        (index, outline): (usize, Outline),
        source: &mut impl Source,
        bytes: &mut u64,
    ) -> Result<(), InstallError> {
        // Compare the content before resuming: the segment may have been compacted, or the leader may have changed.
        let mut position = match incoming.left_of(&outline)? {
            Some(prefix) if source.begins_with(index, prefix)? => prefix.len,
            _ => 0,
        };
        incoming.begin_segment(outline, position)?;
        *bytes += position;
        let mut chunk = vec![0; CHUNK_BYTES.min(outline.size - position) as usize];
        while position < outline.size {
            if partition.is_closed() {
                return Err(io::Error::other("the replica no longer exists").into());
            }
            if self.space.of_partition(partition).is_full() {
                return Err(partition.disk_full_error().into());
            }
            let chunk = &mut chunk[..CHUNK_BYTES.min(outline.size - position) as usize];
            let len = source.read(index, position, chunk)?;
            incoming.write(&chunk[..len])?;
            self.space.of_partition(partition).consume(len);
            self.note_transfer_activity();
            position += len as u64;
            *bytes += len as u64;
        }
        Ok(incoming.end_segment()?)
    }

    /// Removes the files of interrupted transfers that have expired, or whose disk is full.
    pub(super) fn drop_paused_installs(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        let is_full = |dir: &PathBuf| {
            self.context
                .dirs
                .containing(dir)
                .is_some_and(|it| self.space.of_dir(it).is_full())
        };
        let mut state = self.installs.state.lock();
        let State {
            paused, in_progress, ..
        } = &mut *state;
        let is_expired = |dir: &PathBuf, it: &mut PausedTransfer| {
            (is_full(dir) || now_ms >= it.since_ms + PAUSED_TRANSFER_TTL_MS) && in_progress.insert(dir.clone())
        };
        let expired: Vec<_> = paused.extract_if(.., is_expired).collect();
        drop(state);
        for (dir, _) in expired {
            self.remove_incoming_dir(&dir);
            self.installs.state.lock().in_progress.remove(&dir);
        }
    }

    fn remove_incoming_dir(&self, dir: &Path) {
        if let Some(Err(error)) = self.context.dirs.containing(dir).map(|it| it.disk.remove_dir_all(dir)) {
            tracing::debug!(dir = %dir.display(), %error, "cannot remove the files received for a replica; they stay until the next start");
        }
    }

    /// On the leader of a trimmed metadata log, offers a snapshot to the nodes that are behind its start offset.
    pub(crate) fn offer_metadata_files(&self) {
        let metadata = self.hosted.metadata();
        let start = metadata.reader().start_offset();
        // Offer the log only if it contains a snapshot. A repair can remove its beginning without leaving one, and no
        // other node could build the image from that.
        if metadata.leader_epoch().is_some()
            && start > 0
            && self.metadata.published_state().snapshots.newest >= Some(start)
        {
            self.notify_lagging_members(&metadata);
        }
    }

    /// On the leader, notifies the members that need a snapshot.
    pub(super) fn notify_lagging_members(&self, partition: &Arc<Partition>) {
        let lagging = partition
            .with_replica(|replica| Ok(replica.take_lagging()))
            .unwrap_or_default();
        for node_id in lagging.into_iter().filter_map(node_of) {
            self.peers.send(node_id, OutboundFrame::NeedsSnapshot(partition.id));
        }
    }

    /// Queues a snapshot install from `leader`.
    pub(crate) fn queue_install(&self, group: GroupId, leader: i32) {
        let Some(partition) = self.partition_of(group) else {
            return;
        };
        let is_user_topic = !partition.topic.starts_with("__");
        let mut state = self.installs.state.lock();
        if state.queued.len() < MAX_QUEUED_INSTALLS || !is_user_topic {
            let dir = install_dir(&partition.reader().files().dir);
            if state.queued.is_empty() {
                self.installs.has_queued.notify_all();
            }
            state.queued.insert((is_user_topic, group), (leader, dir));
        }
    }
}

/// Removes the segments that are already uploaded, according to the offer's remote pointer. Keeps those needed to
/// rebuild the producer state from the offer's producer snapshot.
fn omit_uploaded_segments(offer: &mut Offer) {
    let pointer = RemoteState::of_membership(&offer.members).and_then(|it| Pointer::decode(&it.pointer));
    let Some(from) = pointer
        .filter(|it| it.is_enabled)
        .map(|it| it.end().min(offer.producers_from))
    else {
        return;
    };
    offer.segments.retain(|(outline, _)| outline.end_offset > from);
    let start = offer
        .segments
        .first()
        .map_or(offer.end, |(outline, _)| outline.base_offset);
    offer.start_offset = offer.start_offset.max(start);
    let begun = offer.epochs.partition_point(|epoch| epoch.start <= offer.start_offset);
    offer.epochs.drain(..begun.saturating_sub(1));
    offer.epochs.retain_mut(|epoch| {
        epoch.start = epoch.start.max(offer.start_offset);
        epoch.start < offer.end
    });
}
