//! The target of a `weir log` command: a stopped broker's data directory, or one partition in it. Reads the journal and
//! cluster metadata without changing them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::{DirLock, Disk, LockError, RealDisk};
use storage::journal::{GroupId, GroupState, Journal, Moving, RecoveredJournal};
use storage::log::verify::{Verified, verify, verify_journaled};
use storage::log::{LogError, LogFiles, StopKind};

use super::{KeyArgs, file_name};
use node::dirs::roster::{Roster, boot_id_of_stopped};
use node::metadata::decide::is_table_config;
use node::metadata::image::ResourceType;
use node::{
    METADATA_TOPIC, METADATA_TOPIC_ID, Meta, future_of, is_partition_name, read_meta, replay_files, stop_kind,
    topic_id_of,
};
use weir_config::encryption;

/// The maximum number of files that a command keeps open.
pub(super) const MAX_DESCRIPTORS: usize = 64;

/// A locked data directory, optionally restricted to one partition.
pub(crate) struct LockedDataDir {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) data_dir: PathBuf,
    pub(crate) meta: Meta,
    /// The node's other log directories, if any.
    roster: Option<Roster>,
    /// The selected partition; `None` selects all.
    only: Option<String>,
    _lock: DirLock,
}

/// A partition that exists on disk, in the metadata, or both.
#[derive(Debug)]
pub(super) struct Partition {
    /// The directory name, `<topic>-<partition>`.
    pub(super) name: String,
    pub(super) files: LogFiles,
    /// The Raft group id according to the directory's `partition.metadata`.
    pub(super) on_disk: Option<GroupId>,
    /// The Raft group id according to the cluster metadata.
    pub(super) expected: Option<GroupId>,
    pub(super) has_directory: bool,
    pub(super) is_table: bool,
    /// The error, if `partition.metadata` cannot be read.
    pub(super) topic_id_error: Option<String>,
    /// The partition is missing from the metadata, which is corrupt and may have lost it.
    pub(super) metadata_lost: bool,
    /// The reason, if the partition's log directory is offline.
    pub(super) offline: Option<String>,
}

impl Partition {
    /// Returns the group id from the directory, or else from the metadata.
    pub(super) fn raft_group_id(&self) -> Option<GroupId> {
        self.on_disk.or(self.expected)
    }

    /// Whether the directory's topic id differs from that in the metadata.
    pub(super) fn has_topic_id_mismatch(&self) -> bool {
        matches!((self.on_disk, self.expected), (Some(found), Some(expected)) if found != expected)
    }
}

/// A stopped broker's journal, and how the broker stopped.
pub(super) struct StoppedJournal {
    pub(super) recovered: RecoveredJournal,
    pub(super) stop: StopKind,
}

impl StoppedJournal {
    pub(super) fn group_state(&self, group: Option<GroupId>) -> GroupState {
        let state = group.and_then(|group| self.recovered.groups.get(&group));
        state.cloned().unwrap_or_default()
    }
}

impl LockedDataDir {
    /// Opens the directory read-only.
    pub(super) fn open(path: &Path, key: &KeyArgs) -> Result<Self, String> {
        Self::open_with(RealDisk::to_read(MAX_DESCRIPTORS), path, key, DirLock::acquire_to_read)
    }

    /// Opens the directory for writing.
    pub(crate) fn open_to_repair(path: &Path, key: &KeyArgs) -> Result<Self, String> {
        Self::open_with(RealDisk::new(MAX_DESCRIPTORS), path, key, DirLock::acquire)
    }

    fn open_with(
        disk: RealDisk,
        path: &Path,
        key: &KeyArgs,
        acquire: fn(&Path) -> Result<DirLock, LockError>,
    ) -> Result<Self, String> {
        let disk: Arc<dyn Disk> = Arc::new(disk);
        // The path may be a partition whose directory is missing.
        let path = match path.canonicalize() {
            Ok(path) => path,
            Err(error) => std::path::absolute(path)
                .ok()
                .filter(|path| path.parent().is_some_and(Path::is_dir))
                .ok_or_else(|| format!("cannot open {}: {error}", path.display()))?,
        };
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let read = |dir: &Path| {
            // Any of a node's log directories selects the whole node.
            let dir = &Roster::primary_dir_of(&*disk, dir).unwrap_or_else(|| dir.to_owned());
            let disk = encryption::for_tool(disk.clone(), dir, key.source().as_ref()).map_err(|error| text(&error))?;
            let meta = read_meta(&*disk, dir).map_err(|error| text(&error))?;
            Ok::<_, String>(meta.map(|meta| (dir.clone(), disk, meta)))
        };
        let ((data_dir, disk, meta), only) = match (read(&path)?, path.parent()) {
            (Some(found), _) => (found, None),
            (None, Some(parent)) => match read(parent)? {
                Some(found) => (found, Some(partition_name(&path)?)),
                None => return Err(not_a_data_dir(&path)),
            },
            (None, None) => return Err(not_a_data_dir(&path)),
        };
        let lock = acquire(&data_dir).map_err(|error| text(&error))?;
        Ok(LockedDataDir {
            roster: Roster::read(&*disk, &data_dir).map_err(|error| text(&error))?,
            disk,
            data_dir,
            meta,
            only,
            _lock: lock,
        })
    }

