//! File ownership after a command has run as root in a data directory.

use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

/// Of a filesystem, at the top of what is mounted.
const NOT_OURS: &str = "lost+found";

/// Gives what root has made in a directory, and below, to the directory's owner: the broker could not open it.
pub(crate) fn give_to_owner(dir: &Path) -> io::Result<()> {
    let owner = std::fs::metadata(dir)?;
    match is_root_among_anothers(dir)? {
        true => give(dir, owner.uid(), owner.gid()),
        false => Ok(()),
    }
}

/// Whether this is root, and the directory another user's.
pub(super) fn is_root_among_anothers(dir: &Path) -> io::Result<bool> {
    Ok(rustix::process::geteuid().is_root() && std::fs::metadata(dir)?.uid() != 0)
}

fn give(dir: &Path, user: u32, group: u32) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() == NOT_OURS {
            continue;
        }
        let (path, about) = (entry.path(), entry.metadata()?);
        if about.uid() == 0 {
            lchown(&path, Some(user), Some(group))?;
        }
        if about.is_dir() {
            give(&path, user, group)?;
        }
    }
    Ok(())
}
