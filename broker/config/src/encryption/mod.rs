//! Encryption at rest: loads the keys and builds the `Disk` through which a node or tool accesses its data directory.
//!
//! Invariant: a directory is opened only in its current mode, encrypted or plain. Startup never converts existing data;
//! only `weir log encrypt` and `weir log decrypt` do.

mod keys;
#[cfg(test)]
mod tests;
pub mod users;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::dirs::roster::Roster;
use node::{DataDirError, note_encryption, read_meta};
use storage::disk::Disk;
use storage::disk::encrypted::{Conversion, Converted, EncryptedDisk, EncryptionError, Entropy, KEYRING, MasterKey};

use crate::KeySource;

/// An error in loading a key, or in opening or converting a data directory.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The key file cannot be read, or the key command failed.
    #[error("cannot get a key from {from}: {problem}")]
    Unavailable { from: KeySource, problem: io::Error },
    /// The source contains an invalid key.
    #[error(
        "{from} has an invalid key in line {line}: expected 32 random bytes in base64 or hex, as from `openssl rand -base64 32`"
    )]
    Malformed {
        from: KeySource,
        /// One-based line number.
        line: usize,
    },
    /// The key file is inside the data directory, so it would be stolen with the data.
    #[error("the key file {0} is inside the data directory, where it protects nothing: move it to another disk")]
    InsideDataDir(PathBuf),
    /// A tool was run on an encrypted directory without a key.
    #[error("{0} is encrypted: pass its key with --key-file or --key-command")]
    NotGiven(PathBuf),
    #[error(transparent)]
    Keyring(#[from] EncryptionError),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A log directory is unavailable for the given reason, so a conversion would skip it.
    #[error("cannot convert without {0}, one of the node's log.dirs: {1}")]
    Absent(PathBuf, String),
    /// The path to convert is not a data directory.
    #[error(
        "{0} is not a Weir data directory: give the directory that contains weir.meta. To encrypt a new one, start the broker with a key"
    )]
    NoData(PathBuf),
}

/// Reads at least one key from a source. The current key is first.
pub fn read_keys(source: &KeySource) -> Result<Vec<MasterKey>, KeyError> {
    keys::read(source)
}

/// Returns the disk for a node's data directory, with encryption if `source` is set. The caller must have locked `dir`.
pub fn for_node(disk: Arc<dyn Disk>, dir: &Path, source: Option<&KeySource>) -> Result<Arc<dyn Disk>, KeyError> {
    Ok(for_disks(vec![disk], dir, source)?.remove(0))
}

/// Like [`for_node`], for all of a node's disks. `dir` is on the first disk.
pub fn for_disks(
    disks: Vec<Arc<dyn Disk>>,
    dir: &Path,
    source: Option<&KeySource>,
) -> Result<Vec<Arc<dyn Disk>>, KeyError> {
    let Some(source) = source else {
        return match has_keyring(dir) {
            true => Err(DataDirError::Encrypted(dir.to_owned()).into()),
            false => Ok(disks),
        };
    };
    let disk = disks[0].clone();
    if !has_keyring(dir) && is_marked_encrypted(&*disk, dir)? == Some(false) {
        return Err(DataDirError::NotEncrypted(dir.to_owned()).into());
    }
    let masters = keys::load(source, dir)?;
    let disk = EncryptedDisk::open(disk, dir, &masters, Entropy::of_the_system())?;
    tracing::info!(key = masters[0].fingerprint(), "the data directory is encrypted");
    Ok(disks.into_iter().map(|below| Arc::new(disk.over(below)) as _).collect())
}

/// Returns the disk for a tool that inspects `dir`. The key is loaded only if the directory is encrypted.
pub fn for_tool(disk: Arc<dyn Disk>, dir: &Path, source: Option<&KeySource>) -> Result<Arc<dyn Disk>, KeyError> {
    if !has_keyring(dir) && !matches!(is_marked_encrypted(&*disk, dir), Ok(Some(true))) {
        return Ok(disk);
    }
    let source = source.ok_or_else(|| KeyError::NotGiven(dir.to_owned()))?;
    Ok(Arc::new(EncryptedDisk::as_it_is(disk, dir, &keys::load(source, dir)?)?))
}

/// Encrypts or decrypts `dir` and the node's other log directories. The caller must have locked `dir`.
pub fn convert(disk: Arc<dyn Disk>, dir: &Path, source: &KeySource, encrypts: bool) -> Result<Converted, KeyError> {
    let mut further = Vec::new();
    if let Some(roster) = Roster::read(&*disk, dir)? {
        for listed in &roster.listed {
            match roster.mismatch_reason(&*disk, listed, dir) {
                Some(why) => return Err(KeyError::Absent(listed.path.clone(), why)),
                None => further.push(listed.path.clone()),
            }
        }
    }
    let conversion = Conversion {
        further: &further,
        disk: disk.clone(),
        dir,
        is_marked: is_marked_encrypted(&*disk, dir)?.ok_or_else(|| KeyError::NoData(dir.to_owned()))?,
        masters: &keys::load(source, dir)?,
        entropy: Entropy::of_the_system(),
        mark: &|is_encrypted| note_encryption(&*disk, dir, is_encrypted).map_err(io::Error::other),
    };
    Ok(match encrypts {
        true => conversion.encrypt()?,
        false => conversion.decrypt()?,
    })
}

/// Whether `dir` is encrypted or partially converted.
pub fn has_keyring(dir: &Path) -> bool {
    dir.join(KEYRING).exists()
}

/// Whether `weir.meta` marks the directory as encrypted; `None` if that file is missing.
fn is_marked_encrypted(plain: &dyn Disk, dir: &Path) -> Result<Option<bool>, DataDirError> {
    match read_meta(plain, dir) {
        Err(DataDirError::Encrypted(_)) => Ok(Some(true)),
        read => Ok(read?.map(|_| false)),
    }
}
