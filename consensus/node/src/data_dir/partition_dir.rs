//! Partition directories: which topic each belongs to, and how one is moved aside.
//!
//! Invariant: data goes only where the metadata says that its topic was deleted. Anything else is kept, aside: the metadata
//! may have lost what it knew.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use storage::disk::{Disk, move_dir, read_file};
use storage::log::{LOG, PARTITION_METADATA, is_own_name, name_beside, parse_name};
use uuid::Uuid;

use crate::base::{log, topic_id};

const LOG_TARGET: &str = "broker::node::partition::directory";
/// Suffix of the directory of a deleted topic, which waits for its removal.
pub(crate) const DELETE_SUFFIX: &str = "-delete";
/// Suffix of a directory that was found and belongs to no topic, as in Kafka. It is for the operator to remove.
pub(crate) const STRAY_SUFFIX: &str = "-stray";
/// So many directories of one name are kept.
const MAX_OF_A_NAME: u32 = 1_000;
/// What ext4 has in its root.
const LOST_AND_FOUND: &str = "lost+found";
/// The number of the tagged field.
const STRAYS_TAG: i32 = 10_002;

/// Clears a directory out of the way: it is removed if its topic was deleted, else kept under another name.
pub(crate) fn move_aside(disk: &dyn Disk, dir: &Path, id: Option<Uuid>, is_deleted: bool) -> io::Result<()> {
    let id = id.unwrap_or_default();
    if is_deleted {
        // Nobody reads there any more. By that name the next start knows what a removal that is cut short has left.
        let aside = name_aside(dir, id, DELETE_SUFFIX);
        return match disk.rename(dir, &aside) {
            Ok(()) => disk.remove_dir_all(&aside),
            Err(_) => disk.remove_dir_all(dir),
        };
    }
    let aside = stray_name(disk, dir, id);
    log::error!(
        dir = %dir.display(), kept = %aside.display(),
        "the directory belongs to no known or deleted topic; keeping it under a new name"
    );
    move_dir(disk, dir, &aside)
}

/// What a partition's directory is called once it is out of use.
pub(crate) fn name_aside(dir: &Path, topic_id: Uuid, suffix: &str) -> PathBuf {
    name_beside(dir, &format!(".{}{suffix}", topic_id.simple()))
}

/// Keeps a log, if it is there, for the operator: the partition whose directory is `dir` was founded anew without it.
pub(crate) fn keep_left_out(disk: &dyn Disk, log: &Path, dir: &Path, topic_id: Uuid) -> io::Result<()> {
    if disk
        .list(log)
        .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    {
        return Ok(());
    }
    let kept = stray_name(disk, dir, topic_id);
    log::warn!(kept = %kept.display(), "the partition continued without this log; keeping it because it may contain lost records");
    move_dir(disk, log, &kept)?;
    disk.sync_dir(dir.parent().unwrap_or(Path::new(".")))
}

/// A free name under which a directory is kept for the operator.
fn stray_name(disk: &dyn Disk, dir: &Path, topic_id: Uuid) -> PathBuf {
    let name = |suffix: &str| name_aside(dir, topic_id, suffix);
    let is_free = |aside: &PathBuf| {
        disk.list(aside)
            .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    };
    let numbered = (2..MAX_OF_A_NAME).map(|number| name(&format!(".{number}{STRAY_SUFFIX}")));
    let mut names = std::iter::once(name(STRAY_SUFFIX)).chain(numbered);
    names.find(is_free).unwrap_or_else(|| name(STRAY_SUFFIX))
}

/// Whether a directory has only what a log makes before there are records, and a filesystem by itself.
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

/// How many directories are kept that belong to no topic.
pub fn count_strays(disk: &dyn Disk, data_dir: &Path) -> io::Result<u32> {
    let entries = disk.list(data_dir)?;
    let strays = entries
        .iter()
        .filter(|entry| entry.is_dir && entry.name.ends_with(STRAY_SUFFIX));
    Ok(strays.count() as u32)
}

/// The tagged field of a data directory in DescribeLogDirs that says how many; `None` for none.
pub fn tagged_strays(count: u32) -> Option<(i32, Bytes)> {
    (count > 0).then(|| (STRAYS_TAG, Bytes::copy_from_slice(&count.to_be_bytes())))
}

/// What such a field says.
pub fn strays_of(fields: &BTreeMap<i32, Bytes>) -> u32 {
    let field = fields.get(&STRAYS_TAG).and_then(|field| field.as_ref().try_into().ok());
    field.map_or(0, u32::from_be_bytes)
}

/// The topic that a partition's directory says it belongs to; `None` where it says nothing that makes sense. A disk that
/// refuses the read is an error: a directory in doubt is not for removal.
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

/// `<topic>-<number>`: what a partition's directory is called.
pub fn is_partition_name(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(topic, index)| {
        !topic.is_empty() && !index.is_empty() && index.bytes().all(|byte| byte.is_ascii_digit())
    })
}

/// `<topic>-<number>.<topic id>-delete`: what we call the directory of a deleted topic.
pub(crate) fn is_deleted_name(name: &str) -> bool {
    let parts = name.strip_suffix(DELETE_SUFFIX).and_then(|name| name.rsplit_once('.'));
    parts.is_some_and(|(partition, id)| is_partition_name(partition) && id.len() == 32 && Uuid::try_parse(id).is_ok())
}
