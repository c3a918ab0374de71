//! Encryption at rest: from where a key lies to the disk that a node, or a tool, sees its data directory through.
//!
//! Invariant: a directory is opened as what it is, or not at all. No setting makes a start encrypt or decrypt what is there: that
//! is for `weir log encrypt` and `weir log decrypt`.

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

const LOG_TARGET: &str = "broker::encryption";

/// Why a data directory is not opened with the key that is given, or without one.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The file or the command gives nothing.
    #[error("cannot get a key from {from}: {problem}")]
    Unavailable {
        /// Where it was to come from.
        from: KeySource,
        /// What happened.
        problem: io::Error,
    },
    /// It gives something else.
    #[error(
        "{from} has an invalid key in line {line}: expected 32 random bytes in base64 or hex, as from `openssl rand -base64 32`"
    )]
    Malformed {
        /// Where it was to come from.
        from: KeySource,
        /// From 1.
        line: usize,
    },
    /// Who takes the data would have it.
    #[error("the key file {0} is inside the data directory, where it protects nothing: move it to another disk")]
    BesideTheData(PathBuf),
    /// A tool was given none.
    #[error("{0} is encrypted: pass its key with --key-file or --key-command")]
    NotGiven(PathBuf),
    /// The keyring.
    #[error(transparent)]
    Keyring(#[from] EncryptionError),
    /// What the directory says of itself.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// One of the node's directories would be left out; why.
    #[error("cannot convert without {0}, one of the node's log.dirs: {1}")]
    Absent(PathBuf, String),
    /// There is nothing to convert.
    #[error(
        "{0} is not a Weir data directory: give the directory that contains weir.meta. To encrypt a new one, start the broker with a key"
    )]
    NoData(PathBuf),
}

/// The keys of a source, the current one first; at least one.
pub fn read_keys(source: &KeySource) -> Result<Vec<MasterKey>, KeyError> {
    keys::read(source)
}

/// The disk of a node that starts in `dir`, which is locked.
pub fn for_node(disk: Arc<dyn Disk>, dir: &Path, source: Option<&KeySource>) -> Result<Arc<dyn Disk>, KeyError> {
    Ok(for_disks(vec![disk], dir, source)?.remove(0))
}

/// The same for all disks of a node, of which the first has `dir`.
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
    if !has_keyring(dir) && is_marked(&*disk, dir)? == Some(false) {
        return Err(DataDirError::NotEncrypted(dir.to_owned()).into());
    }
    let masters = keys::load(source, dir)?;
    let disk = EncryptedDisk::open(disk, dir, &masters, Entropy::of_the_system())?;
    tracing::info!(target: LOG_TARGET, key = masters[0].fingerprint(), "the data directory is encrypted");
    Ok(disks.into_iter().map(|below| Arc::new(disk.over(below)) as _).collect())
}

/// The disk of a tool that looks into the data directory `dir`. A key that is not needed is not asked for.
pub fn for_tool(disk: Arc<dyn Disk>, dir: &Path, source: Option<&KeySource>) -> Result<Arc<dyn Disk>, KeyError> {
    if !has_keyring(dir) && !matches!(is_marked(&*disk, dir), Ok(Some(true))) {
        return Ok(disk);
    }
    let source = source.ok_or_else(|| KeyError::NotGiven(dir.to_owned()))?;
    Ok(Arc::new(EncryptedDisk::as_it_is(disk, dir, &keys::load(source, dir)?)?))
}

/// Encrypts, or decrypts, the files of the data directory `dir`, which is locked, and of the node's other directories.
pub fn convert(disk: Arc<dyn Disk>, dir: &Path, source: &KeySource, encrypts: bool) -> Result<Converted, KeyError> {
    let mut further = Vec::new();
    if let Some(roster) = Roster::read(&*disk, dir)? {
        for listed in &roster.listed {
            match roster.why_not_of(&*disk, listed, dir) {
                Some(why) => return Err(KeyError::Absent(listed.path.clone(), why)),
                None => further.push(listed.path.clone()),
            }
        }
    }
    let conversion = Conversion {
        further: &further,
        disk: disk.clone(),
        dir,
        is_marked: is_marked(&*disk, dir)?.ok_or_else(|| KeyError::NoData(dir.to_owned()))?,
        masters: &keys::load(source, dir)?,
        entropy: Entropy::of_the_system(),
        mark: &|is_encrypted| note_encryption(&*disk, dir, is_encrypted).map_err(io::Error::other),
    };
    Ok(match encrypts {
        true => conversion.encrypt()?,
        false => conversion.decrypt()?,
    })
}

/// Whether `dir` is a data directory that is encrypted, or on its way there or back.
pub fn has_keyring(dir: &Path) -> bool {
    dir.join(KEYRING).exists()
}

/// Whether `weir.meta` says that the directory is encrypted; `None` where there is none.
fn is_marked(plain: &dyn Disk, dir: &Path) -> Result<Option<bool>, DataDirError> {
    match read_meta(plain, dir) {
        Err(DataDirError::Encrypted(_)) => Ok(Some(true)),
        read => Ok(read?.map(|_| false)),
    }
}
