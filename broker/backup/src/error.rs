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
    #[error("cannot use {place}: {source}")]
    Store {
        /// As it was named.
        place: String,
        /// Its answer.
        source: Box<object_store::Error>,
    },
    /// A file is not as it was written.
    #[error("{file} is damaged: {reason}")]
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
    #[error("{0} is of a newer release of Weir: use that one")]
    Future(String),
    /// The place has none.
    #[error("{0} has no backup: `weir backup {0}` takes one")]
    NoBackup(String),
    /// No backup has that id.
    #[error("{place} has no backup {id}: `weir backup list {place}` names them")]
    NoSuchBackup {
        /// As it was named.
        place: String,
        /// What was asked for.
        id: String,
    },
    /// The backup has no topic of that name.
    #[error("backup {id} has no topic {topic}: if it was deleted before, name an earlier moment with --until")]
    NoSuchTopic {
        /// The backup.
        id: String,
        /// What was asked for.
        topic: String,
    },
    /// The place is another cluster's.
    #[error(
        "{place} has backups of the cluster {theirs}, and this is {ours}: give each cluster a place of its own, a restored one too"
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
    #[error("backup {0} lies in the future of this machine's clock: set the clock, or choose another place")]
    ClockBehind(String),
    /// Each round has met something that calls for another.
    #[error(
        "{0} changed faster than a backup could follow, by compaction or deletion: run it nearer to the cluster, or give the topic a \
         min.compaction.lag.ms"
    )]
    Restless(String),
    /// Transactions keep waiting for their markers.
    #[error("the transactions of {0} are decided and do not end: see `weir cluster health`")]
    Unmarked(String),
    /// It was taken for dead, and its files may be gone.
    #[error("this backup was held up for so long that another has taken it for killed: run it again")]
    GivenUp,
    /// No backup has the records that lead up to the moment.
    #[error(
        "{partitions} cannot be restored as of that moment: records were compacted away before a backup had them. Restore a backup as \
         it was taken (--backup {id}), leave these out (--topic), or let them end where records are missing (--accept-loss)"
    )]
    Compacted {
        /// Some of them.
        partitions: String,
        /// The nearest backup.
        id: String,
    },
    /// Files of two moments must not mix.
    #[error("{0} is not empty: restore into a new or an empty directory")]
    NotEmpty(PathBuf),
    /// The data directory.
    #[error("cannot write to {path}: {source}")]
    Directory {
        /// The file or directory.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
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
