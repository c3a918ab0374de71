//! The cheapest durable write: one `O_DIRECT | O_DSYNC` overwrite. The file is written in full first, so that a later write
//! changes no metadata that has to be synced.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::process;
use std::sync::{Mutex, PoisonError};

use rustix::fs::OFlags;

/// Direct writes are multiples of this many bytes.
pub(super) const BLOCK: usize = 4096;
/// Linux's value. `OFlags::DSYNC` is `O_SYNC` in some versions of rustix, which also syncs timestamps.
const O_DSYNC: i32 = 0o10000;
const HUGE_PAGE: usize = 2 << 20;
const RING_BYTES: usize = 64 << 20;

/// An unlinked file that is overwritten in a circle and never read.
#[derive(Debug)]
pub(crate) struct Ring {
    file: File,
    next: Mutex<usize>,
}

impl Ring {
    /// Creates and fills the file.
    pub(crate) fn create(directory: &Path) -> io::Result<Self> {
        let path = directory.join(format!("weir-bench-ring-{}", process::id()));
        let file = File::options()
            .write(true)
            .create_new(true)
            .custom_flags(OFlags::DIRECT.bits().cast_signed() | O_DSYNC)
            .open(&path);
        // A filesystem without direct I/O creates the file before it refuses the flag.
        let removed = fs::remove_file(path);
        let ring = Self {
            file: file?,
            next: Mutex::new(0),
        };
        removed?;
        let (mut filler, start) = alloc_aligned(HUGE_PAGE);
        filler.fill(1);
        for _ in 0..RING_BYTES / HUGE_PAGE {
            ring.write(&filler[start..])?;
        }
        Ok(ring)
    }

    /// Durably writes whole blocks from an [`alloc_aligned`] buffer.
    pub(crate) fn write(&self, blocks: &[u8]) -> io::Result<()> {
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let position = if *next + blocks.len() > RING_BYTES { 0 } else { *next };
        *next = position + blocks.len();
        drop(next);
        self.file.write_all_at(blocks, position as u64)
    }
}

/// Returns a zeroed buffer and an index `start`. `buffer[start..]` has `length` bytes and is aligned to a huge page.
pub(crate) fn alloc_aligned(length: usize) -> (Vec<u8>, usize) {
    let mut memory = vec![0_u8; length + HUGE_PAGE];
    let start = memory.as_ptr().align_offset(HUGE_PAGE);
    memory.truncate(start + length);
    (memory, start)
}
