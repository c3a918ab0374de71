//! The directory tree of the simulated disk, in memory and on the device.
//!
//! Invariant: a directory's `durable` entries survive a crash. Later changes are queued in one list for the whole disk,
//! as in a filesystem journal. A rename is one atomic change. A change becomes durable only together with all earlier
//! changes to the same names.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path};

use rustix::io::Errno;

use super::Keep;
use super::content::Content;
use super::faults::{Fault, Faults};
use super::random::Random;

/// An inode number.
pub(super) type NodeId = u64;

const ROOT: NodeId = 0;
/// Unreferenced inodes are garbage-collected after this many unlinks.
const GC_AFTER_UNLINKS: usize = 256;
/// They are also collected while unlinked files hold this many bytes, which bounds an in-memory database.
const GC_AFTER_BYTES: u64 = 16 << 20;

/// A file or a directory.
#[derive(Debug)]
enum Node {
    Dir(Dir),
    File(File),
}

#[derive(Debug, Default)]
struct File {
    content: Content,
    handles: u32,
    is_unlinked: bool,
}

#[derive(Debug, Default)]
struct Dir {
    live: BTreeMap<String, NodeId>,
    durable: BTreeMap<String, NodeId>,
}

/// A directory entry: the parent's inode and the name.
type EntryKey = (NodeId, String);

/// An unsynced directory change. A rename both unlinks and links an entry.
#[derive(Debug)]
struct Change {
    unlink: Option<EntryKey>,
    link: Option<(EntryKey, NodeId)>,

    /// Later syncs skip this change, unless they persist a later change to the same name.
    sync_failed: bool,
}

/// All inodes and directory entries.
#[derive(Debug)]
pub(super) struct Namespace {
    nodes: BTreeMap<NodeId, Node>,
    pending: Vec<Change>,
    next: NodeId,
    removed: usize,
    unlinked_bytes: u64,
}

impl Namespace {
    pub(super) fn new() -> Self {
        let nodes = BTreeMap::from([(ROOT, Node::Dir(Dir::default()))]);
        Namespace {
            nodes,
            pending: Vec::new(),
            next: ROOT + 1,
            removed: 0,
            unlinked_bytes: 0,
        }
    }

    pub(super) fn create_file(&mut self, path: &Path) -> io::Result<NodeId> {
        let key = self.entry_key(path)?;
        if self.dir(key.0)?.live.contains_key(&key.1) {
            return Err(Errno::EXIST.into());
        }
        self.link(key, Node::File(File::default()))
    }

