//! Write-ahead rings left by an unclean shutdown.
//!
//! Invariant: a leftover ring is kept until every partition with batches in it has been opened, kept as a stray with
//! those batches, or deleted. A failed partition keeps it across restarts; the node still creates a new ring.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use storage::disk::{Disk, Entry, is_lost};
use storage::journal::{GroupId, Journal};
use storage::log::{LogError, LogFiles, Recovery, StopKind};
use storage::planted::Bug;
use storage::ring::{RingBatches, RingContents, RingName};
use uuid::Uuid;

use crate::data_dir::ListedRing;
use crate::data_dir::partition_dir::topic_id_of;
use crate::store::context::NodeContext;
use crate::store::dirs::{Dirs, LogDir};

/// A ring from an earlier run, with the batches of the partitions that have not been opened yet.
pub(super) struct LeftoverRing {
    name: RingName,
    batches: BTreeMap<GroupId, RingBatches>,
}

impl LeftoverRing {
    /// A ring that only awaits removal. Its file may be missing.
    pub(super) fn empty(name: RingName) -> Self {
        let batches = BTreeMap::new();
        LeftoverRing { name, batches }
    }

    pub(super) fn release(&mut self, group: GroupId) {
        self.batches.remove(&group);
    }
}

/// The name that a ring's file has, or would have if it were not missing.
pub(super) fn find_ring_file(disk: &dyn Disk, dir: &Path, id: Uuid) -> io::Result<RingName> {
    let entries = disk.list(dir)?;
    let mut names = entries.iter().filter_map(|it| RingName::parse(&it.name));
    Ok(names.find(|name| name.id == id).unwrap_or(unsalvaged_ring_name(id)))
}

fn unsalvaged_ring_name(id: Uuid) -> RingName {
    RingName { id, is_salvaged: false }
}

/// Reads the rings that `weir.meta` lists. An unreadable ring is an error in the first directory, and takes any other
/// directory offline. Writes nothing, because the disk may be full.
pub(crate) fn read_listed_rings(dirs: &Dirs, listed: &[ListedRing], stop: StopKind) -> io::Result<()> {
    for ring in listed {
        match dirs.all().iter().find(|dir| dir.id == ring.dir) {
            // The ring's directory was replaced or removed.
            None => {
                let name = unsalvaged_ring_name(ring.id);
                dirs.first().ring.leftovers.lock().push(LeftoverRing::empty(name));
            }
            Some(dir) if dir.is_offline() => {}
            Some(dir) => match read_ring(dir, ring.id, stop) {
                Ok(leftover) => dir.ring.leftovers.lock().push(leftover),
                Err(error) if dir.is_first() => return Err(error),
                Err(error) => dir.mark_offline(&error),
            },
        }
    }
    Ok(())
}

fn read_ring(dir: &LogDir, id: Uuid, stop: StopKind) -> io::Result<LeftoverRing> {
    let name = find_ring_file(&*dir.disk, &dir.path, id)?;
    let file = name.path(&dir.path).display().to_string();
    let (leftover, problem) = match RingContents::read(&*dir.disk, &dir.path, name) {
        Ok(RingContents { batches, corrupt_at }) => (
            LeftoverRing { name, batches },
            corrupt_at.map(|at| format!("the write-ahead ring {file} is corrupt at byte {at}")),
        ),
        Err(error) if error.kind() == io::ErrorKind::NotFound => (
            LeftoverRing::empty(name),
            Some(format!("the write-ahead ring {file} is missing")),
        ),
        Err(error) if is_lost(&error) => {
            let problem = format!("the write-ahead ring {file} cannot be read ({error})");
            return Err(io::Error::new(error.kind(), RingDataLoss(problem)));
        }
        Err(error) => return Err(io::Error::new(error.kind(), format!("{file}: {error}"))),
    };
    match problem {
        Some(problem) if stop == StopKind::Clean || name.is_salvaged || Bug::RingLossIgnored.is_planted() => {
            tracing::warn!("{problem}; starting without the lost part")
        }
        Some(problem) => return Err(io::Error::new(io::ErrorKind::InvalidData, RingDataLoss(problem))),
        None => {}
    }
    Ok(leftover)
}

