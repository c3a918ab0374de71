//! Partition directories: which topic each belongs to, and how one is moved aside.
//!
//! Invariant: data is removed only if the metadata records that its topic was deleted. Any other unknown directory is
//! renamed and kept, because the metadata may have lost records.

use std::io;
use std::path::{Path, PathBuf};

use storage::disk::{Disk, move_dir, read_file};
use storage::log::{LOG, PARTITION_METADATA, is_own_name, parse_name, sibling_path};
use uuid::Uuid;

use crate::base::topic_id;

/// Suffix of the directory of a deleted topic, which waits for its removal.
pub(crate) const DELETE_SUFFIX: &str = "-delete";
/// Suffix of a directory that belongs to no known topic, as in Kafka. Only the operator removes it.
pub(crate) const STRAY_SUFFIX: &str = "-stray";
const MAX_STRAYS_PER_NAME: u32 = 1_000;
/// Created by ext4 in the root of a filesystem.
const LOST_AND_FOUND: &str = "lost+found";

/// Removes the directory if its topic was deleted, otherwise renames it to a stray name.
pub(crate) fn remove_or_mark_stray(disk: &dyn Disk, dir: &Path, id: Option<Uuid>, is_deleted: bool) -> io::Result<()> {
    let id = id.unwrap_or_default();
    if is_deleted {
        // No readers are left. Rename first, so that the next startup recognizes the remains of an interrupted removal.
        let aside = retired_path(dir, id, DELETE_SUFFIX);
        return match disk.rename(dir, &aside) {
            Ok(()) => disk.remove_dir_all(&aside),
            Err(_) => disk.remove_dir_all(dir),
        };
    }
    let aside = stray_name(disk, dir, id);
    tracing::error!(
        dir = %dir.display(), kept = %aside.display(),
        "the directory belongs to no known or deleted topic; keeping it under a new name"
    );
    move_dir(disk, dir, &aside)
}

/// The path to which a partition directory is renamed when it is no longer in use.
pub(crate) fn retired_path(dir: &Path, topic_id: Uuid, suffix: &str) -> PathBuf {
    sibling_path(dir, &format!(".{}{suffix}", topic_id.simple()))
}

/// Keeps `log`, if it exists, as a stray directory, after unclean recovery restarted the partition in `dir` without it.
pub(crate) fn keep_as_stray(disk: &dyn Disk, log: &Path, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    if matches!(dir_exists(disk, log), Ok(false)) {
        return Ok(());
    }
    let kept = stray_name(disk, dir, topic_id);
    tracing::warn!(kept = %kept.display(), "the partition continued without this log; keeping it because it may contain lost records");
    move_dir(disk, log, &kept)?;
    disk.sync_dir(dir.parent().unwrap_or(Path::new(".")))
}

/// Returns an unused name for a stray directory.
fn stray_name(disk: &dyn Disk, dir: &Path, topic_id: Uuid) -> PathBuf {
    let name = |suffix: &str| retired_path(dir, topic_id, suffix);
    let is_free = |aside: &PathBuf| matches!(dir_exists(disk, aside), Ok(false));
    let numbered = (2..MAX_STRAYS_PER_NAME).map(|number| name(&format!(".{number}{STRAY_SUFFIX}")));
    let mut names = std::iter::once(name(STRAY_SUFFIX)).chain(numbered);
    names.find(is_free).unwrap_or_else(|| name(STRAY_SUFFIX))
}

/// Whether the directory contains only the files of an empty log and `lost+found`.
pub(crate) fn has_no_records(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    for entry in disk.list(dir)? {
        if entry.name == LOST_AND_FOUND {
            continue;
        }
        let may_have_records = parse_name(&entry.name).is_some_and(|(_, suffix)| suffix.starts_with(LOG));
        if entry.is_dir
            || !is_own_name(&entry.name)
            || (may_have_records && disk.open(&dir.join(&entry.name))?.len()? > 0)
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Counts the stray directories, which belong to no known topic.
pub fn count_strays(disk: &dyn Disk, data_dir: &Path) -> io::Result<u32> {
    let entries = disk.list(data_dir)?;
    let strays = entries
        .iter()
        .filter(|entry| entry.is_dir && entry.name.ends_with(STRAY_SUFFIX));
    Ok(strays.count() as u32)
}

/// Reads the topic id from `partition.metadata`; `None` if the file is missing or invalid. A failed read is an error,
/// so that an unidentified directory is never removed.
pub fn topic_id_of(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Uuid>> {
    let content = match read_file(disk, &dir.join(PARTITION_METADATA)) {
        Ok(content) => content,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let text = String::from_utf8(content).unwrap_or_default();
    Ok(text
        .lines()
        .find_map(|line| line.strip_prefix("topic_id: "))
        .and_then(topic_id::decode))
}

/// Whether the name has the form of a partition directory, `<topic>-<number>`.
pub fn is_partition_name(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(topic, index)| {
        !topic.is_empty() && !index.is_empty() && index.bytes().all(|byte| byte.is_ascii_digit())
    })
}

/// Whether the name has the form of a deleted partition's directory, `<topic>-<number>.<topic id>-delete`.
pub(crate) fn is_deleted_name(name: &str) -> bool {
    let parts = name.strip_suffix(DELETE_SUFFIX).and_then(|name| name.rsplit_once('.'));
    parts.is_some_and(|(partition, id)| is_partition_name(partition) && id.len() == 32 && Uuid::try_parse(id).is_ok())
}

pub(crate) fn dir_exists(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    match disk.list(dir) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}
