//! Adoption errors.

use std::io;
use std::path::{Path, PathBuf};

use node::{NewDirError, SeedError};

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an adoption failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A Kafka file or directory cannot be read.
    #[error("cannot read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    /// The path cannot be adopted in its current state. The message says how to fix that.
    #[error("{0} {1}")]
    Unfit(PathBuf, String),
    /// Data that Kafka had synced is corrupt.
    #[error("{path} is corrupt at byte {position}: {reason}. Let Kafka repair it, or omit that replica's directory")]
    Damaged {
        path: PathBuf,
        /// The byte position of the corrupt batch.
        position: u64,
        reason: String,
    },
    /// The new data directory cannot be created.
    #[error(transparent)]
    Directory(#[from] NewDirError),
    /// Writing the logs or the metadata failed.
    #[error(transparent)]
    Seed(#[from] SeedError),
}

/// Returns a `map_err` closure that adds the path to an I/O error.
pub(crate) fn read_error(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Read {
        path: path.to_owned(),
        source,
    }
}

pub(crate) fn unusable(path: &Path, reason: impl Into<String>) -> Error {
    Error::Unfit(path.to_owned(), reason.into())
}
