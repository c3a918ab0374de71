//! A blocking connection between nodes, with or without TLS.
//!
//! Invariant: when a write returns, its bytes are in the socket. Only [`PeerSocket::try_send`] may leave bytes buffered
//! for the next write or flush.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use rustix::net::SendFlags;
use rustls::Connection;
use security::tls;

/// Bytes to encrypt before flushing.
const WRITE_BATCH: usize = 128 << 10;
/// Socket read size under TLS; rustls alone reads only 4 KiB at a time.
const READ_AHEAD: usize = 64 << 10;
/// The TLS exporter label for channel binding (RFC 5705).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-weir-peer";

/// A socket with an optional TLS session.
#[derive(Debug)]
pub(super) struct PeerSocket {
    socket: Socket,
    tls: Option<Box<Connection>>,
}

#[derive(Debug)]
struct Socket {
    /// Unbuffered unless [`PeerSocket::read_ahead`] was called.
    reader: BufReader<TcpStream>,
    /// An absolute deadline for reads, so that a slow sender cannot extend it.
    deadline: Option<Instant>,
}

impl PeerSocket {
    /// Starts as plaintext.
    pub(super) fn new(socket: TcpStream) -> Self {
        let (reader, deadline) = (BufReader::with_capacity(0, socket), None);
        PeerSocket {
            socket: Socket { reader, deadline },
            tls: None,
        }
    }

    /// Performs the TLS handshake.
    pub(super) fn start_tls(&mut self, mut tls: Connection) -> io::Result<()> {
        tls.set_buffer_limit(Some(WRITE_BATCH));
        while tls.is_handshaking() {
            self.socket.send_all(&mut tls)?;
            if self.socket.receive(&mut tls)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        self.socket.send_all(&mut tls)?;
        self.tls = Some(Box::new(tls));
        Ok(())
    }

    /// The raw socket, for options and addresses only.
    pub(super) fn socket(&self) -> &TcpStream {
        self.socket.reader.get_ref()
    }

    /// The raw socket for direct I/O; `None` with TLS.
    pub(super) fn plaintext_socket(&self) -> Option<&TcpStream> {
        self.tls.is_none().then(|| self.socket())
    }

    /// Key material known only to the two ends of the TLS session.
    pub(super) fn channel_binding(&self) -> io::Result<Option<[u8; 32]>> {
        let export = |tls: &Connection| tls.export_keying_material([0; 32], EXPORTER_LABEL, None);
        self.tls.as_deref().map(export).transpose().map_err(io::Error::other)
    }

    /// Sets or clears the deadline for reads and writes.
    pub(super) fn set_deadline(&mut self, deadline: Option<Instant>) -> io::Result<()> {
        self.socket.deadline = deadline;
        let left = deadline.map(time_until).transpose()?;
        self.socket().set_read_timeout(left)?;
        self.socket().set_write_timeout(left)
    }

    /// Buffers TLS input for bulk reads. [`Self::into_parts`] must not be called afterwards.
    pub(super) fn read_ahead(mut self) -> Self {
        if self.tls.is_some() {
            self.socket.reader = BufReader::with_capacity(READ_AHEAD, self.socket.reader.into_inner());
        }
        self
    }

    /// Returns the next byte without consuming it.
    pub(super) fn peek(&mut self) -> io::Result<Option<u8>> {
        let Some(tls) = &mut self.tls else {
            let mut first = [0];
            return Ok((self.socket().peek(&mut first)? > 0).then_some(first[0]));
        };
        self.socket.fill_plaintext_buffer(tls)?;
        Ok(tls.reader().fill_buf()?.first().copied())
    }

    /// Writes without blocking. Returns the bytes accepted, and whether all of them reached the socket.
    pub(super) fn try_send(&mut self, bytes: &[u8]) -> io::Result<(usize, bool)> {
        let mut socket = NonBlocking(self.socket.reader.get_ref());
        let Some(tls) = &mut self.tls else {
            return Ok((socket.write(bytes)?, true));
        };
        let taken = tls.writer().write(bytes)?;
        while tls.wants_write() && matches!(tls.write_tls(&mut socket), Ok(1..)) {}
        Ok((taken, !tls.wants_write()))
    }

    /// Returns the socket and the TLS session, which holds any input that was received but not read.
    pub(super) fn into_parts(self) -> (TcpStream, Option<Connection>) {
        assert_eq!(self.socket.reader.capacity(), 0, "buffered input would be lost");
        (self.socket.reader.into_inner(), self.tls.map(|tls| *tls))
    }
}

impl Read for PeerSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.socket.read(buffer);
        };
        self.socket.fill_plaintext_buffer(tls)?;
        match tls.reader().read(buffer) {
            // Nodes omit `close_notify`. All messages are length-prefixed, so truncation is still detected.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            read => read,
        }
    }
}

impl Write for PeerSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.socket().write(bytes);
        };
        self.socket.send_all(tls)?;
        let taken = tls.writer().write(bytes)?;
        self.socket.send_all(tls).map(|()| taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.tls.as_mut().map_or(Ok(()), |tls| self.socket.send_all(tls))
    }
}

impl Socket {
    /// Reads until something is decrypted, or the connection has ended.
    fn fill_plaintext_buffer(&mut self, tls: &mut Connection) -> io::Result<()> {
        while tls.wants_read() && self.receive(tls)? > 0 {}
        Ok(())
    }

    /// Reads TLS records. A TLS error becomes `PermissionDenied` with an explanation.
    fn receive(&mut self, tls: &mut Connection) -> io::Result<usize> {
        let read = tls.read_tls(self)?;
        if let Err(error) = tls.process_new_packets() {
            // Send the TLS alert to the peer.
            _ = self.send_all(tls);
            let why = tls::explain(&io::Error::other(error));
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("TLS failed: {why}"),
            ));
        }
        Ok(read)
    }

    fn send_all(&self, tls: &mut Connection) -> io::Result<()> {
        while tls.wants_write() {
            match tls.write_tls(&mut self.reader.get_ref()) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if let Some(deadline) = self.deadline {
                self.reader.get_ref().set_read_timeout(Some(time_until(deadline)?))?;
            }
            match self.reader.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => return read,
            }
        }
    }
}

fn time_until(deadline: Instant) -> io::Result<Duration> {
    let left = deadline.checked_duration_since(Instant::now());
    left.filter(|left| !left.is_zero())
        .ok_or(io::ErrorKind::TimedOut.into())
}

/// Writes what the socket accepts without blocking.
struct NonBlocking<'a>(&'a TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if storage::host::IS_LINUX {
            return Ok(rustix::net::send(self.0, bytes, SendFlags::DONTWAIT)?);
        }
        // macOS waits for buffer space despite `MSG_DONTWAIT`. No other thread reads or writes this socket meanwhile.
        self.0.set_nonblocking(true)?;
        let written = self.0.write(bytes);
        // Ignore a failure: returning it would make the caller resend the written bytes. The socket stays non-blocking,
        // so the next write that would block fails instead.
        _ = self.0.set_nonblocking(false);
        written
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
