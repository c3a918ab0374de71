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
use remote::Pointer;
use storage::disk::{NoSpace, read_exact_at};
use storage::journal::{CleanedSegment, GroupId};
use storage::log::{Beginning, IncomingError, IncomingLog, LogError, Outline, install_dir};
use storage::planted::{Bug, is_planted};

use crate::base::{METADATA_TOPIC_ID, log};
use crate::node::Node;
use crate::store::partition::Partition;
use crate::transport::{Manifest, OutboundFrame};

const LOG_TARGET: &str = "broker::node::peers::install";
/// Partitions of which it is remembered that files are missing: their leaders say it again.
const LACKING_AT_ONCE: usize = 1_000;
/// Bytes that are taken at once.
const PIECE: u64 = 128 << 10;
/// So long the files of a transfer that broke off wait for the next one.
const PAUSED_MS: u64 = 10 * 60_000;

/// Who has the files of a manifest. Segments are named by their place in it.
pub trait Source {
    /// Whether a segment begins with these bytes.
    fn begins_with(&mut self, segment: usize, beginning: Beginning) -> io::Result<bool>;
    /// Gives at least one byte of a segment, from this position on; how many.
    fn read(&mut self, segment: usize, position: u64, piece: &mut [u8]) -> io::Result<usize>;
    /// What it gave of a segment cannot be: it is to verify that one.
    fn doubt(&mut self, segment: usize);
}

impl Source for Offer {
    fn begins_with(&mut self, segment: usize, beginning: Beginning) -> io::Result<bool> {
        let (outline, file) = self.segments.get(segment).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(beginning.len <= outline.size && Beginning::of(&**file, beginning.len)? == beginning)
    }

    fn read(&mut self, segment: usize, position: u64, piece: &mut [u8]) -> io::Result<usize> {
        let (_, file) = self.segments.get(segment).ok_or(io::ErrorKind::InvalidInput)?;
        read_exact_at(&**file, piece, position).map(|()| piece.len())
    }

    fn doubt(&mut self, segment: usize) {
        if let Some((outline, _)) = self.segments.get(segment) {
            self.reader
                .doubt(outline.base_offset, "another replica rejected its batches");
        }
    }
}

