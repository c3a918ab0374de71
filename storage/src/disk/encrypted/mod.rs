//! A [`Disk`] wrapper that encrypts files. See `docs/internals/encryption.md` for the format.
//!
//! Invariant: byte `n` of a file is written straight through to byte `n + 64` of the underlying file. Writes,
//! truncations and syncs therefore keep their semantics, and a write never modifies earlier content.
//!
//! Differences from a plain disk: a write must reach the end of the file; bytes lost in a crash read as garbage, not
//! zeroes; and one corrupt byte on the device also corrupts up to 31 following bytes.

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

/// The file that identifies the data directory's owner and format.
const META: &str = "weir.meta";
/// Files read before a key is available. They contain only ids and settings without secrets, or are already encrypted.
const PLAINTEXT_FILES: [&str; 6] = [
    META,
    "weir.dirs",
    "weir.settings",
    KEYRING,
    "directory.id",
    PARTITION_METADATA,
];
/// Entries that show that Weir or Apache Kafka has already used a data directory.
const USED_DIR_MARKERS: [&str; 3] = [META, "journal", "meta.properties"];
/// Suffix of a file that is being written and not yet in place.
const TMP_SUFFIX: &str = ".tmp";

/// The disk of one encrypted data directory. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EncryptedDisk {
    inner: Arc<dyn Disk>,
    keys: Arc<Keys>,
}

/// Key material shared by all files of a disk.
#[derive(Debug)]
struct Keys {
    keyring: Keyring,
    entropy: Entropy,
}

impl EncryptedDisk {
    /// Uses a keyring that the caller is responsible for persisting.
    pub fn new(inner: Arc<dyn Disk>, keyring: Keyring, entropy: Entropy) -> Self {
        let keys = Arc::new(Keys { keyring, entropy });
        EncryptedDisk { inner, keys }
    }

    /// Opens `dir`, which the caller has locked, at node startup. Creates a keyring if the directory is new, and
    /// rotates to `masters[0]` if another master key decrypts it. The keyring is durable on return, before any file
    /// depends on it.
    pub fn open(
        inner: Arc<dyn Disk>,
        dir: &Path,
        masters: &[MasterKey],
        entropy: Entropy,
    ) -> Result<Self, EncryptionError> {
        inner.create_dir_all(dir).map_err(EncryptionError::io("create", dir))?;
        let found = Keyring::read(&*inner, dir, masters)?;
        match &found {
            Some(ring) => ring.check_not_converting(dir)?,
            None => {
                let entries = inner.list(dir).map_err(EncryptionError::io("list", dir))?;
                if entries
                    .iter()
                    .any(|entry| USED_DIR_MARKERS.contains(&entry.name.as_str()))
                {
                    return Err(EncryptionError::NoKeyring(dir.to_owned()));
                }
            }
        }
        let ring = Keyring::persist(found, &*inner, dir, masters, false, &entropy)?;
        Ok(Self::new(inner, ring, entropy))
    }

    /// Opens `dir` without creating or rotating its keyring. For offline tools.
    pub fn as_it_is(inner: Arc<dyn Disk>, dir: &Path, masters: &[MasterKey]) -> Result<Self, EncryptionError> {
        let ring = Keyring::read(&*inner, dir, masters)?.ok_or_else(|| EncryptionError::NoKeyring(dir.to_owned()))?;
        ring.check_not_converting(dir)?;
        Ok(Self::new(inner, ring, Entropy::of_the_system()))
    }

    /// Wraps another disk of the same node with the same keys.
    pub fn over(&self, inner: Arc<dyn Disk>) -> Self {
        let keys = self.keys.clone();
        EncryptedDisk { inner, keys }
    }

    fn wrap(&self, path: &Path, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        match path
            .file_name()
            .and_then(|name| name.to_str())
            .is_some_and(skips_file_encryption)
        {
            true => file,
            false => Arc::new(EncryptedFile::new(file, self.keys.clone())),
        }
    }
}

/// Whether Weir encrypts files of this name. False for its plaintext files and for foreign files.
pub fn is_encrypted_name(name: &str) -> bool {
    let own = name.strip_suffix(TMP_SUFFIX).unwrap_or(name);
    !skips_file_encryption(name) && (crate::log::is_weir_file(name) || ["journal.end", "tables.secret"].contains(&own))
}

/// Whether these are the first bytes of an encrypted file.
pub fn has_header(bytes: &[u8]) -> bool {
    header::Header::decode(bytes).is_some()
}

/// A write-ahead ring encrypts its frames itself.
fn skips_file_encryption(name: &str) -> bool {
    let name = name.strip_suffix(TMP_SUFFIX).unwrap_or(name);
    PLAINTEXT_FILES.contains(&name) || RingName::parse(name).is_some()
}

impl Disk for EncryptedDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(path, self.inner.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap(path, self.inner.open(path)?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.inner.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.inner.sync_dir(dir)
    }

    fn sync_filesystem(&self, dir: &Path) -> io::Result<()> {
        self.inner.sync_filesystem(dir)
    }

    fn boot_id(&self, dir: &Path) -> io::Result<String> {
        self.inner.boot_id(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.inner.free_bytes(dir)
    }

    fn total_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.inner.total_bytes(dir)
    }

    fn max_dirty_files(&self) -> usize {
        self.inner.max_dirty_files()
    }

    fn is_encrypted(&self) -> bool {
        true
    }

    fn stream_cipher(&self, key_id: Option<[u8; 8]>, salt: &[u8]) -> io::Result<Option<Box<dyn StreamCipher>>> {
        let key_id = key_id.unwrap_or_else(|| self.keys.keyring.newest_key_id());
        let data_key = self.keys.keyring.find(key_id);
        let data_key =
            data_key.ok_or_else(|| io::Error::other(format!("it is encrypted with a key that is not in {KEYRING}")))?;
        Ok(Some(Box::new(CounterMode::new(key_id, data_key, salt)?)))
    }
}
