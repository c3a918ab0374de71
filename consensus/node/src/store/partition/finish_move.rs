//! Records a partition's log directory in the journal, and completes a move to another directory.
//!
//! Order, each step synced: the journal records the new location; the copy is renamed to the partition's name; the old
//! directory is renamed for deletion; the journal records completion before another copy is started. Recovery resumes
//! from any step.

use std::io;
use std::path::{Path, PathBuf};

use consensus::ReplicaError;
use storage::journal::{GroupId, Home, Moving, Record};
use storage::planted::Bug;
use uuid::Uuid;

use super::open::OpenPartition;
use crate::data_dir::partition_dir::{DELETE_SUFFIX, dir_exists, is_partition_name, retired_path, topic_id_of};
use crate::store::dirs::LogDir;
use crate::store::journal::JournalExt;

/// Suffix of the copy of a partition that moves, as in Kafka.
const FUTURE_SUFFIX: &str = "-future";

/// The temporary path of a copy that will become the partition directory `dir`.
pub fn future_of(dir: &Path, group: GroupId) -> PathBuf {
    retired_path(dir, group.topic_id, FUTURE_SUFFIX)
}

/// Parses the name of a `-future` directory.
pub(crate) fn parse_future_name(name: &str) -> Option<GroupId> {
    let (partition, id) = name.strip_suffix(FUTURE_SUFFIX)?.rsplit_once('.')?;
    let (_, index) = partition.rsplit_once('-').filter(|_| is_partition_name(partition))?;
    Some(GroupId::new(Uuid::try_parse(id).ok()?, index.parse().ok()?))
}

impl OpenPartition<'_> {
    /// Completes a committed move, if any, and records the partition's log directory in the journal.
    pub(super) fn finish_move(&mut self) -> Result<(), ReplicaError> {
        if let Some(reason) = self.dir.offline_reason() {
            return Err(ReplicaError::Poisoned(reason.to_owned()));
        }
        if self.state.home.moving == Moving::Arriving {
            if !Bug::MovedBeforeJournal.is_planted() {
                self.journal.sync()?;
            }
            let unavailable =
                |error| ReplicaError::Unavailable(format!("move to {}: {error}", self.files.dir.display()));
            self.rename_copy().map_err(unavailable)?;
            for old_dir in self
                .dirs
                .iter()
                .filter(|it| it.id != self.dir.id && !it.is_offline() && !it.is_stalled())
            {
                if let Err(error) = self.remove_old_dir(old_dir) {
                    tracing::warn!(dir = %old_dir.path.display(), %error, "cannot remove the old directory of a moved partition");
                }
            }
            self.state.home.moving = Moving::No;
            self.journal.commit(self.id, [Record::Home(self.state.home)])?;
        }
        // Opening a replica syncs the journal before the first append, which covers this record.
        if self.state.home != self.location() && !self.was_on_replaced_disk() {
            self.journal.append(&[(self.id, Record::Home(self.location()))])?;
            self.state.home = self.location();
        }
        Ok(())
    }

    /// The location to record in the journal.
    pub(super) fn location(&self) -> Home {
        Home {
            dir: self.dir.id,
            ..self.state.home
        }
    }

    /// Whether the log was on a replaced disk. Other replicas may rely on its records even without a journal mark.
    pub(super) fn was_on_replaced_disk(&self) -> bool {
        self.is_replicated && !self.state.is_blank() && self.dir.replaced.contains(&self.state.home.dir)
    }

    fn rename_copy(&self) -> io::Result<()> {
        let (disk, dir) = (&*self.files.disk, &self.files.dir);
        let copy = future_of(dir, self.id);
        match (dir_exists(disk, &copy)?, dir_exists(disk, dir)?) {
            (true, false) => disk.rename(&copy, dir)?,
            // A snapshot install has superseded the copy.
            (true, true) => disk.remove_dir_all(&copy)?,
            (false, _) => {}
        }
        disk.sync_dir(&self.dir.path)
    }

    /// Schedules the removal of the partition's directory in `old_dir`, if it exists.
    fn remove_old_dir(&self, old_dir: &LogDir) -> io::Result<()> {
        let old = old_dir.partition_path(&self.topic, self.id);
        // If the new directory is missing, the old one is the only copy.
        if topic_id_of(&*old_dir.disk, &old)? != Some(self.id.topic_id)
            || !dir_exists(&*self.files.disk, &self.files.dir)?
        {
            return Ok(());
        }
        let aside = retired_path(&old, self.id.topic_id, DELETE_SUFFIX);
        // May be left over from an earlier move.
        old_dir.disk.remove_dir_all(&aside)?;
        old_dir.disk.rename(&old, &aside)?;
        old_dir.disk.sync_dir(&old_dir.path)?;
        if let Some(removals) = self.removals {
            removals.remove_moved_dir(aside);
        }
        Ok(())
    }
}
