//! Matches the paths of `log.dirs` to the node's directories at startup, and finds those that are new or missing.
//!
//! An unknown path is initialized as a new log directory, or else fails the startup. A known path without its id is
//! marked offline, since it may be an unmounted mount point.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::Disk;
use storage::journal::RecoveredJournal;
use uuid::Uuid;

use super::{Dirs, LogDir, SecondaryDirs};
use crate::data_dir::roster::{DirContent, Listed, ROSTER, Roster, boot_id, property_value, read_text};
use crate::data_dir::{self, DataDirError, META, Meta, whole};

/// Fails if the first directory is empty but another has data, since starting would create a new node. Read-only.
pub fn check_first(disk: &dyn Disk, first: &Path, further: &[PathBuf]) -> Result<(), DataDirError> {
    if further.is_empty() || !matches!(read_text(disk, &first.join(META)), Ok(None)) {
        return Ok(());
    }
    let used = |dir: &'_ PathBuf| Some((dir.clone(), read_text(disk, &dir.join(META)).ok()??));
    let used: Vec<_> = further.iter().filter_map(used).collect();
    if let Some((dir, _)) = used.iter().find(|(_, meta)| property_value(meta, "dir.id").is_none()) {
        return Err(DataDirError::Unfit(
            dir.clone(),
            "it contains a node's journal and must be first in log.dirs".to_owned(),
        ));
    }
    match used.into_iter().next() {
        Some((other, _)) => Err(DataDirError::FirstLost(first.to_owned(), other)),
        None => Ok(()),
    }
}

impl Dirs {
    /// Discovers the log directories of a node whose first directory is open.
    pub(crate) fn open(
        (disk, first): (&Arc<dyn Disk>, &Path),
        meta: &Meta,
        further: SecondaryDirs,
        journal: &RecoveredJournal,
    ) -> Result<Self, DataDirError> {
        let mut dirs = Dirs::single(disk.clone(), first.to_owned());
        (dirs.cordoned, dirs.timeout_ms) = (further.cordoned, further.timeout_ms);
        dirs.configured += further.dirs.len();
        let homes: BTreeSet<Uuid> = journal.groups.values().map(|it| it.home.dir).collect();
        let known = Roster::read(&**disk, first)?;
        if known.is_some() || !further.dirs.is_empty() {
            let mut roster = known.clone().unwrap_or_else(|| Roster {
                cluster_id: meta.cluster_id.clone(),
                node_id: meta.node_id,
                set_id: Uuid::new_v4(),
                listed: Vec::new(),
            });
            let found = resolve_dir_ids(&roster, &further.dirs)?;
            if known.is_none() {
                roster.write(&**disk, first)?;
            }
            dirs.register_dirs(&mut roster, further.dirs, found, &homes)?;
            if known.as_ref() != Some(&roster) {
                roster.write(&**disk, first)?;
            }
        }
        for id in homes {
            if dirs.find(id).is_none() {
                let listed = Listed::new(id, &first.join(id.to_string()));
                dirs.add(&listed, listed.path.clone(), disk.clone())
                    .mark_offline(&format!(
                        "the journal assigns partitions to it, but {ROSTER} does not list it"
                    ));
            }
        }
        Ok(dirs)
    }

    /// Adds the configured and the missing directories, and updates their paths in `roster`.
    fn register_dirs(
        &mut self,
        roster: &mut Roster,
        configured: Vec<(PathBuf, Arc<dyn Disk>)>,
        found: Vec<(Uuid, Option<String>)>,
        homes: &BTreeSet<Uuid>,
    ) -> Result<(), DataDirError> {
        let (first, mut before) = (self.first().clone(), std::mem::take(&mut roster.listed));
        for ((path, disk), (id, absence_reason)) in configured.into_iter().zip(found) {
            let known = before.extract_if(.., |it| it.id == id).next();
            let is_new = known.is_none();
            let listed = Listed {
                replaced: known.map(|it| it.replaced).unwrap_or_default(),
                ..Listed::new(id, &path)
            };
            let dir = self.add(&listed, path.clone(), disk);
            match absence_reason {
                Some(why) => dir.mark_offline(&why),
                None => match roster.write_dir_meta(&*dir.disk, &path, id, &first.path) {
                    Ok(()) if is_new => tracing::info!(dir = %path.display(), "added a new log directory"),
                    Ok(()) => {}
                    Err(source) if is_new => return Err(DataDirError::Io { path, source }),
                    Err(error) => dir.mark_offline(&error),
                },
            }
            roster.listed.push(listed);
        }
        for listed in before {
            if !homes.contains(&listed.id) && !listed.replaced.iter().any(|id| homes.contains(id)) {
                tracing::info!(dir = %listed.path.display(), "a log directory without partitions was removed from log.dirs");
                continue;
            }
            self.add(&listed, listed.path.clone(), first.disk.clone())
                .mark_offline(&"it holds partitions but is missing from log.dirs");
            roster.listed.push(listed);
        }
        Ok(())
    }

    fn add(&mut self, listed: &Listed, path: PathBuf, disk: Arc<dyn Disk>) -> Arc<LogDir> {
        let dir = Arc::new(LogDir {
            replaced: listed.replaced.clone(),
            ..LogDir::new(self.all.len(), listed.id, path, disk)
        });
        self.all.push(dir.clone());
        dir
    }

    /// The combined boot id of all directories, given that of the first.
    pub(crate) fn boot_id(&self, of_first: String) -> String {
        boot_id(of_first, self.online().skip(1).map(|dir| (&*dir.disk, &*dir.path)))
    }
}

/// Returns each path's directory id, and the reason if that directory is absent. Read-only.
fn resolve_dir_ids(
    roster: &Roster,
    configured: &[(PathBuf, Arc<dyn Disk>)],
) -> Result<Vec<(Uuid, Option<String>)>, DataDirError> {
    let found: Vec<DirContent> = configured
        .iter()
        .map(|(path, disk)| roster.inspect_dir(&**disk, path))
        .collect();
    let is_found = |id| found.contains(&DirContent::Own(id));
    let mut missing: Vec<&Listed> = roster.listed.iter().filter(|it| !is_found(it.id)).collect();
    let mut ids = Vec::new();
    for (index, (path, disk)) in configured.iter().enumerate() {
        let unfit = |why: String| Err(DataDirError::Unfit(path.clone(), why));
        let whole = whole(path);
        let is_known = roster.listed.iter().any(|it| it.path == whole);
        // If disks were swapped, a missing directory's last path now holds a different directory.
        let was_swapped = |it: &&Listed| {
            let mut paths = configured.iter().zip(&found);
            paths.any(|((path, _), found)| data_dir::whole(path) == it.path && matches!(found, DirContent::Own(_)))
        };
        let expected = missing.iter().position(|it| it.path == whole);
        let expected = expected.or_else(|| missing.iter().position(was_swapped).filter(|_| is_known));
        ids.push(match (&found[index], expected) {
            (DirContent::Own(id), _) => match found[..index].iter().position(|it| *it == DirContent::Own(*id)) {
                Some(other) => {
                    return unfit(format!(
                        "it is the same directory as {}, or a copy of it",
                        configured[other].0.display()
                    ));
                }
                None => (*id, None),
            },
            (_, Some(expected)) => {
                let id = missing.remove(expected).id;
                (id, roster.absence_reason(&**disk, &Listed::new(id, path)))
            }
            (DirContent::Empty, None) => (Uuid::new_v4(), None),
            (DirContent::Unusable(why), None) => return unfit(why.clone()),
        });
    }
    Ok(ids)
}
