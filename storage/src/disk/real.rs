//! The [`Disk`] backed by the operating system's filesystem.
//!
//! Invariant: a handle always refers to the same file. It follows renames, and after a removal never reopens another
//! file of the same name. Paths must be spelled consistently (all relative to one directory, or all absolute).
//!
//! A handle is a path and a descriptor that is opened when needed; [`super::descriptors`] bounds how many are open.

mod file;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, btree_map};
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, retry_on_intr};

use self::file::RealFile;
use super::buffer::Buffer;
use super::descriptors::{DescriptorCache, Slot};
use super::filesystem::Filesystem;
use super::open_paths::OpenPaths;
use super::system::{self, check_writable};
use super::{Disk, DiskFile, Entry};
use crate::log::{PARTITION_METADATA, is_weir_file};

/// The file in which Linux exposes the boot id.
pub const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";

/// The operating system's filesystem. Only the owner can access the files and directories that it creates. Cheap to clone; clones share the descriptor cache.
#[derive(Debug, Clone)]
pub struct RealDisk {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    descriptors: DescriptorCache,
    /// Write-locked while paths change, read-locked while a handle reopens its file. Lock order: before `descriptors`.
    paths: RwLock<OpenPaths>,
    next_id: AtomicU64,
    boot_id_path: PathBuf,
    /// `RDONLY` or `RDWR`.
    access: OFlags,
    /// If false, syncs are no-ops.
    sync_enabled: bool,
    /// The filesystems in use, by device id.
    filesystems: Mutex<BTreeMap<u64, Arc<Filesystem>>>,
    /// Device id of the first file or directory that was accessed.
    device: OnceLock<u64>,
    /// A `syncfs` that replaced a directory sync failed. The next [`Disk::sync_filesystem`] must report this too.
    pending_sync_error: AtomicBool,
    /// A second device was seen (a symlinked or separately mounted partition), so one `syncfs` cannot cover all data.
    spans_devices: AtomicBool,
    /// Idle buffers for [`DiskFile::write_uncached_at`].
    buffers: Mutex<Vec<Buffer>>,
}

impl RealDisk {
    /// Keeps at most `max_descriptors` files open, plus those that are dirty, unlinked or being read.
    pub fn new(max_descriptors: usize) -> Self {
        Self::with_boot_id_path(max_descriptors, PathBuf::from(BOOT_ID_PATH))
    }

    /// Like [`RealDisk::new`], but opens files read-only.
    pub fn to_read(max_descriptors: usize) -> Self {
        Self::with_options(max_descriptors, PathBuf::from(BOOT_ID_PATH), OFlags::RDONLY, true)
    }

    /// Like [`RealDisk::new`], but syncs are no-ops. For temporary data.
    pub fn without_syncs(max_descriptors: usize) -> Self {
        Self::with_options(max_descriptors, PathBuf::from(BOOT_ID_PATH), OFlags::RDWR, false)
    }

    /// Like [`RealDisk::new`], but reads the boot id from another file, so that tests can simulate a reboot.
    pub fn with_boot_id_path(max_descriptors: usize, boot_id_path: PathBuf) -> Self {
        Self::with_options(max_descriptors, boot_id_path, OFlags::RDWR, true)
    }

    fn with_options(max_descriptors: usize, boot_id_path: PathBuf, access: OFlags, sync_enabled: bool) -> Self {
        RealDisk {
            shared: Arc::new(Shared {
                descriptors: DescriptorCache::new(max_descriptors),
                paths: RwLock::default(),
                next_id: AtomicU64::new(1),
                boot_id_path,
                access,
                sync_enabled,
                filesystems: Mutex::default(),
                device: OnceLock::new(),
                pending_sync_error: AtomicBool::new(false),
                spans_devices: AtomicBool::new(false),
                buffers: Mutex::default(),
            }),
        }
    }

    /// Files that are open now, for the metrics.
    pub fn open_descriptors(&self) -> usize {
        self.shared.descriptors.open_count()
    }

