//! `weir log replace-dir --accept-loss`: an empty directory takes the place of one of `log.dirs` whose disk is lost.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use node::dirs::roster::{ROSTER, Roster};
use storage::disk::{DirLock, RealDisk};

use super::args::ReplaceDirArgs;
use super::ownership::{give_to_owner, is_root_among_anothers};
use super::target::MAX_DESCRIPTORS;
use super::verify::say;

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
    let unowned = |error| {
        format!(
            "cannot transfer the new files to the owner of {}: {error}",
            first.display()
        )
    };
    give_to_owner(first).map_err(unowned)?;
    replaced.map_err(|error| error.to_string())?;
    give_like(first, new).map_err(unowned)?;
    say(&format!(
        "{} replaces the lost directory: list it in log.dirs and start the broker. Partitions with replicas on other nodes are rebuilt \
         from those",
        new.display()
    ));
    Ok(())
}

/// The broker has to be able to write there.
fn give_like(first: &Path, new: &Path) -> std::io::Result<()> {
    if is_root_among_anothers(first)? {
        let owner = first.metadata()?;
        chown(new, Some(owner.uid()), Some(owner.gid()))?;
    }
    give_to_owner(new)
}
