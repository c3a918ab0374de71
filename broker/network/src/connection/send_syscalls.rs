//! System calls for writing to a socket. Outside Linux, files are copied through memory.
//!
//! A write without `MSG_NOSIGNAL` is safe because Rust's runtime ignores SIGPIPE.

use std::io::IoSlice;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
use tokio::net::TcpStream;

/// `MSG_MORE` delays a partial packet until the following data is written.
#[cfg(all(target_os = "linux", not(weir_portable)))]
const MORE: SendFlags = SendFlags::MORE.union(SendFlags::NOSIGNAL);
#[cfg(not(all(target_os = "linux", not(weir_portable))))]
const MORE: SendFlags = SendFlags::empty();

/// Sends bytes with a hint that more will follow.
pub(super) fn send_more(stream: &TcpStream, slices: &[IoSlice<'_>]) -> Result<usize, Errno> {
    sendmsg(stream, slices, &mut SendAncillaryBuffer::default(), MORE)
}

/// Calls `sendfile` and advances `offset`. Returns `NOSYS` on unsupported platforms.
#[cfg(all(target_os = "linux", not(weir_portable)))]
pub(super) fn send_file(stream: &TcpStream, file: &OwnedFd, offset: &mut u64, len: usize) -> Result<usize, Errno> {
    rustix::fs::sendfile(stream, file, Some(offset), len)
}

#[cfg(not(all(target_os = "linux", not(weir_portable))))]
pub(super) fn send_file(_: &TcpStream, _: &OwnedFd, _: &mut u64, _: usize) -> Result<usize, Errno> {
    Err(Errno::NOSYS)
}
