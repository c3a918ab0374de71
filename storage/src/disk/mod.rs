//! The filesystem abstraction used by the log, the journal and recovery.
//!
//! Invariant: all of Weir's file I/O goes through [`Disk`], so the simulated disk sees every write, sync and rename in
//! order. Nothing here retries: the caller interprets errors (`ENOSPC` on a write is transient, a failed sync is
//! permanent).
//!
//! Syncs have Linux semantics: [`DiskFile::sync_data`] covers one file's data and length, but not its directory entry;
//! [`Disk::sync_dir`] covers one directory's creations, renames and removals; [`Disk::sync_filesystem`] covers
//! everything.

pub(crate) mod buffer;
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

use rustix::io::Errno;

pub use descriptors::is_out_of_descriptors;
pub use lock::{DirLock, LOCK_FILE, LockError};
pub use no_space::NoSpace;
pub use page_cache::read_into_cache;
pub use real::RealDisk;
pub use simulated::SimulatedDisk;

/// A directory tree on which Weir keeps its data.
pub trait Disk: Send + Sync + fmt::Debug + 'static {
    /// Creates a file that must not exist yet. Its name is durable after [`Disk::sync_dir`] of its directory.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// The entries of a directory, ordered by name.
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>>;
    /// Creates a directory and any missing parents. Succeeds if it already exists.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Renames a file or a directory, replacing a file of that name. Open handles of a renamed file stay usable.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Open handles stay usable as far as the system keeps them open.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory recursively. Succeeds if it does not exist.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes a directory's entries durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Syncs the whole filesystem of the data directory `dir` (`syncfs`). An error identifies no file and is reported
    /// to all concurrent callers; a later success does not prove durability. Does nothing and returns
    /// [`io::ErrorKind::Unsupported`] if the sync would not cover all files.
    fn sync_filesystem(&self, dir: &Path) -> io::Result<()>;
    /// An id that changes whenever the page cache of `dir`'s filesystem may have been lost: after a reboot
    /// (`/proc/sys/kernel/random/boot_id`) and after a remount, but not in a new mount namespace.
    fn boot_id(&self, dir: &Path) -> io::Result<String>;
    /// Bytes that an unprivileged writer can still put on the filesystem that holds `dir`.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// Bytes of the whole filesystem that holds `dir`.
    fn total_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// Recommended maximum number of files written between syncs, since dirty files must stay open.
    fn max_dirty_files(&self) -> usize {
        usize::MAX
    }
    /// Whether files are encrypted at rest.
    fn is_encrypted(&self) -> bool {
        false
    }
    /// Returns the cipher with which a write-ahead ring encrypts its own frames, using the given data key or else the
    /// newest. `None` if the disk is not encrypted.
    fn stream_cipher(&self, _key_id: Option<[u8; 8]>, _salt: &[u8]) -> io::Result<Option<Box<dyn StreamCipher>>> {
        Ok(None)
    }
}

/// Encrypts and decrypts without changing the length.
pub trait StreamCipher: Send + Sync + fmt::Debug {
    /// Id of the data key from which the cipher is derived.
    fn key_id(&self) -> [u8; 8];
    /// Encrypts, or decrypts, in place. A nonce must not be used for two different plaintexts.
    fn apply(&self, nonce: u64, bytes: &mut [u8]) -> io::Result<()>;
}

