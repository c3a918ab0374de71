//! Inspects the first bytes of each admin connection. If they are not HTTP, logs the detected protocol and closes the
//! connection.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use node::LogLimiter;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use weir_network::connection::foreign::Foreign;

/// Delay before retrying a failed `accept`.
pub(super) const ACCEPT_BACK_OFF: Duration = Duration::from_millis(100);

/// A listener that checks the first bytes of each connection.
pub(super) struct SniffingListener {
    listener: TcpListener,
    log_limiter: Arc<Mutex<LogLimiter>>,
}

impl SniffingListener {
    pub(super) fn new(listener: TcpListener) -> Self {
        SniffingListener {
            listener,
            log_limiter: Arc::default(),
        }
    }
}

impl axum::serve::Listener for SniffingListener {
    type Io = SniffedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (SniffedStream, SocketAddr) {
        let (stream, peer) = loop {
            match self.listener.accept().await {
                Ok(accepted) => break accepted,
                Err(error) => {
                    let should_log = self.log_limiter.lock().allow(None, &error.to_string(), Instant::now());
                    if let Some(repeated) = should_log {
                        tracing::warn!(%error, repeated, "cannot accept admin connections; retrying");
                    }
                    tokio::time::sleep(ACCEPT_BACK_OFF).await;
                }
            }
        };
        let sniffed = SniffedStream {
            stream,
            peer,
            is_first_read: true,
            log_limiter: self.log_limiter.clone(),
        };
        (sniffed, peer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection that fails if its first bytes are not HTTP.
pub(super) struct SniffedStream {
    stream: TcpStream,
    peer: SocketAddr,
    is_first_read: bool,
    log_limiter: Arc<Mutex<LogLimiter>>,
}

impl SniffedStream {
    fn log_wrong_protocol(&self, foreign: Foreign) {
        let (peer, reason) = (self.peer, foreign.at_http_port());
        let should_log = (self.log_limiter.lock()).allow(peer.ip().to_canonical(), &reason, Instant::now());
        if let Some(repeated) = should_log {
            tracing::warn!(%peer, reason, repeated, "admin connection closed");
        }
    }
}

/// Detects the protocol from a connection's first bytes. Returns `None` if it could be HTTP.
fn detect_non_http(bytes: &[u8]) -> Option<Foreign> {
    match bytes {
        // A Kafka request header: a length below 16 MiB, then an API key.
        [0, _, _, _, 0, 0..=100, ..] => Some(Foreign::Kafka),
        _ => Foreign::of(bytes).filter(|foreign| !matches!(foreign, Foreign::Http | Foreign::Http2 | Foreign::Text)),
    }
}

impl AsyncRead for SniffedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if std::mem::take(&mut self.is_first_read)
            && let Some(foreign) = detect_non_http(&buffer.filled()[before..])
        {
            self.log_wrong_protocol(foreign);
            buffer.set_filled(before);
            return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SniffedStream {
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
