//! The identity and format version of the data directory.
//!
//! `weir.meta` consists of `key=value` lines: `format` (of the whole directory), `cluster.id` and `node.id`; on a
//! cluster node also `directory.id`, `metadata.first` and `metadata.own` ([`ClusterIdentity`]). It is the first file
//! written, except for the keyring of an encrypted directory. Each write-ahead ring that startup must replay has a line
//! `ring=<directory id> <ring id>`. A directory with seeded partitions but no metadata has the line
//! `joining=<directory id>` until its cluster has admitted it.
//!
//! There is one [`FORMAT`]. The readers of all other files also read what earlier formats stored, so the migration of a
//! directory is the atomic replacement of `weir.meta`. It precedes every other write, and releases that lack the format
//! refuse the directory from then on.

pub(crate) mod new_dir;
pub(crate) mod partition_dir;
pub(crate) mod permissions;
pub mod roster;
pub(crate) mod stored_settings;

use std::io;
use std::path::{Path, PathBuf};

use storage::disk::{Disk, read_file, replace_file};
use uuid::Uuid;

/// The format that this release writes. It reads all earlier ones.
pub const FORMAT: u32 = 8;
/// Added to the format number if the files are encrypted.
const FORMAT_FLAG_ENCRYPTED: u32 = 100;
/// Added to the format number while a write-ahead ring may hold records that the segments lack.
const FORMAT_FLAG_RING: u32 = 1_000;

/// The file that identifies a directory's cluster and node.
pub const META: &str = "weir.meta";
/// The content of `weir.meta` during a restore or a conversion from Kafka. Every release refuses to start on it.
pub(super) const UNFINISHED_MARKER: &str = "unfinished=restore\n";
/// Kafka's equivalent of `weir.meta`.
pub(crate) const KAFKA_META: &str = "meta.properties";

/// The cluster and node that own a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Meta {
    pub cluster_id: String,
    pub node_id: i32,
    /// `None` on a standalone node.
    pub place: Option<ClusterIdentity>,
}

/// The identity of a node in a cluster, known before it has read the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterIdentity {
    /// The random id of the data directory. A replacement disk always gets a new one.
    pub directory: Uuid,
    /// The Raft id of the metadata group's first member: see [`consensus::member_of`].
    pub first: u64,
    /// The Raft id of the metadata replica in this directory.
    pub own: u64,
}

impl ClusterIdentity {
    /// Returns the directory id to join with, if the directory has seeded partitions and has not yet joined the node
    /// with their metadata.
    pub fn joining_id(disk: &dyn Disk, dir: &Path) -> Result<Option<Uuid>, DataDirError> {
        Ok(read_format(disk, dir)?.joining)
    }
}

/// A write-ahead ring that may have records which the segments lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ListedRing {
    /// The id of the ring's log directory; nil for the first directory.
    pub(crate) dir: Uuid,
    pub(crate) id: Uuid,
}

/// The decoded `format=` number, and the rings that require [`FORMAT_FLAG_RING`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Format {
    version: u32,
    is_encrypted: bool,
    pub(crate) rings: Vec<ListedRing>,
    /// See [`ClusterIdentity::joining_id`].
    joining: Option<Uuid>,
}

impl Format {
    fn parse(number: u32, text: &str) -> Self {
        let ring = |line: &str| {
            let (dir, id) = line.strip_prefix("ring=")?.trim().split_once(' ')?;
            let (dir, id) = (dir.parse().ok()?, id.parse().ok()?);
            Some(ListedRing { dir, id })
        };
        Format {
            version: number % FORMAT_FLAG_ENCRYPTED,
            is_encrypted: number % FORMAT_FLAG_RING >= FORMAT_FLAG_ENCRYPTED,
            rings: text.lines().filter_map(ring).collect(),
            joining: parse_property(text, "joining"),
        }
    }

    /// Whether the directory exists, and has an earlier format.
    pub(crate) fn is_outdated(&self) -> bool {
        (1..FORMAT).contains(&self.version)
    }

