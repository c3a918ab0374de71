//! The write-ahead rings of a stopped node, for tools.

use std::io;
use std::path::{Path, PathBuf};

use storage::disk::Disk;
use storage::planted::Defect;
use storage::ring::{RingContents, RingName};
use uuid::Uuid;

use super::leftovers::find;
use crate::data_dir::{change_rings, listed_rings};

/// A ring that the next start reads.
#[derive(Debug)]
pub struct StoppedRing {
    /// Its log directory.
    pub dir: PathBuf,
    /// The name of its file.
    pub name: RingName,
    /// What it holds, or why it cannot be read: [`io::ErrorKind::NotFound`] if the file is missing.
    pub contents: io::Result<RingContents>,
}

/// The rings that `weir.meta` lists. `dir_of` gives the path of a directory beyond the first by its id, if that is there. Changes nothing.
pub fn read_rings(
    disk: &dyn Disk,
    data_dir: &Path,
    dir_of: impl Fn(Uuid) -> Option<PathBuf>,
) -> io::Result<Vec<StoppedRing>> {
    let mut rings = Vec::new();
    let listed = listed_rings(disk, data_dir).map_err(io::Error::other)?;
    for listed in listed.iter().filter(|_| !Defect::RingIgnoredByTools.is_planted()) {
        let first = listed.dir.is_nil().then(|| data_dir.to_owned());
        if let Some(dir) = first.or_else(|| dir_of(listed.dir)) {
            let name = find(disk, &dir, listed.id)?;
            let contents = RingContents::read(disk, &dir, name);
            rings.push(StoppedRing { dir, name, contents });
        }
    }
    Ok(rings)
}

impl StoppedRing {
    /// Its file.
    pub fn path(&self) -> PathBuf {
        self.name.path(&self.dir)
    }

    /// Whether its file is missing.
    pub fn is_missing(&self) -> bool {
        self.contents
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Lets the node start with what can be read of this ring, if anything; on return that is durable.
    pub fn salvage(&self, disk: &dyn Disk, data_dir: &Path) -> io::Result<()> {
        if self.is_missing() {
            return change_rings(disk, data_dir, |rings| rings.retain(|it| it.id != self.name.id))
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
