//! Writes the files of a stopped node's data directory anew: encrypted under the newest key, or plain.
//!
//! Invariant: at every moment each file is whole, in its old form or its new one. The order, each step durable before the next:
//! the keyring says "half done", which keeps this release out; the directory is marked, which keeps earlier ones out; each file is
//! copied, synced and renamed, and each directory synced; then the two are taken back as far as they no longer hold. What was broken
//! off is finished by running it again, or undone by running the opposite.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file::EncryptedFile;
use super::{
    EncryptedDisk, EncryptionError, Entropy, KEYRING, Keyring, MasterKey, TEMPORARY, is_encrypted_name, is_plain,
};
use crate::disk::{Disk, DiskFile, LOCK_FILE, read_exact_at, replace_file, write_all_at};
use crate::planted::{Bug, is_planted};
use crate::ring::{RingName, recode};

/// Bytes that are copied at once.
const STEP: u64 = 1 << 20;
/// What the keyring of a decrypted directory is called: a partition on a disk that was not mounted may still need it.
const FORMER_KEYRING: &str = "weir.keyring.old";
/// What ext4 has in its root.
const LOST_AND_FOUND: &str = "lost+found";

/// A data directory that is to be converted. The caller has locked it.
pub struct Conversion<'a> {
    /// The disk as it is.
    pub disk: Arc<dyn Disk>,
    /// The data directory.
    pub dir: &'a Path,
    /// The node's other directories, all of which are there.
    pub further: &'a [PathBuf],
    /// The keys; the first is the one that is to hold.
    pub masters: &'a [MasterKey],
    /// For new keys and salts.
    pub entropy: Entropy,
    /// Whether the directory is marked as encrypted.
    pub is_marked: bool,
    /// Sets or removes that mark, durably.
    pub mark: &'a dyn Fn(bool) -> io::Result<()>,
}

/// What a conversion has done.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Converted {
    /// Files that were written anew.
    pub files: u64,
    /// Bytes of their content.
    pub bytes: u64,
    /// Files that stay as they are, since they are not Weir's.
    pub left: Vec<PathBuf>,
}

