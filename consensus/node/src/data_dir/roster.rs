//! The list of a node's log directories, and the marker file in each. Both are unencrypted `key=value` lines.
//!
//! `weir.dirs` in the first directory holds `cluster.id`, `node.id`, a random `set.id`, and `dir=<id> <path>` for each
//! secondary directory, followed by `replaced=<id>` for each directory that it replaced. A secondary directory's
//! `weir.meta` holds the `format` of that file, the same three ids, its own `dir.id`, and the first
//! directory's path as `first`.
//!
//! Write order: `weir.dirs` with the set id; a new directory's `weir.meta`; its line in
//! `weir.dirs`. Each step is durable before the next, and all are durable before the journal refers to the directory.

use std::io;
use std::path::{Path, PathBuf};

use storage::disk::{Disk, read_file, replace_file};
use uuid::Uuid;

use super::whole;
use crate::data_dir::partition_dir::is_partition_name;
use crate::data_dir::{DataDirError, KAFKA_META, META};

/// The file that lists a node's secondary log directories.
pub const ROSTER: &str = "weir.dirs";
/// The format of a secondary directory's `weir.meta`. The format of the data is in the first directory.
const SECONDARY_FORMAT: u32 = 5;

/// A node's secondary log directories: all but the first of `log.dirs`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    pub(crate) cluster_id: String,
    pub(crate) node_id: i32,
    /// Distinguishes these directories from those of an earlier node with the same cluster and node id.
    pub(crate) set_id: Uuid,
    pub listed: Vec<Listed>,
}

/// A secondary log directory listed in `weir.dirs`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    pub id: Uuid,
    /// The last known path.
    pub path: PathBuf,
    /// The ids of the directories that this one replaced.
    pub replaced: Vec<Uuid>,
}

/// The result of inspecting a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DirContent {
    /// A directory of this node, with this id.
    Own(Uuid),
    /// Missing, or contains no broker data.
    Empty,
    /// Foreign, stale or unreadable, with the reason. Must not be modified.
    Unusable(String),
}

impl Roster {
    /// Reads `weir.dirs` from the first directory; `None` if the node never had secondary directories.
    pub fn read(disk: &dyn Disk, first: &Path) -> Result<Option<Self>, DataDirError> {
        let path = first.join(ROSTER);
        match read_text(disk, &path) {
            Ok(None) => Ok(None),
            Ok(Some(text)) => Self::parse(&text).map(Some).ok_or(DataDirError::Unreadable(path)),
            Err(source) => Err(DataDirError::Io { path, source }),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut listed: Vec<Listed> = Vec::new();
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            match key {
                "dir" => {
                    let (id, path) = value.split_once(' ')?;
                    listed.push(Listed::new(id.parse().ok()?, Path::new(path)));
                }
                "replaced" => listed.last_mut()?.replaced.push(value.parse().ok()?),
                _ => {}
            }
        }
        Some(Roster {
            cluster_id: property_value(text, "cluster.id")?.to_owned(),
            node_id: property_value(text, "node.id")?.parse().ok()?,
            set_id: property_value(text, "set.id")?.parse().ok()?,
            listed,
        })
    }

    fn id_properties(&self) -> String {
        let (cluster_id, node_id, set) = (&self.cluster_id, self.node_id, self.set_id);
        format!("cluster.id={cluster_id}\nnode.id={node_id}\nset.id={set}\n")
    }

    /// Durably writes `weir.dirs`.
    pub(crate) fn write(&self, disk: &dyn Disk, first: &Path) -> Result<(), DataDirError> {
        let mut text = self.id_properties();
        for Listed { id, path, replaced } in &self.listed {
            text += &format!("dir={id} {}\n", path.display());
            text.extend(replaced.iter().map(|id| format!("replaced={id}\n")));
        }
        let path = first.join(ROSTER);
        replace_file(disk, &path, text.as_bytes()).map_err(|source| DataDirError::Io { path, source })
    }

    /// Resolves a directory id from the journal, following replacements. `None` if unknown or the first directory.
    pub fn by_id(&self, id: Uuid) -> Option<&Listed> {
        self.listed.iter().find(|it| it.id == id || it.replaced.contains(&id))
    }