/// One open file.
pub trait DiskFile: Send + Sync + fmt::Debug {
    fn len(&self) -> io::Result<u64>;
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Reads at `position`. The read may be short, and returns 0 at the end of the file.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Copies cached bytes, if possible without a system call. Returns `false` if the caller must use
    /// [`DiskFile::read_at`] instead. The range must be within the file and must not be modified concurrently.
    fn copy_resident(&self, _buf: &mut [u8], _position: u64) -> bool {
        false
    }
    /// CPU prefetch hint for a range that [`DiskFile::copy_resident`] will read soon.
    fn prefetch(&self, _position: u64, _len: usize) {}
    /// Like [`DiskFile::read_at`], but bypasses the page cache. The caller must sync the file first.
    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Writes at `position`; the write may be short. Encrypted files reject writes that end before the end of the file.
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize>;
    /// Like [`DiskFile::write_at`], for bytes that need not stay in the page cache. It may wait for the device, but makes nothing durable.
    fn write_uncached_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.write_at(parts, position)
    }
    /// Writes durably, bypassing the page cache (`O_DIRECT` and `O_DSYNC`). Address, length and position must be
    /// multiples of 4,096. Returns [`io::ErrorKind::Unsupported`] if the OS or filesystem lacks support.
    fn overwrite_durably(&self, _blocks: &[u8], _position: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Truncates the file, or extends it with zeroes.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes the file's data and length durable (`fdatasync`). After an error, unsynced data may be lost even if a
    /// later sync succeeds.
    fn sync_data(&self) -> io::Result<()>;
    /// Starts writing the dirty pages below `end` to the device, so that the next sync has less to do. It makes nothing durable, and
    /// leaves errors for that sync to report.
    fn start_writeback(&self, _end: u64) {}
    /// Exempts the file's descriptor from eviction. For files that are written throughout the life of the process.
    fn keep_open(&self) {}
    /// The position from which the bytes are only in this process's memory, where [`DiskFile::descriptor`] does not reach them.
    fn buffered_from(&self) -> u64 {
        u64::MAX
    }
    /// Whether reading these bytes needs no device I/O.
    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool>;
    /// The descriptor for `sendfile`. `None` for simulated and encrypted files.
    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>>;
}

/// A directory entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The last component of the path.
    pub name: String,
    pub is_dir: bool,
}

/// Whether a write failed for lack of disk space.
pub fn is_full(error: &io::Error) -> bool {
    NoSpace::of(error).is_some()
}

/// Whether a read error means that the data is unreadable on the device or filesystem. Other errors do not indicate
/// data loss.
pub fn is_lost(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
        || Errno::from_io_error(error).is_some_and(|errno| system::DATA_LOSS_ERRNOS.contains(&errno))
}

/// Renames a directory. Falls back to moving files one by one, because overlayfs cannot rename a directory in a lower
/// layer.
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

/// Writes all of `parts` at `position`. An error may leave a partial write, unless it satisfies
/// [`is_out_of_descriptors`].
pub fn write_all_at(file: &dyn DiskFile, parts: &[&[u8]], position: u64) -> io::Result<()> {
    write_all_with(parts, position, |parts, position| file.write_at(parts, position))
}

/// Like [`write_all_at`], with a custom write function.
pub(crate) fn write_all_with(
    parts: &[&[u8]],
    mut position: u64,
    write: impl Fn(&[IoSlice<'_>], u64) -> io::Result<usize>,
) -> io::Result<()> {
    let mut slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
    slices.retain(|slice| !slice.is_empty());
    let (mut left, start) = (&mut slices[..], position);
    while !left.is_empty() {
        let n = match write(left, position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Err(error) if position > start && is_out_of_descriptors(&error) => return Err(io::Error::other(error)),
            written => written?,
        };
        IoSlice::advance_slices(&mut left, n);
        position += n as u64;
    }
    Ok(())
}

/// How much of a failed write may have reached the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailedWrite {
    /// The disk was full, so the write is incomplete.
    Partial,
    /// The write may be complete. Its truncation must be synced, or a crash could bring it back in place of later data.
    MaybeComplete,
}

impl FailedWrite {
    pub(crate) fn of(error: &io::Error) -> Self {
        match is_full(error) {
            true => FailedWrite::Partial,
            false => FailedWrite::MaybeComplete,
        }
    }
}

/// Fills `buf` from `position`, or fails with `UnexpectedEof` if the file is too short.
pub fn read_exact_at(file: &dyn DiskFile, buf: &mut [u8], position: u64) -> io::Result<()> {
    read_exact_with(|buf, position| file.read_at(buf, position), buf, position)
}

/// Like [`read_exact_at`], with any kind of read.
pub(crate) fn read_exact_with(
    read: impl Fn(&mut [u8], u64) -> io::Result<usize>,
    buf: &mut [u8],
    position: u64,
) -> io::Result<()> {
    let mut done = 0;
    while done < buf.len() {
        match read(&mut buf[done..], position + done as u64)? {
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

/// Atomically replaces a small file: writes and syncs a temporary file, renames it, then syncs the directory.
pub fn replace_file(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let temporary = path.with_added_extension("tmp");
    remove_if_exists(disk, &temporary)?;
    let file = disk.create(&temporary)?;
    write_all_at(&*file, &[content], 0)?;
    file.sync_data()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(dir)
}

/// Removes a file. A missing file is not an error.
pub fn remove_if_exists(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
