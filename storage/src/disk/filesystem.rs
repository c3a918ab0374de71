//! The filesystems of a [`super::RealDisk`]: `syncfs`, whether it is reliable, and what sysfs reports.

use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use parking_lot::{Condvar, Mutex};
use rustix::fs::{FsWord, Mode, OFlags};
use rustix::io::{Errno, retry_on_intr};

/// The `statfs` type of ext2, ext3 and ext4.
const EXT_MAGIC: FsWord = 0xEF53;
/// The `statfs` type of tmpfs.
const TMPFS_MAGIC: FsWord = 0x0102_1994;
const XFS_MAGIC: FsWord = 0x5846_5342;
const BTRFS_MAGIC: FsWord = 0x9123_683E;
const F2FS_MAGIC: FsWord = 0xF2F5_2010;
const OVERLAY_MAGIC: FsWord = 0x794C_7630;
/// The filesystems that have a directory in `/sys/fs/<name>` while they are mounted.
const SYSFS_NAMES: [(FsWord, &str); 4] = [
    (EXT_MAGIC, "ext4"),
    (XFS_MAGIC, "xfs"),
    (BTRFS_MAGIC, "btrfs"),
    (F2FS_MAGIC, "f2fs"),
];
/// Filesystems on which `syncfs` equals an `fsync` of every file and directory: ext4, xfs, btrfs, f2fs, tmpfs. On
/// others it may not reach the server (FUSE, 9p, CIFS) or may hide errors (overlayfs; zfs if a pool lost its devices).
const RELIABLE_SYNCFS_TYPES: [FsWord; 5] = [EXT_MAGIC, XFS_MAGIC, BTRFS_MAGIC, F2FS_MAGIC, TMPFS_MAGIC];
/// The first Linux version whose `syncfs` reports both writeback and cache flush errors.
const MIN_SYNCFS_KERNEL: (u32, u32) = (5, 17);
/// The first Linux version whose `fsync` always flushes the device cache on ext4 without a journal.
const MIN_KERNEL_NO_JOURNAL: (u32, u32) = (6, 5);

const MAX_CONCURRENT_SYNCS: usize = 4;

/// A pool of long-lived descriptors for `syncfs`. A writeback error is reported once to each descriptor that was open
/// at the time, so concurrent syncs need separate descriptors, or only one of them would see it.
#[derive(Debug)]
pub(super) struct Filesystem {
    /// Used for status checks, not for syncs.
    descriptor: OwnedFd,
    idle: Mutex<Vec<OwnedFd>>,
    returned: Condvar,
    has_reliable_syncfs: bool,
    /// `syncfs` leaves data in the device cache, so an `fsync` must follow.
    needs_fsync: bool,
}

impl Filesystem {
    /// The filesystem that holds the directory `descriptor`.
    pub(super) fn of(descriptor: OwnedFd) -> io::Result<Self> {
        let kind = rustix::fs::fstatfs(&descriptor)?.f_type;
        let device = rustix::fs::fstat(&descriptor)?.st_dev;
        let needs_fsync = kind == EXT_MAGIC && !has_journal(device);
        let oldest = if needs_fsync {
            MIN_KERNEL_NO_JOURNAL
        } else {
            MIN_SYNCFS_KERNEL
        };
        let system = rustix::system::uname();
        let release = kernel_version(system.release().to_str().unwrap_or_default());
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        // Reopen instead of `dup`, which would share the error state.
        let open = |_| retry_on_intr(|| rustix::fs::openat(&descriptor, c".", flags, Mode::empty()));
        let idle = (0..MAX_CONCURRENT_SYNCS).map(open).collect::<Result<_, _>>()?;
        Ok(Filesystem {
            descriptor,
            idle: Mutex::new(idle),
            returned: Condvar::new(),
            has_reliable_syncfs: RELIABLE_SYNCFS_TYPES.contains(&kind) && release >= oldest,
            needs_fsync,
        })
    }

    /// Whether [`Filesystem::sync`] covers all files and reports all errors.
    pub(super) fn has_reliable_syncfs(&self) -> bool {
        self.has_reliable_syncfs
    }

    pub(super) fn sync(&self) -> Result<(), Errno> {
        self.with_descriptor(|descriptor| {
            retry_on_intr(|| rustix::fs::syncfs(descriptor))?;
            match self.needs_fsync {
                true => retry_on_intr(|| rustix::fs::fsync(descriptor)),
                false => Ok(()),
            }
        })
    }

