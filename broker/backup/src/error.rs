//! Backup and restore errors.

use std::io;
use std::path::PathBuf;

use client::ClientError;
use node::SeedError;

/// Why a backup or restore failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the cluster failed.
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// Access to the backup directory or object store failed.
    #[error("cannot access {place}: {}", object_storage::describe(source))]
    Store {
        /// The backup location.
        place: String,
        source: Box<object_store::Error>,
    },
    #[error("{file} is corrupt: {reason}")]
    Damaged {
        /// The full path, including the backup location.
        file: String,
        reason: String,
    },
    #[error("{0} is missing")]
    Missing(String),
    #[error("{0} was written by a newer release of Weir: use that release")]
    Future(String),
    #[error("{0} contains no backup: create one with `weir backup {0}`")]
    NoBackup(String),
    #[error("{place} has no backup {id}: list the backups with `weir backup list {place}`")]
    NoSuchBackup {
        /// The backup location.
        place: String,
        id: String,
    },
    #[error(
        "backup {id} has no topic {topic}: if the topic was deleted before then, choose an earlier time with --until"
    )]
    NoSuchTopic { id: String, topic: String },
    /// The location holds backups of another cluster.
    #[error(
        "{place} contains backups of cluster {theirs}, but this is cluster {ours}: use a separate location for each cluster, including \
         a restored one"
    )]
    OtherCluster {
        /// The backup location.
        place: String,
        /// The cluster id in the existing backups.
        theirs: String,
        /// The id of the cluster being backed up.
        ours: String,
    },
    /// A new backup would sort before an existing one.
    #[error("backup {0} is dated later than this host's clock: correct the clock, or choose another location")]
    ClockBehind(String),
    /// Concurrent compaction or deletion invalidated every copy round.
    #[error(
        "{0} was compacted or deleted faster than the backup could read it: run the backup closer to the cluster, or set \
         min.compaction.lag.ms on the topic"
    )]
    KeepsChanging(String),
    /// The backup would not be exact and complete.
    #[error("{0}\n  no backup was made; --allow-skipped accepts an incomplete one")]
    Incomplete(String),
    /// The backups do not determine the state at the target time.
    #[error(
        "the state at that time is unknown: {0}\n  restore a whole backup (--backup), or what is known (--accept-loss)"
    )]
    Inexact(String),
    /// Decided transactions did not get their markers in time.
    #[error("the transactions of {0} are decided but do not complete: run `weir cluster health`")]
    Unmarked(String),
    /// A prune considered this backup dead and may have deleted its files.
    #[error("this backup stalled for so long that another one treated it as killed: run it again")]
    Abandoned,
    /// Compaction removed records that a point-in-time restore needs.
    #[error(
        "{partitions} cannot be restored to that point in time: records were compacted away before they were backed up. Restore a \
         whole backup (--backup {id}), exclude these topics (--topic), or truncate them at the first missing record (--accept-loss)"
    )]
    Compacted {
        /// An abbreviated list of the affected partitions.
        partitions: String,
        /// The nearest backup.
        id: String,
    },
    /// Restored files must not be mixed with existing data.
    #[error("{0} is not empty: restore into a new or empty directory")]
    NotEmpty(PathBuf),
    #[error("cannot write to {path}: {source}")]
    Directory { path: PathBuf, source: io::Error },
    /// The encrypted user credentials cannot be restored.
    #[error("{0}")]
    Users(String),
    /// The node is not a member of the restored cluster.
    #[error("node {0} is neither in --brokers nor the --controller: set --node-id")]
    NotListed(i32),
    /// Initializing the data directory failed.
    #[error(transparent)]
    Seed(#[from] SeedError),
}

impl From<node::NewDirError> for Error {
    fn from(error: node::NewDirError) -> Self {
        match error {
            node::NewDirError::NotEmpty(path) => Error::NotEmpty(path),
            node::NewDirError::Io { path, source } => Error::Directory { path, source },
        }
    }
}
