//! Limits what is read from a connection before its first login. HTTP/2 buffers whatever calls send while the first is authenticated.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use weir_network::connection::handover::HandedOver;

/// After this many bytes, reading pauses until a login succeeds or the connection times out.
const PRE_AUTH_BYTES: usize = 128 << 10;

/// Whether a login has succeeded, or none is required.
pub(super) struct LoginState {
    authenticated: AtomicBool,
    reader: AtomicWaker,
}

impl LoginState {
    pub(super) fn new(authenticated: bool) -> Arc<Self> {
        Arc::new(LoginState {
            authenticated: authenticated.into(),
            reader: AtomicWaker::new(),
        })
    }

    pub(super) fn set_authenticated(&self) {
        if !self.authenticated.swap(true, SeqCst) {
            self.reader.wake();
        }
    }
}

/// A connection that stops reading after [`PRE_AUTH_BYTES`] until a login succeeds.
pub(super) struct PreAuthStream {
    stream: HandedOver,
    login_state: Arc<LoginState>,
    remaining_bytes: usize,
}

impl PreAuthStream {
    pub(super) fn new(stream: HandedOver, login_state: Arc<LoginState>) -> Self {
        PreAuthStream {
            stream,
            login_state,
            remaining_bytes: PRE_AUTH_BYTES,
        }
    }
}

impl AsyncRead for PreAuthStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.remaining_bytes == 0 && !self.login_state.authenticated.load(SeqCst) {
            self.login_state.reader.register(cx.waker());
            if !self.login_state.authenticated.load(SeqCst) {
                return Poll::Pending;
            }
        }
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.remaining_bytes = self.remaining_bytes.saturating_sub(buffer.filled().len() - before);
        polled
    }
}

impl AsyncWrite for PreAuthStream {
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
