//! Errors of encryption at rest.

use std::io;
use std::path::{Path, PathBuf};

use super::KEYRING;

/// Why an encrypted data directory cannot be opened or converted. None of these errors modifies its data.
#[derive(Debug, thiserror::Error)]
pub enum EncryptionError {
    /// None of the master keys decrypts the keyring.
    #[error(
        "{dir} is encrypted with another key (fingerprint {needed}; given: {given}): provide that key. To rotate keys, put the \
         new key on the first line and the old key on the second"
    )]
    WrongKey {
        dir: PathBuf,
        /// Fingerprint of the required key.
        needed: String,
        /// Fingerprints of the provided keys.
        given: String,
    },
    #[error("no encryption key was provided")]
    NoKey,
    /// The directory has data, and no keyring.
    #[error("{0} has data but no {KEYRING}: if it is encrypted, restore that file from a backup")]
    NoKeyring(PathBuf),
    /// The keyring is corrupt.
    #[error("{0} is corrupt: restore it from a backup taken after the last key rotation")]
    Damaged(PathBuf),
    /// The keyring was written by a newer release.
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
    /// An I/O operation failed.
    #[error("cannot {operation} {path}: {source}")]
    Io {
        operation: &'static str,
        path: PathBuf,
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
