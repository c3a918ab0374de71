//! Offline conversion of a data directory: encrypts all files with the newest key, or decrypts them.
//!
//! Invariant: every file is always complete, in its old or its new form. Each step is durable before the next:
//! 1. Flag the keyring as converting, which prevents a start.
//! 2. Mark the directory as encrypted, which prevents a start without the keyring.
//! 3. Copy, sync and rename each file, and sync each directory.
//! 4. Clear the flag and, after decrypting, the mark.
//!
//! Rerunning an interrupted conversion completes it; the opposite conversion reverts it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file::EncryptedFile;
use super::{
    EncryptedDisk, EncryptionError, Entropy, KEYRING, Keyring, MasterKey, TMP_SUFFIX, is_encrypted_name,
    skips_file_encryption,
};
use crate::disk::{Disk, DiskFile, LOCK_FILE, read_exact_at, remove_if_exists, replace_file, write_all_at};
use crate::planted::Bug;
use crate::ring::{RingName, reencrypt_ring};

const COPY_CHUNK_BYTES: u64 = 1 << 20;
/// The keyring is kept under this name after decryption, because a partition on an unmounted disk may still need it.
const FORMER_KEYRING: &str = "weir.keyring.old";
/// Created by ext4 in the root of a filesystem.
const LOST_AND_FOUND: &str = "lost+found";

/// A data directory that is to be converted. The caller has locked it.
pub struct Conversion<'a> {
    /// The underlying disk, without the encryption layer.
    pub disk: Arc<dyn Disk>,
    pub dir: &'a Path,
    /// The node's additional log directories, which must all be available.
    pub further: &'a [PathBuf],
    /// The master keys. The first one will encrypt the keyring.
    pub masters: &'a [MasterKey],
    /// For new keys and salts.
    pub entropy: Entropy,
    /// Whether the directory is marked as encrypted.
    pub is_marked: bool,
    /// Durably sets or clears the directory's "encrypted" mark.
    pub mark: &'a dyn Fn(bool) -> io::Result<()>,
}

/// Statistics of a conversion.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Converted {
    /// Number of files rewritten.
    pub files: u64,
    /// Content bytes rewritten.
    pub bytes: u64,
    /// Files skipped because they do not belong to Weir.
    pub left: Vec<PathBuf>,
}

impl Conversion<'_> {
    /// Encrypts all plaintext files, and re-encrypts files with an older key, using the newest data key.
    pub fn encrypt(&self) -> Result<Converted, EncryptionError> {
        let found = self.keyring()?;
        let allows_plaintext = !self.is_marked || found.as_ref().is_some_and(|ring| ring.is_converting);
        let ring = self.persist_keyring(found, allows_plaintext)?;
        self.set_encrypted_marker(true)?;
        let converted = self.convert_all_files(&ring, true, allows_plaintext)?;
        self.persist_keyring(Some(ring), false)?;
        Ok(converted)
    }

    /// Decrypts all files.
    pub fn decrypt(&self) -> Result<Converted, EncryptionError> {
        let mut converted = Converted::default();
        if let Some(found) = self.keyring()? {
            converted = self.convert_all_files(&self.persist_keyring(Some(found), true)?, false, true)?;
            self.set_encrypted_marker(false)?;
            let path = self.dir.join(KEYRING);
            let renamed = self.disk.rename(&path, &self.dir.join(FORMER_KEYRING));
            renamed.map_err(EncryptionError::io("rename", &path))?;
        }
        let synced = self.disk.sync_dir(self.dir);
        synced.map_err(EncryptionError::io("sync", self.dir))?;
        Ok(converted)
    }

    fn keyring(&self) -> Result<Option<Keyring>, EncryptionError> {
        match Keyring::read(&*self.disk, self.dir, self.masters)? {
            None if self.is_marked => Err(EncryptionError::NoKeyring(self.dir.to_owned())),
            found => Ok(found),
        }
    }

    fn persist_keyring(&self, found: Option<Keyring>, is_converting: bool) -> Result<Keyring, EncryptionError> {
        Keyring::persist(found, &*self.disk, self.dir, self.masters, is_converting, &self.entropy)
    }

    fn set_encrypted_marker(&self, is_encrypted: bool) -> Result<(), EncryptionError> {
        (self.mark)(is_encrypted).map_err(EncryptionError::io("mark", self.dir))
    }

    fn convert_all_files(
        &self,
        ring: &Keyring,
        encrypts: bool,
        allows_plaintext: bool,
    ) -> Result<Converted, EncryptionError> {
        let mut walk = ConversionPass {
            disk: EncryptedDisk::new(self.disk.clone(), ring.clone(), self.entropy.clone()),
            encrypts,
            allows_plaintext,
            converted: Converted::default(),
        };
        walk.convert_dir(self.dir, true)?;
        self.further.iter().try_for_each(|dir| walk.convert_dir(dir, true))?;
        Ok(walk.converted)
    }
}