impl Conversion<'_> {
    /// Brings every file under the newest data key: plain ones, and those under an older key.
    pub fn encrypt(&self) -> Result<Converted, EncryptionError> {
        let found = self.keyring()?;
        let has_plain = !self.is_marked || found.as_ref().is_some_and(|ring| ring.is_half_done);
        let ring = self.settle(found, has_plain)?;
        self.set_mark(true)?;
        let converted = self.walk(&ring, true, has_plain)?;
        self.settle(Some(ring), false)?;
        Ok(converted)
    }

    /// Makes every file plain.
    pub fn decrypt(&self) -> Result<Converted, EncryptionError> {
        let mut converted = Converted::default();
        if let Some(found) = self.keyring()? {
            converted = self.walk(&self.settle(Some(found), true)?, false, true)?;
            self.set_mark(false)?;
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

    fn settle(&self, found: Option<Keyring>, is_half_done: bool) -> Result<Keyring, EncryptionError> {
        Keyring::settle(found, &*self.disk, self.dir, self.masters, is_half_done, &self.entropy)
    }

    fn set_mark(&self, is_encrypted: bool) -> Result<(), EncryptionError> {
        (self.mark)(is_encrypted).map_err(EncryptionError::io("mark", self.dir))
    }

    fn walk(&self, ring: &Keyring, encrypts: bool, has_plain: bool) -> Result<Converted, EncryptionError> {
        let mut walk = Walk {
            disk: EncryptedDisk::new(self.disk.clone(), ring.clone(), self.entropy.clone()),
            encrypts,
            has_plain,
            converted: Converted::default(),
        };
        walk.directory(self.dir, true)?;
        self.further.iter().try_for_each(|dir| walk.directory(dir, true))?;
        Ok(walk.converted)
    }
}

/// One pass over all files.
struct Walk {
    disk: EncryptedDisk,
    encrypts: bool,
    /// Whether a file without a header is a plain one, and not a damaged one.
    has_plain: bool,
    converted: Converted,
}

impl Walk {
    /// The data directory, or one in it: Weir has none deeper.
    fn directory(&mut self, dir: &Path, is_top: bool) -> Result<(), EncryptionError> {
        for entry in self.disk.list(dir).map_err(EncryptionError::io("list", dir))? {
            let (name, path) = (entry.name.as_str(), dir.join(&entry.name));
            if let Some(ring) = RingName::parse(name) {
                self.ring(dir, ring).map_err(EncryptionError::io("convert", &path))?;
                continue;
            }
            if is_plain(name) || [LOCK_FILE, FORMER_KEYRING, LOST_AND_FOUND].contains(&name) {
                continue;
            }
            if entry.is_dir && is_top {
                self.directory(&path, false)?;
            } else if !entry.is_dir && is_encrypted_name(name) {
                self.file(&path).map_err(EncryptionError::io("convert", &path))?;
            } else {
                // It may be the link to a partition whose disk is not mounted.
                match self.disk.list(&path) {
                    Err(error) if error.kind() != io::ErrorKind::NotADirectory => {
                        return Err(EncryptionError::io("list", &path)(error));
                    }
                    _ => self.converted.left.push(path),
                }
            }
        }
        // Also where nothing was done: a run before may have been killed behind its renames.
        self.disk.sync_dir(dir).map_err(EncryptionError::io("sync", dir))
    }

    /// The write-ahead ring that a crash has left. Each frame names its key, so this can be repeated.
    fn ring(&mut self, dir: &Path, name: RingName) -> io::Result<()> {
        let below = &*self.disk.below;
        let content = recode(&self.disk, if self.encrypts { &self.disk } else { below }, dir, name)?;
        replace_file(below, &name.path(dir), &content)?;
        self.converted.files += 1;
        self.converted.bytes += content.len() as u64;
        Ok(())
    }

    fn file(&mut self, path: &Path) -> io::Result<()> {
        let below = self.disk.below.clone();
        let mut temporary = path.as_os_str().to_owned();
        if temporary.as_encoded_bytes().ends_with(TEMPORARY.as_bytes()) {
            return remove_if_there(&*below, path);
        }
        temporary.push(TEMPORARY);
        let temporary = PathBuf::from(temporary);
        let Some(old) = self.source(path)? else { return Ok(()) };
        remove_if_there(&*below, &temporary)?;
        let new = match self.encrypts {
            true => self.disk.create(&temporary)?,
            false => below.create(&temporary)?,
        };
        let len = old.len()?;
        let mut buffer = vec![0; len.min(STEP) as usize];
        for position in (0..len).step_by(STEP as usize) {
            let piece = &mut buffer[..(len - position).min(STEP) as usize];
            read_exact_at(&*old, piece, position)?;
            write_all_at(&*new, &[piece], position)?;
        }
        if !is_planted(Bug::ConvertedWithoutSync) {
            new.sync_data()?;
        }
        below.rename(&temporary, path)?;
        self.converted.files += 1;
        self.converted.bytes += len;
        Ok(())
    }

    /// The content of a file that has to be written anew.
    fn source(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let ring = &self.disk.keys.ring;
        let stored = self.disk.below.open(path)?;
        let file = EncryptedFile::new(stored.clone(), self.disk.keys.clone());
        // One that was passed over would be taken for damage by the next start.
        match file.header()? {
            Some(header) if self.encrypts && header.key == ring.newest() => Ok(None),
            Some(header) if ring.find(header.key).is_some() => Ok(Some(Arc::new(file))),
            Some(_) => Err(io::Error::other(format!(
                "it is encrypted with a key that is not in {KEYRING}: restore the newest keyring, or move the file elsewhere"
            ))),
            None if stored.is_empty()? => Ok(None),
            None if self.has_plain => Ok(self.encrypts.then_some(stored)),
            None => Err(io::Error::other(
                "it is unencrypted or corrupt. If its disk was not mounted when the directory was encrypted, run `weir log \
                 decrypt` first; otherwise start the broker once, then run `weir log verify`",
            )),
        }
    }
}

fn remove_if_there(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