    fn number(&self) -> u32 {
        let has_ring = !self.rings.is_empty();
        self.version + u32::from(self.is_encrypted) * FORMAT_FLAG_ENCRYPTED + u32::from(has_ring) * FORMAT_FLAG_RING
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error(
        "{0} contains Apache Kafka data: choose another --data-dir, or create one from this data with `weir adopt`"
    )]
    Kafka(PathBuf),
    #[error(
        "{dir} was written by a newer release of Weir (format {found}; this release reads up to {FORMAT}): use that release"
    )]
    Future { dir: PathBuf, found: u32 },
    /// The directory is encrypted, but no key is configured.
    #[error(
        "{0} is encrypted: set weir.encryption.key.file or weir.encryption.key.command for `weir serve`, or decrypt it with `weir \
         log decrypt`"
    )]
    Encrypted(PathBuf),
    #[error("{0} is not encrypted, but an encryption key is set: first run `weir log encrypt` with that key")]
    NotEncrypted(PathBuf),
    #[error(
        "{dir} belongs to node {found}, but node.id is {configured}: set node.id={found} or choose another --data-dir"
    )]
    OtherNode { dir: PathBuf, found: i32, configured: i32 },
    #[error(
        "{dir} contains Weir data ({found}) but no {META}: restore that file from a backup, or choose an empty --data-dir"
    )]
    MetaLost {
        dir: PathBuf,
        /// The name of the entry that was found.
        found: String,
    },
    #[error("{0} is not the first of its node's log.dirs; the first, which holds the journal, was {1}")]
    NotFirst(PathBuf, PathBuf),
    /// The first log directory is empty, but another one contains partitions.
    #[error(
        "{0}, the first of log.dirs, has no data, but {1} contains partitions: mount the first disk. If it is lost, so is the \
         journal, and the other directories cannot be used: see docs/operating/disks.md"
    )]
    FirstLost(PathBuf, PathBuf),
    /// The path cannot be used or replaced as a log directory, for the given reason.
    #[error("cannot use {0} in this node's log.dirs: {1}")]
    Unfit(PathBuf, String),
    #[error(
        "{0} contains an unfinished restore: if `weir restore` or `weir adopt` is no longer running, empty the directory and run \
         it again"
    )]
    Unfinished(PathBuf),
    #[error("{0} is not a valid Weir file: restore it from a backup, or choose an empty --data-dir")]
    Unreadable(PathBuf),
    #[error("cannot use {path} as a data directory: {source}; check that it exists and is writable by this user")]
    Io { path: PathBuf, source: io::Error },
}

/// Reads `weir.meta` without changing anything. Returns `None` if the file does not exist.
pub fn read_meta(disk: &dyn Disk, dir: &Path) -> Result<Option<Meta>, DataDirError> {
    Ok(read_with_format(disk, dir)?.map(|(meta, _)| meta))
}

