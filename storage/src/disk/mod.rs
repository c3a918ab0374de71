//! What the log, the journal and recovery need of a disk, as traits.
//!
//! Invariant: everything that Weir keeps on disk goes through [`Disk`], so that the simulation's faulty disk sees every
//! write, sync and rename in order. Nothing here retries: a caller decides what an error means (`ENOSPC` on a write is
//! passing, a failed sync is final).
//!
//! What a sync covers, as on Linux: [`DiskFile::sync_data`] the bytes and the length of one file, never its name;
//! [`Disk::sync_dir`] the names in one directory (created, renamed, removed); [`Disk::sync_filesystem`] all of both.

#[cfg(feature = "encryption")]
pub mod encrypted;
pub mod real;
pub mod simulated;

#[cfg(all(target_os = "linux", not(weir_portable)))]
mod bus_error;
mod descriptors;
#[cfg(all(target_os = "linux", not(weir_portable)))]
mod filesystem;
#[cfg(all(target_os = "linux", not(weir_portable)))]
#[path = "linux.rs"]
mod system;
#[cfg(not(all(target_os = "linux", not(weir_portable))))]
#[path = "portable.rs"]
mod system;
#[cfg(not(all(target_os = "linux", not(weir_portable))))]
use system as filesystem;
mod lock;
#[cfg(all(target_os = "linux", not(weir_portable)))]
mod map;
#[cfg(not(all(target_os = "linux", not(weir_portable))))]
#[path = "no_map.rs"]
mod map;
mod no_space;
mod open_paths;
mod page_cache;
mod residency;
#[cfg(test)]
mod tests;
#[cfg(all(target_os = "linux", not(weir_portable)))]
mod writeback;

use std::fmt;
use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;

pub use descriptors::is_out_of_descriptors;
pub use lock::{DirLock, LOCK_FILE, LockError};
pub use no_space::NoSpace;
#[doc(hidden)]
pub use page_cache::read_into_cache;
pub use real::RealDisk;
pub use simulated::SimulatedDisk;

// Released names.
pub use NoSpace as NoRoom;

/// A directory tree on which Weir keeps its data.
pub trait Disk: Send + Sync + fmt::Debug + 'static {
    /// Creates a file that must not exist yet. Its name is durable after [`Disk::sync_dir`] of its directory.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// The entries of a directory, ordered by name.
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>>;
    /// Creates a directory and those above it that are missing; no error where it exists.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Renames a file or a directory, replacing a file of that name. Open handles of a renamed file stay usable.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Open handles stay usable as far as the system keeps them open.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and all in it; no error where it does not exist.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Makes everything durable by one sync of the filesystem that holds `dir` (`syncfs`), the directory of all data. An error
    /// names no file, is told to all that are under way, and after it no later success proves anything. [`io::ErrorKind::Unsupported`] where it would not be
    /// all: nothing was done then.
    fn sync_filesystem(&self, dir: &Path) -> io::Result<()>;
    /// Differs when the page cache of the filesystem that holds `dir` may be another one: after every reboot
    /// (`/proc/sys/kernel/random/boot_id`), and, from Linux 6.8 on, after every mount.
    fn boot_id(&self, dir: &Path) -> io::Result<String>;
    /// Bytes that an unprivileged writer can still put on the filesystem that holds `dir`.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// Bytes of the whole filesystem that holds `dir`.
    fn total_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// How many files should be written to between two syncs: dirty ones stay open.
    fn max_dirty_files(&self) -> usize {
        usize::MAX
    }
    /// Whether what is written to files is stored encrypted.
    fn is_encrypted(&self) -> bool {
        false
    }
    /// The cipher for a write-ahead ring, whose file the disk stores as it is given: under this data key, or the newest. `None` if
    /// the disk does not encrypt.
    fn stream_cipher(&self, _key_id: Option<[u8; 8]>, _salt: &[u8]) -> io::Result<Option<Box<dyn StreamCipher>>> {
        Ok(None)
    }
}

/// Encrypts and decrypts without changing the length.
pub trait StreamCipher: Send + Sync + fmt::Debug {
    /// The data key that it is derived from.
    fn key_id(&self) -> [u8; 8];
    /// Encrypts, or decrypts, in place. A nonce must not be used for two different plaintexts.
    fn apply(&self, nonce: u64, bytes: &mut [u8]) -> io::Result<()>;
}

