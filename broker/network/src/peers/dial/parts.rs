//! Writes frames that interleave bytes from memory with record batches from files.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use storage::log::Slice;

use crate::peers::socket::PeerSocket;

/// Read size when `sendfile` cannot be used.
const COPY_CHUNK_BYTES: u64 = 256 << 10;

/// Sends `bytes`, inserting each file slice at its offset.
pub(in crate::peers) fn send(stream: &mut PeerSocket, bytes: &[u8], slices: &[(usize, Slice)]) -> io::Result<()> {
    let mut sent = 0;
    for (at, slice) in slices {
        let mut rest = slice.clone();
        let before = match stream.plaintext_socket() {
            Some(socket) => send_zero_copy(socket, &bytes[sent..*at], &mut rest)?,
            None => &bytes[sent..*at],
        };
        stream.write_all(before)?;
        send_copied(stream, rest)?;
        sent = *at;
    }
    stream.write_all(&bytes[sent..])
}

/// Sends `before`, then as much of `rest` as `sendfile` accepts. Returns the unsent part of `before`.
#[cfg(all(target_os = "linux", not(weir_portable)))]
fn send_zero_copy<'b>(stream: &TcpStream, mut before: &'b [u8], rest: &mut Slice) -> io::Result<&'b [u8]> {
    use rustix::net::SendFlags;

    let Ok(Some(file)) = rest.file.descriptor() else {
        return Ok(before);
    };
    let flags = SendFlags::MORE | SendFlags::NOSIGNAL;
    while !before.is_empty() {
        before = &before[rustix::io::retry_on_intr(|| rustix::net::send(stream, before, flags))?..];
    }
    // On an error, the copying fallback finds out whether the file or the socket failed.
    while rest.len > 0
        && let Ok(sent @ 1..) = rustix::fs::sendfile(stream, &*file, Some(&mut rest.position), rest.len as usize)
    {
        rest.len -= sent as u64;
    }
    Ok(before)
}

#[cfg(not(all(target_os = "linux", not(weir_portable))))]
fn send_zero_copy<'b>(_: &TcpStream, before: &'b [u8], _: &mut Slice) -> io::Result<&'b [u8]> {
    Ok(before)
}

/// Sends zeroes for a truncated or unreadable range. The frame keeps its length, so the peer drops only that message
/// and other Raft groups are unaffected.
fn send_copied(stream: &mut PeerSocket, mut rest: Slice) -> io::Result<()> {
    while rest.len > 0 {
        let len = rest.len.min(COPY_CHUNK_BYTES);
        let piece = Slice { len, ..rest.clone() };
        let Ok(bytes) = piece.read() else {
            return io::copy(&mut io::repeat(0).take(rest.len), stream).map(drop);
        };
        stream.write_all(&bytes)?;
        rest.position += len;
        rest.len -= len;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use storage::disk::{Disk, RealDisk};

    use super::*;
    use crate::peers::credentials::tests::tls_pair;

    #[test]
    fn interleaves_file_slices_and_pads_truncated_ones() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("log"), "0123456789").unwrap();
        let disk = RealDisk::new(100);
        let file = disk.open(&dir.path().join("log")).unwrap();
        let slice = |position, len| Slice {
            file: file.clone(),
            position,
            len,
        };
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let plain = (PeerSocket::new(socket), PeerSocket::new(listener.accept().unwrap().0));
        for (mut stream, other_end) in [plain, tls_pair()] {
            send(&mut stream, b"abc", &[(1, slice(2, 3)), (2, slice(10, 2))]).unwrap();
            send_copied(&mut stream, slice(7, 2)).unwrap();
            drop(stream);
            assert_eq!(io::read_to_string(other_end).unwrap(), "a234b\0\0c78");
        }
    }
}
