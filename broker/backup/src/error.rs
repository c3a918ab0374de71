//! Why a backup is not taken, or not restored.

use std::io;
use std::path::PathBuf;

use client::ClientError;
use node::SeedError;

/// Why a backup is not taken, or not restored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster.
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// The folder or the object store.
    #[error("cannot access {place}: {}", objects::describe(source))]
    Store {
        /// As it was named.
        place: String,
        /// Its answer.
        source: Box<object_store::Error>,
    },
    /// A file is not as it was written.
    #[error("{file} is corrupt: {reason}")]
    Damaged {
        /// With its place.
        file: String,
        /// What is wrong.
        reason: String,
    },
    /// A file is gone.
    #[error("{0} is missing")]
    Missing(String),
    /// A later release has written it.
    #[error("{0} was written by a newer release of Weir: use that release")]
    Future(String),
    /// The place has none.
    #[error("{0} contains no backup: create one with `weir backup {0}`")]
    NoBackup(String),
    /// No backup has that id.
    #[error("{place} has no backup {id}: list the backups with `weir backup list {place}`")]
    NoSuchBackup {
        /// As it was named.
        place: String,
        /// What was asked for.
        id: String,
    },
    /// The backup has no topic of that name.
    #[error(
        "backup {id} has no topic {topic}: if the topic was deleted before then, choose an earlier time with --until"
    )]
    NoSuchTopic {
        /// The backup.
        id: String,
        /// What was asked for.
        topic: String,
    },
    /// The place is another cluster's.
    #[error(
        "{place} contains backups of cluster {theirs}, but this is cluster {ours}: use a separate location for each cluster, including \
         a restored one"
    )]
    OtherCluster {
        /// As it was named.
        place: String,
        /// The id in its backups.
        theirs: String,
        /// That of the source.
        ours: String,
    },
    /// A new backup would not count as the newest.
    #[error("backup {0} is dated later than this host's clock: correct the clock, or choose another location")]
    ClockBehind(String),
    /// Each round has met something that calls for another.
    #[error(
        "{0} was compacted or deleted faster than the backup could read it: run the backup closer to the cluster, or set \
         min.compaction.lag.ms on the topic"
    )]
    Restless(String),
    /// Transactions keep waiting for their markers.
    #[error("the transactions of {0} are decided but do not complete: run `weir cluster health`")]
    Unmarked(String),
    /// It was taken for dead, and its files may be gone.
    #[error("this backup stalled for so long that another one treated it as killed: run it again")]
    GivenUp,
    /// No backup has the records that lead up to the moment.
    #[error(
        "{partitions} cannot be restored to that point in time: records were compacted away before they were backed up. Restore a \
         whole backup (--backup {id}), exclude these topics (--topic), or truncate them at the first missing record (--accept-loss)"
    )]
    Compacted {
        /// Some of them.
        partitions: String,
        /// The nearest backup.
        id: String,
    },
    /// Files of two moments must not mix.
    #[error("{0} is not empty: restore into a new or empty directory")]
    NotEmpty(PathBuf),
    /// The data directory.
    #[error("cannot write to {path}: {source}")]
    Directory {
        /// The file or directory.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// The encrypted users.
    #[error("{0}")]
    Users(String),
    /// The node has no share of the cluster.
    #[error("node {0} is neither in --brokers nor the --controller: set --node-id")]
    NotListed(i32),
    /// What makes a data directory.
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
