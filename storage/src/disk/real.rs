//! The disk of the machine.
//!
//! Invariant: a handle means one file, whatever happens to its name: it follows renames, and after a removal it never
//! opens another file of the same name. Paths must be spelled one way (all relative to one directory, or all absolute).
//!
//! A handle is a path and a descriptor that is opened when needed; [`super::descriptors`] bounds how many are open.

/// A link whose target is not there is another thing than no directory: what it leads to may be mounted later.
fn not_mounted(dir: &Path, error: io::Error) -> io::Error {
    match fs::read_link(dir) {
        Ok(target) if error.kind() == io::ErrorKind::NotFound => io::Error::other(format!(
            "it is a symbolic link to {}, which does not exist: mount its filesystem",
            target.display()
        )),
        _ => error,
    }
}

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, btree_map};
use std::fs;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, retry_on_intr};

use super::descriptors::{DescriptorGuard, Descriptors, Slot};
use super::filesystem::{self, Filesystem};
use super::map::{Map, Maps};
use super::open_paths::Names;
use super::system::{self, still_takes_changes};
use super::{Disk, DiskFile, Entry};
use crate::log::{PARTITION_METADATA, is_weirs};

/// Where Linux tells the id of this boot.
pub const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";

/// On Linux, rustix's `OFlags::DSYNC` is `O_SYNC`, with which an overwrite also waits for the inode's timestamps.
const DSYNC: OFlags = OFlags::from_bits_retain(libc::O_DSYNC.cast_unsigned());
/// What direct reads are aligned to, in memory and on disk; a multiple of every usual sector size.
const DIRECT_ALIGNMENT: usize = 4096;
/// The largest single direct read.
const DIRECT_CHUNK: usize = 1 << 20;
/// How far apart [`DiskFile::is_resident`] looks. Pages come in by read-ahead and leave by runs; 64 KiB is half of the
/// usual read-ahead window.
const RESIDENCY_STRIDE: usize = 64 << 10;

/// The disk of the machine. Cheap to clone; clones share descriptors and names.
#[derive(Debug, Clone)]
pub struct RealDisk {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    descriptors: Descriptors,
    /// Held for writing while names change, for reading while a handle opens its file again. Taken before the
    /// descriptors' lock.
    names: RwLock<Names>,
    next_id: AtomicU64,
    boot_id_path: PathBuf,
    /// How files are opened.
    access: OFlags,
    /// Whether a sync syncs.
    syncs: bool,
    /// Those of directories, by device.
    filesystems: Mutex<BTreeMap<u64, Arc<Filesystem>>>,
    /// The device of the first file or directory.
    device: OnceLock<u64>,
    /// A sync of a whole filesystem in the place of one directory's has failed, and [`Disk::sync_filesystem`] did not say so yet.
    untold_failure: AtomicBool,
    /// There is another one (partitions behind links, or mounted apart): no sync of one filesystem syncs all.
    is_spread: AtomicBool,
}

impl RealDisk {
    /// At most `max_descriptors` files stay open, beside dirty ones, removed ones and those being read at the moment.
    pub fn new(max_descriptors: usize) -> Self {
        Self::with_boot_id_path(max_descriptors, PathBuf::from(BOOT_ID_PATH))
    }

    /// As [`RealDisk::new`], for who changes nothing: a write to a file fails, and what this user may only read is read.
    pub fn to_read(max_descriptors: usize) -> Self {
        Self::with(max_descriptors, PathBuf::from(BOOT_ID_PATH), OFlags::RDONLY, true)
    }

    /// As [`RealDisk::new`], for data that is not to outlive its process: a sync does nothing, and answers well.
    pub fn without_syncs(max_descriptors: usize) -> Self {
        Self::with(max_descriptors, PathBuf::from(BOOT_ID_PATH), OFlags::RDWR, false)
    }

    /// As [`RealDisk::new`], with another file to read the boot id from (for tests that play a reboot).
    pub fn with_boot_id_path(max_descriptors: usize, boot_id_path: PathBuf) -> Self {
        Self::with(max_descriptors, boot_id_path, OFlags::RDWR, true)
    }

    fn with(max_descriptors: usize, boot_id_path: PathBuf, access: OFlags, syncs: bool) -> Self {
        RealDisk {
            shared: Arc::new(Shared {
                descriptors: Descriptors::new(max_descriptors),
                names: RwLock::default(),
                next_id: AtomicU64::new(1),
                boot_id_path,
                access,
                syncs,
                filesystems: Mutex::default(),
                device: OnceLock::new(),
                untold_failure: AtomicBool::new(false),
                is_spread: AtomicBool::new(false),
            }),
        }
    }

