//! Why an encrypted data directory cannot be opened.

use std::io;
use std::path::{Path, PathBuf};

use super::KEYRING;

/// Why an encrypted data directory cannot be opened, or converted. Nothing in it is lost by any of these.
#[derive(Debug, thiserror::Error)]
pub enum EncryptionError {
    /// None of the keys opens the keyring.
    #[error(
        "{dir} is encrypted with another key (fingerprint {needed}; given: {given}): provide that key. To rotate keys, put the \
         new key on the first line and the old key on the second"
    )]
    WrongKey {
        /// The data directory.
        dir: PathBuf,
        /// The fingerprint of the key that opens it.
        needed: String,
        /// Those of the keys that were given.
        given: String,
    },
    /// No key was given.
    #[error("no encryption key was provided")]
    NoKey,
    /// The directory has data, and no keyring.
    #[error("{0} has data but no {KEYRING}: if it is encrypted, restore that file from a backup")]
    NoKeyring(PathBuf),
    /// The keyring is not as it was written.
    #[error("{0} is corrupt: restore it from a backup taken after the last key rotation")]
    Damaged(PathBuf),
    /// The keyring is a newer release's.
    #[error("{0} was written by a newer release of Weir: use that release")]
    Future(PathBuf),
    /// Some files are encrypted, and some are not.
    #[error("{0} is partially encrypted: finish with `weir log encrypt`, or revert with `weir log decrypt`")]
    HalfDone(PathBuf),
    /// The keyring is full.
    #[error(
        "{0} has reached the limit of key rotations: run `weir log decrypt`, then `weir log encrypt` with the new key"
    )]
    TooManyKeys(PathBuf),
    /// The disk refused.
    #[error("cannot {operation} {path}: {source}")]
    Io {
        /// What was tried.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
}

impl EncryptionError {
    pub(super) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| EncryptionError::Io {
            operation,
            path: path.to_owned(),
            source,
        }
    }
}
