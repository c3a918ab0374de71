//! Handles, at startup, partition directories that are not in the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use storage::disk::Entry;
use storage::journal::{GroupId, Moving, Record, RecoveredJournal};
use storage::log::{INSTALL, StopKind, install_dir};
use uuid::Uuid;

use super::StartError;
use crate::base::{METADATA_TOPIC, METADATA_TOPIC_ID};
use crate::data_dir::partition_dir::{
    has_no_records, is_deleted_name, is_partition_name, remove_or_mark_stray, topic_id_of,
};
use crate::metadata::image::Image;
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;
use crate::store::partition::finish_move::parse_future_name;

/// Removes the directories and journal state of deleted topics, and renames directories that belong to no known topic.
pub(super) fn clean_up_unhosted_dirs(
    context: &NodeContext,
    deleted: &BTreeSet<Uuid>,
    (image, node_id): (&Image, i32),
    recovered: &RecoveredJournal,
    stop: StopKind,
) -> Result<(), StartError> {
    let mut expected = BTreeMap::new();
    let mut elsewhere = BTreeMap::new();
    for topic in image.topics() {
        for (assignment, index) in topic.partitions.iter().zip(0..) {
            let (name, group) = (format!("{}-{index}", topic.name), GroupId::new(topic.id, index));
            match assignment.replicas.contains(&node_id) {
                true => expected.insert(name, group),
                false => elsewhere.insert(name, group),
            };
        }
    }
    expected.insert(format!("{METADATA_TOPIC}-0"), GroupId::new(METADATA_TOPIC_ID, 0));
    let mut entries = Vec::new();
    for dir in context.dirs.online() {
        match dir.disk.list(&dir.path) {
            Ok(found) => {
                dir.remove_unused_rings(&found);
                entries.extend(found.into_iter().filter(|it| it.is_dir).map(|it| (dir, it)));
            }
            Err(error) if !dir.is_first() => dir.mark_offline(&error),
            Err(source) => {
                let path = dir.path.clone();
                return Err(StartError::Io { path, source });
            }
        }
    }
    let is_excluded = |group: GroupId| {
        let member = recovered.groups.get(&group).and_then(|state| state.member);
        let last_recovery = image.partition(group).and_then(|assignment| assignment.last_recovery());
        last_recovery
            .zip(member)
            .is_some_and(|(it, member)| it.leaves_out(member))
    };
    let is_stray = |group: GroupId| match image.partition(group) {
        Some(assignment) => !assignment.replicas.contains(&node_id) && is_excluded(group),
        None => !deleted.contains(&group.topic_id),
    };
    let incomplete = replay_into_strays(context, &mut entries, is_stray, stop);
    for (log_dir, entry) in entries {
        if let Some(group) = expected.get(&entry.name) {
            clean_up_misplaced_dir(context, (log_dir, &entry.name), *group, deleted);
            continue;
        }
        if let Some(group) = parse_future_name(&entry.name) {
            let home = context.journal.home(group);
            let is_active_log = home.moving == Moving::Arriving && home.dir == log_dir.id;
            if !is_active_log && let Err(error) = log_dir.disk.remove_dir_all(&log_dir.path.join(&entry.name)) {
                tracing::warn!(dir = entry.name, %error, "cannot remove the partition copy left by an unfinished move");
            }
            continue;
        }
        if entry.name.strip_suffix(INSTALL).is_some_and(|name| name.ends_with('.')) {
            // An install that the journal has committed is completed when its partition is opened.
            let is_wanted = recovered.groups.iter().any(|(group, state)| {
                let topic = image.topic_by_id(group.topic_id);
                let dir = topic.map(|topic| format!("{}-{}", topic.name, group.partition));
                state.is_installing && dir.is_some_and(|dir| install_dir(Path::new(&dir)) == Path::new(&entry.name))
            });
            if !is_wanted && let Err(error) = log_dir.disk.remove_dir_all(&log_dir.path.join(&entry.name)) {
                tracing::warn!(dir = entry.name, %error, "cannot remove the files received for a replica");
            }
            continue;
        }
        let reassigned = elsewhere.get(&entry.name).filter(|group| !is_excluded(**group));
        clean_up_unhosted_dir(log_dir, &entry.name, &|id| {
            deleted.contains(&id) || reassigned.is_some_and(|group| group.topic_id == id)
        });
    }
    let gone: Vec<_> = recovered
        .groups
        .keys()
        .filter(|group| group.topic_id != METADATA_TOPIC_ID && !incomplete.contains(*group))
        .filter(|group| {
            let assignment = image.partition(**group);
            deleted.contains(&group.topic_id)
                || assignment.is_some_and(|assignment| !assignment.replicas.contains(&node_id))
        })
        .map(|&group: &GroupId| (group, Record::GroupRemoved))
        .collect();
    if !gone.is_empty() {
        context.journal.append_lazily(&gone, context.clock.monotonic_ms())?;
    }
    Ok(())
}

