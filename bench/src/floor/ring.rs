//! The cheapest durable write: one `O_DIRECT | O_DSYNC` overwrite. The file is written in full first, so that a later write
//! changes no metadata that has to be synced.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::process;

use rustix::fs::OFlags;

/// Direct writes are multiples of this many bytes.
pub(super) const BLOCK: usize = 4096;
/// Linux's value. `OFlags::DSYNC` is `O_SYNC` in some versions of rustix, which also syncs timestamps.
const O_DSYNC: i32 = 0o10000;
const HUGE_PAGE: usize = 2 << 20;

/// An unlinked file that is overwritten in a circle and never read.
#[derive(Debug)]
pub(crate) struct Ring {
    file: File,
    size: usize,
    next: usize,
}

impl Ring {
    /// Creates and fills the file. `size` is a multiple of 2 MiB.
    pub(crate) fn create(directory: &Path, size: usize) -> io::Result<Self> {
        let path = directory.join(format!("weir-bench-ring-{}", process::id()));
        let file = File::options()
            .write(true)
            .create_new(true)
            .custom_flags(OFlags::DIRECT.bits().cast_signed() | O_DSYNC)
            .open(&path);
        // A filesystem without direct I/O creates the file before it refuses the flag.
        let removed = fs::remove_file(path);
        let mut ring = Self {
            file: file?,
            size,
            next: 0,
        };
        removed?;
        let (mut filler, start) = alloc_aligned(HUGE_PAGE);
        filler.fill(1);
        for _ in 0..size / HUGE_PAGE {
            ring.write(&filler[start..])?;
        }
        Ok(ring)
    }

    /// Durably writes whole blocks from an [`alloc_aligned`] buffer.
    pub(crate) fn write(&mut self, blocks: &[u8]) -> io::Result<()> {
        let position = if self.next + blocks.len() > self.size {
            0
        } else {
            self.next
        };
        self.next = position + blocks.len();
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
