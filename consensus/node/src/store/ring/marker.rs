//! The list in `weir.meta` of the write-ahead rings that a start has to read. Releases that know no rings refuse a directory with one.
//!
//! Invariant: a ring is listed, durably, before its first frame, and leaves the list before its file is removed. A file that is not
//! listed holds nothing that is needed; a listed ring without a file is a loss.

use std::io;

use parking_lot::{Mutex, MutexGuard};
use storage::disk::is_full;
use storage::planted::Defect;
use storage::ring::RingName;
use uuid::Uuid;

use super::leftovers::Leftover;
use crate::base::log;
use crate::data_dir::{DataDirError, ListedRing, change_rings};
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;

const LOG_TARGET: &str = "broker::node::ring::marker";

/// Lets one thread at a time write `weir.meta`.
#[derive(Debug, Default)]
pub(crate) struct MetaLock(Mutex<()>);

impl MetaLock {
    pub(crate) fn lock(&self) -> MutexGuard<'_, ()> {
        self.0.lock()
    }
}

impl NodeContext {
    /// A ring is about to be used.
    pub(super) fn list_ring(&self, dir: &LogDir, id: Uuid) -> Result<(), DataDirError> {
        let _only_writer = self.meta_lock.lock();
        change_rings(&*self.disk, &self.data_dir, |rings| {
            rings.push(ListedRing { dir: dir.id, id })
        })
    }

    /// A ring is not needed any more. If the disk refuses, housekeeping tries again; a start finds nothing to restore in it.
    pub(super) fn remove_ring(&self, dir: &LogDir, mut name: RingName) {
        if Defect::RingNeverRemoved.is_planted() {
            return;
        }
        if Defect::RingRemovedBeforeUnlisted.is_planted() {
            dir.remove_ring_file(name);
        }
        let mut unlisted = self.unlist_ring(name.id);
        let lacks_room = matches!(&unlisted, Err(DataDirError::Io { source, .. }) if is_full(source));
        if lacks_room && dir.empty_ring_file(&mut name).is_ok() {
            unlisted = self.unlist_ring(name.id);
        }
        let Err(error) = unlisted else {
            return dir.remove_ring_file(name);
        };
        dir.ring.leftovers.lock().push(Leftover::empty(name));
        if let Some(repeated) = self.may_say("removing a write-ahead ring", &error) {
            log::warn!(%error, repeated, "cannot remove a write-ahead ring; will retry. Until then, older releases cannot open the directory");
        }
    }

    fn unlist_ring(&self, id: Uuid) -> Result<(), DataDirError> {
        let _only_writer = self.meta_lock.lock();
        change_rings(&*self.disk, &self.data_dir, |rings| rings.retain(|it| it.id != id))
    }
}

impl LogDir {
    pub(super) fn remove_ring_file(&self, name: RingName) {
        let path = name.path(&self.path);
        if let Err(error) = self.disk.remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            log::warn!(file = %path.display(), %error, "cannot remove a write-ahead ring");
        }
    }

    /// Frees the blocks of a ring that is still listed, because rewriting `weir.meta` needs one. The name of a salvaged ring is
    /// synced before the truncation, so that no start takes the empty file for a loss.
    fn empty_ring_file(&self, name: &mut RingName) -> io::Result<()> {
        let salvaged = RingName {
            is_salvaged: true,
            ..*name
        };
        let path = salvaged.path(&self.path);
        if *name != salvaged {
            self.disk.rename(&name.path(&self.path), &path)?;
            *name = salvaged;
        }
        self.disk.sync_dir(&self.path)?;
        let file = self.disk.open(&path)?;
        file.set_len(0)?;
        file.sync_data()
    }
}
