//! Turns a replica into a new member of its group on the same disk, after corruption or an unclean recovery.
//!
//! The journal records which Raft member owns the log. If the metadata names a different member, the log is renamed and
//! that is synced; then one journal write drops its state and records the new member. Only the source replica of an
//! unclean recovery keeps its log. Recovery resumes from any step.

use std::io;
use std::path::{Path, PathBuf};

use consensus::{Replica, ReplicaError};
use storage::disk::{Disk, move_dir};
use storage::journal::{Home, Record};
use storage::log::StopKind;
use storage::planted::Bug;
use uuid::Uuid;

use super::open::OpenPartition;
use crate::data_dir::partition_dir::{has_no_records, keep_as_stray, retired_path};
use crate::metadata::image::Image;
use crate::store::journal::JournalExt;

/// Suffix of a corrupt replica's directory, which is kept until its replacement has caught up.
const DAMAGED_SUFFIX: &str = "-damaged";

impl OpenPartition<'_> {
    /// Ensures that the directory and the journal state belong to the member being opened.
    pub(super) fn change_member(&mut self) -> Result<(), ReplicaError> {
        if !self.is_in_cluster || self.state.member == Some(self.member) {
            return Ok(());
        }
        let own = Record::Member(self.member);
        let dir = self.files.dir.clone();
        let unavailable = |error| ReplicaError::Unavailable(format!("rename {}: {error}", dir.display()));
        let is_excluded = self
            .unclean_recovery
            .zip(self.state.member)
            .is_some_and(|(it, before)| it.leaves_out(before));
        if is_excluded {
            // The corrupt log may have more records than any healthy replica.
            keep_as_stray(&*self.files.disk, &self.damaged_dir(), &dir, self.id.topic_id).map_err(unavailable)?;
        }
        match self.unclean_recovery {
            Some(recovery) if recovery.member == self.member => match self.remote {
                Some(remote) => self.recover_unclean_tiered(recovery.term, remote),
                None => self.recover_unclean(recovery.term),
            },
            _ if self.state.member.is_some() && !Bug::SuccessorKeepsLog.is_planted() => {
                self.retire_log(is_excluded).map_err(unavailable)?;
                self.write_journal(vec![Record::GroupRemoved, own])
            }
            // Synced with the replica's first vote or acknowledgement, and before any metadata that names a successor.
            _ => Ok(self.journal.append(&[(self.id, own)]).map(drop)?),
        }
    }

    /// Makes this replica the group's only member, in `term` or later.
    pub(crate) fn recover_unclean(&mut self, term: u64) -> Result<(), ReplicaError> {
        let replica = self.abort_open_transactions(self.open()?)?;
        self.recover_unclean_from(replica, term)
    }

    /// Like `recover_unclean`, with an already opened replica.
    pub(super) fn recover_unclean_from(&mut self, replica: Replica, term: u64) -> Result<(), ReplicaError> {
        tracing::warn!(dir = %self.files.dir.display(), end = replica.reader().end_offset(), "unclean recovery: the partition restarts from this replica's log");
        let is_read = replica.damage().is_none();
        self.write_journal(replica.unclean_recovery_records(&self.state, self.member, term))?;
        if is_read {
            self.stop = StopKind::Killed;
        }
        Ok(())
    }

    pub(super) fn write_journal(&mut self, mut records: Vec<Record>) -> Result<(), ReplicaError> {
        // The log stays in this directory, whichever member owns it.
        records.extend((self.location() != Home::default()).then(|| Record::Home(self.location())));
        self.journal.commit(self.id, records)?;
        self.reload_state();
        Ok(())
    }

    /// Call after a write to the journal or the log, before the replica is opened again.
    pub(super) fn reload_state(&mut self) {
        self.state = self.journal.group(self.id).unwrap_or_default();
        self.is_filesystem_synced = false;
    }

    fn damaged_dir(&self) -> PathBuf {
        retired_path(&self.files.dir, self.id.topic_id, DAMAGED_SUFFIX)
    }

    fn retire_log(&self, is_excluded: bool) -> io::Result<()> {
        let (disk, dir, damaged) = (&*self.files.disk, &self.files.dir, self.damaged_dir());
        if is_excluded {
            self.dir
                .replay_into_stray(self.journal, (self.id, dir), self.stop, self.now_ms)?;
        }
        match has_no_records(disk, dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(true) => disk.remove_dir_all(dir)?,
            _ if is_excluded => keep_as_stray(disk, dir, dir, self.id.topic_id)?,
            // This log is an unfinished rebuild. Keep the original corrupt log instead.
            _ if disk.list(&damaged).is_ok() => disk.remove_dir_all(dir)?,
            _ => {
                tracing::warn!(dir = %dir.display(), kept = %damaged.display(), "rebuilding this replica from the leader");
                move_dir(disk, dir, &damaged)?;
            }
        }
        disk.sync_dir(dir.parent().unwrap_or(Path::new(".")))
    }
}

/// Removes the directories of corrupt replicas whose replacements have caught up. Returns whether any remain.
pub(crate) fn remove_corrupt_dirs(disk: &dyn Disk, data_dir: &Path, image: &Image) -> io::Result<bool> {
    let mut is_any_left = false;
    for entry in disk.list(data_dir)? {
        let Some((topic_id, index)) = parse_damaged_name(&entry.name) else {
            continue;
        };
        let known = image.topic_by_id(topic_id).and_then(|topic| topic.partition(index));
        match known.is_some_and(|known| known.is_changing()) {
            true => is_any_left = true,
            false => disk.remove_dir_all(&data_dir.join(&entry.name))?,
        }
    }
    Ok(is_any_left)
}

/// Topic and partition of `<topic>-<number>.<topic id>-damaged`.
fn parse_damaged_name(name: &str) -> Option<(Uuid, i32)> {
    let (partition, id) = name.strip_suffix(DAMAGED_SUFFIX)?.rsplit_once('.')?;
    Some((Uuid::try_parse(id).ok()?, partition.rsplit_once('-')?.1.parse().ok()?))
}
