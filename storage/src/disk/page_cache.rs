//! Reads a range of a file into the page cache.

use std::io;
use std::ops::Range;
use std::os::fd::AsFd as _;

use super::{DiskFile, read_exact_at, system};

/// Bytes read at a time if they have to be copied.
const COPY_BYTES: u64 = 128 << 10;

/// Waits until the range is cached. `UnexpectedEof` if the file is shorter.
pub fn read_into_cache(file: &dyn DiskFile, mut range: Range<u64>) -> io::Result<()> {
    if let Ok(Some(descriptor)) = file.descriptor() {
        range.start = system::read_without_copy(descriptor.as_fd(), range.clone());
    }
    // Read the remainder through `file`, so that any error is reported there.
    let mut buffer = Vec::new();
    for position in range.clone().step_by(COPY_BYTES as usize) {
        buffer.resize(COPY_BYTES.min(range.end - position) as usize, 0);
        read_exact_at(file, &mut buffer, position)?;
    }
    Ok(())
}
