//! What Linux offers beyond the calls that all systems have. Other systems do without (`portable.rs`).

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

pub(super) use super::residency::is_cached;
pub(super) use super::writeback::start_writeback;

/// Opens a file for reads past the page cache.
pub(super) const DIRECT: Option<OFlags> = Some(OFlags::DIRECT);
/// What says that bytes are lost, not just out of reach.
pub(super) const LOST: [Errno; 4] = [Errno::IO, Errno::UCLEAN, Errno::BADMSG, Errno::NODATA];

/// Slices that one `pwritev` takes (`IOV_MAX`).
const MAX_SLICES: usize = 1024;
/// Asks `statx` for an id that no other mount of this boot has (`STATX_MNT_ID_UNIQUE`).
const UNIQUE_MOUNT_ID: StatxFlags = StatxFlags::from_bits_retain(0x4000);
/// An attribute that no file has.
const NO_ATTRIBUTE: &std::ffi::CStr = c"user.weir.none";

/// The id of this boot, and of this mount where the system gives each an id of its own: older ids are used again.
pub(super) fn boot_id(path: &Path, dir: &Path) -> io::Result<String> {
    let boot = std::fs::read_to_string(path)?;
    let boot = boot.trim();
    Ok(match rustix::fs::statx(CWD, dir, AtFlags::empty(), UNIQUE_MOUNT_ID) {
        Ok(told) if told.stx_mask & UNIQUE_MOUNT_ID.bits() != 0 => format!("{boot} {}", told.stx_mnt_id),
        _ => boot.to_owned(),
    })
}

/// Whether something is mounted at a directory, be it another place of the same filesystem.
pub(super) fn is_mounted(dir: &Path) -> bool {
    let found = rustix::fs::statx(CWD, dir, AtFlags::empty(), StatxFlags::BASIC_STATS);
    found.is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Has the page cache forget a range, as far as it follows that advice.
pub(super) fn forget(file: BorrowedFd<'_>, start: u64, length: u64) -> io::Result<()> {
    Ok(rustix::fs::fadvise(
        file,
        start,
        NonZeroU64::new(length),
        Advice::DontNeed,
    )?)
}

/// Reads without waiting for a device: `AGAIN` where it would have to, `OPNOTSUPP` where the filesystem cannot tell.
pub(super) fn read_now(file: BorrowedFd<'_>, parts: &mut [IoSliceMut<'_>], position: u64) -> Result<usize, Errno> {
    retry_on_intr(|| rustix::io::preadv2(file, parts, position, ReadWriteFlags::NOWAIT))
}

/// Reads a range into the page cache by sending it to `/dev/null`. Returns the position that it has reached.
pub(super) fn read_without_copy(file: BorrowedFd<'_>, Range { mut start, end }: Range<u64>) -> u64 {
    static NULL: LazyLock<Option<File>> = LazyLock::new(|| {
        let null = File::options().write(true).open("/dev/null").ok()?;
        null.metadata().ok()?.file_type().is_char_device().then_some(null)
    });
    while let Some(null) = &*NULL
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

/// Makes all of a file or directory durable.
pub(super) fn sync_all(file: BorrowedFd<'_>) -> Result<(), Errno> {
    retry_on_intr(|| rustix::fs::fsync(file))
}

/// What a filesystem is asked after a sync that answered well: whether it still takes changes. One that met an error (ext4
/// with `errors=remount-ro`) takes none any more, and then syncs can answer well for what never came to the disk: older
/// kernels answer so ever after, newer ones to a sync that was under way. The change asked for is one that changes nothing,
/// the removal of an attribute that no file has: it begins a transaction, where an aborted journal is seen (some 5 µs on ext4).
pub(super) fn still_takes_changes(file: BorrowedFd<'_>) -> Result<(), Errno> {
    match rustix::fs::fremovexattr(file, NO_ATTRIBUTE) {
        Err(errno @ (Errno::ROFS | Errno::IO)) => Err(errno),
        // No such attribute, or none at all in this filesystem.
        _ => Ok(()),
    }
}
