//! Why an encrypted data directory cannot be opened.

use std::io;
use std::path::{Path, PathBuf};

use super::KEYRING;

/// Why an encrypted data directory cannot be opened, or converted. Nothing in it is lost by any of these.
#[derive(Debug, thiserror::Error)]
pub enum EncryptionError {
    /// None of the keys opens the keyring.
    #[error(
        "{dir} is encrypted with another key (its fingerprint is {needed}; given: {given}): give that key. To change keys, give the \
         new one on the first line and the old one on the second"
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
    #[error("no key is given")]
    NoKey,
    /// The directory has data, and no keyring.
    #[error("{0} has data and no {KEYRING}: if it is encrypted, restore that file from a copy")]
    NoKeyring(PathBuf),
    /// The keyring is not as it was written.
    #[error("{0} is damaged: restore it from a copy that was made since the key was last changed")]
    Damaged(PathBuf),
    /// The keyring is a newer release's.
    #[error("{0} was written by a newer release of Weir: start that release")]
    Future(PathBuf),
    /// Some files are encrypted, and some are not.
    #[error("{0} is encrypted in part: finish with `weir log encrypt`, or go back with `weir log decrypt`")]
    HalfDone(PathBuf),
    /// The keyring is full.
    #[error(
        "the key of {0} cannot be changed once more: run `weir log decrypt`, then `weir log encrypt` with the new key"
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