    fn open_handle(&self, path: &Path, extra: OFlags) -> io::Result<Arc<dyn DiskFile>> {
        // Hold the lock until the handle is registered, or a concurrent rename would miss it.
        let mut paths = self.shared.paths.write();
        let descriptor = self
            .shared
            .descriptors
            .retry_after_evicting(|| open_file(path, self.shared.access | extra))?;
        let stat = rustix::fs::fstat(&descriptor)?;
        if !rustix::fs::FileType::from_raw_mode(stat.st_mode).is_file() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{} is not a file", path.display()),
            ));
        }
        let device = device_of(&stat);
        self.record_device(device);
        let slot = Arc::new(Slot::new(self.shared.next_id.fetch_add(1, Ordering::Relaxed), device));
        paths.insert(path.to_path_buf(), slot.clone());
        drop(paths);
        self.shared.descriptors.insert(&slot, descriptor);
        Ok(Arc::new(RealFile::new(slot, self.shared.clone())))
    }

    /// Returns the device and filesystem of `dir`. `syncfs` reports the writeback errors that occur after the first
    /// call.
    fn filesystem(&self, dir: &Path) -> io::Result<(u64, Arc<Filesystem>)> {
        let descriptor = self.shared.descriptors.retry_after_evicting(|| open_dir(dir))?;
        let device = device_of(&rustix::fs::fstat(&descriptor)?);
        self.record_device(device);
        let mut filesystems = self.shared.filesystems.lock();
        let filesystem = match filesystems.entry(device) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(new) => new.insert(Arc::new(Filesystem::of(descriptor)?)),
        };
        Ok((device, filesystem.clone()))
    }

    /// Fallback for a directory that cannot be opened, so that a healthy log is not taken offline for a failed sync.
    /// Returns `None` if `syncfs` cannot be used.
    fn sync_dir_by_syncfs(&self, dir: &Path) -> Option<io::Result<()>> {
        let device = fs::metadata(dir).ok()?.dev();
        let filesystem = self.shared.filesystems.lock().get(&device).cloned();
        let filesystem = filesystem.filter(|filesystem| filesystem.has_reliable_syncfs())?;
        let synced = filesystem.sync().and_then(|()| check_writable(filesystem.as_fd()));
        let result = synced.inspect_err(|_| self.shared.pending_sync_error.store(true, Ordering::SeqCst));
        Some(result.map_err(io::Error::from))
    }

    fn record_device(&self, device: u64) {
        if *self.shared.device.get_or_init(|| device) != device {
            self.shared.spans_devices.store(true, Ordering::Release);
        }
    }
}

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open_handle(path, OFlags::CREATE | OFlags::EXCL)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open_handle(path, OFlags::empty())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        let metadata = fs::metadata(dir).map_err(|error| explain_dangling_link(dir, error))?;
        self.record_device(metadata.dev());
        let mut entries = Vec::new();
        for entry in self.shared.descriptors.retry_after_evicting(|| fs::read_dir(dir))? {
            let entry = entry?;
            let mut kind = entry.file_type()?;
            if kind.is_symlink() {
                kind = match fs::metadata(entry.path()) {
                    Ok(target) => target.file_type(),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => kind,
                    Err(error) => return Err(error),
                };
            }
            // Lossy conversion is safe: Weir's own names are ASCII, and foreign files are only listed.
            entries.push(Entry {
                name: entry.file_name().to_string_lossy().into_owned(),
                is_dir: kind.is_dir(),
            });
        }
        entries.sort();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        self.filesystem(dir).map(drop) // start tracking writeback errors for `syncfs`
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut paths = self.shared.paths.write();
        fs::rename(from, to)?;
        paths.rename(from, to);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        // Detach first, so that no handle reopens the path and the slow system call runs without the lock.
        let detached = self.shared.paths.write().detach(path);
        fs::remove_file(path).inspect_err(|_| {
            let mut paths = self.shared.paths.write();
            for (path, slot) in detached {
                paths.insert(path, slot);
            }
        })
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        // Handles stay detached after an error, because it is unknown which files remain.
        self.shared.paths.write().detach(dir);
        match self.shared.descriptors.retry_after_evicting(|| remove_tree(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        if !self.shared.sync_enabled {
            return Ok(());
        }
        let descriptor = match self.shared.descriptors.retry_after_evicting(|| open_dir(dir)) {
            Ok(descriptor) => descriptor,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(error),
            Err(_) => match self.sync_dir_by_syncfs(dir) {
                Some(synced) => return synced,
                None => self.shared.descriptors.open_for_sync(|| open_dir(dir))?,
            },
        };
        system::sync_all(descriptor.as_fd())?;
        check_writable(descriptor.as_fd())?;
        drop(descriptor);
        self.shared.descriptors.restore_spare_descriptor();
        Ok(())
    }

    fn sync_filesystem(&self, dir: &Path) -> io::Result<()> {
        // Only a single filesystem is supported, so use the cached one. That needs no new descriptor, so any error
        // comes from the sync.
        let known = || {
            let device = *self.shared.device.get()?;
            Some((device, self.shared.filesystems.lock().get(&device)?.clone()))
        };
        let (device, filesystem) = known().map_or_else(|| self.filesystem(dir), Ok)?;
        if self.shared.spans_devices.load(Ordering::Acquire) {
            return Err(unsupported("the data spans several filesystems"));
        }
        if !filesystem.has_reliable_syncfs() {
            return Err(unsupported("syncfs is not known to be reliable on this filesystem"));
        }
        let dirty = self.shared.descriptors.dirty_slots_on(device);
        let covered: Vec<u64> = dirty.iter().map(|slot| slot.begin_sync()).collect();
        let synced = match self.shared.pending_sync_error.swap(false, Ordering::SeqCst) {
            _ if !self.shared.sync_enabled => Ok(()),
            true => Err(Errno::IO),
            false => filesystem.sync().and_then(|()| check_writable(filesystem.as_fd())),
        };
        synced.inspect_err(|_| dirty.iter().for_each(|slot| slot.mark_syncfs_failed()))?;
        for (slot, covered) in dirty.iter().zip(covered) {
            slot.mark_synced_by_syncfs(covered);
        }
        self.shared.descriptors.evict_to_limit();
        Ok(())
    }

    fn boot_id(&self, dir: &Path) -> io::Result<String> {
        let read = || system::boot_id(&self.shared.boot_id_path, dir);
        self.shared.descriptors.retry_after_evicting(read)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn total_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }

    fn max_dirty_files(&self) -> usize {
        self.shared.descriptors.limit()
    }
}

