//! File ownership after a command has run as root in a data directory.

use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

/// Belongs to the filesystem, so its owner is never changed.
const LOST_AND_FOUND: &str = "lost+found";

/// Recursively changes root-owned files to the directory's owner, so that the broker can open them.
pub(crate) fn fix_ownership(dir: &Path) -> io::Result<()> {
    let owner = std::fs::metadata(dir)?;
    match is_root_in_user_dir(dir)? {
        true => chown_recursive(dir, owner.uid(), owner.gid()),
        false => Ok(()),
    }
}

/// Whether this process runs as root and `dir` belongs to another user.
pub(super) fn is_root_in_user_dir(dir: &Path) -> io::Result<bool> {
    Ok(rustix::process::geteuid().is_root() && std::fs::metadata(dir)?.uid() != 0)
}

fn chown_recursive(dir: &Path, user: u32, group: u32) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() == LOST_AND_FOUND {
            continue;
        }
        let (path, metadata) = (entry.path(), entry.metadata()?);
        if metadata.uid() == 0 {
            lchown(&path, Some(user), Some(group))?;
        }
        if metadata.is_dir() {
            chown_recursive(&path, user, group)?;
        }
    }
    Ok(())
}
