//! What can go wrong with a log, with the place and the values that a person needs to act on it.

use std::io;
use std::path::{Path, PathBuf};

use super::files::display_name;
use crate::disk::{NoSpace, is_lost};
use crate::producer_state::SequenceError;

/// A failed operation on a log.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The disk refused an operation; the log's content is as before.
    #[error("{operation} {path}: {source}")]
    Io {
        /// What was tried, as a verb.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// No room for the write; nothing was appended, and the next append may succeed.
    #[error("{room} for {path}: {}; writes then resume automatically", .room.step())]
    Full {
        /// The segment's file.
        path: PathBuf,
        /// Which room it is.
        room: NoSpace,
    },
    /// A write failed and could not be cut back, or a sync failed: what the disk holds is in doubt until a restart
    /// verifies it.
    #[error("{dir}: an earlier write or sync failed; the log accepts no writes until the broker is restarted")]
    Poisoned {
        /// The partition's directory.
        dir: PathBuf,
    },
    /// The offset is not in the log.
    #[error("offset {offset} is out of range: the log spans {start} to {end}")]
    OutOfRange {
        /// The offset asked for.
        offset: i64,
        /// The log start offset.
        start: i64,
        /// The log end offset.
        end: i64,
    },
    /// Bytes below the synced mark do not read as they were written.
    #[error("{0}")]
    Damaged(Corruption),
    /// The log could not be opened, and nothing of it is known to be wrong. It is tried again.
    #[error("{dir} is temporarily unavailable and will be reopened: {reason}")]
    Unavailable {
        /// The partition's directory.
        dir: PathBuf,
        /// What the system said.
        reason: String,
    },
    /// The producer's sequence does not fit.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
}

/// Where and how a log is damaged. Offsets below `offset` can still be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file} is damaged at byte {position} (offset {offset}): {reason}")]
pub struct Corruption {
    /// The segment's file.
    pub file: String,
    /// The byte in it.
    pub position: u64,
    /// The first offset that cannot be read.
    pub offset: i64,
    /// What was expected and found.
    pub reason: String,
}

impl Corruption {
    pub(super) fn new(file: &Path, position: u64, offset: i64, reason: String) -> Self {
        Corruption {
            file: display_name(file),
            position,
            offset,
            reason,
        }
    }
}

impl LogError {
    /// Whether it says nothing of what is on the disk: another try may find all in order. The disk's own word that it has lost
    /// what was asked for is not of that kind, nor is damage.
    pub fn says_nothing(&self) -> bool {
        match self {
            LogError::Io { source, .. } => !is_lost(source),
            LogError::Full { .. } | LogError::Unavailable { .. } => true,
            _ => false,
        }
    }

    /// An I/O error with its place; `ENOSPC`, `EDQUOT` and `EFBIG` become [`LogError::Full`], but for a sync, after which no room
    /// brings back what was to be durable.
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