fn read_with_format(disk: &dyn Disk, dir: &Path) -> Result<Option<(Meta, Format)>, DataDirError> {
    let path = dir.join(META);
    match read_file(disk, &path) {
        Ok(content) => {
            let text = String::from_utf8(content).map_err(|_| DataDirError::Unreadable(path.clone()))?;
            let (meta, format) = parse_meta(&text, dir, &path)?;
            match (format.is_encrypted, disk.is_encrypted()) {
                (true, false) => Err(DataDirError::Encrypted(dir.to_path_buf())),
                (false, true) => Err(DataDirError::NotEncrypted(dir.to_path_buf())),
                _ => Ok(Some((meta, format))),
            }
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(DataDirError::Io { path, source }),
    }
}

/// Opens the data directory, or initializes it with `new_cluster_id`. It does not migrate it.
pub(crate) fn open(
    disk: &dyn Disk,
    dir: &Path,
    node_id: i32,
    new_cluster_id: &str,
) -> Result<(Meta, Format), DataDirError> {
    let io = |path: &Path| {
        let path = path.to_path_buf();
        move |source| DataDirError::Io { path, source }
    };
    disk.create_dir_all(dir).map_err(io(dir))?;
    // Sync the parent on every startup, because the first startup may have crashed before doing so.
    let parent = match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => dir,
    };
    use io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
    match disk.sync_dir(parent) {
        // Without access to the parent, leave the sync to whoever created the directory. A read-only filesystem has
        // nothing to sync.
        Err(error) if matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem) => {}
        synced => synced.map_err(io(parent))?,
    }
    match read_with_format(disk, dir)? {
        Some((meta, _)) if meta.node_id != node_id => Err(DataDirError::OtherNode {
            dir: dir.to_path_buf(),
            found: meta.node_id,
            configured: node_id,
        }),
        Some((_, format)) if format.joining.is_some() => Err(DataDirError::Unfit(
            dir.to_path_buf(),
            "it has one broker's partitions of an adopted or restored cluster: start it with --cluster, and the other nodes too".into(),
        )),
        Some(found) => Ok(found),
        None => {
            let entries = disk.list(dir).map_err(io(dir))?;
            if entries.iter().any(|entry| entry.name == KAFKA_META) {
                return Err(DataDirError::Kafka(dir.to_path_buf()));
            }
            let own = ["journal", "__cluster_metadata-0"];
            if let Some(entry) = entries.iter().find(|entry| own.contains(&entry.name.as_str())) {
                return Err(DataDirError::MetaLost {
                    dir: dir.to_path_buf(),
                    found: entry.name.clone(),
                });
            }
            let meta = Meta {
                cluster_id: new_cluster_id.to_string(),
                node_id,
                place: None,
            };
            write_meta(disk, dir, &meta)?;
            Ok((meta, Format::default()))
        }
    }
}

/// Durably writes `weir.meta`.
pub fn write_meta(disk: &dyn Disk, dir: &Path, meta: &Meta) -> Result<(), DataDirError> {
    let mut format = read_format(disk, dir)?;
    format.is_encrypted = disk.is_encrypted();
    write_with_format(disk, dir, meta, format)
}

/// Durably sets the directory's [joining id](ClusterIdentity::joining_id).
pub(crate) fn mark_joining(disk: &dyn Disk, dir: &Path, id: Uuid) -> Result<(), DataDirError> {
    change_format(disk, dir, |stored| stored.joining = Some(id))
}

/// Whether the directory has an earlier format, so that the release that wrote it can still open it.
pub fn needs_migration(disk: &dyn Disk, dir: &Path) -> Result<bool, DataDirError> {
    Ok(read_format(disk, dir)?.is_outdated())
}

/// Durably gives the directory the current [`FORMAT`], unless it has it.
///
/// If the process is killed between the rename and the sync of the directory, the next start finds the new format but
/// it is not durable yet. Opening the journal syncs the directory again, before anything else is written.
pub fn migrate(disk: &dyn Disk, dir: &Path) -> Result<(), DataDirError> {
    if needs_migration(disk, dir)? {
        change_format(disk, dir, |_| {})?;
        tracing::info!(
            format = FORMAT,
            "migrated the data directory; earlier releases can no longer open it"
        );
    }
    Ok(())
}

/// Durably updates the list of write-ahead rings.
pub(crate) fn update_ring_list(
    disk: &dyn Disk,
    dir: &Path,
    change: impl FnOnce(&mut Vec<ListedRing>),
) -> Result<(), DataDirError> {
    change_format(disk, dir, |stored| change(&mut stored.rings))
}

/// The write-ahead rings that startup must replay.
pub(crate) fn listed_rings(disk: &dyn Disk, dir: &Path) -> Result<Vec<ListedRing>, DataDirError> {
    Ok(read_format(disk, dir)?.rings)
}