fn open_file(path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let mode = Mode::RUSR | Mode::WUSR;
    Ok(retry_on_intr(|| rustix::fs::open(path, flags | OFlags::CLOEXEC, mode))?)
}

/// Removes a directory recursively. For a symlink or mount point (a partition on another disk), removes only Weir's
/// files, and then the directory if it is empty and not a mount point.
fn remove_tree(dir: &Path) -> io::Result<()> {
    let is_link = fs::read_link(dir).is_ok();
    if !is_link && !system::is_mount_point(dir) {
        return fs::remove_dir_all(dir);
    }
    let target = dir.canonicalize().map_err(|error| explain_dangling_link(dir, error))?;
    // Remove `partition.metadata` last, so that the files can still be identified after an interruption.
    let mut last = None;
    for entry in fs::read_dir(&target)? {
        let entry = entry?;
        if entry.file_name() == PARTITION_METADATA {
            last = Some(entry.path());
        } else if entry.file_name().to_str().is_some_and(is_weir_file) && !entry.file_type()?.is_dir() {
            fs::remove_file(entry.path())?;
        }
    }
    last.map_or(Ok(()), fs::remove_file)?;
    if is_link {
        fs::remove_file(dir)?;
    }
    let _ = fs::remove_dir(&target);
    Ok(())
}

/// The device id, whose integer type varies by platform.
#[allow(clippy::unnecessary_cast)]
fn device_of(stat: &rustix::fs::Stat) -> u64 {
    stat.st_dev as u64
}

fn open_dir(dir: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(retry_on_intr(|| rustix::fs::open(dir, flags, Mode::empty()))?)
}

fn unsupported(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, reason)
}

/// Distinguishes a dangling symlink, whose target may be mounted later, from a missing directory.
fn explain_dangling_link(dir: &Path, error: io::Error) -> io::Error {
    match fs::read_link(dir) {
        Ok(target) if error.kind() == io::ErrorKind::NotFound => io::Error::other(format!(
            "it is a symbolic link to {}, which does not exist: mount its filesystem",
            target.display()
        )),
        _ => error,
    }
}
