//! The list in `weir.meta` of the write-ahead rings that a start has to read. Releases that know no rings refuse a directory with one.
//!
//! Invariant: a ring is listed, durably, before its first frame, and leaves the list before its file is removed. A file that is not
//! listed holds nothing that is needed; a listed ring without a file is a loss.

use parking_lot::{Mutex, MutexGuard};
use storage::ring::RingName;
use uuid::Uuid;

use crate::dirs::LogDir;
use crate::ground::Ground;
use crate::say;
use crate::start::data_dir::{DataDirError, ListedRing, change_rings};

/// Lets one thread at a time write `weir.meta`.
#[derive(Debug, Default)]
pub(crate) struct MetaLock(Mutex<()>);

impl MetaLock {
    pub(crate) fn lock(&self) -> MutexGuard<'_, ()> {
        self.0.lock()
    }
}

impl Ground {
    /// A ring is about to be used.
    pub(super) fn list_ring(&self, dir: &LogDir, id: Uuid) -> Result<(), DataDirError> {
        let _only_writer = self.meta_lock.lock();
        change_rings(&*self.disk, &self.data_dir, |rings| {
            rings.push(ListedRing { dir: dir.id, id })
        })
    }

    /// A ring is not needed any more. If the disk refuses, the next start reads it and finds nothing to restore.
    pub(super) fn remove_ring(&self, dir: &LogDir, name: RingName) {
        let only_writer = self.meta_lock.lock();
        let unlisted = change_rings(&*self.disk, &self.data_dir, |rings| rings.retain(|it| it.id != name.id));
        drop(only_writer);
        match unlisted {
            Ok(()) => dir.remove_ring_file(name),
            Err(error) => {
                say::warn!(%error, "cannot note that a write-ahead ring is not needed: older releases will refuse the directory")
            }
        }
    }
}

impl LogDir {
    pub(super) fn remove_ring_file(&self, name: RingName) {
        let path = name.path(&self.path);
        if let Err(error) = self.disk.remove_file(&path) {
            say::warn!(file = %path.display(), %error, "cannot remove a write-ahead ring");
        }
    }
}
