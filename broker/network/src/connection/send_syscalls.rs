//! Linux-specific system calls for writing to a socket. Elsewhere nobody is served, and it is done by the calls that all systems
//! have.

use std::io::IoSlice;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
use tokio::net::TcpStream;

/// Says that more follows: what is short of a packet waits for it.
#[cfg(target_os = "linux")]
const MORE: SendFlags = SendFlags::MORE.union(SendFlags::NOSIGNAL);
#[cfg(not(target_os = "linux"))]
const MORE: SendFlags = SendFlags::empty();

/// Sends bytes behind which others follow.
pub(super) fn send_some(stream: &TcpStream, slices: &[IoSlice<'_>]) -> Result<usize, Errno> {
    sendmsg(stream, slices, &mut SendAncillaryBuffer::default(), MORE)
}

/// Sends bytes of a file from `offset` on, which moves, without copying them; `NOSYS` where that cannot be.
#[cfg(target_os = "linux")]
pub(super) fn send_file(stream: &TcpStream, file: &OwnedFd, offset: &mut u64, len: usize) -> Result<usize, Errno> {
    rustix::fs::sendfile(stream, file, Some(offset), len)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn send_file(_: &TcpStream, _: &OwnedFd, _: &mut u64, _: usize) -> Result<usize, Errno> {
    Err(Errno::NOSYS)
}