    /// Returns the reason if a directory is not at its last known path.
    pub fn absence_reason(&self, disk: &dyn Disk, listed: &Listed) -> Option<String> {
        match self.inspect_dir(disk, &listed.path) {
            DirContent::Own(id) if id == listed.id => None,
            DirContent::Own(_) => Some("a different log directory of this node is at that path".to_owned()),
            DirContent::Empty => Some("it is empty or missing: mount its disk".to_owned()),
            DirContent::Unusable(reason) => Some(reason),
        }
    }

    /// Like [`Self::absence_reason`], but also checks that the directory belongs to `first`. A tool may be run on a copy of
    /// the first directory, which still lists the original's directories.
    pub fn mismatch_reason(&self, disk: &dyn Disk, listed: &Listed, first: &Path) -> Option<String> {
        self.absence_reason(disk, listed).or_else(|| {
            let recorded = first_of(disk, &listed.path).filter(|recorded| !is_same_path(recorded, first))?;
            let recorded = recorded.display();
            Some(format!(
                "it was last used with {recorded} as the first directory: start the broker once with the current log.dirs"
            ))
        })
    }

    /// Returns the first directory of the node that owns `dir`; `None` if `dir` is not a secondary directory, or is a
    /// copy of one.
    pub fn primary_dir_of(disk: &dyn Disk, dir: &Path) -> Option<PathBuf> {
        let first = first_of(disk, dir)?;
        let roster = Roster::read(disk, &first).ok()??;
        roster
            .listed
            .iter()
            .any(|it| is_same_path(&it.path, dir))
            .then_some(first)
    }

    /// Classifies a directory without modifying it.
    pub(crate) fn inspect_dir(&self, disk: &dyn Disk, dir: &Path) -> DirContent {
        let other = |reason: &str| DirContent::Unusable(reason.to_owned());
        let text = match read_text(disk, &dir.join(META)) {
            Ok(Some(text)) => text,
            Ok(None) => return inspect_unmarked(disk, dir),
            Err(error) => return DirContent::Unusable(format!("its {META} cannot be read: {error}")),
        };
        let id_of = |key| property_value(&text, key)?.parse::<Uuid>().ok();
        match (
            id_of("dir.id"),
            property_value(&text, "node.id"),
            property_value(&text, "cluster.id"),
        ) {
            (Some(id), ..) if id_of("set.id") == Some(self.set_id) => match self.by_id(id) {
                Some(listed) if listed.id != id => {
                    other("it belongs to a disk that was replaced, so its logs are stale")
                }
                _ => DirContent::Own(id),
            },
            (_, Some(node), Some(cluster)) if cluster != self.cluster_id || node != self.node_id.to_string() => {
                DirContent::Unusable(format!("it belongs to node {node} of cluster {cluster}"))
            }
            (_, Some(_), Some(_)) => DirContent::Unusable(format!(
                "it belongs to this node, but was used with a different first directory than the one with this {ROSTER}"
            )),
            _ => DirContent::Unusable(format!("its {META} is corrupt")),
        }
    }

