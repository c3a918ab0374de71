//! Records a partition's log directory in the journal, and completes a move to another directory.
//!
//! Order, once the journal says that the log has moved: that is synced; the copy gets the partition's name, synced; the old directory goes
//! aside, synced; the journal is told, synced, before a copy of that name is made again. A start goes on from any point.

use std::io;
use std::path::{Path, PathBuf};

use consensus::ReplicaError;
use storage::disk::Disk;
use storage::journal::{GroupId, Home, Moving, Record};
use storage::planted::{Bug, is_planted};
use uuid::Uuid;

use super::open::OpenPartition;
use crate::base::log;
use crate::data_dir::partition_dir::{DELETE_SUFFIX, is_partition_name, name_aside, topic_id_of};
use crate::store::dirs::LogDir;

const LOG_TARGET: &str = "broker::node::partition::arrival";
/// Suffix of the copy of a partition that moves, as in Kafka.
const FUTURE_SUFFIX: &str = "-future";

/// What the copy is called until it is the partition's directory `dir`.
pub fn future_of(dir: &Path, group: GroupId) -> PathBuf {
    name_aside(dir, group.topic_id, FUTURE_SUFFIX)
}

/// The partition whose copy has this name.
pub(crate) fn group_of_future(name: &str) -> Option<GroupId> {
    let (partition, id) = name.strip_suffix(FUTURE_SUFFIX)?.rsplit_once('.')?;
    let (_, index) = partition.rsplit_once('-').filter(|_| is_partition_name(partition))?;
    Some(GroupId {
        topic_id: Uuid::try_parse(id).ok()?,
        partition: index.parse().ok()?,
    })
}

impl OpenPartition<'_> {
    /// Sees to it that the partition's directory is where the journal says, and has its name.
    pub(super) fn arrive(&mut self) -> Result<(), ReplicaError> {
        if let Some(reason) = self.dir.why_offline() {
            return Err(ReplicaError::Poisoned(reason.to_owned()));
        }
        if self.state.home.moving == Moving::Arriving {
            if !is_planted(Bug::MovedBeforeJournal) {
                self.journal.sync()?;
            }
            let refused = |error| ReplicaError::Unavailable(format!("move to {}: {error}", self.files.dir.display()));
            self.name_copy().map_err(refused)?;
            for left in self
                .dirs
                .iter()
                .filter(|it| it.id != self.dir.id && !it.is_offline() && !it.is_stalled())
            {
                if let Err(error) = self.leave(left) {
                    log::warn!(dir = %left.path.display(), %error, "cannot remove the old directory of a moved partition");
                }
            }
            self.state.home.moving = Moving::No;
            self.journal.append(&[(self.id, Record::Home(self.state.home))])?;
            self.journal.sync()?;
        }
        // It is synced before the log gets its first batch, as all that the journal has when a replica is opened.
        if self.state.home != self.home() && !self.is_lost() {
            self.journal.append(&[(self.id, Record::Home(self.home()))])?;
            self.state.home = self.home();
        }
        Ok(())
    }

    /// What the journal is to say.
    pub(super) fn home(&self) -> Home {
        Home {
            dir: self.dir.id,
            ..self.state.home
        }
    }

    /// Whether other replicas may count on records that went with a disk, of which no mark need tell.
    pub(super) fn is_lost(&self) -> bool {
        self.is_shared && !self.state.is_blank() && self.dir.replaced.contains(&self.state.home.dir)
    }

    fn name_copy(&self) -> io::Result<()> {
        let (disk, dir) = (&*self.files.disk, &self.files.dir);
        let copy = future_of(dir, self.id);
        match (is_there(disk, &copy)?, is_there(disk, dir)?) {
            (true, false) => disk.rename(&copy, dir)?,
            // Files of its leader have taken its place since.
            (true, true) => disk.remove_dir_all(&copy)?,
            (false, _) => {}
        }
        disk.sync_dir(&self.dir.path)
    }

    /// Has the old directory removed, if it is there.
    fn leave(&self, left: &LogDir) -> io::Result<()> {
        let old = left.of_partition(&self.topic, self.id);
        // Where the new one is lost, that is all there is.
        if topic_id_of(&*left.disk, &old)? != Some(self.id.topic_id) || !is_there(&*self.files.disk, &self.files.dir)? {
            return Ok(());
        }
        let aside = name_aside(&old, self.id.topic_id, DELETE_SUFFIX);
        // Of a move before.
        left.disk.remove_dir_all(&aside)?;
        left.disk.rename(&old, &aside)?;
        left.disk.sync_dir(&left.path)?;
        self.removals
            .iter()
            .for_each(|removals| removals.remove_left(aside.clone()));
        Ok(())
    }
}

fn is_there(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    match disk.list(dir) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}
