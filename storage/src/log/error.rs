//! Log errors, with the paths and values that an operator needs.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{NoSpace, is_lost};
use crate::producer_state::SequenceError;

/// A failed operation on a log.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O operation failed. The log is unchanged.
    #[error("{operation} {path}: {source}")]
    Io {
        /// The failed operation, as a verb.
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// Out of disk space. Nothing was appended, and the append can be retried.
    #[error("{room} for {path}: {}; writes then resume automatically", .room.step())]
    Full {
        /// The segment's file.
        path: PathBuf,
        /// The limit that was reached.
        room: NoSpace,
    },
    /// A sync, or the rollback of a failed write, failed. The disk's content is unknown until a restart verifies it.
    #[error("{dir}: an earlier write or sync failed; the log accepts no writes until the broker is restarted")]
    Poisoned {
        /// The partition's directory.
        dir: PathBuf,
    },
    /// The offset is not in the log.
    #[error("offset {offset} is out of range: the log spans {start} to {end}")]
    OutOfRange {
        offset: i64,
        /// The log start offset.
        start: i64,
        /// The log end offset.
        end: i64,
    },
    /// Data below the synced mark is corrupt.
    #[error("{0}")]
    Damaged(Corruption),
    /// The log could not be opened, but is not known to be corrupt. Opening will be retried.
    #[error("{dir} is temporarily unavailable and will be reopened: {reason}")]
    Unavailable {
        /// The partition's directory.
        dir: PathBuf,
        reason: String,
    },
    /// The producer's sequence check failed.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
}

/// The location and cause of corruption in a log. Offsets below `offset` can still be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file} is damaged at byte {position} (offset {offset}): {reason}")]
pub struct Corruption {
    /// The segment's file.
    pub file: String,
    /// Byte position in the file.
    pub position: u64,
    /// The first offset that cannot be read.
    pub offset: i64,
    /// What was expected and found.
    pub reason: String,
}

impl Corruption {
    pub(super) fn new(file: &Path, position: u64, offset: i64, reason: String) -> Self {
        Corruption {
            file: file.display().to_string(),
            position,
            offset,
            reason,
        }
    }
}

impl LogError {
    /// Whether the error may be transient: it indicates neither corruption nor data loss on the device.
    pub fn may_be_transient(&self) -> bool {
        match self {
            LogError::Io { source, .. } => !is_lost(source),
            LogError::Full { .. } | LogError::Unavailable { .. } => true,
            _ => false,
        }
    }

    /// Wraps an I/O error. `ENOSPC`, `EDQUOT` and `EFBIG` become [`LogError::Full`], except in a sync, where freeing
    /// space cannot recover the lost data.
    pub(crate) fn io(operation: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        let path = path.into();
        match NoSpace::of(&source).filter(|_| !operation.starts_with("sync")) {
            Some(room) => LogError::Full { path, room },
            None => LogError::plain_io(operation, path, source),
        }
    }

    /// [`LogError::Io`], even if the cause is a full disk.
    pub fn plain_io(operation: &'static str, path: PathBuf, source: io::Error) -> Self {
        LogError::Io {
            operation,
            path,
            source,
        }
    }
}

/// [`LogError::io`] as an argument of `map_err`.
pub(super) fn io_error(operation: &'static str, path: &Path) -> impl Fn(io::Error) -> LogError + Copy {
    move |error| LogError::io(operation, path, error)
}
