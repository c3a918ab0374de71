//! The list in `weir.meta` of the write-ahead rings that startup must replay.
//!
//! Invariant: a ring is listed, durably, before its first frame, and leaves the list before its file is removed. A file that is not
//! listed holds nothing that is needed; a listed ring without a file is a loss.

use std::io;

use storage::disk::{is_full, remove_if_exists};
use storage::planted::Bug;
use storage::ring::RingName;
use uuid::Uuid;

use super::leftovers::LeftoverRing;
use crate::data_dir::{DataDirError, ListedRing, update_ring_list};
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;

impl NodeContext {
    /// Durably lists a ring in `weir.meta`, before its first use.
    pub(super) fn register_ring(&self, dir: &LogDir, id: Uuid) -> Result<(), DataDirError> {
        let _only_writer = self.meta_lock.lock();
        update_ring_list(&*self.disk, &self.data_dir, |rings| {
            rings.push(ListedRing { dir: dir.id, id })
        })
    }

    /// Unlists and removes a ring that is no longer needed. Housekeeping retries after an I/O error; replaying the ring
    /// meanwhile is harmless.
    pub(super) fn remove_ring(&self, dir: &LogDir, mut name: RingName) {
        if Bug::RingRemovedBeforeUnlisted.is_planted() {
            dir.remove_ring_file(name);
        }
        let mut unlisted = self.unregister_ring(name.id);
        let is_disk_full = matches!(&unlisted, Err(DataDirError::Io { source, .. }) if is_full(source));
        if is_disk_full && dir.truncate_ring_file(&mut name).is_ok() {
            unlisted = self.unregister_ring(name.id);
        }
        let Err(error) = unlisted else {
            return dir.remove_ring_file(name);
        };
        dir.ring.leftovers.lock().push(LeftoverRing::empty(name));
        if let Some(repeated) = self.rate_limit_log("removing a write-ahead ring", &error) {
            tracing::warn!(%error, repeated, "cannot remove a write-ahead ring; will retry");
        }
    }

    fn unregister_ring(&self, id: Uuid) -> Result<(), DataDirError> {
        let _only_writer = self.meta_lock.lock();
        update_ring_list(&*self.disk, &self.data_dir, |rings| rings.retain(|it| it.id != id))
    }
}

impl LogDir {
    pub(super) fn remove_ring_file(&self, name: RingName) {
        let path = name.path(&self.path);
        if let Err(error) = remove_if_exists(&*self.disk, &path) {
            tracing::warn!(file = %path.display(), %error, "cannot remove a write-ahead ring");
        }
    }

    /// Truncates a ring that is still listed, because rewriting `weir.meta` needs a free block. The file is first
    /// durably renamed as salvaged, so that startup does not mistake the empty file for data loss.
    fn truncate_ring_file(&self, name: &mut RingName) -> io::Result<()> {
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
