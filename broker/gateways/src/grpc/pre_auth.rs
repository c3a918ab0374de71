//! What is read of a connection before anybody has logged in on it. HTTP/2 keeps all that its calls send while the first is checked.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use weir_network::connection::handover::HandedOver;

/// So much is read of a stranger. The rest waits for the login, or until a stranger's time is over.
const RATION: usize = 128 << 10;

/// Whether somebody has logged in, or need not.
pub(super) struct Known {
    is: AtomicBool,
    reader: AtomicWaker,
}

impl Known {
    pub(super) fn new(is: bool) -> Arc<Self> {
        Arc::new(Known {
            is: is.into(),
            reader: AtomicWaker::new(),
        })
    }

    pub(super) fn set(&self) {
        if !self.is.swap(true, SeqCst) {
            self.reader.wake();
        }
    }
}

/// A connection of which a stranger's ration is read.
pub(super) struct Rationed {
    stream: HandedOver,
    known: Arc<Known>,
    left: usize,
}

impl Rationed {
    pub(super) fn new(stream: HandedOver, known: Arc<Known>) -> Self {
        Rationed {
            stream,
            known,
            left: RATION,
        }
    }
}

impl AsyncRead for Rationed {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.left == 0 && !self.known.is.load(SeqCst) {
            self.known.reader.register(cx.waker());
            if !self.known.is.load(SeqCst) {
                return Poll::Pending;
            }
        }
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.left = self.left.saturating_sub(buffer.filled().len() - before);
        polled
    }
}

impl AsyncWrite for Rationed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
