//! `weir log replace-dir --accept-loss`: replaces a log directory whose disk is lost with an empty one.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use node::dirs::roster::{ROSTER, Roster};
use storage::disk::{DirLock, RealDisk};

use super::args::ReplaceDirArgs;
use super::ownership::{fix_ownership, is_root_in_user_dir};
use super::target::MAX_DESCRIPTORS;
use super::verify::print_line;

pub(super) fn run_replace_dir(args: &ReplaceDirArgs) -> Result<(), String> {
    if !args.accept_loss {
        return Err("replace-dir requires --accept-loss".to_string());
    }
    let (first, new) = (&args.first, args.with.as_ref().unwrap_or(&args.lost));
    if !first.join(ROSTER).exists() {
        let first = first.display();
        return Err(format!("{first} has no {ROSTER}: pass the first of several log.dirs"));
    }
    let _lock = DirLock::acquire(first).map_err(|error| error.to_string())?;
    let disk = RealDisk::new(MAX_DESCRIPTORS);
    let roster = Roster::read(&disk, first).map_err(|error| error.to_string())?;
    let mut roster = roster.ok_or_else(|| format!("{ROSTER} is missing"))?;
    let replaced = roster.replace(&disk, first, &args.lost, new);
    let chown_error = |error| {
        format!(
            "cannot transfer the new files to the owner of {}: {error}",
            first.display()
        )
    };
    fix_ownership(first).map_err(chown_error)?;
    replaced.map_err(|error| error.to_string())?;
    copy_ownership(first, new).map_err(chown_error)?;
    print_line(&format!(
        "{} replaces the lost directory: list it in log.dirs and start the broker. Partitions with replicas on other nodes are rebuilt \
         from those",
        new.display()
    ));
    Ok(())
}

/// Gives `new` the same owner as `first`, so that the broker can write to it.
fn copy_ownership(first: &Path, new: &Path) -> std::io::Result<()> {
    if is_root_in_user_dir(first)? {
        let owner = first.metadata()?;
        chown(new, Some(owner.uid()), Some(owner.gid()))?;
    }
    fix_ownership(new)
}