    pub(super) fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let mut dir = ROOT;
        for name in path_components(path) {
            let name = name?;
            dir = match self.dir(dir)?.live.get(name) {
                Some(next) => *next,
                None => self.link((dir, name.to_owned()), Node::Dir(Dir::default()))?,
            };
        }
        self.dir(dir).map(drop)
    }

    pub(super) fn find_file(&self, path: &Path) -> io::Result<NodeId> {
        let id = self.find(path)?;
        match self.nodes.get(&id) {
            Some(Node::File(_)) => Ok(id),
            _ => Err(Errno::ISDIR.into()),
        }
    }

    pub(super) fn content(&mut self, id: NodeId) -> io::Result<&mut Content> {
        match self.nodes.get_mut(&id) {
            Some(Node::File(file)) => Ok(&mut file.content),
            _ => Err(Errno::BADF.into()),
        }
    }

    /// Whether the file is still linked in the in-memory tree.
    pub(super) fn is_linked(&self, id: NodeId) -> bool {
        matches!(self.nodes.get(&id), Some(Node::File(file)) if !file.is_unlinked)
    }

    pub(super) fn contents(&mut self) -> impl Iterator<Item = &mut Content> {
        self.nodes.values_mut().filter_map(|node| match node {
            Node::File(file) => Some(&mut file.content),
            Node::Dir(_) => None,
        })
    }

    /// Total size of all linked files.
    pub(super) fn used_bytes(&self) -> u64 {
        self.total_bytes(|file| !file.is_unlinked)
    }

    fn total_bytes(&self, counts: impl Fn(&File) -> bool) -> u64 {
        let len = |node: &Node| match node {
            Node::File(file) if counts(file) => file.content.len(),
            _ => 0,
        };
        self.nodes.values().map(len).sum()
    }

    pub(super) fn add_handle(&mut self, id: NodeId) {
        if let Some(Node::File(file)) = self.nodes.get_mut(&id) {
            file.handles += 1;
        }
    }

    pub(super) fn release_handle(&mut self, id: NodeId) {
        if let Some(Node::File(file)) = self.nodes.get_mut(&id) {
            file.handles = file.handles.saturating_sub(1);
        }
    }

    /// The names in a directory, and whether each is a directory.
    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<(String, bool)>> {
        let dir = self.dir(self.find(path)?)?;
        let is_dir = |id| matches!(self.nodes.get(id), Some(Node::Dir(_)));
        Ok(dir.live.iter().map(|(name, id)| (name.clone(), is_dir(id))).collect())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let is_below = is_within(to, from)?;
        let from = self.entry_key(from)?;
        let to = self.entry_key(to)?;
        let node = *self.dir(from.0)?.live.get(&from.1).ok_or(Errno::NOENT)?;
        if from == to {
            return Ok(());
        }
        if is_below {
            return Err(Errno::INVAL.into());
        }
        if let Some(replaced) = self.dir(to.0)?.live.get(&to.1).copied() {
            match (self.dir(node), self.dir(replaced)) {
                (Ok(_), Ok(replaced)) if !replaced.live.is_empty() => return Err(Errno::NOTEMPTY.into()),
                (Ok(_), Err(_)) => return Err(Errno::NOTDIR.into()),
                (Err(_), Ok(_)) => return Err(Errno::ISDIR.into()),
                _ => self.mark_unlinked(replaced),
            }
        }
        self.dir_mut(from.0)?.live.remove(&from.1);
        self.dir_mut(to.0)?.live.insert(to.1.clone(), node);
        self.push_pending(Some(from), Some((to, node)));
        Ok(())
    }

    pub(super) fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        let node = self.find_file(path)?;
        let key = self.entry_key(path)?;
        self.unlink(key, node)
    }

    pub(super) fn remove_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let node = match self.find(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            other => other?,
        };
        let key = self.entry_key(path)?;
        self.dir(node)?;
        self.remove_tree(key, node)
    }

    /// Makes a directory's changes durable, except those covered by a failed sync.
    pub(super) fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let id = self.find(path)?;
        self.dir(id)?;
        self.persist_changes(|pending| !pending.sync_failed && pending.touches_dir(id))?;
        Ok(())
    }

    /// Simulates a failed directory sync.
    pub(super) fn fail_sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let id = self.find(path)?;
        self.dir(id)?;
        for pending in self.pending.iter_mut().filter(|pending| pending.touches_dir(id)) {
            pending.sync_failed = true;
        }
        Ok(())
    }

    pub(super) fn sync_all(&mut self) -> io::Result<()> {
        self.persist_changes(|pending| !pending.sync_failed).map(drop)
    }

    pub(super) fn fail_sync_all(&mut self) {
        for pending in &mut self.pending {
            pending.sync_failed = true;
        }
    }

    /// Simulates a power loss for all directories and files.
    pub(super) fn crash(
        &mut self,
        data: Keep,
        names: Keep,
        random: &mut Random,
        faults: &mut Faults,
    ) -> io::Result<()> {
        let survival = random.survival_rate();
        // A journaling filesystem preserves a prefix of the changes; others may reorder unrelated changes.
        let prefix = random
            .chance(500_000)
            .then(|| random.below(self.pending.len() as u64 + 1));
        let mut index = 0;
        let lost = self.persist_changes(|_| {
            index += 1;
            match (names, prefix) {
                (Keep::Nothing, _) => false,
                (Keep::Everything, _) => true,
                (Keep::Random, Some(prefix)) => index <= prefix,
                (Keep::Random, None) => random.chance(survival),
            }
        })?;
        self.pending.clear();
        for _ in 0..lost {
            faults.count_injection(Fault::LostName);
        }
        for node in self.nodes.values_mut() {
            match node {
                Node::Dir(dir) => dir.live.clone_from(&dir.durable),
                Node::File(file) => {
                    file.handles = 0;
                    file.is_unlinked = false; // unlinked files are garbage-collected below
                    file.content.crash(data, random, faults);
                }
            }
        }
        self.collect_garbage();
        Ok(())
    }

    /// Closes all handles after a simulated process kill.
    pub(super) fn close_all(&mut self) {
        for node in self.nodes.values_mut() {
            if let Node::File(file) = node {
                file.handles = 0;
            }
        }
    }

    /// Makes the chosen changes, and earlier changes to the same names, durable. Returns how many remain pending.
    fn persist_changes(&mut self, mut chosen: impl FnMut(&Change) -> bool) -> io::Result<usize> {
        let mut commits: Vec<bool> = self.pending.iter().map(&mut chosen).collect();
        let mut needed: BTreeSet<&EntryKey> = BTreeSet::new();
        for (commit, pending) in commits.iter_mut().zip(&self.pending).rev() {
            *commit = *commit || pending.keys().any(|key| needed.contains(key));
            if *commit {
                needed.extend(pending.keys());
            }
        }
        let pending = std::mem::take(&mut self.pending);
        for (commit, pending) in commits.into_iter().zip(pending) {
            if commit {
                self.make_durable(pending)?;
            } else {
                self.pending.push(pending);
            }
        }
        if (self.removed >= GC_AFTER_UNLINKS && self.pending.is_empty()) || self.unlinked_bytes >= GC_AFTER_BYTES {
            self.collect_garbage();
        }
        Ok(self.pending.len())
    }

    fn make_durable(&mut self, change: Change) -> io::Result<()> {
        if let Some((dir, name)) = change.unlink {
            self.dir_mut(dir)?.durable.remove(&name);
        }
        if let Some(((dir, name), node)) = change.link {
            self.dir_mut(dir)?.durable.insert(name, node);
        }
        Ok(())
    }

    /// Frees inodes that have no live entry, durable entry, pending entry or handle.
    fn collect_garbage(&mut self) {
        let mut reached = BTreeSet::new();
        let mut next = vec![ROOT];
        let links = self.pending.iter().filter_map(|change| change.link.as_ref());
        let links: BTreeSet<_> = links.map(|((dir, _), node)| (*dir, *node)).collect();
        while let Some(id) = next.pop() {
            if !reached.insert(id) {
                continue;
            }
            if let Some(Node::Dir(dir)) = self.nodes.get(&id) {
                next.extend(dir.live.values().chain(dir.durable.values()));
                next.extend(links.range((id, 0)..=(id, NodeId::MAX)).map(|(_, node)| node));
            }
        }
        // A pending change can still be applied to a removed directory, but that does not make its files reachable.
        reached.extend(self.pending.iter().flat_map(Change::keys).map(|(dir, _)| dir));
        self.nodes.retain(|id, node| match node {
            Node::File(file) => file.handles > 0 || reached.contains(id),
            Node::Dir(_) => reached.contains(id),
        });
        self.removed = 0;
        self.unlinked_bytes = self.total_bytes(|file| file.is_unlinked);
    }

    fn remove_tree(&mut self, key: EntryKey, node: NodeId) -> io::Result<()> {
        if let Ok(dir) = self.dir(node) {
            for (name, child) in dir.live.clone() {
                self.remove_tree((node, name), child)?;
            }
        }
        self.unlink(key, node)
    }

    fn link(&mut self, key: EntryKey, node: Node) -> io::Result<NodeId> {
        let id = self.next;
        self.dir_mut(key.0)?.live.insert(key.1.clone(), id);
        self.next += 1;
        self.nodes.insert(id, node);
        self.push_pending(None, Some((key, id)));
        Ok(id)
    }

    fn unlink(&mut self, key: EntryKey, node: NodeId) -> io::Result<()> {
        self.dir_mut(key.0)?.live.remove(&key.1);
        self.mark_unlinked(node);
        self.push_pending(Some(key), None);
        Ok(())
    }

    fn mark_unlinked(&mut self, id: NodeId) {
        self.removed += 1;
        if let Some(Node::File(file)) = self.nodes.get_mut(&id) {
            file.is_unlinked = true;
            self.unlinked_bytes += file.content.len();
        }
    }

    fn push_pending(&mut self, unlink: Option<EntryKey>, link: Option<(EntryKey, NodeId)>) {
        self.pending.push(Change {
            unlink,
            link,
            sync_failed: false,
        });
    }

    fn find(&self, path: &Path) -> io::Result<NodeId> {
        let mut id = ROOT;
        for name in path_components(path) {
            id = *self.dir(id)?.live.get(name?).ok_or(Errno::NOENT)?;
        }
        Ok(id)
    }

    /// Resolves `path` to its parent directory, which must exist, and its last component.
    fn entry_key(&self, path: &Path) -> io::Result<EntryKey> {
        let name = path_components(path).last().ok_or(Errno::INVAL)??.to_owned();
        let dir = self.find(path.parent().unwrap_or(Path::new("")))?;
        self.dir(dir)?;
        Ok((dir, name))
    }

    fn dir(&self, id: NodeId) -> io::Result<&Dir> {
        match self.nodes.get(&id) {
            Some(Node::Dir(dir)) => Ok(dir),
            Some(Node::File(_)) => Err(Errno::NOTDIR.into()),
            None => Err(Errno::NOENT.into()),
        }
    }

    fn dir_mut(&mut self, id: NodeId) -> io::Result<&mut Dir> {
        match self.nodes.get_mut(&id) {
            Some(Node::Dir(dir)) => Ok(dir),
            Some(Node::File(_)) => Err(Errno::NOTDIR.into()),
            None => Err(Errno::NOENT.into()),
        }
    }
}

impl Change {
    fn keys(&self) -> impl Iterator<Item = &EntryKey> {
        self.unlink.iter().chain(self.link.iter().map(|(key, _)| key))
    }

    fn touches_dir(&self, dir: NodeId) -> bool {
        self.keys().any(|key| key.0 == dir)
    }
}

/// The components of a path. Relative paths also start at the root.
fn path_components(path: &Path) -> impl Iterator<Item = io::Result<&str>> {
    path.components().filter_map(|component| match component {
        Component::Normal(name) => Some(name.to_str().ok_or(Errno::ILSEQ.into())),
        Component::RootDir | Component::CurDir => None,
        Component::ParentDir | Component::Prefix(_) => Some(Err(Errno::INVAL.into())),
    })
}

/// Whether `path` is `ancestor` or lies inside it.
fn is_within(path: &Path, ancestor: &Path) -> io::Result<bool> {
    let path: Vec<&str> = path_components(path).collect::<io::Result<_>>()?;
    let ancestor: Vec<&str> = path_components(ancestor).collect::<io::Result<_>>()?;
    Ok(path.starts_with(&ancestor))
}
