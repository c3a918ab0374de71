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

/// There are no reads past the page cache.
pub(super) const DIRECT: Option<OFlags> = None;
/// What says that bytes are lost, not just out of reach.
pub(super) const LOST: [Errno; 2] = [Errno::IO, Errno::BADMSG];

/// Slices are copied together up to so many bytes: one call costs more than that.
const COPIED: usize = 64 << 10;

/// Each process is taken for one of another boot.
static PROCESS: LazyLock<String> = LazyLock::new(|| {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("process {} at {}", std::process::id(), since.as_nanos())
});

/// An id that no other process has: after a reboot the page cache is another one, and nobody tells.
pub(super) fn boot_id(_: &Path, _: &Path) -> io::Result<String> {
    Ok(PROCESS.clone())
}

/// Whether another filesystem is mounted at a directory.
pub(super) fn is_mounted(dir: &Path) -> bool {
    let device = |dir: &Path| fs::metadata(dir).map(|found| found.dev()).ok();
    device(dir) != device(&dir.join(".."))
}

/// Leaves the page cache as it is.
pub(super) fn forget(_: BorrowedFd<'_>, _: u64, _: u64) -> io::Result<()> {
    Ok(())
}

/// Leaves the writeback to the system.
pub(super) fn start_writeback(_: BorrowedFd<'_>, _: u64) {}

/// Reads nothing: the caller copies the range.
pub(super) fn read_without_copy(_: BorrowedFd<'_>, range: std::ops::Range<u64>) -> u64 {
    range.start
}

/// Reads cannot be told not to wait. This error makes the caller use [`is_cached`].
pub(super) fn read_now(_: BorrowedFd<'_>, _: &mut [IoSliceMut<'_>], _: u64) -> Result<usize, Errno> {
    Err(Errno::OPNOTSUPP)
}

/// Writes at a position, possibly fewer bytes than given.
pub(super) fn write(file: BorrowedFd<'_>, parts: &[IoSlice<'_>], position: u64) -> Result<usize, Errno> {
    let total: usize = parts.iter().map(|part| part.len()).sum();
    let first = parts.iter().find(|part| !part.is_empty());
    let Some(first) = first else { return Ok(0) };
    if first.len() == total || first.len() > COPIED {
        return retry_on_intr(|| rustix::io::pwrite(file, first, position));
    }
    let mut together = Vec::with_capacity(total.min(COPIED));
    for part in parts {
        let room = COPIED - together.len();
        together.extend_from_slice(&part[..part.len().min(room)]);
    }
    retry_on_intr(|| rustix::io::pwrite(file, &together, position))
}

/// Makes a file's bytes and length durable.
pub(super) fn sync_data(file: BorrowedFd<'_>) -> Result<(), Errno> {
    sync_all(file)
}

/// Makes all of a file or directory durable. On macOS only `F_FULLFSYNC` flushes the device's cache, and not every filesystem
/// supports it.
pub(super) fn sync_all(file: BorrowedFd<'_>) -> Result<(), Errno> {
    #[cfg(target_vendor = "apple")]
    match retry_on_intr(|| rustix::fs::fcntl_fullfsync(file)) {
        Err(Errno::NOTSUP | Errno::INVAL | Errno::NOTTY) => {}
        synced => return synced,
    }
    retry_on_intr(|| rustix::fs::fsync(file))
}

/// Trusts a sync that answered well.
pub(super) fn still_takes_changes(_: BorrowedFd<'_>) -> Result<(), Errno> {
    Ok(())
}

/// A filesystem of which no call syncs all.
#[derive(Debug)]
pub(super) struct Filesystem(OwnedFd);

impl Filesystem {
    /// The one that a directory is on.
    pub(super) fn of(descriptor: OwnedFd) -> io::Result<Self> {
        Ok(Filesystem(descriptor))
    }

    /// Never.
    pub(super) fn is_synced_whole(&self) -> bool {
        false
    }

    /// Nobody asks for it.
    pub(super) fn sync(&self) -> Result<(), Errno> {
        Err(Errno::NOSYS)
    }
}

impl AsFd for Filesystem {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Nobody can tell whether a filesystem is memory itself.
pub(super) fn is_memory(_: BorrowedFd<'_>) -> io::Result<bool> {
    Ok(false)
}
