//! Makes an existing log directory private to its owner, as new files and directories are.
//!
//! Invariant: only Weir's own entries change, because a log directory may have other content, or be a directory such as `/tmp`.
//! A directory is restricted after its content, so an interrupted pass is repeated.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use storage::disk::LOCK_FILE;
use storage::log::PARTITION_METADATA;
use storage::ring::RingName;

use super::partition_dir::is_partition_name;
use super::roster::ROSTER;
use super::stored_settings::STORED_SETTINGS;
use super::{KAFKA_META, META};

const GROUP_AND_OTHERS: u32 = 0o077;
const STICKY: u32 = 0o1000;
/// The entries of a log directory other than partitions and write-ahead rings.
const OWN_NAMES: [&str; 12] = [
    LOCK_FILE,
    META,
    KAFKA_META,
    ROSTER,
    STORED_SETTINGS,
    "directory.id",
    "journal",
    "journal.end",
    "tables.secret",
    "vendor-settings",
    "weir.keyring",
    "weir.keyring.old",
];

/// Removes all access of the group and others to Weir's files in `dir`, and to `dir` itself if it holds nothing else. Continues
/// after an error, and returns the first.
pub fn restrict_permissions(dir: &Path) -> io::Result<()> {
    let (mut own, mut is_dedicated) = (Vec::new(), true);
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        match is_own(&path) {
            // A partition may be a symbolic link to another disk, which need not be mounted.
            true => own.extend(fs::metadata(&path).ok().map(|metadata| (path, metadata))),
            false => is_dedicated &= path.ends_with("lost+found"),
        }
    }
    let mut result = Ok(());
    if own.iter().any(|(_, metadata)| metadata.mode() & GROUP_AND_OTHERS != 0) {
        for (path, metadata) in &own {
            result = result.and(restrict_tree(path, metadata));
        }
    }
    let metadata = fs::metadata(dir)?;
    if is_dedicated && metadata.mode() & STICKY == 0 {
        // The root of a volume often belongs to another user. Its content is private regardless.
        let _ = restrict(dir, &metadata);
    }
    result
}

fn is_own(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    OWN_NAMES.contains(&name.strip_suffix(".tmp").unwrap_or(name))
        || RingName::parse(name).is_some()
        || (is_partition_name(name) && path.is_dir())
        || path.join(PARTITION_METADATA).exists()
}

fn restrict_tree(path: &Path, metadata: &Metadata) -> io::Result<()> {
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            // `weir adopt` shares segments with Kafka's directory through hard links.
            if metadata.is_file() && metadata.nlink() == 1 {
                restrict(&entry.path(), &metadata)?;
            }
        }
    }
    restrict(path, metadata)
}

fn restrict(path: &Path, metadata: &Metadata) -> io::Result<()> {
    match metadata.mode() & GROUP_AND_OTHERS {
        0 => Ok(()),
        _ => fs::set_permissions(path, Permissions::from_mode(metadata.mode() & !GROUP_AND_OTHERS)),
    }
}
