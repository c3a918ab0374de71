//! Which directories a node has, and how each shows that it is one of them. Both are texts of `key=value` lines, never encrypted.
//!
//! `weir.dirs` in the first directory has `cluster.id`, `node.id` and `set.id`, which is random; for each other directory
//! `dir=<id> <path>`; and below that `replaced=<id>` for each whose place it has taken. Each other directory has a `weir.meta` with a
//! `format` that keeps earlier releases out, the same three ids, its own as `dir.id`, and as `first` the path of the first.
//!
//! Order: the first directory's format; `weir.dirs` with the id of the set; a new directory's `weir.meta`; its line in `weir.dirs`.
//! Each is durable before the next, and all are before the journal names the directory.

use std::io;
use std::path::{Path, PathBuf};

use storage::disk::{Disk, read_file, replace_file};
use uuid::Uuid;

use super::whole;
use crate::data_dir::partition_dir::is_partition_name;
use crate::data_dir::{DataDirError, KAFKA_META, META, WITH_SEVERAL_DIRS};

/// The file that lists them.
pub const ROSTER: &str = "weir.dirs";

/// The directories of a node beyond its first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    pub(crate) cluster_id: String,
    pub(crate) node_id: i32,
    /// Tells them from those of a node of the same name before.
    pub(crate) set: Uuid,
    /// Each of them.
    pub listed: Vec<Listed>,
}

/// One of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its id.
    pub id: Uuid,
    /// Where it was seen last.
    pub path: PathBuf,
    /// Those whose place it has taken.
    pub replaced: Vec<Uuid>,
}

/// What lies at a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Found {
    /// A directory of this node, with this id.
    Own(Uuid),
    /// Nothing of any broker's.
    Nothing,
    /// What is not to be touched, or cannot be read; why.
    Other(String),
}