    /// Reads the journal. Returns `None` if there is none.
    pub(super) fn journal(&self) -> Result<Option<StoppedJournal>, String> {
        let found = Journal::inspect(&*self.disk, &self.data_dir).map_err(|error| error.to_string())?;
        let boot_id = self.disk.boot_id(&self.data_dir).map_err(|error| error.to_string())?;
        let boot_id = boot_id_of_stopped(&*self.disk, &self.data_dir, boot_id).map_err(|error| error.to_string())?;
        Ok(found.map(|recovered| StoppedJournal {
            stop: stop_kind(&recovered, &boot_id),
            recovered,
        }))
    }

    /// Returns the selected partitions sorted by name, and the error if the metadata could not be read.
    pub(super) fn partitions(
        &self,
        journal: Option<&StoppedJournal>,
    ) -> Result<(Vec<Partition>, Option<String>), String> {
        let mut tables = BTreeSet::new();
        let (expected, is_complete, problem) = match self.assigned_partitions(journal, &mut tables) {
            Ok((expected, is_complete)) => (expected, is_complete, None),
            Err(problem) => (BTreeMap::new(), false, Some(problem)),
        };
        let (dirs, mut present) = (self.online_log_dirs(), BTreeSet::new());
        for dir in &dirs {
            let entries = self.disk.list(dir);
            let entries = entries.map_err(|error| format!("cannot list {}: {error}", dir.display()))?;
            present.extend(entries.into_iter().filter(|it| it.is_dir).map(|it| (it.name, *dir)));
        }
        let all = present.iter().map(|(name, _)| name);
        let mut names: Vec<&String> = all.filter(|name| is_partition_name(name)).collect();
        names.extend(expected.keys());
        names.sort_unstable();
        names.dedup();
        names.retain(|name| self.only.as_ref().is_none_or(|only| only == *name));
        if let Some(only) = self.only.as_ref().filter(|_| names.is_empty()) {
            let dir = self.data_dir.display();
            return Err(format!("partition {only} is neither in {dir} nor in its metadata"));
        }
        let mut partitions = Vec::with_capacity(names.len());
        for name in names {
            let (dir, offline) = match expected.get(name).zip(journal) {
                Some((group, journal)) => self.partition_dir(name, *group, journal),
                None => {
                    let found = dirs.iter().find(|dir| present.contains(&(name.clone(), **dir)));
                    (found.map_or(&*self.data_dir, |dir| dir).join(name), None)
                }
            };
            let named = dir.file_name().map(|it| it.to_string_lossy().into_owned());
            let has_directory = named.zip(dir.parent()).is_some_and(|it| present.contains(&it));
            let files = LogFiles::new(self.disk.clone(), dir);
            let (topic_id, topic_id_error) = match topic_id_of(&*files.disk, &files.dir) {
                Ok(topic_id) => (topic_id, None),
                Err(error) => (None, Some(error.to_string())),
            };
            let number = name.rsplit_once('-').and_then(|(_, number)| number.parse().ok());
            partitions.push(Partition {
                on_disk: topic_id
                    .zip(number)
                    .map(|(topic_id, partition)| GroupId { topic_id, partition }),
                expected: expected.get(name).copied(),
                has_directory,
                is_table: expected.get(name).is_some_and(|it| tables.contains(&it.topic_id)),
                offline,
                topic_id_error,
                metadata_lost: !is_complete && !expected.contains_key(name),
                name: name.clone(),
                files,
            });
        }
        Ok((partitions, problem))
    }

    /// Returns the additional log directory with this id, if it is online.
    pub(super) fn dir_by_id(&self, id: uuid::Uuid) -> Option<PathBuf> {
        let listed = self.roster.as_ref()?.listed.iter().find(|it| it.id == id)?;
        self.online_log_dirs()
            .contains(&&*listed.path)
            .then(|| listed.path.clone())
    }