/// Acknowledged batches of unknown partitions may be lost.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0}, so records acknowledged just before the crash may be lost: restore the data directory from a backup, or \
     accept the loss with `weir log repair --accept-loss`"
)]
pub(crate) struct RingDataLoss(pub(crate) String);

impl LogDir {
    /// The batches to replay into a partition that is being opened. On a reopen this includes the active ring, because
    /// recovery's initial sync may fail.
    pub(crate) fn ring_batches(&self, group: GroupId) -> io::Result<RingBatches> {
        let mut batches = RingBatches::default();
        if !self.is_first() && Bug::SecondaryRingNotReplayed.is_planted() {
            return Ok(batches);
        }
        for leftover in self.ring.leftovers.lock().iter() {
            let mut found = leftover.batches.get(&group);
            if Bug::RingReplayIgnoresTopicId.is_planted() {
                found = leftover.batches.values().next();
            }
            batches.merge(found.cloned().unwrap_or_default());
        }
        let state = self.ring.state.lock();
        let pinned = state
            .ring()
            .filter(|_| state.pins.contains(group))
            .map(|ring| ring.name());
        drop(state);
        if let Some(name) = pinned
            && !Bug::RingSkippedAtReopen.is_planted()
        {
            let mut contents = RingContents::read(&*self.disk, &self.path, name)?;
            batches.merge(contents.batches.remove(&group).unwrap_or_default());
        }
        Ok(batches)
    }

    /// The partitions for which the rings of earlier runs have batches.
    pub(crate) fn leftover_groups(&self) -> Vec<GroupId> {
        let leftovers = self.ring.leftovers.lock();
        leftovers.iter().flat_map(|it| it.batches.keys().copied()).collect()
    }

    /// Durably replays the ring batches of `group` into the log at `path`, if that is its log and it is not corrupt.
    /// Call before a closed log becomes a stray, and before the journal drops its state.
    pub(crate) fn replay_into_stray(
        &self,
        journal: &Journal,
        (group, path): (GroupId, &Path),
        stop: StopKind,
        now_ms: i64,
    ) -> io::Result<()> {
        let batches = self.ring_batches(group)?;
        if batches.end_offset().is_none() || Bug::RingSkippedForStray.is_planted() {
            return Ok(());
        }
        // During a snapshot install, the journal describes the incoming log instead of this one.
        let state = journal
            .group(group)
            .filter(|it| it.home.dir == self.id && !it.is_installing);
        let Some(state) = state else { return Ok(()) };
        if topic_id_of(&*self.disk, path)? != Some(group.topic_id) {
            return Ok(());
        }
        // Recovery acts on the journal's state, so that must be durable first.
        journal.sync().map_err(io::Error::other)?;
        let recovery = Recovery {
            files: LogFiles::new(self.disk.clone(), path.to_owned()),
            config: Arc::default(),
            group: &state,
            stop,
            now_ms,
            is_filesystem_synced: false,
        };
        match recovery.run_with(&batches) {
            Ok(_) | Err(LogError::Damaged(_)) => Ok(()),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    /// At the start: removes the rings among these files that `weir.meta` does not list.
    pub(crate) fn remove_unused_rings(&self, files: &[Entry]) {
        let leftovers = self.ring.leftovers.lock();
        let rings = files.iter().filter_map(|file| RingName::parse(&file.name));
        for name in rings.filter(|name| leftovers.iter().all(|it| it.name != *name)) {
            self.remove_ring_file(name);
        }
    }

    /// Removes the rings of earlier runs that no partition needs any more.
    pub(crate) fn remove_leftover_rings(&self, context: &NodeContext) {
        let is_here = |group: GroupId| {
            context.journal.has_group(group) && context.dirs.by_id(context.journal.home(group).dir).index == self.index
        };
        let is_done = |leftover: &mut LeftoverRing| {
            leftover.batches.retain(|group, _| is_here(*group));
            leftover.batches.is_empty() || Bug::RingRemovedBeforeReplay.is_planted()
        };
        let done: Vec<_> = self.ring.leftovers.lock().extract_if(.., is_done).collect();
        for leftover in done {
            context.remove_ring(self, leftover.name);
        }
    }
}