impl Roster {
    /// Reads that of a first directory; `None` where it never had others.
    pub fn read(disk: &dyn Disk, first: &Path) -> Result<Option<Self>, DataDirError> {
        let path = first.join(ROSTER);
        match text_of(disk, &path) {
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
            cluster_id: value_of(text, "cluster.id")?.to_owned(),
            node_id: value_of(text, "node.id")?.parse().ok()?,
            set: value_of(text, "set.id")?.parse().ok()?,
            listed,
        })
    }

    fn ids(&self) -> String {
        let (cluster_id, node_id, set) = (&self.cluster_id, self.node_id, self.set);
        format!("cluster.id={cluster_id}\nnode.id={node_id}\nset.id={set}\n")
    }

    /// On return it is durable.
    pub(crate) fn write(&self, disk: &dyn Disk, first: &Path) -> Result<(), DataDirError> {
        let mut text = self.ids();
        for Listed { id, path, replaced } in &self.listed {
            text += &format!("dir={id} {}\n", path.display());
            text.extend(replaced.iter().map(|id| format!("replaced={id}\n")));
        }
        let path = first.join(ROSTER);
        replace_file(disk, &path, text.as_bytes()).map_err(|source| DataDirError::Io { path, source })
    }

    /// The directory that has the logs which the journal knows under this id; `None` for the first, too.
    pub fn by_id(&self, id: Uuid) -> Option<&Listed> {
        self.listed.iter().find(|it| it.id == id || it.replaced.contains(&id))
    }

    /// Why a directory is not where it was seen last, if it is not.
    pub fn why_absent(&self, disk: &dyn Disk, listed: &Listed) -> Option<String> {
        match self.look(disk, &listed.path) {
            Found::Own(id) if id == listed.id => None,
            Found::Own(_) => Some("a different log directory of this node is at that path".to_owned()),
            Found::Nothing => Some("it is empty or missing: mount its disk".to_owned()),
            Found::Other(why) => Some(why),
        }
    }

    /// The same for a tool that was pointed at `first`. That may be a copy, whose list names the directories of the original.
    pub fn why_not_of(&self, disk: &dyn Disk, listed: &Listed, first: &Path) -> Option<String> {
        self.why_absent(disk, listed).or_else(|| {
            let told = first_of(disk, &listed.path).filter(|told| !is_same(told, first))?;
            let told = told.display();
            Some(format!(
                "it was last used with {told} as the first directory: start the broker once with the current log.dirs"
            ))
        })
    }

    /// The first directory of the node that has `dir` among its others; `None` where it is none, or a copy of one.
    pub fn first_beside(disk: &dyn Disk, dir: &Path) -> Option<PathBuf> {
        let first = first_of(disk, dir)?;
        let roster = Roster::read(disk, &first).ok()??;
        roster.listed.iter().any(|it| is_same(&it.path, dir)).then_some(first)
    }

    /// Changes nothing.
    pub(crate) fn look(&self, disk: &dyn Disk, dir: &Path) -> Found {
        let other = |why: &str| Found::Other(why.to_owned());
        let text = match text_of(disk, &dir.join(META)) {
            Ok(Some(text)) => text,
            Ok(None) => return look_for_data(disk, dir),
            Err(error) => return Found::Other(format!("its {META} cannot be read: {error}")),
        };
        let id_of = |key| value_of(&text, key)?.parse::<Uuid>().ok();
        match (
            id_of("dir.id"),
            value_of(&text, "node.id"),
            value_of(&text, "cluster.id"),
        ) {
            (Some(id), ..) if id_of("set.id") == Some(self.set) => match self.by_id(id) {
                Some(listed) if listed.id != id => {
                    other("it belongs to a disk that was replaced, so its logs are stale")
                }
                _ => Found::Own(id),
            },
            (_, Some(node), Some(cluster)) if cluster != self.cluster_id || node != self.node_id.to_string() => {
                Found::Other(format!("it belongs to node {node} of cluster {cluster}"))
            }
            (_, Some(_), Some(_)) => Found::Other(format!(
                "it belongs to this node, but was used with a different first directory than the one with this {ROSTER}"
            )),
            _ => Found::Other(format!("its {META} is corrupt")),
        }
    }

    /// Makes a directory say that it is this one, and where the first is, unless it does; on return that is durable.
    pub(crate) fn mark(&self, disk: &dyn Disk, dir: &Path, id: Uuid, first: &Path) -> io::Result<()> {
        let (ids, first) = (self.ids(), whole(first));
        let text = format!(
            "format={WITH_SEVERAL_DIRS}\n{ids}dir.id={id}\nfirst={}\n",
            first.display()
        );
        let is_marked = text_of(disk, &dir.join(META))?.as_ref() == Some(&text);
        disk.create_dir_all(dir)?;
        if !is_marked {
            for above in whole(dir).ancestors().skip(1) {
                use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
                match disk.sync_dir(above) {
                    // This process has made no name there.
                    Err(error) if matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | InvalidInput) => break,
                    synced => synced?,
                }
            }
            replace_file(disk, &dir.join(META), text.as_bytes())?;
        }
        // Also where it was marked: a start may have ended before this, and a filesystem that is read-only says so here.
        disk.sync_dir(dir)
    }

    /// Gives a directory that is lost up for good. An empty one at `new` gets its partitions, without their records.
    pub fn replace(&mut self, disk: &dyn Disk, first: &Path, lost: &Path, new: &Path) -> Result<(), DataDirError> {
        let unfit = |dir: &Path, why: &str| DataDirError::Unfit(dir.to_owned(), why.to_owned());
        let (lost, new) = (whole(lost), whole(new));
        let at_path = || (0..self.listed.len()).filter(|&place| self.listed[place].path == lost);
        let place = at_path().find(|&place| self.why_absent(disk, &self.listed[place]).is_some());
        let place = match place {
            Some(place) => place,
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
        match self.look(disk, &new) {
            Found::Nothing => {}
            Found::Own(_) => return Err(unfit(&new, "it is already a log directory of this node")),
            Found::Other(why) => return Err(unfit(&new, &why)),
        }
        let (listed, id) = (&mut self.listed[place], Uuid::new_v4());
        listed.replaced.push(std::mem::replace(&mut listed.id, id));
        listed.path.clone_from(&new);
        // Broken off here, the new one is lost like the old one, and is replaced like that.
        self.write(disk, first)?;
        let marked = self.mark(disk, &new, id, first);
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

/// Where the first directory is, as another directory of a node has last been told; `None` where this is no such one.
pub fn first_of(disk: &dyn Disk, dir: &Path) -> Option<PathBuf> {
    let text = text_of(disk, &dir.join(META)).ok()??;
    value_of(&text, "first").map(PathBuf::from)
}

/// The boot id of a node that does not run, given that of its first directory.
pub fn boot_id_of_stopped(disk: &dyn Disk, first: &Path, of_first: String) -> Result<String, DataDirError> {
    let Some(roster) = Roster::read(disk, first)? else {
        return Ok(of_first);
    };
    let there = roster.listed.iter().filter(|it| roster.why_absent(disk, it).is_none());
    Ok(boot_id(of_first, there.map(|it| (disk, &*it.path))))
}

/// Differs when the page cache of any of the directories may be another one: see [`Disk::boot_id`].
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

fn is_same(one: &Path, other: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| whole(path));
    real(one) == real(other)
}

/// Of a directory without a `weir.meta`.
fn look_for_data(disk: &dyn Disk, dir: &Path) -> Found {
    let entries = match disk.list(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Found::Nothing,
        Err(error) => return Found::Other(format!("it cannot be listed: {error}")),
    };
    if entries.iter().any(|entry| entry.name == KAFKA_META) {
        return Found::Other("it contains Apache Kafka data".to_owned());
    }
    match entries.iter().find(|it| it.is_dir && is_partition_name(&it.name)) {
        Some(entry) => Found::Other(format!("it contains {} but no {META}", entry.name)),
        None => Found::Nothing,
    }
}

pub(crate) fn text_of(disk: &dyn Disk, path: &Path) -> io::Result<Option<String>> {
    match read_file(disk, path) {
        Ok(content) => Ok(Some(String::from_utf8_lossy(&content).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

pub(crate) fn value_of<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}