/// Why files have not taken a replica's place. Its leader offers them again.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    /// What has come stays, and the next try goes on with it.
    #[error("the transfer was interrupted: {0}")]
    BrokeOff(#[from] io::Error),
    /// What came is wrong, or cannot be written.
    #[error(transparent)]
    Refused(#[from] IncomingError),
}

impl From<LogError> for InstallError {
    fn from(error: LogError) -> Self {
        InstallError::Refused(error.into())
    }
}

/// The replicas here that lack files, and the transfers for them.
#[derive(Debug, Default)]
pub(crate) struct Installs {
    state: Mutex<State>,
    wanted: Condvar,
    /// See [`Node::note_transfer_activity`].
    pub(crate) activity: AtomicU64,
}

/// Transfers go by the directory that they write to: a topic that is made anew has that of the one before.
#[derive(Debug, Default)]
struct State {
    /// Who leads each, and where its files go; those of internal topics first.
    lacking: BTreeMap<(bool, GroupId), (i32, PathBuf)>,
    pending_io: BTreeSet<PathBuf>,
    paused: BTreeMap<PathBuf, Paused>,
}

/// A transfer that another may go on with.
#[derive(Debug, Clone, Copy)]
struct Paused {
    since_ms: u64,
    /// What has come.
    bytes: u64,
}

impl Node {
    /// As the leader of a partition, or the source of a backfill: what one that lacks files is to get first. `None`: not now.
    pub fn offer(&self, group: GroupId) -> Option<Offer> {
        let partition = self.partition_of(group)?;
        let offer = match partition.needs_local_log() {
            true => Replica::offer_in_any_role,
            false => Replica::offer,
        };
        let mut offer = partition.with_replica(offer).flatten()?;
        if self.skips_uploaded_segments(&partition) {
            drop_uploaded(&mut offer);
        }
        Some(offer)
    }

    /// A partition whose replica here lacks files, and the node that leads it, of those that the caller takes.
    pub fn next_install(&self, takes: impl Fn(GroupId, i32) -> bool) -> Option<(GroupId, i32)> {
        let state = &mut *self.installs.state.lock();
        let mut taken = state
            .lacking
            .extract_if(.., |(_, group), (leader, _)| takes(*group, *leader));
        let ((_, group), (leader, _)) = taken.find(|(_, (_, dir))| !state.pending_io.contains(dir))?;
        Some((group, leader))
    }

    /// Tells the watchdog that a file transfer has advanced, or is queued at the leader.
    #[doc(hidden)]
    pub fn note_transfer_activity(&self) {
        self.installs.activity.fetch_add(1, Relaxed);
    }

    /// Waits so long, or until a replica lacks files where none did.
    pub fn await_lacking(&self, for_at_most: Duration) {
        self.installs
            .wanted
            .wait_for(&mut self.installs.state.lock(), for_at_most);
    }

    /// Takes the files of a manifest, which then take the place of what the replica has. `false`: it needs none, or is busy, and is told
    /// again if it lacks something.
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
        if !self.installs.state.lock().pending_io.insert(dir.clone()) {
            return Ok(false);
        }
        let taken = match self.is_lacking(&partition, manifest) {
            true => self.install(&partition, manifest, source),
            false => Ok(false),
        };
        self.installs.state.lock().pending_io.remove(&dir);
        taken
    }

    /// Not where its files are in the hands of a start.
    fn is_lacking(&self, partition: &Partition, manifest: &Manifest) -> bool {
        let (index, term) = manifest.needed;
        let is_installing = self
            .context
            .journal
            .group(partition.id)
            .is_some_and(|it| it.is_installing);
        !is_installing
            && !partition.dir().is_offline()
            && manifest.is_for(partition.member)
            && (partition.with_replica(|replica| Ok(replica.has_entry(index, term))))
                .is_some_and(|has_entry| !has_entry || partition.needs_files_from(manifest.start_offset))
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
        // A frozen replica stays so for the whole copy, but not beyond it: the source may lag, and commits may need this replica.
        let frozen_until_ms = &partition.peer_disks.frozen_until_ms;
        let was_frozen = frozen_until_ms
            .fetch_update(Relaxed, Relaxed, |until_ms| (until_ms > 0).then_some(u64::MAX))
            .is_ok();
        let transferred = self.transfer(partition, manifest, source, paused, &mut bytes);
        match transferred.is_ok() && partition.needs_files_from(manifest.start_offset) {
            true => self.freeze_for_backfill(partition),
            false => frozen_until_ms.store(0, Relaxed),
        }
        let outcome = match transferred {
            // After an error here the journal may have decided for the files: they are not this transfer's any more.
            Ok(segments) => match self.replace_log((group, &dir), manifest, segments)? {
                true => {
                    log::info!(%partition, end = manifest.end, "installed the replica's log from the leader");
                    return Ok(true);
                }
                false => Ok(false),
            },
            Err(error) => Err(error),
        };
        if was_frozen {
            frozen_until_ms.store(0, Relaxed);
        }
        if matches!(outcome, Err(InstallError::Refused(_))) || !self.is_lacking(partition, manifest) {
            self.drop_incoming(&dir);
        } else {
            let (since_ms, bytes) = (
                self.context.clock.monotonic_ms(),
                paused.map_or(bytes, |it| it.bytes.max(bytes)),
            );
            self.installs
                .state
                .lock()
                .paused
                .insert(dir, Paused { since_ms, bytes });
        }
        outcome
    }

    fn replace_log(
        &self,
        (group, files): (GroupId, &Path),
        manifest: &Manifest,
        segments: Vec<CleanedSegment>,
    ) -> Result<bool, LogError> {
        match group.topic_id == METADATA_TOPIC_ID {
            true => self.install_metadata(manifest, segments),
            false => self.reconciler.install((group, files), manifest, segments),
        }
    }

    /// Brings all files, and makes them durable. `bytes` counts what is here of them.
    fn transfer(
        &self,
        partition: &Partition,
        manifest: &Manifest,
        source: &mut impl Source,
        paused: Option<Paused>,
        bytes: &mut u64,
    ) -> Result<Vec<CleanedSegment>, InstallError> {
        let files = partition.reader().files();
        let all = manifest
            .segments
            .iter()
            .fold(0u64, |sum, it| sum.saturating_add(it.size));
        if !self
            .space
            .of(partition)
            .has_for(all.saturating_sub(paused.map_or(0, |it| it.bytes)))
        {
            return Err(no_room(partition));
        }
        let kept = paused.map_or(&[][..], |_| &manifest.segments);
        let producers = (&manifest.producers[..], manifest.producers_from);
        let mut incoming = IncomingLog::begin(files, kept, &manifest.epochs, producers, self.context.clock.wall_ms())?;
        for segment in manifest.segments.iter().copied().enumerate() {
            match self.transfer_segment(partition, &mut incoming, segment, source, bytes) {
                Ok(()) => {}
                Err(InstallError::BrokeOff(_)) if is_planted(Bug::PartialInstall) => break,
                Err(error @ InstallError::BrokeOff(_)) => return incoming.pause().map_err(Into::into).and(Err(error)),
                Err(error) => {
                    if matches!(error, InstallError::Refused(IncomingError::Wrong(_))) {
                        source.doubt(segment.0);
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
        (place, outline): (usize, Outline),
        source: &mut impl Source,
        bytes: &mut u64,
    ) -> Result<(), InstallError> {
        // By their bytes: the cleaner may have been there since, or another node may lead.
        let mut position = match incoming.left_of(&outline)? {
            Some(left) if source.begins_with(place, left)? => left.len,
            _ => 0,
        };
        incoming.begin_segment(outline, position)?;
        *bytes += position;
        let mut piece = vec![0; PIECE.min(outline.size - position) as usize];
        while position < outline.size {
            if partition.is_closed() {
                return Err(io::Error::other("the replica no longer exists").into());
            }
            if self.space.of(partition).is_full() {
                return Err(no_room(partition));
            }
            let piece = &mut piece[..PIECE.min(outline.size - position) as usize];
            let len = source.read(place, position, piece)?;
            incoming.write(&piece[..len])?;
            self.space.of(partition).take(len);
            self.note_transfer_activity();
            position += len as u64;
            *bytes += len as u64;
        }
        Ok(incoming.end_segment()?)
    }

    /// Removes the files of transfers that nobody has gone on with for long, or whose room is needed.
    pub(super) fn drop_paused_installs(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        let is_full = |dir: &PathBuf| {
            self.context
                .dirs
                .around(dir)
                .is_some_and(|it| self.space.at(it).is_full())
        };
        let mut state = self.installs.state.lock();
        let State { paused, pending_io, .. } = &mut *state;
        let is_over = |dir: &PathBuf, it: &mut Paused| {
            (is_full(dir) || now_ms >= it.since_ms + PAUSED_MS) && pending_io.insert(dir.clone())
        };
        let over: Vec<_> = paused.extract_if(.., is_over).collect();
        drop(state);
        for (dir, _) in over {
            self.drop_incoming(&dir);
            self.installs.state.lock().pending_io.remove(&dir);
        }
    }

    fn drop_incoming(&self, dir: &Path) {
        if let Some(Err(error)) = self.context.dirs.around(dir).map(|it| it.disk.remove_dir_all(dir)) {
            log::debug!(dir = %dir.display(), %error, "cannot remove the files received for a replica; they stay until the next start");
        }
    }

    /// As the leader of a trimmed metadata log, tells the nodes that are behind its start.
    pub(crate) fn offer_metadata_files(&self) {
        let metadata = self.hosted.metadata();
        let start = metadata.reader().start_offset();
        // A repair can leave a log without its start and without a snapshot, from which no other node could build the image.
        if metadata.leader_epoch().is_some() && start > 0 && self.metadata.replayed().snapshots.newest >= Some(start) {
            self.tell_lagging(&metadata);
        }
    }

    /// Tells the members that need files of a log that this node leads.
    pub(super) fn tell_lagging(&self, partition: &Arc<Partition>) {
        let lagging = partition
            .with_replica(|replica| Ok(replica.take_lagging()))
            .unwrap_or_default();
        for node_id in lagging.into_iter().filter_map(node_of) {
            self.peers
                .with_outbox(node_id, |outbox| outbox.push(OutboundFrame::Lacking(partition.id)));
        }
    }

    /// This node lacks files of a partition that another one has.
    pub(crate) fn lacks(&self, group: GroupId, leader: i32) {
        let Some(partition) = self.partition_of(group) else {
            return;
        };
        let is_of_users = !partition.topic.starts_with("__");
        let mut state = self.installs.state.lock();
        if state.lacking.len() < LACKING_AT_ONCE || !is_of_users {
            let dir = install_dir(&partition.reader().files().dir);
            if state.lacking.is_empty() {
                self.installs.wanted.notify_all();
            }
            state.lacking.insert((is_of_users, group), (leader, dir));
        }
    }
}

/// Removes the segments from an offer that its own pointer covers, except those that its producer snapshot needs.
fn drop_uploaded(offer: &mut Offer) {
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

fn no_room(partition: &Partition) -> InstallError {
    let full = LogError::Full {
        path: partition.reader().files().dir.clone(),
        room: NoSpace::Device,
    };
    full.into()
}