    /// Files that are open now, for the metrics.
    pub fn open_descriptors(&self) -> usize {
        self.shared.descriptors.open_count()
    }

    fn open_handle(&self, path: &Path, extra: OFlags) -> io::Result<Arc<dyn DiskFile>> {
        // The names stay locked until the handle is among them: a rename in between would pass it by.
        let mut names = self.shared.names.write();
        let descriptor = self
            .shared
            .descriptors
            .make_room_for(|| open_file(path, self.shared.access | extra))?;
        let stat = rustix::fs::fstat(&descriptor)?;
        if !rustix::fs::FileType::from_raw_mode(stat.st_mode).is_file() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{} is not a file", path.display()),
            ));
        }
        let device = device_of(&stat);
        self.note_device(device);
        let slot = Arc::new(Slot::new(self.shared.next_id.fetch_add(1, Ordering::Relaxed), device));
        names.insert(path.to_path_buf(), slot.clone());
        drop(names);
        self.shared.descriptors.keep(&slot, descriptor);
        Ok(Arc::new(RealFile {
            slot,
            shared: self.shared.clone(),
            is_memory: OnceLock::new(),
            maps: OnceLock::new(),
            direct: OnceLock::new(),
        }))
    }

    /// The filesystem that holds `dir`, and its device. From here on `syncfs` learns of failed write-backs there.
    fn filesystem(&self, dir: &Path) -> io::Result<(u64, Arc<Filesystem>)> {
        let descriptor = self.shared.descriptors.make_room_for(|| open_dir(dir))?;
        let device = device_of(&rustix::fs::fstat(&descriptor)?);
        self.note_device(device);
        let mut filesystems = self.shared.filesystems.lock();
        let filesystem = match filesystems.entry(device) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(new) => new.insert(Arc::new(Filesystem::of(descriptor)?)),
        };
        Ok((device, filesystem.clone()))
    }

    /// Syncs a directory that cannot be opened, by its whole filesystem: a sync that was never tried is none that failed, and
    /// would put a sound log out of service. `None` where that is no way.
    fn sync_dir_unopened(&self, dir: &Path) -> Option<io::Result<()>> {
        let device = fs::metadata(dir).ok()?.dev();
        let filesystem = self.shared.filesystems.lock().get(&device).cloned();
        let filesystem = filesystem.filter(|filesystem| filesystem.is_synced_whole())?;
        let synced = filesystem.sync().and_then(|()| still_takes_changes(filesystem.as_fd()));
        let told = synced.inspect_err(|_| self.shared.untold_failure.store(true, Ordering::SeqCst));
        Some(told.map_err(io::Error::from))
    }

    fn note_device(&self, device: u64) {
        if *self.shared.device.get_or_init(|| device) != device {
            self.shared.is_spread.store(true, Ordering::Release);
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
        self.note_device(fs::metadata(dir).map_err(|error| not_mounted(dir, error))?.dev());
        let mut entries = Vec::new();
        for entry in self.shared.descriptors.make_room_for(|| fs::read_dir(dir))? {
            let entry = entry?;
            let mut kind = entry.file_type()?;
            if kind.is_symlink() {
                kind = match fs::metadata(entry.path()) {
                    Ok(target) => target.file_type(),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => kind,
                    Err(error) => return Err(error),
                };
            }
            // Weir's own names are ASCII; a foreign one is only there to be seen.
            entries.push(Entry {
                name: entry.file_name().to_string_lossy().into_owned(),
                is_dir: kind.is_dir(),
            });
        }
        entries.sort();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)?;
        self.filesystem(dir).map(drop) // from here on `syncfs` learns of failed write-backs there
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut names = self.shared.names.write();
        fs::rename(from, to)?;
        names.rename(from, to);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        // Detached before, so that no handle opens the path while it goes; the system call itself may take long.
        let detached = self.shared.names.write().detach(path);
        fs::remove_file(path).inspect_err(|_| {
            let mut names = self.shared.names.write();
            for (path, slot) in detached {
                names.insert(path, slot);
            }
        })
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        // Also after an error halfway: which files are left is not known.
        self.shared.names.write().detach(dir);
        match self.shared.descriptors.make_room_for(|| remove_tree(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        if !self.shared.syncs {
            return Ok(());
        }
        let descriptor = match self.shared.descriptors.make_room_for(|| open_dir(dir)) {
            Ok(descriptor) => descriptor,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(error),
            Err(_) => match self.sync_dir_unopened(dir) {
                Some(synced) => return synced,
                None => self.shared.descriptors.open_for_sync(|| open_dir(dir))?,
            },
        };
        system::sync_all(descriptor.as_fd())?;
        still_takes_changes(descriptor.as_fd())?;
        drop(descriptor);
        self.shared.descriptors.keep_spare();
        Ok(())
    }

    fn sync_filesystem(&self, dir: &Path) -> io::Result<()> {
        // The only one, or the answer is no. It needs no descriptor then, and an error is one of the sync.
        let known = || {
            let device = *self.shared.device.get()?;
            Some((device, self.shared.filesystems.lock().get(&device)?.clone()))
        };
        let (device, filesystem) = known().map_or_else(|| self.filesystem(dir), Ok)?;
        if self.shared.is_spread.load(Ordering::Acquire) {
            return Err(unsupported("the data spans several filesystems"));
        }
        if !filesystem.is_synced_whole() {
            return Err(unsupported("syncfs is not known to be reliable on this filesystem"));
        }
        let dirty = self.shared.descriptors.dirty_on(device);
        let covered: Vec<u64> = dirty.iter().map(|slot| slot.begin_sync()).collect();
        let synced = match self.shared.untold_failure.swap(false, Ordering::SeqCst) {
            _ if !self.shared.syncs => Ok(()),
            true => Err(Errno::IO),
            false => filesystem.sync().and_then(|()| still_takes_changes(filesystem.as_fd())),
        };
        match synced {
            Ok(()) => {
                for (slot, covered) in dirty.iter().zip(covered) {
                    slot.synced_with_filesystem(covered);
                }
                self.shared.descriptors.shrink();
                Ok(())
            }
            Err(errno) => {
                for slot in &dirty {
                    slot.filesystem_sync_failed();
                }
                Err(errno.into())
            }
        }
    }

    fn boot_id(&self, dir: &Path) -> io::Result<String> {
        let ask = || system::boot_id(&self.shared.boot_id_path, dir);
        self.shared.descriptors.make_room_for(ask)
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

/// A handle on one file of a [`RealDisk`].
#[derive(Debug)]
struct RealFile {
    slot: Arc<Slot>,
    shared: Arc<Shared>,
    /// Whether its filesystem is memory itself; known once it was asked.
    is_memory: OnceLock<bool>,
    /// Of who reads much that is small.
    maps: OnceLock<Box<Maps>>,
    /// For [`DiskFile::overwrite_durably`].
    direct: OnceLock<OwnedFd>,
}

impl RealFile {
    fn is_memory(&self, descriptor: BorrowedFd<'_>) -> io::Result<bool> {
        if let Some(known) = self.is_memory.get() {
            return Ok(*known);
        }
        let is_memory = filesystem::is_memory(descriptor)?;
        Ok(*self.is_memory.get_or_init(|| is_memory))
    }

    fn open_descriptor(&self) -> io::Result<DescriptorGuard> {
        match self.slot.get() {
            Some(guard) => Ok(guard),
            None => self.open_again(),
        }
    }

    #[cold]
    fn open_again(&self) -> io::Result<DescriptorGuard> {
        let names = self.shared.names.read();
        let path = names.path_of(self.slot.id).ok_or_else(removed)?;
        self.shared
            .descriptors
            .open(&self.slot, || open_file(path, self.shared.access))
    }

    /// Runs something that makes the file dirty.
    fn change<T>(&self, change: impl FnOnce(BorrowedFd<'_>) -> io::Result<T>) -> io::Result<T> {
        self.slot.begin_write();
        let guard = self.open_descriptor().inspect_err(|_| self.slot.not_written())?;
        let result = change(borrow(&guard));
        self.slot.end_write();
        result
    }

    fn direct_descriptor(&self) -> io::Result<&OwnedFd> {
        if let Some(descriptor) = self.direct.get() {
            return Ok(descriptor);
        }
        let direct = system::DIRECT.ok_or_else(|| unsupported("this system does not support direct I/O"))?;
        let names = self.shared.names.read();
        let path = names.path_of(self.slot.id).ok_or_else(removed)?;
        let open = || open_file(path, self.shared.access | direct | DSYNC);
        match self.shared.descriptors.make_room_for(open) {
            Err(error) if is_unsupported(&error) => Err(unsupported("this filesystem does not support direct I/O")),
            opened => opened.map(|descriptor| self.direct.get_or_init(|| descriptor)),
        }
    }

    /// Whether a sync that succeeded counts: see [`still_takes_changes`].
    fn check_filesystem(&self, descriptor: BorrowedFd<'_>) -> Result<(), Errno> {
        // Asked of another inode where there is one: the answer would wait for writes that are under way to this one.
        let filesystem = self.shared.filesystems.lock().get(&self.slot.device()).cloned();
        still_takes_changes(filesystem.as_ref().map_or(descriptor, |filesystem| filesystem.as_fd()))
    }

    /// Reads by `O_DIRECT`, or says with `None` that this filesystem cannot.
    fn read_direct(&self, buf: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        let Some(direct) = system::DIRECT else { return Ok(None) };
        let descriptor = {
            let names = self.shared.names.read();
            let Some(path) = names.path_of(self.slot.id) else {
                return Ok(None);
            };
            let opened = self
                .shared
                .descriptors
                .make_room_for(|| open_file(path, OFlags::RDONLY | direct));
            match opened {
                Err(error) if is_unsupported(&error) => return Ok(None),
                other => other?,
            }
        };
        let alignment = DIRECT_ALIGNMENT as u64;
        let start = position - position % alignment;
        let skip = (position - start) as usize;
        let wanted = buf.len().min(DIRECT_CHUNK - skip);
        let length = (skip + wanted).next_multiple_of(DIRECT_ALIGNMENT);
        let mut bounce = vec![0; length + DIRECT_ALIGNMENT];
        let shift = bounce.as_ptr().align_offset(DIRECT_ALIGNMENT).min(DIRECT_ALIGNMENT);
        let aligned = &mut bounce[shift..shift + length];
        let n = match retry_on_intr(|| rustix::io::pread(&descriptor, &mut *aligned, start)).map_err(io::Error::from) {
            Err(error) if is_unsupported(&error) => return Ok(None),
            other => other?,
        };
        let n = n.saturating_sub(skip).min(wanted);
        buf[..n].copy_from_slice(&aligned[skip..skip + n]);
        Ok(Some(n))
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        let guard = self.open_descriptor()?;
        Ok(rustix::fs::fstat(borrow(&guard))?.st_size as u64)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let guard = self.open_descriptor()?;
        Ok(retry_on_intr(|| {
            rustix::io::pread(borrow(&guard), &mut *buf, position)
        })?)
    }

    fn copy_resident(&self, buf: &mut [u8], position: u64) -> bool {
        let maps = self.maps.get_or_init(Box::default);
        maps.copy(buf, position, |from| Map::new(borrow(&self.open_descriptor()?), from))
    }

    fn prefetch(&self, position: u64, len: usize) {
        if let Some(maps) = self.maps.get() {
            maps.prefetch(position, len);
        }
    }

    /// By `O_DIRECT` on a descriptor of its own, at most 1 MiB a call. Where the filesystem has no direct reads, or the
    /// file no name, the range is dropped from the page cache as far as the kernel follows that advice, then read.
    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if let Some(n) = self.read_direct(buf, position)? {
            return Ok(n);
        }
        let guard = self.open_descriptor()?;
        let descriptor = borrow(&guard);
        // Only whole pages are dropped, so the range grows to whole pages.
        let alignment = DIRECT_ALIGNMENT as u64;
        let start = position - position % alignment;
        let length = (position - start + buf.len() as u64).next_multiple_of(alignment);
        system::forget(descriptor, start, length)?;
        Ok(retry_on_intr(|| rustix::io::pread(descriptor, &mut *buf, position))?)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.change(|descriptor| Ok(system::write(descriptor, parts, position)?))
    }

    fn overwrite_durably(&self, blocks: &[u8], position: u64) -> io::Result<()> {
        let descriptor = self.direct_descriptor()?;
        let mut done = 0;
        while done < blocks.len() {
            match retry_on_intr(|| rustix::io::pwrite(descriptor, &blocks[done..], position + done as u64))? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                n => done += n,
            }
        }
        Ok(self.check_filesystem(descriptor.as_fd())?)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(|descriptor| Ok(retry_on_intr(|| rustix::fs::ftruncate(descriptor, len))?))
    }

    fn sync_data(&self) -> io::Result<()> {
        let covered = self.slot.begin_sync();
        if !self.shared.syncs {
            self.slot.synced(covered);
            self.shared.descriptors.shrink();
            return Ok(());
        }
        let guard = match self.slot.get() {
            Some(guard) => guard,
            None => self.shared.descriptors.open_for_sync(|| self.open_again())?,
        };
        let descriptor = borrow(&guard);
        match system::sync_data(descriptor).and_then(|()| self.check_filesystem(descriptor)) {
            Ok(()) => {
                self.slot.synced(covered);
                self.shared.descriptors.shrink();
                self.shared.descriptors.keep_spare();
                Ok(())
            }
            Err(errno) => {
                self.slot.sync_failed();
                Err(errno.into())
            }
        }
    }

    fn start_writeback(&self, end: u64) {
        // A file that is not open is not dirty.
        if let Some(guard) = self.slot.get() {
            system::start_writeback(borrow(&guard), end);
        }
    }

    fn keep_open(&self) {
        self.slot.keep_open();
    }

    /// Looks at one byte in every 64 KiB, and at the last page, without waiting (`preadv2` with `RWF_NOWAIT`). So `false` is
    /// certain but for luck, and `true` can overlook a gap of less than 64 KiB: such a read waits for the device, and is
    /// no error. Bytes past the end count as resident. If the filesystem lacks that flag, `mincore` is used.
    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool> {
        let Some(last) = len.checked_sub(1) else {
            return Ok(true);
        };
        if self.is_memory.get() == Some(&true) {
            return Ok(true);
        }
        let guard = self.open_descriptor()?;
        let last_page = last.saturating_sub((position as usize + last) % DIRECT_ALIGNMENT);
        for distance in (0..last_page).step_by(RESIDENCY_STRIDE).chain([last_page]) {
            let mut byte = [0];
            let mut slices = [IoSliceMut::new(&mut byte)];
            let at = position + distance as u64;
            match system::read_now(borrow(&guard), &mut slices, at) {
                Ok(0) => return Ok(true),
                Ok(_) => {}
                Err(Errno::OPNOTSUPP) => {
                    let file = borrow(&guard);
                    return Ok(self.is_memory(file)? || system::is_cached(file, position, len).unwrap_or(false));
                }
                Err(Errno::AGAIN | Errno::NOSYS) => return Ok(false),
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(true)
    }

    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>> {
        let guard = self.open_descriptor()?;
        Ok(DescriptorGuard::into_inner(guard))
    }
}

impl Drop for RealFile {
    fn drop(&mut self) {
        self.shared.names.write().remove(self.slot.id);
        self.shared.descriptors.forget(&self.slot);
    }
}

fn open_file(path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let mode = Mode::RUSR | Mode::WUSR | Mode::RGRP | Mode::ROTH;
    Ok(retry_on_intr(|| rustix::fs::open(path, flags | OFlags::CLOEXEC, mode))?)
}

/// Removes a directory with all in it. Where it is a link, or a filesystem of its own, as for a partition on another disk, only
/// Weir's files go, and the place unless something else is in it or mounted there.
fn remove_tree(dir: &Path) -> io::Result<()> {
    let is_link = fs::read_link(dir).is_ok();
    if !is_link && !system::is_mounted(dir) {
        return fs::remove_dir_all(dir);
    }
    let target = dir.canonicalize().map_err(|error| not_mounted(dir, error))?;
    // Last, the one that says whose they are: the removal may be cut short.
    let mut last = None;
    for entry in fs::read_dir(&target)? {
        let entry = entry?;
        if entry.file_name() == PARTITION_METADATA {
            last = Some(entry.path());
        } else if entry.file_name().to_str().is_some_and(is_weirs) && !entry.file_type()?.is_dir() {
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

/// The device of a file's filesystem, a number of another size on each system.
#[allow(clippy::unnecessary_cast)]
fn device_of(stat: &rustix::fs::Stat) -> u64 {
    stat.st_dev as u64
}

fn open_dir(dir: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(retry_on_intr(|| rustix::fs::open(dir, flags, Mode::empty()))?)
}

fn borrow(guard: &DescriptorGuard) -> BorrowedFd<'_> {
    guard
        .as_ref()
        .expect("a guard is made only of an open descriptor")
        .as_fd()
}

fn unsupported(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, reason)
}

fn is_unsupported(error: &io::Error) -> bool {
    let errnos = [Errno::INVAL, Errno::OPNOTSUPP, Errno::NOSYS];
    errnos
        .iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

fn removed() -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        "the file was removed and its descriptor is closed",
    )
}
