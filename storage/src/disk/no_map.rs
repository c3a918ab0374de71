//! A stub of `map.rs` for systems other than Linux: no file is mapped, and all reads use system calls.

use std::io;
use std::os::fd::BorrowedFd;

#[derive(Debug)]
pub(super) struct Map;

impl Map {
    pub(super) fn new(_: BorrowedFd<'_>, _: u64) -> io::Result<Map> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[derive(Debug, Default)]
pub(super) struct Maps;

impl Maps {
    /// Never copies anything.
    pub(super) fn copy(&self, _: &mut [u8], _: u64, _: impl FnOnce(u64) -> io::Result<Map>) -> bool {
        false
    }

    pub(super) fn prefetch(&self, _: u64, _: usize) {}
}
