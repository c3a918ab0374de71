//! `sync_file_range`, which rustix does not wrap.

#![allow(unsafe_code)]

use std::os::fd::{AsRawFd, BorrowedFd};

/// Starts writing the dirty pages below `end` to the device.
///
/// It must not wait for them: a call that waits consumes the file's writeback error, and the next `fdatasync` would succeed.
pub(super) fn start_writeback(file: BorrowedFd<'_>, end: u64) {
    // A length of 0 would mean the whole file.
    if let Ok(len @ 1..) = end.try_into() {
        // SAFETY: the call takes no pointers, and the descriptor is open while it is borrowed.
        unsafe { libc::sync_file_range(file.as_raw_fd(), 0, len, libc::SYNC_FILE_RANGE_WRITE) };
    }
}
