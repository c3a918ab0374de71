//! A client socket, with or without TLS.
//!
//! Invariant: a TLS connection buffers at most [`READ_AHEAD`] bytes of input and twice [`WRITE_BATCH`] of output. Both
//! buffers are freed when idle.

use std::io::{self, IoSlice, Write};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// Socket read size under TLS; rustls alone reads only 4 KiB at a time.
const READ_AHEAD: usize = 64 << 10;
/// Bytes to encrypt before flushing.
pub(super) const WRITE_BATCH: usize = 128 << 10;

/// A plaintext or TLS stream.
pub enum Stream {
    Plain(TcpStream),
    Encrypted(Box<Encrypted>),
}

/// An established TLS stream.
pub struct Encrypted {
    tls: TlsStream<ReadAhead>,
    /// Bytes buffered since the last complete flush.
    unsent: usize,
}

impl Stream {
    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Encrypted(encrypted) => &encrypted.tls.get_ref().0.socket,
        }
    }

    /// Whether all written bytes have reached the socket.
    pub(super) fn is_flushed(&self) -> bool {
        !matches!(self, Stream::Encrypted(encrypted) if encrypted.unsent > 0)
    }

    /// Sends TLS `close_notify` if that does not block.
    pub(super) fn try_close_notify(&mut self) {
        if let Stream::Encrypted(encrypted) = self {
            let _ = Pin::new(&mut encrypted.tls).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        }
    }
}

impl From<TlsStream<ReadAhead>> for Stream {
    fn from(mut tls: TlsStream<ReadAhead>) -> Self {
        tls.get_mut().1.set_buffer_limit(Some(2 * WRITE_BATCH));
        Stream::Encrypted(Box::new(Encrypted { tls, unsent: 0 }))
    }
}

impl Encrypted {
    /// Flushes if the write buffer is full.
    pub(super) fn poll_writable(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.unsent < WRITE_BATCH {
            true => Poll::Ready(Ok(())),
            false => self.poll_send(cx),
        }
    }

    /// Encrypts and buffers a prefix of `slices`. Returns its length.
    pub(super) fn encrypt(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let taken = self.tls.get_mut().1.writer().write_vectored(slices)?;
        // TLS control messages may have filled the buffer; force a flush then.
        self.unsent += if taken == 0 { WRITE_BATCH } else { taken };
        Ok(taken)
    }

    /// Flushes the buffered bytes.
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
                // Most clients omit `close_notify`. Requests are delimited, so truncation is still detected.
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

/// A socket with a read-ahead buffer.
pub struct ReadAhead {
    socket: TcpStream,
    read: BytesMut,
}

impl ReadAhead {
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
                read.reserve(READ_AHEAD);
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
