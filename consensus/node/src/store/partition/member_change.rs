//! Turns a replica into a new member of its group on the same disk, after corruption or an unclean recovery.
//!
//! The journal says whose the log is. If that is not the member that the metadata names, the log goes aside, its new name synced,
//! and then the journal forgets it, and names the new member, in one write. Only the replica with which a group is founded anew keeps
//! its log. A start goes on from any point.

use std::io;
use std::path::{Path, PathBuf};

use consensus::{Replica, ReplicaError};
use storage::disk::{Disk, move_dir};
use storage::journal::{Home, Record};
use storage::log::StopKind;
use storage::planted::{Bug, is_planted};
use uuid::Uuid;

use super::open::OpenPartition;
use crate::base::log;
use crate::data_dir::partition_dir::{has_no_records, keep_left_out, name_aside};
use crate::metadata::image::Image;

const LOG_TARGET: &str = "broker::node::partition::succession";
/// Suffix of the directory of a damaged replica, which is kept until the new one has everything.
const DAMAGED_SUFFIX: &str = "-damaged";

impl OpenPartition<'_> {
    /// Sees to it that directory and journal are those of the member that is to be opened.
    pub(super) fn change_member(&mut self) -> Result<(), ReplicaError> {
        if !self.is_in_cluster || self.state.member == Some(self.member) {
            return Ok(());
        }
        let own = Record::Member(self.member);
        let dir = self.files.dir.clone();
        let refused = |error| ReplicaError::Unavailable(format!("rename {}: {error}", dir.display()));
        let is_left_out = self
            .refounded
            .zip(self.state.member)
            .is_some_and(|(it, before)| it.leaves_out(before));
        if is_left_out {
            // It may have more than any replica that is sound.
            keep_left_out(&*self.files.disk, &self.damaged_dir(), &dir, self.id.topic_id).map_err(refused)?;
        }
        match self.refounded {
            Some(refounded) if refounded.member == self.member => match self.remote {
                Some(remote) => self.refound_with_store(refounded.term, remote),
                None => self.refound(refounded.term),
            },
            _ if self.state.member.is_some() && !is_planted(Bug::SuccessorKeepsLog) => {
                self.put_aside(is_left_out).map_err(refused)?;
                self.note(vec![Record::GroupRemoved, own])
            }
            // It is synced with the first of its promises, and before any metadata that names a successor.
            _ => Ok(self.journal.append(&[(self.id, own)]).map(drop)?),
        }
    }

    /// Makes this replica the group's only member, in `term` or later.
    pub(crate) fn refound(&mut self, term: u64) -> Result<(), ReplicaError> {
        self.refound_from(self.open()?, term)
    }

    /// The same with the replica that was just opened.
    pub(super) fn refound_from(&mut self, replica: Replica, term: u64) -> Result<(), ReplicaError> {
        log::warn!(dir = %self.files.dir.display(), end = replica.reader().end_offset(), "unclean recovery: the partition restarts from this replica's log");
        let is_read = replica.damage().is_none();
        self.note(replica.refound(&self.state, self.member, term))?;
        if is_read {
            self.stop = StopKind::Killed;
        }
        Ok(())
    }

    pub(super) fn note(&mut self, mut records: Vec<Record>) -> Result<(), ReplicaError> {
        // Whoever's log it is from now on, it lies here.
        records.extend((self.home() != Home::default()).then(|| Record::Home(self.home())));
        let records: Vec<_> = records.into_iter().map(|record| (self.id, record)).collect();
        self.journal.append(&records)?;
        self.journal.sync()?;
        self.state = self.journal.group(self.id).unwrap_or_default();
        self.is_filesystem_synced = false;
        Ok(())
    }

    fn damaged_dir(&self) -> PathBuf {
        name_aside(&self.files.dir, self.id.topic_id, DAMAGED_SUFFIX)
    }

    fn put_aside(&self, is_left_out: bool) -> io::Result<()> {
        let (disk, dir, damaged) = (&*self.files.disk, &self.files.dir, self.damaged_dir());
        if is_left_out {
            self.dir
                .complete_stray(self.journal, (self.id, dir), self.stop, self.now_ms)?;
        }
        match has_no_records(disk, dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(true) => disk.remove_dir_all(dir)?,
            _ if is_left_out => keep_left_out(disk, dir, dir, self.id.topic_id)?,
            // This one was still being made in the place of that one.
            _ if disk.list(&damaged).is_ok() => disk.remove_dir_all(dir)?,
            _ => {
                log::warn!(dir = %dir.display(), kept = %damaged.display(), "rebuilding this replica from the leader");
                move_dir(disk, dir, &damaged)?;
            }
        }
        disk.sync_dir(dir.parent().unwrap_or(Path::new(".")))
    }
}

/// Removes the directories of damaged replicas whose successors have everything. Whether any is left.
pub(crate) fn remove_damaged(disk: &dyn Disk, data_dir: &Path, image: &Image) -> io::Result<bool> {
    let mut is_any_left = false;
    for entry in disk.list(data_dir)? {
        let Some((topic_id, index)) = damaged_of(&entry.name) else {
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
fn damaged_of(name: &str) -> Option<(Uuid, i32)> {
    let (partition, id) = name.strip_suffix(DAMAGED_SUFFIX)?.rsplit_once('.')?;
    Some((Uuid::try_parse(id).ok()?, partition.rsplit_once('-')?.1.parse().ok()?))
}
