//! A disk over another one, on which files are encrypted. `docs/security/encryption-at-rest.md` has the format, and what it protects from.
//!
//! Invariant: byte `n` of a file is byte `n + 64` of the file below, and is written when that is. So a write, a cut and a sync
//! mean here what they mean there, and no write touches a byte of the content before its own.
//!
//! Three things differ from a plain disk. A write has to reach the file's end. Bytes that a crash has lost read as any bytes, not
//! only as zeroes. And a byte that is wrong on the device makes up to 31 behind it wrong as well.

mod cipher;
mod convert;
mod counter_mode;
mod entropy;
mod error;
mod file;
mod header;
mod keyring;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;
use std::sync::Arc;

pub use self::convert::{Conversion, Converted};
use self::counter_mode::CounterMode;
pub use self::entropy::Entropy;
pub use self::error::EncryptionError;
use self::file::EncryptedFile;
pub use self::header::HEADER_LEN;
pub use self::keyring::{KEY_LEN, KEYRING, Keyring, MasterKey};
use super::{Disk, DiskFile, Entry, StreamCipher};
use crate::log::PARTITION_METADATA;
use crate::ring::RingName;

/// The file that says whose data directory it is, and in which format.
const META: &str = "weir.meta";
/// Files that stay as they are: they have ids and no more, or are sealed already, and are read before there is a key.
const PLAIN: [&str; 5] = [META, "weir.dirs", KEYRING, "directory.id", PARTITION_METADATA];
/// What a data directory has once it was used, by Weir or by Apache Kafka.
const SIGNS_OF_USE: [&str; 3] = [META, "journal", "meta.properties"];
/// Suffix of a file that is being written and not yet in place.
const TEMPORARY: &str = ".tmp";

/// The disk of one encrypted data directory. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EncryptedDisk {
    below: Arc<dyn Disk>,
    keys: Arc<Keys>,
}

/// What all files of a disk share.
#[derive(Debug)]
struct Keys {
    ring: Keyring,
    entropy: Entropy,
}

impl EncryptedDisk {
    /// With a keyring that the caller keeps.
    pub fn new(below: Arc<dyn Disk>, ring: Keyring, entropy: Entropy) -> Self {
        let keys = Arc::new(Keys { ring, entropy });
        EncryptedDisk { below, keys }
    }

    /// For a node that starts in `dir`, which the caller has locked. A new directory gets a keyring. One whose keyring a later one
    /// of the `masters` opens is rotated to the first. On return the keyring is durable, before any file depends on it.
    pub fn open(
        below: Arc<dyn Disk>,
        dir: &Path,
        masters: &[MasterKey],
        entropy: Entropy,
    ) -> Result<Self, EncryptionError> {
        below.create_dir_all(dir).map_err(EncryptionError::io("create", dir))?;
        let found = Keyring::read(&*below, dir, masters)?;
        match &found {
            Some(ring) => ring.check_whole(dir)?,
            None => {
                let entries = below.list(dir).map_err(EncryptionError::io("list", dir))?;
                if entries.iter().any(|entry| SIGNS_OF_USE.contains(&entry.name.as_str())) {
                    return Err(EncryptionError::NoKeyring(dir.to_owned()));
                }
            }
        }
        let ring = Keyring::settle(found, &*below, dir, masters, false, &entropy)?;
        Ok(Self::new(below, ring, entropy))
    }

    /// For a tool: the keyring is read, and stays as it is.
    pub fn as_it_is(below: Arc<dyn Disk>, dir: &Path, masters: &[MasterKey]) -> Result<Self, EncryptionError> {
        let ring = Keyring::read(&*below, dir, masters)?.ok_or_else(|| EncryptionError::NoKeyring(dir.to_owned()))?;
        ring.check_whole(dir)?;
        Ok(Self::new(below, ring, Entropy::of_the_system()))
    }

    /// Another disk of the same node, with the same keys.
    pub fn over(&self, below: Arc<dyn Disk>) -> Self {
        let keys = self.keys.clone();
        EncryptedDisk { below, keys }
    }

    fn wrap(&self, path: &Path, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        match path.file_name().and_then(|name| name.to_str()).is_some_and(is_plain) {
            true => file,
            false => Arc::new(EncryptedFile::new(file, self.keys.clone())),
        }
    }
}

/// Whether a file of this name is one that Weir encrypts in an encrypted data directory. Other files there are not its own, or are
/// plain.
pub fn is_encrypted_name(name: &str) -> bool {
    let own = name.strip_suffix(TEMPORARY).unwrap_or(name);
    !is_plain(name) && (crate::log::is_weirs(name) || ["journal.end", "tables.secret"].contains(&own))
}

/// Whether these are the first bytes of an encrypted file.
pub fn has_header(bytes: &[u8]) -> bool {
    header::Header::decode(bytes).is_some()
}

/// A write-ahead ring encrypts its frames itself.
fn is_plain(name: &str) -> bool {
    let name = name.strip_suffix(TEMPORARY).unwrap_or(name);
    PLAIN.contains(&name) || RingName::parse(name).is_some()
}

impl Disk for EncryptedDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(path, self.below.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(path, self.below.open(path)?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.below.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.below.create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.below.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.below.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.below.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.below.sync_dir(dir)
    }

    fn sync_filesystem(&self, dir: &Path) -> io::Result<()> {
        self.below.sync_filesystem(dir)
    }

    fn boot_id(&self, dir: &Path) -> io::Result<String> {
        self.below.boot_id(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.below.free_bytes(dir)
    }

    fn total_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.below.total_bytes(dir)
    }

    fn max_dirty_files(&self) -> usize {
        self.below.max_dirty_files()
    }

    fn is_encrypted(&self) -> bool {
        true
    }

    fn stream_cipher(&self, key_id: Option<[u8; 8]>, salt: &[u8]) -> io::Result<Option<Box<dyn StreamCipher>>> {
        let key_id = key_id.unwrap_or_else(|| self.keys.ring.newest());
        let data_key = self.keys.ring.find(key_id);
        let data_key =
            data_key.ok_or_else(|| io::Error::other(format!("it is encrypted with a key that is not in {KEYRING}")))?;
        Ok(Some(Box::new(CounterMode::new(key_id, data_key, salt)?)))
    }
}