fn change_format(disk: &dyn Disk, dir: &Path, change: impl FnOnce(&mut Format)) -> Result<(), DataDirError> {
    let (meta, mut format) = read_with_format(disk, dir)?.ok_or_else(|| DataDirError::Unreadable(dir.join(META)))?;
    change(&mut format);
    write_with_format(disk, dir, &meta, format)
}

/// Durably records whether the directory's files are encrypted. Used by the conversion tools.
pub fn note_encryption(disk: &dyn Disk, dir: &Path, is_encrypted: bool) -> Result<(), DataDirError> {
    let path = dir.join(META);
    let (meta, format) = match read_file(disk, &path) {
        Ok(content) => parse_meta(&String::from_utf8_lossy(&content), dir, &path)?,
        Err(source) => return Err(DataDirError::Io { path, source }),
    };
    write_with_format(disk, dir, &meta, Format { is_encrypted, ..format })
}

/// Reads the format from `weir.meta`. The version is 0 if there is none.
fn read_format(disk: &dyn Disk, dir: &Path) -> Result<Format, DataDirError> {
    let path = dir.join(META);
    let text = roster::read_text(disk, &path).map_err(|source| DataDirError::Io { path, source })?;
    let text = text.unwrap_or_default();
    let format = text
        .lines()
        .find_map(|line| line.strip_prefix("format=")?.trim().parse().ok());
    Ok(Format::parse(format.unwrap_or(0), &text))
}

fn write_with_format(disk: &dyn Disk, dir: &Path, meta: &Meta, mut format: Format) -> Result<(), DataDirError> {
    format.version = FORMAT;
    let (format, rings, joining) = (format.number(), format.rings, format.joining);
    let (cluster_id, node_id) = (&meta.cluster_id, meta.node_id);
    let mut text = format!("format={format}\ncluster.id={cluster_id}\nnode.id={node_id}\n");
    if let Some(ClusterIdentity { directory, first, own }) = meta.place {
        text += &format!("directory.id={directory}\nmetadata.first={first}\nmetadata.own={own}\n");
    } else if let Some(id) = joining {
        text += &format!("joining={id}\n");
    }
    text.extend(rings.iter().map(|it| format!("ring={} {}\n", it.dir, it.id)));
    let path = dir.join(META);
    replace_file(disk, &path, text.as_bytes()).map_err(|source| DataDirError::Io { path, source })
}

fn parse_meta(text: &str, dir: &Path, path: &Path) -> Result<(Meta, Format), DataDirError> {
    if text == UNFINISHED_MARKER {
        return Err(DataDirError::Unfinished(dir.to_path_buf()));
    }
    let value = |key: &str| roster::property_value(text, key).map(str::trim);
    let unreadable = || DataDirError::Unreadable(path.to_path_buf());
    let found: u32 = parse_property(text, "format").ok_or_else(unreadable)?;
    let format = Format::parse(found, text);
    if found > FORMAT && !(format.number() == found && (1..=FORMAT).contains(&format.version)) {
        return Err(DataDirError::Future {
            dir: dir.to_path_buf(),
            found,
        });
    }
    if let Some(first) = value("first") {
        return Err(DataDirError::NotFirst(dir.to_path_buf(), first.into()));
    }
    let meta = Meta {
        cluster_id: value("cluster.id").ok_or_else(unreadable)?.to_string(),
        node_id: parse_property(text, "node.id").ok_or_else(unreadable)?,
        place: match value("directory.id") {
            None => None,
            Some(directory) => Some(ClusterIdentity {
                directory: directory.parse().map_err(|_| unreadable())?,
                first: parse_property(text, "metadata.first").ok_or_else(unreadable)?,
                own: parse_property(text, "metadata.own").ok_or_else(unreadable)?,
            }),
        },
    };
    Ok((meta, format))
}

fn parse_property<T: std::str::FromStr>(text: &str, key: &str) -> Option<T> {
    roster::property_value(text, key)?.trim().parse().ok()
}

/// Returns the absolute path without a trailing slash.
pub fn whole(path: &Path) -> PathBuf {
    let whole = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    whole.components().collect()
}
