//! Looks at the first bytes of each connection to the admin listener: what is no HTTP is named in the log, and closed.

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

const LOG_TARGET: &str = "broker::admin_http::first_bytes";

/// How long accepting rests after it failed.
pub(super) const ACCEPT_BACK_OFF: Duration = Duration::from_millis(100);

/// A listener that checks the first bytes of each connection.
pub(super) struct SniffingListener {
    listener: TcpListener,
    repeats: Arc<Mutex<LogLimiter>>,
}

impl SniffingListener {
    pub(super) fn new(listener: TcpListener) -> Self {
        SniffingListener {
            listener,
            repeats: Arc::default(),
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
                    let said = self.repeats.lock().say(None, &error.to_string(), Instant::now());
                    if let Some(repeated) = said {
                        tracing::warn!(target: LOG_TARGET, %error, repeated, "cannot accept admin connections; retrying");
                    }
                    tokio::time::sleep(ACCEPT_BACK_OFF).await;
                }
            }
        };
        let looked = SniffedStream {
            stream,
            peer,
            is_new: true,
            repeats: self.repeats.clone(),
        };
        (looked, peer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection that fails if its first bytes are not HTTP.
pub(super) struct SniffedStream {
    stream: TcpStream,
    peer: SocketAddr,
    /// Nothing was read yet.
    is_new: bool,
    repeats: Arc<Mutex<LogLimiter>>,
}

impl SniffedStream {
    fn say(&self, foreign: Foreign) {
        let (peer, reason) = (self.peer, foreign.at_http_port());
        let said = (self.repeats.lock()).say(peer.ip().to_canonical(), &reason, Instant::now());
        if let Some(repeated) = said {
            tracing::warn!(target: LOG_TARGET, %peer, reason, repeated, "admin connection closed");
        }
    }
}

/// What these first bytes are of, unless it is HTTP, or may be.
fn foreign(bytes: &[u8]) -> Option<Foreign> {
    match bytes {
        // The size of a request that is no longer than 16 MiB, and an API key.
        [0, _, _, _, 0, 0..=100, ..] => Some(Foreign::Kafka),
        _ => Foreign::of(bytes).filter(|foreign| !matches!(foreign, Foreign::Http | Foreign::Http2 | Foreign::Text)),
    }
}

impl AsyncRead for SniffedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if std::mem::take(&mut self.is_new)
            && let Some(foreign) = foreign(&buffer.filled()[before..])
        {
            self.say(foreign);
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
