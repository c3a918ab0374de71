//! Hard-links or clones a Kafka segment, so that it need not be copied.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::kafka::replica::Segment;

const OWNER_READ_WRITE: u32 = 0o600;

/// Hard-links or reflinks segments into the target directory.
pub(crate) struct SegmentLinker {
    /// The uid of the target directory's owner.
    owner: u32,
    /// Whether a filesystem-wide sync follows. Otherwise each file is fsynced.
    is_synced_later: bool,
    /// Cleared once the filesystem reports that reflinks are unsupported.
    may_clone: AtomicBool,
}

impl SegmentLinker {
    pub(crate) fn new(dir: &Path, is_synced_later: bool) -> io::Result<Self> {
        Ok(SegmentLinker {
            owner: fs::metadata(dir)?.uid(),
            is_synced_later,
            may_clone: AtomicBool::new(true),
        })
    }

    /// Reflinks or hard-links a segment to `to`. Returns false, and creates no file, if neither is possible.
    pub(crate) fn reflink_or_hard_link(&self, segment: &Segment, to: &Path) -> io::Result<bool> {
        let is_shared = !segment.is_torn && (self.clone_file(&segment.path, to)? || self.link(segment, to));
        if is_shared && !self.is_synced_later {
            File::open(to)?.sync_all()?;
        }
        Ok(is_shared)
    }

    /// Tests whether the segment can be shared, using the temporary path `probe`.
    pub(crate) fn can_share(&self, segment: &Segment, probe: &Path) -> io::Result<bool> {
        match self.clone_file(&segment.path, probe)? || self.link(segment, probe) {
            true => fs::remove_file(probe).map(|()| true),
            false => Ok(false),
        }
    }

    /// Puts a whole segment at this path, as a copy if it cannot be shared. Returns whether it is shared.
    pub(crate) fn share_or_copy(&self, segment: &Segment, to: &Path) -> io::Result<bool> {
        if self.reflink_or_hard_link(segment, to)? {
            return Ok(true);
        }
        let mut copy = File::create_new(to)?;
        io::copy(&mut File::open(&segment.path)?, &mut copy)?;
        copy.sync_all().map(|()| false)
    }

    /// Creates a reflink, which is copy-on-write and so safe even if either broker writes.
    fn clone_file(&self, from: &Path, to: &Path) -> io::Result<bool> {
        if !self.may_clone.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let Err(error) = reflink(&File::open(from)?, &File::create_new(to)?) else {
            return Ok(true);
        };
        if error.kind() == io::ErrorKind::Unsupported {
            self.may_clone.store(false, Ordering::Relaxed);
        }
        fs::remove_file(to).map(|()| false)
    }

    /// Hard-links an immutable segment, and returns whether it did. The target directory's owner must own the file and
    /// have read and write permission: a hard link shares owner and mode, and both Kafka and Weir open segments for
    /// writing.
    fn link(&self, segment: &Segment, to: &Path) -> bool {
        let fits = |meta: fs::Metadata| {
            meta.is_file() && meta.uid() == self.owner && meta.mode() & OWNER_READ_WRITE == OWNER_READ_WRITE
        };
        segment.is_immutable
            && fs::symlink_metadata(&segment.path).is_ok_and(fits)
            && fs::hard_link(&segment.path, to).is_ok()
    }
}

#[cfg(all(target_os = "linux", not(weir_portable)))]
fn reflink(from: &File, to: &File) -> io::Result<()> {
    Ok(rustix::fs::ioctl_ficlone(to, from)?)
}

#[cfg(not(all(target_os = "linux", not(weir_portable))))]
fn reflink(_: &File, _: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
