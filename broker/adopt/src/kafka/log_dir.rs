//! One of a node's `log.dirs`, or its `metadata.log.dir`.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use node::is_partition_name;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::{list_dir, read_text};
use crate::Result;
use crate::error::{read_error, unusable};

const META: &str = "meta.properties";
const LOCK: &str = ".lock";
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
const METADATA: &str = "__cluster_metadata-0";
const IN_USE_MESSAGE: &str = "is in use by Kafka: stop Kafka first";
/// Why a directory that was formatted for ZooKeeper is refused if its node has no metadata log.
pub(crate) const USES_ZOOKEEPER_MESSAGE: &str = "belongs to a ZooKeeper-based Kafka: migrate it to KRaft first, or copy the topics with \
    MirrorMaker. If it was migrated, also pass the directory that has this broker's __cluster_metadata-0";

/// A log directory of a stopped Kafka node.
pub(crate) struct LogDir {
    pub(crate) path: PathBuf,
    pub(crate) cluster_id: String,
    pub(crate) node: i32,
    /// The directory was formatted for ZooKeeper, and may have been migrated since.
    pub(crate) has_used_zookeeper: bool,
    /// Whether the broker shut down cleanly.
    pub(crate) is_clean: bool,
    /// Keyed by partition directory name.
    pub(crate) partitions: BTreeMap<String, Checkpoints>,
    pub(crate) metadata: Option<PathBuf>,
    mtime: SystemTime,
    /// A lock on Kafka's `.lock` file, if present, which prevents Kafka from starting.
    _lock: Option<File>,
}

/// Kafka's checkpointed offsets of a partition; 0 if there is none.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Checkpoints {
    /// The log start offset.
    pub(crate) start: i64,
    /// The recovery point: lower offsets are synced to disk.
    pub(crate) synced: i64,
    /// The high watermark.
    pub(crate) committed: i64,
}

impl LogDir {
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let (mtime, names) = (modified_time(path)?, list_dir(path)?);
        let Some(meta) = read_text(&path.join(META))? else {
            return Err(unusable(
                path,
                format!("has no {META}: pass the directories listed in Kafka's log.dirs"),
            ));
        };
        let value = |name: &str| {
            meta.lines()
                .find_map(|line| Some(line.strip_prefix(name)?.strip_prefix('=')?.trim()))
        };
        // A migration to KRaft leaves `meta.properties` unchanged, so `broker.id` remains in it.
        let has_used_zookeeper = value("broker.id").is_some();
        if has_used_zookeeper && value("cluster.id").is_none() {
            return Err(unusable(path, USES_ZOOKEEPER_MESSAGE));
        }
        let node = value("node.id").or(value("broker.id"));
        let node = node.and_then(|id| id.parse().ok()).filter(|id| *id >= 0);
        let Some((cluster_id, node)) = value("cluster.id").zip(node) else {
            return Err(unusable(
                &path.join(META),
                "does not contain a cluster.id and a node.id",
            ));
        };
        let lock = lock(path)?;
        let starts = read_checkpoint(&path.join("log-start-offset-checkpoint"))?;
        let synced = read_checkpoint(&path.join("recovery-point-offset-checkpoint"))?;
        let committed = read_checkpoint(&path.join("replication-offset-checkpoint"))?;
        let checkpoints = |name: &String| {
            let of = |offsets: &HashMap<String, i64>| offsets.get(name).copied().unwrap_or(0);
            Checkpoints {
                start: of(&starts),
                synced: of(&synced),
                committed: of(&committed),
            }
        };
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let partitions = names.iter().filter(|name| is_partition_name(name) && *name != METADATA);
        Ok(LogDir {
            path: path.to_owned(),
            cluster_id: cluster_id.to_owned(),
            node,
            has_used_zookeeper,
            is_clean: has(CLEAN_SHUTDOWN),
            partitions: partitions.map(|name| (name.clone(), checkpoints(name))).collect(),
            metadata: has(METADATA).then(|| path.join(METADATA)),
            mtime,
            _lock: lock,
        })
    }

    /// Fails if Kafka was started after `open`. Startup creates and deletes files, which changes the directory's mtime.
    pub(crate) fn check_unchanged(&self) -> Result<()> {
        match modified_time(&self.path)? == self.mtime {
            true => Ok(()),
            false => Err(unusable(
                &self.path,
                "changed while it was being read: keep Kafka stopped and retry",
            )),
        }
    }
}

fn modified_time(path: &Path) -> Result<SystemTime> {
    fs::metadata(path)
        .and_then(|it| it.modified())
        .map_err(read_error(path))
}

fn lock(dir: &Path) -> Result<Option<File>> {
    let path = dir.join(LOCK);
    let file = match File::open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(read_error(&path))?,
    };
    match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(Some(file)),
        Err(Errno::AGAIN | Errno::ACCESS) => Err(unusable(dir, IN_USE_MESSAGE)),
        Err(error) => Err(read_error(&path)(error.into())),
    }
}

/// Parses an offset checkpoint file (a version, a count, then `TOPIC PARTITION OFFSET` lines) into offsets by partition
/// directory name.
fn read_checkpoint(path: &Path) -> Result<HashMap<String, i64>> {
    let text = read_text(path)?.unwrap_or_default();
    let mut lines = text.lines();
    let read = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [topic, partition, offset] => Some((format!("{topic}-{partition}"), offset.parse::<i64>().ok()?.max(0))),
        _ => None,
    };
    let offsets = match (lines.next(), lines.next()) {
        (None, _) => Some(HashMap::new()),
        (Some("0"), Some(count)) => {
            let offsets: Option<HashMap<_, _>> = lines.map(read).collect();
            offsets.filter(|offsets| count.parse() == Ok(offsets.len()))
        }
        _ => None,
    };
    offsets.ok_or_else(|| {
        unusable(
            path,
            "is corrupt: start Kafka on this directory and shut it down cleanly",
        )
    })
}
