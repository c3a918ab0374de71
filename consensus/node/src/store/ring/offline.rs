//! The write-ahead rings of a stopped node, for tools.

use std::io;
use std::path::{Path, PathBuf};

use storage::disk::Disk;
use storage::planted::Bug;
use storage::ring::{RingContents, RingName};
use uuid::Uuid;

use super::leftovers::find_ring_file;
use crate::data_dir::{listed_rings, update_ring_list};

/// A ring that the next startup will replay.
#[derive(Debug)]
pub struct StoppedRing {
    pub dir: PathBuf,
    pub name: RingName,
    /// Fails with [`io::ErrorKind::NotFound`] if the file is missing.
    pub contents: io::Result<RingContents>,
}

/// Reads the rings that `weir.meta` lists, without changing anything. `dir_of` resolves a secondary directory's id to
/// its path, if present.
pub fn read_rings(
    disk: &dyn Disk,
    data_dir: &Path,
    dir_of: impl Fn(Uuid) -> Option<PathBuf>,
) -> io::Result<Vec<StoppedRing>> {
    let mut rings = Vec::new();
    for listed in listed_rings(disk, data_dir).map_err(io::Error::other)? {
        let first = listed.dir.is_nil().then(|| data_dir.to_owned());
        if let Some(dir) = first.or_else(|| dir_of(listed.dir))
            && !Bug::RingIgnoredByTools.is_planted()
        {
            let name = find_ring_file(disk, &dir, listed.id)?;
            let contents = RingContents::read(disk, &dir, name);
            rings.push(StoppedRing { dir, name, contents });
        }
    }
    Ok(rings)
}

impl StoppedRing {
    pub fn path(&self) -> PathBuf {
        self.name.path(&self.dir)
    }

    pub fn is_missing(&self) -> bool {
        self.contents
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Durably accepts the loss, so that the node starts with whatever is readable in this ring.
    pub fn salvage(&self, disk: &dyn Disk, data_dir: &Path) -> io::Result<()> {
        if self.is_missing() {
            return update_ring_list(disk, data_dir, |rings| rings.retain(|it| it.id != self.name.id))
                .map_err(io::Error::other);
        }
        let salvaged = RingName {
            is_salvaged: true,
            ..self.name
        };
        disk.rename(&self.path(), &salvaged.path(&self.dir))?;
        disk.sync_dir(&self.dir)
    }
}
