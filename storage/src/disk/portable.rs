//! Disk access for systems other than Linux, such as macOS.
//!
//! They have no id that changes with every mount, so recovery treats every unclean stop as a power cut.

use std::fs;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::OFlags;
use rustix::io::{Errno, retry_on_intr};

pub(super) use super::residency::is_cached;

/// Direct I/O is not supported.
pub(super) const DIRECT: Option<OFlags> = None;
/// Errors that indicate lost data rather than a temporary failure.
pub(super) const DATA_LOSS_ERRNOS: [Errno; 2] = [Errno::IO, Errno::BADMSG];

/// Slices are coalesced up to this size, because the copy is cheaper than another system call.
const MAX_COALESCED: usize = 64 << 10;

static PROCESS_BOOT_ID: LazyLock<String> = LazyLock::new(|| {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("process {} at {}", std::process::id(), since.as_nanos())
});

/// Returns an id unique to this process. Loss of the page cache cannot be detected, so every restart counts as a
/// reboot.
pub(super) fn boot_id(_: &Path, _: &Path) -> io::Result<String> {
    Ok(PROCESS_BOOT_ID.clone())
}

/// Whether another filesystem is mounted at a directory.
pub(super) fn is_mount_point(dir: &Path) -> bool {
    let device = |dir: &Path| fs::metadata(dir).map(|found| found.dev()).ok();
    device(dir) != device(&dir.join(".."))
}

/// Leaves the page cache as it is.
pub(super) fn drop_cached(_: BorrowedFd<'_>, _: u64, _: u64) -> io::Result<()> {
    Ok(())
}

/// Leaves the writeback to the system.
pub(super) fn start_writeback(_: BorrowedFd<'_>, _: u64) {}

/// Reads nothing: the caller copies the range.
pub(super) fn read_without_copy(_: BorrowedFd<'_>, range: std::ops::Range<u64>) -> u64 {
    range.start
}

/// Non-blocking file reads are not supported. This error makes the caller use [`is_cached`].
pub(super) fn read_nowait(_: BorrowedFd<'_>, _: &mut [IoSliceMut<'_>], _: u64) -> Result<usize, Errno> {
    Err(Errno::OPNOTSUPP)
}

/// Writes at a position, possibly fewer bytes than given.
pub(super) fn write(file: BorrowedFd<'_>, parts: &[IoSlice<'_>], position: u64) -> Result<usize, Errno> {
    let total: usize = parts.iter().map(|part| part.len()).sum();
    let first = parts.iter().find(|part| !part.is_empty());
    let Some(first) = first else { return Ok(0) };
    if first.len() == total || first.len() > MAX_COALESCED {
        return retry_on_intr(|| rustix::io::pwrite(file, first, position));
    }
    let mut buffer = Vec::with_capacity(total.min(MAX_COALESCED));
    for part in parts {
        let free = MAX_COALESCED - buffer.len();
        buffer.extend_from_slice(&part[..part.len().min(free)]);
    }
    retry_on_intr(|| rustix::io::pwrite(file, &buffer, position))
}

/// Makes a file's bytes and length durable.
pub(super) fn sync_data(file: BorrowedFd<'_>) -> Result<(), Errno> {
    sync_all(file)
}

/// Makes a file or directory durable. On macOS only `F_FULLFSYNC` flushes the device's cache, and not every filesystem
/// supports it.
pub(super) fn sync_all(file: BorrowedFd<'_>) -> Result<(), Errno> {
    #[cfg(target_vendor = "apple")]
    match retry_on_intr(|| rustix::fs::fcntl_fullfsync(file)) {
        Err(Errno::NOTSUP | Errno::INVAL | Errno::NOTTY) => {}
        synced => return synced,
    }
    retry_on_intr(|| rustix::fs::fsync(file))
}

/// No check is available, so a successful sync is trusted.
pub(super) fn check_writable(_: BorrowedFd<'_>) -> Result<(), Errno> {
    Ok(())
}

/// A filesystem without `syncfs`.
#[derive(Debug)]
pub(super) struct Filesystem(OwnedFd);

impl Filesystem {
    /// The filesystem that holds the directory `descriptor`.
    pub(super) fn of(descriptor: OwnedFd) -> io::Result<Self> {
        Ok(Filesystem(descriptor))
    }

    pub(super) fn has_reliable_syncfs(&self) -> bool {
        false
    }

    /// Never called, because `has_reliable_syncfs` is false.
    pub(super) fn sync(&self) -> Result<(), Errno> {
        Err(Errno::NOSYS)
    }
}

impl AsFd for Filesystem {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Memory-backed filesystems are not detected on these systems.
pub(super) fn is_tmpfs(_: BorrowedFd<'_>) -> io::Result<bool> {
    Ok(false)
}
