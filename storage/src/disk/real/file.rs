//! A handle on one file of a [`RealDisk`](super::RealDisk).

use std::io::{self, IoSlice, IoSliceMut, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::{Arc, OnceLock};

use rustix::fs::OFlags;
use rustix::io::{Errno, retry_on_intr};

use super::{Shared, open_file, unsupported};
use crate::disk::buffer::Buffer;
use crate::disk::descriptors::{DescriptorGuard, Slot};
use crate::disk::map::{Map, Maps};
use crate::disk::system::{self, check_writable};
use crate::disk::{DiskFile, filesystem};

/// On Linux, rustix's `OFlags::DSYNC` is `O_SYNC`, with which an overwrite also waits for the inode's timestamps.
const DSYNC: OFlags = OFlags::from_bits_retain(libc::O_DSYNC.cast_unsigned());
/// Memory and file alignment for direct I/O; a multiple of all common sector sizes.
const DIRECT_ALIGNMENT: usize = 4096;
/// The largest single direct read.
const DIRECT_CHUNK: usize = 1 << 20;
/// The largest single direct write that is not durable: one huge page.
const MAX_UNCACHED_WRITE: usize = 2 << 20;
/// Distance between the probes of [`DiskFile::is_resident`]. Pages are loaded and evicted in runs; this is half the
/// usual read-ahead window.
const RESIDENCY_STRIDE: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct RealFile {
    slot: Arc<Slot>,
    shared: Arc<Shared>,
    /// Determined on first use.
    is_tmpfs: OnceLock<bool>,
    /// For [`DiskFile::copy_resident`].
    maps: OnceLock<Box<Maps>>,
    /// For [`DiskFile::overwrite_durably`].
    direct: OnceLock<OwnedFd>,
}

impl RealFile {
    pub(super) fn new(slot: Arc<Slot>, shared: Arc<Shared>) -> Self {
        RealFile {
            slot,
            shared,
            is_tmpfs: OnceLock::new(),
            maps: OnceLock::new(),
            direct: OnceLock::new(),
        }
    }

    fn is_tmpfs(&self, descriptor: BorrowedFd<'_>) -> io::Result<bool> {
        if let Some(known) = self.is_tmpfs.get() {
            return Ok(*known);
        }
        let is_tmpfs = filesystem::is_tmpfs(descriptor)?;
        Ok(*self.is_tmpfs.get_or_init(|| is_tmpfs))
    }

    fn open_descriptor(&self) -> io::Result<DescriptorGuard> {
        match self.slot.get() {
            Some(guard) => Ok(guard),
            None => self.reopen(),
        }
    }

    #[cold]
    fn reopen(&self) -> io::Result<DescriptorGuard> {
        let paths = self.shared.paths.read();
        let path = paths.path_of(self.slot.id).ok_or_else(removed_error)?;
        self.shared
            .descriptors
            .open(&self.slot, || open_file(path, self.shared.access))
    }

    /// Runs `change`, a write or truncation, with the file's descriptor, and marks the file as dirty.
    fn with_write_descriptor<T>(&self, change: impl FnOnce(BorrowedFd<'_>) -> io::Result<T>) -> io::Result<T> {
        self.slot.begin_write();
        let guard = self.open_descriptor().inspect_err(|_| self.slot.cancel_write())?;
        let result = change(borrow_fd(&guard));
        self.slot.end_write();
        result
    }

    fn direct_descriptor(&self) -> io::Result<&OwnedFd> {
        if let Some(descriptor) = self.direct.get() {
            return Ok(descriptor);
        }
        let direct = system::DIRECT.ok_or_else(|| unsupported("this system does not support direct I/O"))?;
        let paths = self.shared.paths.read();
        let path = paths.path_of(self.slot.id).ok_or_else(removed_error)?;
        let open = || open_file(path, self.shared.access | direct | DSYNC);
        match self.shared.descriptors.retry_after_evicting(open) {
            Err(error) if is_unsupported(&error) => Err(unsupported("this filesystem does not support direct I/O")),
            opened => opened.map(|descriptor| self.direct.get_or_init(|| descriptor)),
        }
    }

    /// Checks that a successful sync can be trusted: see [`check_writable`].
    fn check_filesystem_writable(&self, descriptor: BorrowedFd<'_>) -> Result<(), Errno> {
        // Prefer another inode, because the check would block on writes in progress to this file.
        let filesystem = self.shared.filesystems.lock().get(&self.slot.device()).cloned();
        check_writable(filesystem.as_ref().map_or(descriptor, |filesystem| filesystem.as_fd()))
    }

    /// Opens the file again, with `O_DIRECT`. Returns `None` if that is unsupported or the file is unlinked.
    fn open_direct(&self, access: OFlags) -> io::Result<Option<OwnedFd>> {
        let paths = self.shared.paths.read();
        let (Some(direct), Some(path)) = (system::DIRECT, paths.path_of(self.slot.id)) else {
            return Ok(None);
        };
        let open = || open_file(path, access | direct);
        match self.shared.descriptors.retry_after_evicting(open) {
            Err(error) if is_unsupported(&error) => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Writes whole blocks with `O_DIRECT`. Returns `None` if that is impossible.
    fn write_direct(&self, blocks: &[u8], position: u64) -> io::Result<Option<usize>> {
        let Ok(Some(descriptor)) = self.open_direct(self.shared.access) else {
            return Ok(None);
        };
        // The next sync uses the ordinary descriptor, and covers this write too.
        let write = |_: BorrowedFd<'_>| Ok(retry_on_intr(|| rustix::io::pwrite(&descriptor, blocks, position))?);
        match self.with_write_descriptor(write) {
            Err(error) if is_unsupported(&error) => Ok(None),
            written => written.map(Some),
        }
    }

    /// Reads with `O_DIRECT`. Returns `None` if that is unsupported or the file is unlinked.
    pub(super) fn read_direct(&self, buf: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        let Some(descriptor) = self.open_direct(OFlags::RDONLY)? else {
            return Ok(None);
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
        Ok(rustix::fs::fstat(borrow_fd(&guard))?.st_size as u64)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let guard = self.open_descriptor()?;
        Ok(retry_on_intr(|| {
            rustix::io::pread(borrow_fd(&guard), &mut *buf, position)
        })?)
    }

    fn copy_resident(&self, buf: &mut [u8], position: u64) -> bool {
        let maps = self.maps.get_or_init(Box::default);
        maps.copy(buf, position, |from| {
            Map::new(borrow_fd(&self.open_descriptor()?), from)
        })
    }

    fn prefetch(&self, position: u64, len: usize) {
        if let Some(maps) = self.maps.get() {
            maps.prefetch(position, len);
        }
    }

    /// Reads up to 1 MiB with `O_DIRECT` on a separate descriptor. If that is impossible, advises the kernel to drop
    /// the range from the page cache, then reads it normally.
    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if let Some(n) = self.read_direct(buf, position)? {
            return Ok(n);
        }
        let guard = self.open_descriptor()?;
        let descriptor = borrow_fd(&guard);
        // Only whole pages are dropped, so the range grows to whole pages.
        let alignment = DIRECT_ALIGNMENT as u64;
        let start = position - position % alignment;
        let length = (position - start + buf.len() as u64).next_multiple_of(alignment);
        system::drop_cached(descriptor, start, length)?;
        Ok(retry_on_intr(|| rustix::io::pread(descriptor, &mut *buf, position))?)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.with_write_descriptor(|descriptor| Ok(system::write(descriptor, parts, position)?))
    }

    /// Only whole pages bypass the cache, so no page is written in both ways.
    fn write_uncached_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let page = rustix::param::page_size().max(DIRECT_ALIGNMENT);
        let len = parts.iter().map(|it| it.len()).sum::<usize>().min(MAX_UNCACHED_WRITE);
        if len < page {
            return self.write_at(parts, position);
        }
        if let before_page @ 1.. = (position.next_multiple_of(page as u64) - position) as usize {
            let first = &parts[0][..before_page.min(parts[0].len())];
            return self.write_at(&[IoSlice::new(first)], position);
        }
        let idle = self.shared.buffers.lock().pop();
        let mut buffer = idle.map_or_else(Buffer::new, Ok)?;
        let blocks = buffer.aligned(len - len % page);
        _ = (&mut *blocks).write_vectored(parts)?;
        let written = self.write_direct(blocks, position);
        self.shared.buffers.lock().push(buffer);
        written?.map_or_else(|| self.write_at(parts, position), Ok)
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
        Ok(self.check_filesystem_writable(descriptor.as_fd())?)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with_write_descriptor(|descriptor| Ok(retry_on_intr(|| rustix::fs::ftruncate(descriptor, len))?))
    }

    fn sync_data(&self) -> io::Result<()> {
        let covered = self.slot.begin_sync();
        if !self.shared.sync_enabled {
            self.slot.mark_synced(covered);
            self.shared.descriptors.evict_to_limit();
            return Ok(());
        }
        let guard = match self.slot.get() {
            Some(guard) => guard,
            None => self.shared.descriptors.open_for_sync(|| self.reopen())?,
        };
        let descriptor = borrow_fd(&guard);
        let synced = system::sync_data(descriptor).and_then(|()| self.check_filesystem_writable(descriptor));
        synced.inspect_err(|_| self.slot.mark_sync_failed())?;
        self.slot.mark_synced(covered);
        self.shared.descriptors.evict_to_limit();
        self.shared.descriptors.restore_spare_descriptor();
        Ok(())
    }

    fn start_writeback(&self, end: u64) {
        // A file that is not open is not dirty.
        if let Some(guard) = self.slot.get() {
            system::start_writeback(borrow_fd(&guard), end);
        }
    }

    fn keep_open(&self) {
        self.slot.keep_open();
    }

    /// Probes one byte per 64 KiB, and the last page, with `RWF_NOWAIT`, or uses `mincore` if the filesystem lacks that
    /// flag. A smaller uncached gap can be missed, which only makes the later read block. Bytes past the end count as
    /// resident.
    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool> {
        let Some(last) = len.checked_sub(1) else {
            return Ok(true);
        };
        if self.is_tmpfs.get() == Some(&true) {
            return Ok(true);
        }
        let guard = self.open_descriptor()?;
        let last_page = last.saturating_sub((position as usize + last) % DIRECT_ALIGNMENT);
        for distance in (0..last_page).step_by(RESIDENCY_STRIDE).chain([last_page]) {
            let mut byte = [0];
            let mut slices = [IoSliceMut::new(&mut byte)];
            let at = position + distance as u64;
            match system::read_nowait(borrow_fd(&guard), &mut slices, at) {
                Ok(0) => return Ok(true),
                Ok(_) => {}
                Err(Errno::OPNOTSUPP) => {
                    let file = borrow_fd(&guard);
                    return Ok(self.is_tmpfs(file)? || system::is_cached(file, position, len).unwrap_or(false));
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
        self.shared.paths.write().remove(self.slot.id);
        self.shared.descriptors.remove(&self.slot);
    }
}

fn borrow_fd(guard: &DescriptorGuard) -> BorrowedFd<'_> {
    guard.as_ref().expect("a guard holds an open descriptor").as_fd()
}

fn is_unsupported(error: &io::Error) -> bool {
    let errnos = [Errno::INVAL, Errno::OPNOTSUPP, Errno::NOSYS];
    Errno::from_io_error(error).is_some_and(|errno| errnos.contains(&errno))
}

fn removed_error() -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        "the file was removed and its descriptor is closed",
    )
}