/// One pass over all files.
struct ConversionPass {
    disk: EncryptedDisk,
    encrypts: bool,
    /// Whether a file without a header is treated as plaintext rather than as corrupt.
    allows_plaintext: bool,
    converted: Converted,
}

impl ConversionPass {
    /// Converts a log directory (`is_top`) or one of its subdirectories. Weir has no deeper levels.
    fn convert_dir(&mut self, dir: &Path, is_top: bool) -> Result<(), EncryptionError> {
        for entry in self.disk.list(dir).map_err(EncryptionError::io("list", dir))? {
            let (name, path) = (entry.name.as_str(), dir.join(&entry.name));
            if let Some(ring) = RingName::parse(name) {
                self.convert_ring(dir, ring)
                    .map_err(EncryptionError::io("convert", &path))?;
                continue;
            }
            if skips_file_encryption(name) || [LOCK_FILE, FORMER_KEYRING, LOST_AND_FOUND].contains(&name) {
                continue;
            }
            if entry.is_dir && is_top {
                self.convert_dir(&path, false)?;
            } else if !entry.is_dir && is_encrypted_name(name) {
                self.convert_file(&path)
                    .map_err(EncryptionError::io("convert", &path))?;
            } else {
                // The entry may be a symlink to a partition on an unmounted disk.
                match self.disk.list(&path) {
                    Err(error) if error.kind() != io::ErrorKind::NotADirectory => {
                        return Err(EncryptionError::io("list", &path)(error));
                    }
                    _ => self.converted.left.push(path),
                }
            }
        }
        // Sync even if nothing changed: an earlier run may have been killed after its renames.
        self.disk.sync_dir(dir).map_err(EncryptionError::io("sync", dir))
    }

    /// Converts a write-ahead ring left by a crash. Idempotent, because each frame names its key.
    fn convert_ring(&mut self, dir: &Path, name: RingName) -> io::Result<()> {
        let inner = &*self.disk.inner;
        let content = reencrypt_ring(&self.disk, if self.encrypts { &self.disk } else { inner }, dir, name)?;
        replace_file(inner, &name.path(dir), &content)?;
        self.converted.files += 1;
        self.converted.bytes += content.len() as u64;
        Ok(())
    }

    fn convert_file(&mut self, path: &Path) -> io::Result<()> {
        let inner = self.disk.inner.clone();
        let mut temporary = path.as_os_str().to_owned();
        if temporary.as_encoded_bytes().ends_with(TMP_SUFFIX.as_bytes()) {
            return remove_if_exists(&*inner, path);
        }
        temporary.push(TMP_SUFFIX);
        let temporary = PathBuf::from(temporary);
        let Some(old) = self.open_source(path)? else {
            return Ok(());
        };
        remove_if_exists(&*inner, &temporary)?;
        let new = match self.encrypts {
            true => self.disk.create(&temporary)?,
            false => inner.create(&temporary)?,
        };
        let len = old.len()?;
        let mut buffer = vec![0; len.min(COPY_CHUNK_BYTES) as usize];
        for position in (0..len).step_by(COPY_CHUNK_BYTES as usize) {
            let chunk = &mut buffer[..(len - position).min(COPY_CHUNK_BYTES) as usize];
            read_exact_at(&*old, chunk, position)?;
            write_all_at(&*new, &[chunk], position)?;
        }
        if !Bug::ConvertedWithoutSync.is_planted() {
            new.sync_data()?;
        }
        inner.rename(&temporary, path)?;
        self.converted.files += 1;
        self.converted.bytes += len;
        Ok(())
    }

    /// Opens a file's plaintext, or returns `None` if the file needs no conversion.
    fn open_source(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let ring = &self.disk.keys.keyring;
        let stored = self.disk.inner.open(path)?;
        let file = EncryptedFile::new(stored.clone(), self.disk.keys.clone());
        // Fail on unreadable files: if skipped, they would look corrupt at the next startup.
        match file.header()? {
            Some(header) if self.encrypts && header.key == ring.newest_key_id() => Ok(None),
            Some(header) if ring.find(header.key).is_some() => Ok(Some(Arc::new(file))),
            Some(_) => Err(io::Error::other(format!(
                "it is encrypted with a key that is not in {KEYRING}: restore the newest keyring, or move the file elsewhere"
            ))),
            None if stored.is_empty()? => Ok(None),
            None if self.allows_plaintext => Ok(self.encrypts.then_some(stored)),
            None => Err(io::Error::other(
                "it is unencrypted or corrupt. If its disk was not mounted when the directory was encrypted, run `weir log \
                 decrypt` first; otherwise start the broker once, then run `weir log verify`",
            )),
        }
    }
}
