//! What a command that looks after logs was pointed at: a data directory of a broker that is not running, or a partition
//! in it; what its journal and the cluster's metadata say of it, read without a change to anything.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::{DirLock, Disk, LockError, RealDisk};
use storage::journal::{GroupId, GroupState, Journal, Moving, RecoveredJournal};
use storage::log::verify::{Verified, verify, verify_journaled};
use storage::log::{LogError, LogFiles, StopKind};

use super::{KeyArgs, file_name};
use node::dirs::roster::{Roster, boot_id_of_stopped};
use node::metadata::decide::says_table;
use node::metadata::image::ResourceType;
use node::{
    METADATA_TOPIC, METADATA_TOPIC_ID, Meta, future_of, is_partition_name, read_meta, replay_files, stop_kind,
    topic_id_of,
};
use weir_config::encryption;

/// Descriptors that a command keeps open at most.
pub(super) const MAX_DESCRIPTORS: usize = 64;

/// A data directory, locked, and what is meant of it.
pub(crate) struct Target {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) data_dir: PathBuf,
    pub(crate) meta: Meta,
    /// The node's other directories, if it has any.
    roster: Option<Roster>,
    /// The partition that was named; all of them, where none was.
    only: Option<String>,
    _lock: DirLock,
}

/// A partition that has a directory, or by the metadata should have one.
#[derive(Debug)]
pub(super) struct Partition {
    /// Its directory's name.
    pub(super) name: String,
    pub(super) files: LogFiles,
    /// The group by the directory.
    pub(super) on_disk: Option<GroupId>,
    /// The group by the metadata.
    pub(super) expected: Option<GroupId>,
    pub(super) has_directory: bool,
    pub(super) is_table: bool,
    /// Why the directory does not tell its topic, if the disk refuses to say.
    pub(super) nameless: Option<String>,
    /// The metadata does not have it, and is damaged.
    pub(super) may_be_forgotten: bool,
    /// Why nothing can be said of it: the one of `log.dirs` in which it lies is not there.
    pub(super) offline: Option<String>,
}

impl Partition {
    /// Whose log it is: as the directory has it, which the metadata knows as well where that has lost it.
    pub(super) fn group(&self) -> Option<GroupId> {
        self.on_disk.or(self.expected)
    }

    /// The directory is of another topic than the metadata has under that name.
    pub(super) fn is_of_another_topic(&self) -> bool {
        matches!((self.on_disk, self.expected), (Some(found), Some(expected)) if found != expected)
    }
}

/// The journal as it was left.
pub(super) struct StoppedJournal {
    pub(super) recovered: RecoveredJournal,
    pub(super) stop: StopKind,
}

impl StoppedJournal {
    pub(super) fn group(&self, group: Option<GroupId>) -> GroupState {
        let state = group.and_then(|group| self.recovered.groups.get(&group));
        state.cloned().unwrap_or_default()
    }
}

impl Target {
    /// To be read.
    pub(super) fn open(path: &Path, key: &KeyArgs) -> Result<Self, String> {
        Self::with(RealDisk::to_read(MAX_DESCRIPTORS), path, key, DirLock::acquire_to_read)
    }

    /// To be changed.
    pub(crate) fn open_to_repair(path: &Path, key: &KeyArgs) -> Result<Self, String> {
        Self::with(RealDisk::new(MAX_DESCRIPTORS), path, key, DirLock::acquire)
    }

    fn with(
        disk: RealDisk,
        path: &Path,
        key: &KeyArgs,
        acquire: fn(&Path) -> Result<DirLock, LockError>,
    ) -> Result<Self, String> {
        let disk: Arc<dyn Disk> = Arc::new(disk);
        // A partition's directory may be what is missing.
        let path = match path.canonicalize() {
            Ok(path) => path,
            Err(error) => std::path::absolute(path)
                .ok()
                .filter(|path| path.parent().is_some_and(Path::is_dir))
                .ok_or_else(|| format!("cannot open {}: {error}", path.display()))?,
        };
        let said = |error: &dyn std::fmt::Display| error.to_string();
        let read = |dir: &Path| {
            // Any of a node's directories stands for all.
            let dir = &Roster::first_beside(&*disk, dir).unwrap_or_else(|| dir.to_owned());
            let disk = encryption::for_tool(disk.clone(), dir, key.source().as_ref()).map_err(|error| said(&error))?;
            let meta = read_meta(&*disk, dir).map_err(|error| said(&error))?;
            Ok::<_, String>(meta.map(|meta| (dir.clone(), disk, meta)))
        };
        let ((data_dir, disk, meta), only) = match (read(&path)?, path.parent()) {
            (Some(found), _) => (found, None),
            (None, Some(parent)) => match read(parent)? {
                Some(found) => (found, Some(partition_name(&path)?)),
                None => return Err(no_data(&path)),
            },
            (None, None) => return Err(no_data(&path)),
        };
        let lock = acquire(&data_dir).map_err(|error| said(&error))?;
        Ok(Target {
            roster: Roster::read(&*disk, &data_dir).map_err(|error| said(&error))?,
            disk,
            data_dir,
            meta,
            only,
            _lock: lock,
        })
    }

