//! Linux-specific disk access. `portable.rs` provides the same items on other systems.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::LazyLock;

use rustix::fs::{Advice, AtFlags, CWD, OFlags, StatxAttributes, StatxFlags};
use rustix::io::{Errno, ReadWriteFlags, retry_on_intr};

use super::filesystem::superblock_id;
pub(super) use super::residency::is_cached;
pub(super) use super::writeback::start_writeback;

/// The open flag that bypasses the page cache.
pub(super) const DIRECT: Option<OFlags> = Some(OFlags::DIRECT);
/// Errors that indicate lost data rather than a temporary failure.
pub(super) const DATA_LOSS_ERRNOS: [Errno; 4] = [Errno::IO, Errno::UCLEAN, Errno::BADMSG, Errno::NODATA];

/// Slices that one `pwritev` takes (`IOV_MAX`).
const MAX_SLICES: usize = 1024;
/// Asks `statx` for an id that no other mount of this boot has (`STATX_MNT_ID_UNIQUE`).
const UNIQUE_MOUNT_ID: StatxFlags = StatxFlags::from_bits_retain(0x4000);
/// An extended attribute that is never set.
const PROBE_XATTR: &std::ffi::CStr = c"user.weir.none";

/// The boot id, plus an id that changes if the filesystem of `dir` is unmounted and mounted again.
///
/// A mount id does, but it also differs in each mount namespace, so it is only the fallback for filesystems that sysfs does not
/// list. Legacy mount ids are reused, and are ignored.
pub(super) fn boot_id(path: &Path, dir: &Path) -> io::Result<String> {
    let boot = std::fs::read_to_string(path)?;
    let boot = boot.trim();
    if let Some(id) = superblock_id(dir)? {
        return Ok(format!("{boot} fs {id:08x}"));
    }
    Ok(match rustix::fs::statx(CWD, dir, AtFlags::empty(), UNIQUE_MOUNT_ID) {
        Ok(stat) if stat.stx_mask & UNIQUE_MOUNT_ID.bits() != 0 => format!("{boot} {}", stat.stx_mnt_id),
        _ => boot.to_owned(),
    })
}

/// Whether `dir` is a mount point, including a bind mount.
pub(super) fn is_mount_point(dir: &Path) -> bool {
    let stat = rustix::fs::statx(CWD, dir, AtFlags::empty(), StatxFlags::BASIC_STATS);
    stat.is_ok_and(|stat| stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Advises the kernel to drop a range from the page cache.
pub(super) fn drop_cached(file: BorrowedFd<'_>, start: u64, length: u64) -> io::Result<()> {
    Ok(rustix::fs::fadvise(
        file,
        start,
        NonZeroU64::new(length),
        Advice::DontNeed,
    )?)
}

/// Reads only from the page cache. Fails with `AGAIN` if it would block, or `OPNOTSUPP` if the filesystem lacks
/// `RWF_NOWAIT`.
pub(super) fn read_nowait(file: BorrowedFd<'_>, parts: &mut [IoSliceMut<'_>], position: u64) -> Result<usize, Errno> {
    retry_on_intr(|| rustix::io::preadv2(file, parts, position, ReadWriteFlags::NOWAIT))
}

/// Reads a range into the page cache by sending it to `/dev/null`. Returns the position that it has reached.
pub(super) fn read_without_copy(file: BorrowedFd<'_>, Range { mut start, end }: Range<u64>) -> u64 {
    static DEV_NULL: LazyLock<Option<File>> = LazyLock::new(|| {
        let null = File::options().write(true).open("/dev/null").ok()?;
        null.metadata().ok()?.file_type().is_char_device().then_some(null)
    });
    while let Some(null) = &*DEV_NULL
        && let left @ 1.. = end.saturating_sub(start)
        && let Ok(1..) = rustix::fs::sendfile(null, file, Some(&mut start), left as usize)
    {}
    start
}

/// Writes at a position, possibly fewer bytes than given.
pub(super) fn write(file: BorrowedFd<'_>, parts: &[IoSlice<'_>], position: u64) -> Result<usize, Errno> {
    let parts = &parts[..parts.len().min(MAX_SLICES)];
    retry_on_intr(|| rustix::io::pwritev(file, parts, position))
}

/// Makes a file's bytes and length durable.
pub(super) fn sync_data(file: BorrowedFd<'_>) -> Result<(), Errno> {
    retry_on_intr(|| rustix::fs::fdatasync(file))
}

/// Makes the data and metadata of a file or directory durable.
pub(super) fn sync_all(file: BorrowedFd<'_>) -> Result<(), Errno> {
    retry_on_intr(|| rustix::fs::fsync(file))
}

/// Checks, after a successful sync, that the filesystem is still writable. After an error, ext4 with
/// `errors=remount-ro` can report success for data that never reached the disk: older kernels for all later syncs,
/// newer ones for syncs in progress. Removing a nonexistent attribute changes nothing, but starts a transaction and so
/// detects an aborted journal (about 5 µs on ext4).
pub(super) fn check_writable(file: BorrowedFd<'_>) -> Result<(), Errno> {
    match rustix::fs::fremovexattr(file, PROBE_XATTR) {
        Err(errno @ (Errno::ROFS | Errno::IO)) => Err(errno),
        // The attribute does not exist, or the filesystem has no extended attributes.
        _ => Ok(()),
    }
}
