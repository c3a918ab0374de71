//! What a start does with directories that the metadata does not name.

use std::collections::BTreeSet;
use std::path::Path;

use storage::journal::{GroupId, Record, RecoveredJournal};
use storage::log::{INSTALL, install_dir};
use uuid::Uuid;

use super::StartError;
use crate::ground::Ground;
use crate::metadata::image::{Image, Topic};
use crate::metadata::log::{TOPIC, TOPIC_ID};
use crate::partition::directory::{has_no_records, is_deleted_name, is_partition_name, move_aside, topic_id_of};
use crate::say;

/// Removes what deleted topics have left, directories and the journal's groups, and moves aside what is of no topic.
pub(super) fn remove(
    ground: &Ground,
    deleted: &BTreeSet<Uuid>,
    (image, node_id): (&Image, i32),
    recovered: &RecoveredJournal,
) -> Result<(), StartError> {
    let partitions = || {
        let of_topic = |topic: &'_ std::sync::Arc<Topic>| {
            let topic = topic.clone();
            (0..topic.partitions.len()).map(move |index| (topic.clone(), index))
        };
        image.topics().flat_map(of_topic)
    };
    let is_here = |topic: &Topic, index: usize| topic.partitions[index].replicas.contains(&node_id);
    let expected: BTreeSet<String> = partitions()
        .filter(|(topic, index)| is_here(topic, *index))
        .map(|(topic, index)| format!("{}-{index}", topic.name))
        .chain([format!("{TOPIC}-0")])
        .collect();
    let entries = ground.disk.list(&ground.data_dir).map_err(|source| StartError::Io {
        path: ground.data_dir.clone(),
        source,
    })?;
    for entry in entries
        .iter()
        .filter(|entry| entry.is_dir && !expected.contains(&entry.name))
    {
        if entry.name.strip_suffix(INSTALL).is_some_and(|name| name.ends_with('.')) {
            // One that has decided is put in its place when its partition is opened.
            let is_wanted = recovered.groups.iter().any(|(group, state)| {
                let topic = image.topic_by_id(group.topic_id);
                let dir = topic.map(|topic| format!("{}-{}", topic.name, group.partition));
                state.is_installing && dir.is_some_and(|dir| install_dir(Path::new(&dir)) == Path::new(&entry.name))
            });
            if !is_wanted && let Err(error) = ground.disk.remove_dir_all(&ground.data_dir.join(&entry.name)) {
                say::warn!(dir = entry.name, %error, "cannot remove what was sent for a replica");
            }
            continue;
        }
        let left = partitions().find(|(topic, index)| format!("{}-{index}", topic.name) == entry.name);
        let is_left_out = |topic: &Topic, index: usize| {
            let group = GroupId {
                topic_id: topic.id,
                partition: index as i32,
            };
            let member = recovered.groups.get(&group).and_then(|state| state.member);
            topic.partitions[index]
                .refounded()
                .zip(member)
                .is_some_and(|(it, member)| it.leaves_out(member))
        };
        let left = left
            .filter(|(topic, index)| !is_left_out(topic, *index))
            .map(|(topic, _)| topic.id);
        clear_up(ground, &entry.name, &|id| deleted.contains(&id) || left == Some(id));
    }
    let gone: Vec<_> = recovered
        .groups
        .keys()
        .filter(|group| group.topic_id != TOPIC_ID)
        .filter(|group| {
            let topic = image.topic_by_id(group.topic_id);
            let known = topic.and_then(|topic| topic.partition(group.partition));
            deleted.contains(&group.topic_id) || known.is_some_and(|known| !known.replicas.contains(&node_id))
        })
        .map(|&group: &GroupId| (group, Record::GroupRemoved))
        .collect();
    if !gone.is_empty() {
        ground.journal.append_lazily(&gone, ground.clock.monotonic_ms())?;
    }
    Ok(())
}

/// A directory that no topic has. A failure leaves it to the next start.
fn clear_up(ground: &Ground, name: &str, is_gone: &dyn Fn(Uuid) -> bool) {
    let dir = ground.data_dir.join(name);
    let done = if is_deleted_name(name) {
        ground.disk.remove_dir_all(&dir)
    } else if !is_partition_name(name) {
        return;
    } else {
        match topic_id_of(&*ground.disk, &dir) {
            Ok(Some(id)) if is_gone(id) => {
                say::info!(dir = %dir.display(), "removing what a deleted topic, or a replica that others hold now, has left");
                move_aside(&*ground.disk, &dir, Some(id), true)
            }
            Ok(Some(id)) => move_aside(&*ground.disk, &dir, Some(id), false),
            // It may be where a disk is to be mounted.
            Ok(None) if ground.disk.list(&dir).is_ok_and(|entries| entries.is_empty()) => Ok(()),
            // A partition that could not be made.
            Ok(None) if has_no_records(&*ground.disk, &dir).is_ok_and(|is_so| is_so) => {
                ground.disk.remove_dir_all(&dir)
            }
            Ok(None) => {
                say::warn!(dir = %dir.display(), "this directory is of no topic: it is left alone");
                Ok(())
            }
            Err(error) => Err(error),
        }
    };
    if let Err(error) = done {
        say::warn!(dir = %dir.display(), %error, "cannot clear up a directory that is of no topic");
    }
}