    /// The journal; `None` where none was ever in use.
    pub(super) fn journal(&self) -> Result<Option<StoppedJournal>, String> {
        let found = Journal::inspect(&*self.disk, &self.data_dir).map_err(|error| error.to_string())?;
        let boot_id = self.disk.boot_id(&self.data_dir).map_err(|error| error.to_string())?;
        let boot_id = boot_id_of_stopped(&*self.disk, &self.data_dir, boot_id).map_err(|error| error.to_string())?;
        Ok(found.map(|recovered| StoppedJournal {
            stop: stop_kind(&recovered, &boot_id),
            recovered,
        }))
    }

    /// The partitions that are meant, by name; and why the metadata could not be read to its end, if it could not.
    pub(super) fn partitions(
        &self,
        journal: Option<&StoppedJournal>,
    ) -> Result<(Vec<Partition>, Option<String>), String> {
        let mut tables = BTreeSet::new();
        let (expected, is_whole, problem) = match self.expected(journal, &mut tables) {
            Ok((expected, is_whole)) => (expected, is_whole, None),
            Err(problem) => (BTreeMap::new(), false, Some(problem)),
        };
        let (dirs, mut there) = (self.dirs(), BTreeSet::new());
        for dir in &dirs {
            let entries = self.disk.list(dir);
            let entries = entries.map_err(|error| format!("cannot list {}: {error}", dir.display()))?;
            there.extend(entries.into_iter().filter(|it| it.is_dir).map(|it| (it.name, *dir)));
        }
        let all = there.iter().map(|(name, _)| name);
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
                Some((group, journal)) => self.dir_of(name, *group, journal),
                None => {
                    let found = dirs.iter().find(|dir| there.contains(&(name.clone(), **dir)));
                    (found.map_or(&*self.data_dir, |dir| dir).join(name), None)
                }
            };
            let named = dir.file_name().map(|it| it.to_string_lossy().into_owned());
            let has_directory = named.zip(dir.parent()).is_some_and(|it| there.contains(&it));
            let files = LogFiles::new(self.disk.clone(), dir);
            let (topic_id, nameless) = match topic_id_of(&*files.disk, &files.dir) {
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
                nameless,
                may_be_forgotten: !is_whole && !expected.contains_key(name),
                name: name.clone(),
                files,
            });
        }
        Ok((partitions, problem))
    }

    /// The directory beyond the first that has this id, if it is there.
    pub(super) fn further_dir(&self, id: uuid::Uuid) -> Option<PathBuf> {
        let listed = self.roster.as_ref()?.listed.iter().find(|it| it.id == id)?;
        self.dirs().contains(&&*listed.path).then(|| listed.path.clone())
    }

    /// Those of the node's directories that are there.
    pub(super) fn dirs(&self) -> Vec<&Path> {
        let further = self.roster.iter().flat_map(|roster| {
            let listed = roster.listed.iter();
            listed.filter(|it| roster.why_not_of(&*self.disk, it, &self.data_dir).is_none())
        });
        std::iter::once(&*self.data_dir)
            .chain(further.map(|it| &*it.path))
            .collect()
    }

    /// Where the journal has a partition's log, and why nothing can be said of that, if so.
    fn dir_of(&self, name: &str, group: GroupId, journal: &StoppedJournal) -> (PathBuf, Option<String>) {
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
                    roster.why_not_of(&*self.disk, listed, &self.data_dir).map(offline),
                )
            }
            None if home.dir.is_nil() => (&self.data_dir, None),
            None => (
                &self.data_dir,
                Some("its directory is not listed in weir.dirs".to_owned()),
            ),
        };
        let (dir, copy) = (dir.join(name), future_of(&dir.join(name), group));
        let is_unnamed = home.moving == Moving::Arriving && !dir.exists() && copy.exists();
        (if is_unnamed { copy } else { dir }, offline)
    }

    /// Reads a partition through, beside the journal where there is one.
    pub(super) fn verify(&self, partition: &Partition, journal: Option<&StoppedJournal>) -> Result<Verified, LogError> {
        match journal {
            Some(journal) => verify_journaled(&partition.files, &journal.group(partition.group()), journal.stop),
            None if !partition.has_directory => Ok(Verified::default()),
            None => verify(&partition.files),
        }
    }

    /// What the metadata has on this node, as far as it can be read, and whether that is all. It adds the ids of `tables`.
    fn expected(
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
            // A first start may have died before it was made; else the journal tells.
            let was_there = journal.is_some_and(|journal| journal.recovered.groups.contains_key(&id));
            return Ok((expected, !was_there));
        }
        let verified = match journal {
            Some(journal) => verify_journaled(&files, &journal.group(Some(id)), journal.stop),
            None => verify(&files),
        };
        let verified = verified.map_err(|error| error.to_string())?;
        let image =
            replay_files(&files, verified.next_offset, &self.meta.cluster_id).map_err(|error| error.to_string())?;
        for topic in image.topics() {
            tables.extend(says_table(image.overrides(ResourceType::Topic, &topic.name)).then_some(topic.id));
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

fn no_data(path: &Path) -> String {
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