/// Replays the write-ahead rings into the logs that are about to become strays. After an I/O error, the log is removed
/// from `entries` and its group is returned, so that both are kept, with the ring, until the next startup.
fn replay_into_strays(
    context: &NodeContext,
    entries: &mut Vec<(&Arc<LogDir>, Entry)>,
    is_stray: impl Fn(GroupId) -> bool,
    stop: StopKind,
) -> BTreeSet<GroupId> {
    let mut incomplete = BTreeSet::new();
    for dir in context.dirs.online() {
        for group in dir.leftover_groups().into_iter().filter(|group| is_stray(*group)) {
            // The metadata may have lost the topic's name.
            let suffix = format!("-{}", group.partition);
            entries.retain(|(log_dir, entry)| {
                if log_dir.id != dir.id || !entry.name.ends_with(&suffix) {
                    return true;
                }
                let path = dir.path.join(&entry.name);
                let Err(error) = dir.replay_into_stray(&context.journal, (group, &path), stop, context.clock.wall_ms()) else {
                    return true;
                };
                tracing::warn!(dir = %path.display(), %error, "cannot replay the write-ahead ring into this log; the next start will move the log aside");
                incomplete.insert(group);
                false
            });
            if !incomplete.contains(&group) {
                dir.ring.release_partition(group);
            }
        }
    }
    incomplete
}

/// Cleans up a hosted partition's directory if the journal assigns the partition to a different log directory.
fn clean_up_misplaced_dir(
    context: &NodeContext,
    (log_dir, name): (&LogDir, &str),
    group: GroupId,
    deleted: &BTreeSet<Uuid>,
) {
    let home = context.journal.home(group);
    let expected = context.dirs.by_id(home.dir);
    // The source of a move is removed when the partition is opened.
    if expected.id == log_dir.id || home.moving == Moving::Arriving {
        return;
    }
    let dir = log_dir.path.join(name);
    if has_no_records(&*log_dir.disk, &dir).is_ok_and(|is_empty| is_empty) {
        // The partition was being created here, but the journal lost that assignment.
        let _ = log_dir.disk.remove_dir_all(&dir);
    } else if is_missing_from(expected, name)
        && topic_id_of(&*log_dir.disk, &dir).is_ok_and(|id| id == Some(group.topic_id))
    {
        tracing::warn!(
            dir = %dir.display(), expected_in = %expected.path.display(),
            "ignoring a partition directory that is not in the log directory recorded in the journal; if it was moved manually, \
             move it back"
        );
    } else {
        clean_up_unhosted_dir(log_dir, name, &|id| deleted.contains(&id));
    }
}

fn is_missing_from(expected: &LogDir, name: &str) -> bool {
    expected.is_offline() || expected.disk.list(&expected.path.join(name)).is_err()
}

/// Cleans up a directory that belongs to no hosted partition. A failure is retried at the next startup.
fn clean_up_unhosted_dir(log_dir: &LogDir, name: &str, is_gone: &dyn Fn(Uuid) -> bool) {
    let dir = log_dir.path.join(name);
    let done = if is_deleted_name(name) {
        log_dir.disk.remove_dir_all(&dir)
    } else if !is_partition_name(name) {
        return;
    } else {
        match topic_id_of(&*log_dir.disk, &dir) {
            Ok(Some(id)) if is_gone(id) => {
                tracing::info!(dir = %dir.display(), "removing the directory of a deleted topic or reassigned replica");
                remove_or_mark_stray(&*log_dir.disk, &dir, Some(id), true)
            }
            Ok(Some(id)) => remove_or_mark_stray(&*log_dir.disk, &dir, Some(id), false),
            // An empty directory may be a mount point.
            Ok(None) if log_dir.disk.list(&dir).is_ok_and(|entries| entries.is_empty()) => Ok(()),
            // Left by a failed partition creation.
            Ok(None) if has_no_records(&*log_dir.disk, &dir).is_ok_and(|is_empty| is_empty) => {
                log_dir.disk.remove_dir_all(&dir)
            }
            Ok(None) => {
                tracing::warn!(dir = %dir.display(), "ignoring a directory that belongs to no topic");
                Ok(())
            }
            Err(error) => Err(error),
        }
    };
    if let Err(error) = done {
        tracing::warn!(dir = %dir.display(), %error, "cannot clean up a directory that belongs to no topic");
    }
}
