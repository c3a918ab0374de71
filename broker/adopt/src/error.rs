//! Why nothing is adopted.

use std::io;
use std::path::{Path, PathBuf};

use node::{NewDirError, SeedError};

/// What is done here, or why not.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why nothing is adopted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or directory of Kafka's.
    #[error("cannot read {path}: {source}")]
    Read {
        /// Which.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// What is named cannot be taken as it is. The text says what to do.
    #[error("{0} {1}")]
    Unfit(PathBuf, String),
    /// Bytes that Kafka had synced are not what it wrote.
    #[error("{path} is corrupt at byte {position}: {reason}. Let Kafka repair it, or omit that replica's directory")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where the batch begins.
        position: u64,
        /// What is wrong.
        reason: String,
    },
    /// The new directory.
    #[error(transparent)]
    Directory(#[from] NewDirError),
    /// What is written in it.
    #[error(transparent)]
    Seed(#[from] SeedError),
}

/// For `map_err`.
pub(crate) fn reading(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Read {
        path: path.to_owned(),
        source,
    }
}

pub(crate) fn unfit(path: &Path, what: impl Into<String>) -> Error {
    Error::Unfit(path.to_owned(), what.into())
}