    /// Runs `f` with exclusive use of a pooled descriptor. A newly opened one would miss errors already reported to
    /// another.
    fn with_descriptor<T>(&self, f: impl FnOnce(&OwnedFd) -> T) -> T {
        let mut idle = self.idle.lock();
        let fd = loop {
            match idle.pop() {
                Some(fd) => break fd,
                None => self.returned.wait(&mut idle),
            }
        };
        drop(idle);
        let result = f(&fd);
        self.idle.lock().push(fd);
        self.returned.notify_one();
        result
    }
}

impl AsFd for Filesystem {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

/// Whether a file is on tmpfs.
pub(super) fn is_tmpfs(descriptor: BorrowedFd<'_>) -> io::Result<bool> {
    Ok(rustix::fs::fstatfs(descriptor)?.f_type == TMPFS_MAGIC)
}

/// Whether sysfs reports a journal for this ext4 device. Without one, `syncfs` writes directories last and leaves them
/// in the device cache.
fn has_journal(device: u64) -> bool {
    let journal_task = || fs::read_to_string(format!("/sys/fs/ext4/{}/journal_task", device_name(device)?)).ok();
    journal_task().is_some_and(|task| task.trim().parse::<u32>().is_ok())
}

/// Identifies the superblock under `dir`, which owns the page cache, within one boot and in all mount namespaces. Returns `None`
/// if sysfs does not list the filesystem.
///
/// The kernel creates a superblock's directory in sysfs at its first mount, with a new inode number, and removes it after the last
/// unmount. The device number of btrfs or an overlay names no block device, so their id covers every superblock that may hold the data.
pub(super) fn superblock_id(dir: &Path) -> io::Result<Option<u32>> {
    let kind = rustix::fs::statfs(dir)?.f_type;
    if kind == TMPFS_MAGIC {
        // Its files cannot outlive its page cache.
        return Ok(Some(0));
    }
    let device = device_name(fs::metadata(dir)?.dev());
    let mut inodes = Vec::new();
    for (magic, name) in SYSFS_NAMES {
        let is_candidate = |entry: &fs::DirEntry| match kind {
            OVERLAY_MAGIC => true,
            BTRFS_MAGIC => magic == kind,
            _ => magic == kind && device.as_deref().is_some_and(|device| entry.file_name() == device),
        };
        let entries = fs::read_dir(Path::new("/sys/fs").join(name)).into_iter().flatten();
        let candidates = entries.flatten().filter(is_candidate);
        inodes.extend(candidates.filter_map(|entry| Some(entry.metadata().ok()?.ino().to_be_bytes())));
    }
    inodes.sort_unstable();
    Ok((!inodes.is_empty()).then(|| crc32c::crc32c(inodes.as_flattened())))
}

/// The kernel's name of a block device, such as `nvme0n1p1`.
fn device_name(device: u64) -> Option<String> {
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    Some(link.file_name()?.to_str()?.to_owned())
}

/// Parses the major and minor version from a `uname` release such as "6.1.0-18-amd64".
fn kernel_version(release: &str) -> (u32, u32) {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor),
        _ => (0, 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::fd::AsRawFd as _;

    #[test]
    fn concurrent_syncs_use_separate_descriptors() {
        let directory = std::fs::File::open("/dev/shm").unwrap();
        let filesystem = Filesystem::of(directory.into()).unwrap();
        filesystem.sync().unwrap();
        let in_use = Mutex::new(Vec::new());
        let peak = Mutex::new(0);
        std::thread::scope(|scope| {
            for _ in 0..2 * MAX_CONCURRENT_SYNCS {
                scope.spawn(|| {
                    filesystem.with_descriptor(|fd| {
                        in_use.lock().push(fd.as_raw_fd());
                        std::thread::sleep(std::time::Duration::from_millis(20));
                        let mut in_use = in_use.lock();
                        let mut distinct = in_use.clone();
                        distinct.sort_unstable();
                        distinct.dedup();
                        assert_eq!(distinct.len(), in_use.len());
                        let mut peak = peak.lock();
                        *peak = in_use.len().max(*peak);
                        in_use.retain(|used| *used != fd.as_raw_fd());
                    });
                });
            }
        });
        assert!((2..=MAX_CONCURRENT_SYNCS).contains(&peak.into_inner()));
        assert_eq!(filesystem.idle.lock().len(), MAX_CONCURRENT_SYNCS);
    }

    #[test]
    fn parses_and_compares_kernel_versions() {
        assert_eq!(kernel_version("6.1.0-18-amd64"), (6, 1));
        assert_eq!(kernel_version("5.10.0+"), (5, 10));
        assert!(kernel_version("4.18.0-553.el8") < MIN_SYNCFS_KERNEL && kernel_version("x") < MIN_SYNCFS_KERNEL);
    }

    #[test]
    fn non_ext4_device_reports_no_journal() {
        assert!(!has_journal(0));
    }
}