/// One open file.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Bytes in the file.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Reads at a position; fewer bytes than asked, at the end of the file or before; 0 at the end.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Copies bytes that are in memory, without a system call where that is possible; `false` where they are to be read by
    /// [`DiskFile::read_at`]. The caller knows that the file has them, and that nobody changes them.
    fn copy_resident(&self, _buf: &mut [u8], _position: u64) -> bool {
        false
    }
    /// Bytes that [`DiskFile::copy_resident`] is asked for soon: the processor may fetch them meanwhile.
    fn prefetch(&self, _position: u64, _len: usize) {}
    /// As [`DiskFile::read_at`], but what the device holds, not what the page cache holds. The caller has synced the
    /// file before.
    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Writes at a position, possibly fewer bytes than given. They are to reach the file's end: an encrypted file takes no others.
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize>;
    /// Writes past the page cache, and makes these bytes durable (`O_DIRECT` and `O_DSYNC`). Their address, length and position are
    /// multiples of 4,096. [`io::ErrorKind::Unsupported`] if the system or the filesystem cannot do that.
    fn overwrite_durably(&self, _blocks: &[u8], _position: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Cuts or extends (with zeroes) the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes the file's bytes and length durable (`fdatasync`). After an error the file's unsynced bytes are in doubt for
    /// ever: a later success proves nothing about them.
    fn sync_data(&self) -> io::Result<()>;
    /// Starts writing the dirty pages below `end` to the device, so that the next sync has less to do. It makes nothing durable, and
    /// leaves errors for that sync to report.
    fn start_writeback(&self, _end: u64) {}
    /// The file is written to as long as the process lives, whatever else wants descriptors: it stays open.
    fn keep_open(&self) {}
    /// Whether reading these bytes needs no device I/O.
    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool>;
    /// The descriptor for `sendfile`; `None` where the disk has none (simulated), or stores other bytes than are read (encrypted).
    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>>;
}

/// A name in a directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The last component of the path.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// Whether there is no room for a write.
pub fn is_full(error: &io::Error) -> bool {
    NoSpace::of(error).is_some()
}

/// Whether the device, or the filesystem, says that it cannot give what was written there: another try may end as this one.
/// Any other error of a read says nothing of the bytes.
pub fn is_lost(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
        || system::LOST
            .iter()
            .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Gives a directory another name. An overlay filesystem cannot rename one that is in a lower layer of it: there its files are
/// moved one by one.
pub fn move_dir(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    match disk.rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        renamed => return renamed,
    }
    disk.create_dir_all(to)?;
    for entry in disk.list(from)? {
        let (from, to) = (from.join(&entry.name), to.join(&entry.name));
        match entry.is_dir {
            true => move_dir(disk, &from, &to)?,
            false => disk.rename(&from, &to)?,
        }
    }
    disk.remove_dir_all(from)
}

/// Writes all of `parts` at `position`. After an error nothing is known of what reached the file, but that nothing did where
/// [`is_out_of_descriptors`].
pub fn write_all_at(file: &dyn DiskFile, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
    let mut skip = 0;
    let total: usize = parts.iter().map(|part| part.len()).sum();
    while skip < total {
        let mut left = skip;
        let mut slices = Vec::with_capacity(parts.len());
        for part in parts {
            let cut = left.min(part.len());
            left -= cut;
            if cut < part.len() {
                slices.push(IoSlice::new(&part[cut..]));
            }
        }
        let n = file.write_at(&slices, position).map_err(|error| match skip {
            0 => error,
            _ if is_out_of_descriptors(&error) => io::Error::other(error),
            _ => error,
        })?;
        if n == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        skip += n;
        position += n as u64;
    }
    Ok(())
}

/// Fills `buf` from `position`; `UnexpectedEof` where the file ends before.
pub fn read_exact_at(file: &dyn DiskFile, buf: &mut [u8], position: u64) -> io::Result<()> {
    let mut done = 0;
    while done < buf.len() {
        match file.read_at(&mut buf[done..], position + done as u64)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            n => done += n,
        }
    }
    Ok(())
}

/// The whole content of a small file.
pub fn read_file(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    let mut content = vec![0; file.len()? as usize];
    read_exact_at(&*file, &mut content, 0)?;
    Ok(content)
}

/// Replaces a small file as a whole: after a crash at any moment it has the old or the new content. The order: new bytes
/// synced under a temporary name, renamed over the old, the directory synced.
pub fn replace_file(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let temporary = path.with_added_extension("tmp");
    remove_if_there(disk, &temporary)?;
    let file = disk.create(&temporary)?;
    write_all_at(&*file, &[content], 0)?;
    file.sync_data()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(dir)
}

/// Removes a file. A missing file is not an error.
pub fn remove_if_there(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