    /// Durably writes a secondary directory's `weir.meta` with its id and the first directory's path, if outdated.
    pub(crate) fn write_dir_meta(&self, disk: &dyn Disk, dir: &Path, id: Uuid, first: &Path) -> io::Result<()> {
        let (ids, first) = (self.id_properties(), whole(first));
        let text = format!(
            "format={SECONDARY_FORMAT}\n{ids}dir.id={id}\nfirst={}\n",
            first.display()
        );
        let is_marked = read_text(disk, &dir.join(META))?.as_ref() == Some(&text);
        disk.create_dir_all(dir)?;
        if !is_marked {
            for above in whole(dir).ancestors().skip(1) {
                use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
                match disk.sync_dir(above) {
                    // This process cannot have created an entry in such a directory, so there is nothing to sync.
                    Err(error) if matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | InvalidInput) => break,
                    synced => synced?,
                }
            }
            replace_file(disk, &dir.join(META), text.as_bytes())?;
        }
        // Sync even if the marker existed: a crash may have skipped this. It also detects a read-only filesystem.
        disk.sync_dir(dir)
    }

    /// Permanently replaces a lost directory with the empty directory `new`, which takes over its partitions without
    /// their records.
    pub fn replace(&mut self, disk: &dyn Disk, first: &Path, lost: &Path, new: &Path) -> Result<(), DataDirError> {
        let unfit = |dir: &Path, reason: &str| DataDirError::Unfit(dir.to_owned(), reason.to_owned());
        let (lost, new) = (whole(lost), whole(new));
        let at_path = || (0..self.listed.len()).filter(|&index| self.listed[index].path == lost);
        let index = at_path().find(|&index| self.absence_reason(disk, &self.listed[index]).is_some());
        let index = match index {
            Some(index) => index,
            None if at_path().next().is_some() => {
                return Err(unfit(&lost, "it is still present: unmount the failed disk first"));
            }
            None => {
                return Err(unfit(
                    &lost,
                    &format!("{} does not list it", first.join(ROSTER).display()),
                ));
            }
        };
        match self.inspect_dir(disk, &new) {
            DirContent::Empty => {}
            DirContent::Own(_) => return Err(unfit(&new, "it is already a log directory of this node")),
            DirContent::Unusable(reason) => return Err(unfit(&new, &reason)),
        }
        let (listed, id) = (&mut self.listed[index], Uuid::new_v4());
        listed.replaced.push(std::mem::replace(&mut listed.id, id));
        listed.path.clone_from(&new);
        // After a crash between the next two writes, the new directory counts as lost too, and can be replaced again.
        self.write(disk, first)?;
        let marked = self.write_dir_meta(disk, &new, id, first);
        marked.map_err(|source| DataDirError::Io { path: new, source })
    }
}

impl Listed {
    pub(crate) fn new(id: Uuid, path: &Path) -> Self {
        Listed {
            id,
            path: whole(path),
            replaced: Vec::new(),
        }
    }
}

/// Returns the first directory's path as recorded in `dir`; `None` if `dir` is not a secondary directory.
pub fn first_of(disk: &dyn Disk, dir: &Path) -> Option<PathBuf> {
    let text = read_text(disk, &dir.join(META)).ok()??;
    property_value(&text, "first").map(PathBuf::from)
}

/// The combined boot id of a stopped node, given the boot id of its first directory.
pub fn boot_id_of_stopped(disk: &dyn Disk, first: &Path, of_first: String) -> Result<String, DataDirError> {
    let Some(roster) = Roster::read(disk, first)? else {
        return Ok(of_first);
    };
    let present = roster
        .listed
        .iter()
        .filter(|it| roster.absence_reason(disk, it).is_none());
    Ok(boot_id(of_first, present.map(|it| (disk, &*it.path))))
}

/// A combined boot id that changes if any directory's page cache may have been lost: see [`Disk::boot_id`].
pub(crate) fn boot_id<'a>(of_first: String, others: impl Iterator<Item = (&'a dyn Disk, &'a Path)>) -> String {
    let mut ids: Vec<String> = others
        .map(|(disk, dir)| disk.boot_id(dir).unwrap_or_default())
        .collect();
    ids.sort_unstable();
    ids.dedup();
    ids.retain(|id| *id != of_first);
    match ids.is_empty() {
        true => of_first,
        false => format!("{of_first} {:08x}", crc32c::crc32c(ids.join(",").as_bytes())),
    }
}

fn is_same_path(one: &Path, other: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| whole(path));
    real(one) == real(other)
}

/// Classifies a directory that has no `weir.meta`.
fn inspect_unmarked(disk: &dyn Disk, dir: &Path) -> DirContent {
    let entries = match disk.list(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return DirContent::Empty,
        Err(error) => return DirContent::Unusable(format!("it cannot be listed: {error}")),
    };
    if entries.iter().any(|entry| entry.name == KAFKA_META) {
        return DirContent::Unusable("it contains Apache Kafka data".to_owned());
    }
    match entries.iter().find(|it| it.is_dir && is_partition_name(&it.name)) {
        Some(entry) => DirContent::Unusable(format!("it contains {} but no {META}", entry.name)),
        None => DirContent::Empty,
    }
}

pub(crate) fn read_text(disk: &dyn Disk, path: &Path) -> io::Result<Option<String>> {
    match read_file(disk, path) {
        Ok(content) => Ok(Some(String::from_utf8_lossy(&content).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

pub(crate) fn property_value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}
