//! Journal errors.

use std::io;
use std::path::{Path, PathBuf};

/// Why the journal cannot be opened, appended to or synced.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// An I/O operation failed. A failed append leaves the journal unchanged. `source` is `StorageFull` if the disk is
    /// full.
    #[error("journal: cannot {operation} {}: {source}", path.display())]
    Io {
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// Synced data is corrupt. Terms, votes and entries may be lost, so the node must not start.
    #[error("journal corrupt at byte {position} of {}, which was synced up to byte {synced_end}", path.display())]
    Damaged {
        path: PathBuf,
        /// Where the corruption starts.
        position: u64,
        /// How far the file was synced.
        synced_end: u64,
    },
    /// No journal file is complete, although one must have been in use.
    #[error("journal corrupt: no complete generation in {}", dir.display())]
    NoWholeGeneration { dir: PathBuf },
    /// The file has an unsupported format version.
    #[error("journal {} has version {found}, expected {expected}", path.display())]
    Version { path: PathBuf, found: u32, expected: u32 },
    /// A frame has a valid CRC but contains an unknown or malformed record.
    #[error("journal {}: invalid record in the write at byte {position}: {reason}", path.display())]
    UnknownRecord {
        path: PathBuf,
        /// File position of the frame.
        position: u64,
        reason: &'static str,
    },
    /// The append exceeds a size limit. Nothing was written.
    #[error("journal: {len} bytes exceed the limit of {limit}")]
    TooLarge { len: usize, limit: usize },
    /// An earlier sync failed. Permanent until restart.
    #[error("journal {} accepts no writes until a restart: {reason}", path.display())]
    Poisoned {
        path: PathBuf,
        /// The first failure.
        reason: String,
    },
}

impl JournalError {
    pub(super) fn check_len(len: usize, limit: usize) -> Result<(), Self> {
        (len <= limit).then_some(()).ok_or(Self::TooLarge { len, limit })
    }

    pub(super) fn io(operation: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io {
            operation,
            path: path.to_owned(),
            source,
        }
    }
}
