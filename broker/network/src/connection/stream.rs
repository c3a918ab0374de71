//! A client's socket, with TLS or without.
//!
//! Invariant: of an encrypted connection at most [`AHEAD`] bytes are read before they are asked for, and twice [`BATCH`] wait to be
//! sent; neither is kept while nothing moves.

use std::io::{self, IoSlice, Write};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// Bytes of one read below TLS, which by itself asks for 4 KiB at a time.
const AHEAD: usize = 64 << 10;
/// So many bytes are encrypted before they are sent.
pub(super) const BATCH: usize = 128 << 10;

/// What a connection reads and writes.
pub enum Stream {
    /// The socket itself.
    Plain(TcpStream),
    /// TLS over it.
    Encrypted(Box<Encrypted>),
}

/// TLS, after its handshake.
pub struct Encrypted {
    tls: TlsStream<ReadAhead>,
    /// Bytes that were put in since all was sent.
    unsent: usize,
}

impl Stream {
    /// The socket.
    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Encrypted(encrypted) => &encrypted.tls.get_ref().0.socket,
        }
    }

    /// Whether all that was written has reached the socket.
    pub(super) fn has_sent_all(&self) -> bool {
        !matches!(self, Stream::Encrypted(encrypted) if encrypted.unsent > 0)
    }

    /// Tells a client with TLS that the end is meant, if that takes no wait.
    pub(super) fn take_leave(&mut self) {
        if let Stream::Encrypted(encrypted) = self {
            let _ = Pin::new(&mut encrypted.tls).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        }
    }
}

impl From<TlsStream<ReadAhead>> for Stream {
    fn from(mut tls: TlsStream<ReadAhead>) -> Self {
        tls.get_mut().1.set_buffer_limit(Some(2 * BATCH));
        Stream::Encrypted(Box::new(Encrypted { tls, unsent: 0 }))
    }
}

impl Encrypted {
    /// Waits until more may be put in.
    pub(super) fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.unsent < BATCH {
            true => Poll::Ready(Ok(())),
            false => self.poll_send(cx),
        }
    }

    /// Encrypts some of these bytes, which leave with those that follow; how many.
    pub(super) fn put(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let taken = self.tls.get_mut().1.writer().write_vectored(slices)?;
        // What TLS has to say itself may have taken the room.
        self.unsent += if taken == 0 { BATCH } else { taken };
        Ok(taken)
    }

    /// Sends what was put in.
    pub(super) fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.unsent > 0 {
            ready!(Pin::new(&mut self.tls).poll_flush(cx))?;
            self.unsent = 0;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_read(cx, buffer),
            Stream::Encrypted(encrypted) => match ready!(Pin::new(&mut encrypted.tls).poll_read(cx, buffer)) {
                // Most clients close without a word. Every protocol here says how long a request is, so none can be cut unnoticed.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
                read => Poll::Ready(read),
            },
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_write(cx, bytes),
            Stream::Encrypted(encrypted) => Pin::new(&mut encrypted.tls).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_flush(cx),
            Stream::Encrypted(encrypted) => Pin::new(&mut encrypted.tls).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Stream::Encrypted(encrypted) => Pin::new(&mut encrypted.tls).poll_shutdown(cx),
        }
    }
}

/// A socket that is read in large pieces.
pub struct ReadAhead {
    socket: TcpStream,
    read: BytesMut,
}

impl ReadAhead {
    /// Nothing is read yet.
    pub fn new(socket: TcpStream) -> Self {
        ReadAhead {
            socket,
            read: BytesMut::new(),
        }
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let ReadAhead { socket, read } = self.get_mut();
        if read.is_empty() {
            let mut polled = socket.poll_read_ready(cx)?;
            if polled.is_ready() {
                read.reserve(AHEAD);
                polled = pin!(socket.read_buf(read)).poll(cx)?.map(drop);
            }
            if polled.is_pending() {
                *read = BytesMut::new();
                return Poll::Pending;
            }
        }
        let length = read.len().min(buffer.remaining());
        buffer.put_slice(&read[..length]);
        read.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