    /// Returns the node's online log directories.
    pub(super) fn online_log_dirs(&self) -> Vec<&Path> {
        let others = self.roster.iter().flat_map(|roster| {
            let listed = roster.listed.iter();
            listed.filter(|it| roster.mismatch_reason(&*self.disk, it, &self.data_dir).is_none())
        });
        std::iter::once(&*self.data_dir)
            .chain(others.map(|it| &*it.path))
            .collect()
    }

    /// Returns a partition's directory according to the journal, and the reason if it is offline.
    fn partition_dir(&self, name: &str, group: GroupId, journal: &StoppedJournal) -> (PathBuf, Option<String>) {
        let state = journal.recovered.groups.get(&group);
        let home = state.map(|it| it.home).unwrap_or_default();
        let listed = self
            .roster
            .as_ref()
            .and_then(|roster| Some((roster, roster.by_id(home.dir)?)));
        let (dir, offline) = match listed {
            Some((roster, listed)) => {
                let offline = |why| format!("the directory {} is offline: {why}", listed.path.display());
                (
                    &listed.path,
                    roster.mismatch_reason(&*self.disk, listed, &self.data_dir).map(offline),
                )
            }
            None if home.dir.is_nil() => (&self.data_dir, None),
            None => (
                &self.data_dir,
                Some("its directory is not listed in weir.dirs".to_owned()),
            ),
        };
        let (dir, copy) = (dir.join(name), future_of(&dir.join(name), group));
        let awaits_rename = home.moving == Moving::Arriving && !dir.exists() && copy.exists();
        (if awaits_rename { copy } else { dir }, offline)
    }

    /// Verifies a partition's whole log, against the journal if there is one.
    pub(super) fn verify(&self, partition: &Partition, journal: Option<&StoppedJournal>) -> Result<Verified, LogError> {
        match journal {
            Some(journal) => verify_journaled(
                &partition.files,
                &journal.group_state(partition.raft_group_id()),
                journal.stop,
            ),
            None if !partition.has_directory => Ok(Verified::default()),
            None => verify(&partition.files),
        }
    }

    /// Returns the partitions that the metadata assigns to this node, and whether the metadata is intact. Adds the
    /// topic ids of tables to `tables`.
    fn assigned_partitions(
        &self,
        journal: Option<&StoppedJournal>,
        tables: &mut BTreeSet<uuid::Uuid>,
    ) -> Result<(BTreeMap<String, GroupId>, bool), String> {
        let name = format!("{METADATA_TOPIC}-0");
        let id = GroupId {
            topic_id: METADATA_TOPIC_ID,
            partition: 0,
        };
        let mut expected = BTreeMap::from([(name.clone(), id)]);
        let files = LogFiles::new(self.disk.clone(), self.data_dir.join(&name));
        if self.disk.list(&files.dir).is_err() {
            // The first startup may have crashed before creating the metadata log. It is lost only if the journal knows
            // it.
            let existed = journal.is_some_and(|journal| journal.recovered.groups.contains_key(&id));
            return Ok((expected, !existed));
        }
        let verified = match journal {
            Some(journal) => verify_journaled(&files, &journal.group_state(Some(id)), journal.stop),
            None => verify(&files),
        };
        let verified = verified.map_err(|error| error.to_string())?;
        let image =
            replay_files(&files, verified.next_offset, &self.meta.cluster_id).map_err(|error| error.to_string())?;
        for topic in image.topics() {
            tables.extend(is_table_config(image.overrides(ResourceType::Topic, &topic.name)).then_some(topic.id));
            for (partition, number) in topic.partitions.iter().zip(0..) {
                if partition.replicas.contains(&self.meta.node_id) {
                    let id = GroupId {
                        topic_id: topic.id,
                        partition: number,
                    };
                    expected.insert(format!("{}-{number}", topic.name), id);
                }
            }
        }
        Ok((expected, verified.damage.is_none()))
    }
}

fn not_a_data_dir(path: &Path) -> String {
    format!(
        "{} is neither a Weir data directory nor a partition in one: pass the directory that contains weir.meta, or a <topic>-<number> in it",
        path.display()
    )
}

fn partition_name(path: &Path) -> Result<String, String> {
    let name = file_name(path);
    match is_partition_name(&name) {
        true => Ok(name),
        false => Err(format!(
            "{} is not a partition: pass a <topic>-<number> directory, or the data directory, which includes the journal",
            path.display()
        )),
    }
}
