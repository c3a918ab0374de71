//! Connections that turn out to speak another protocol, which this port serves as well.
//!
//! What they hold is counted against the limits of Kafka's connections: places, bytes of requests and of answers, the time that
//! a client may take to read.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::{fmt, io};

use bytes::{Buf, BytesMut};
use metrics::Counter;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::Control;
use super::budget::Budget;
use super::foreign::Foreign;
use super::limits::Limits;
use super::response_memory::ResponseMemory;
use super::stream::Stream;
use crate::authentication::IncomingConnection;
use crate::quotas::{ByteThrottle, Quotas};

// Released names.
pub use self::{ProtocolHandler as Door, ProtocolHandlers as Doors};

/// Serves connections of another protocol.
pub trait ProtocolHandler: Send + Sync + 'static {
    /// Serves one until it ends, or `control` ends it.
    fn serve(&self, stream: HandedOver, control: Arc<Control>) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

impl fmt::Debug for dyn ProtocolHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Door")
    }
}

/// The handlers of the other enabled protocols.
#[derive(Default)]
pub struct ProtocolHandlers {
    /// Those of clients.
    pub quotas: OnceLock<Arc<Quotas>>,
    /// HTTP.
    pub http: OnceLock<Arc<dyn ProtocolHandler>>,
    /// HTTP for the other nodes alone, which pass calls of gRPC on by it.
    pub http_of_nodes: OnceLock<Arc<dyn ProtocolHandler>>,
    /// gRPC.
    pub grpc: OnceLock<Arc<dyn ProtocolHandler>>,
    /// Redis' protocol.
    pub redis: OnceLock<Arc<dyn ProtocolHandler>>,
    /// PostgreSQL's.
    pub postgres: OnceLock<Arc<dyn ProtocolHandler>>,
    /// The name of the controller listener, which serves none of these.
    pub controller_listener: OnceLock<Arc<str>>,
}

impl ProtocolHandlers {
    /// Who serves what a connection begins with.
    pub(super) fn of(&self, foreign: Foreign, guest: &IncomingConnection) -> Option<Arc<dyn ProtocolHandler>> {
        match foreign {
            _ if self.controller_listener.get() == Some(&guest.info().listener) => None,
            Foreign::Http if guest.info().identity().is_node() => self.http.get().or(self.http_of_nodes.get()).cloned(),
            Foreign::Http => self.http.get().cloned(),
            Foreign::Http2 => self.grpc.get().cloned(),
            Foreign::Redis => self.redis.get().cloned(),
            Foreign::Postgres => self.postgres.get().cloned(),
            _ => None,
        }
    }
}

/// A connection, with what was read of it.
pub struct HandedOver {
    /// Who it is, or how that is found out: a door lets nobody in who has not logged in where the listener asks for that.
    pub guest: IncomingConnection,
    /// Where it comes from.
    pub address: IpAddr,
    /// What all connections may hold together.
    pub memory: SharedMemory,
    /// The limits of each.
    pub limits: Limits,
    /// Counts its bytes for quotas: a door has it paid before each request.
    pub toll: Arc<ByteThrottle>,
    pub(super) read: BytesMut,
    pub(super) stream: Stream,
    pub(super) bytes_in: Counter,
    pub(super) bytes_out: Counter,
    /// Runs while the client does not read.
    pub(super) unread: Option<Pin<Box<Sleep>>>,
}

/// What all connections may hold together.
#[derive(Clone)]
pub struct SharedMemory {
    /// Of requests.
    pub requests: Arc<Budget>,
    /// Of answers.
    pub answers: Arc<ResponseMemory>,
}

impl HandedOver {
    /// Ends a wait for the client to read that has taken too long.
    fn in_time<T>(&mut self, polled: Poll<io::Result<T>>, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.unread = None;
            return polled;
        }
        let end = Instant::now() + self.limits.frame_timeout;
        let unread = self
            .unread
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(end)));
        unread.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for HandedOver {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.read.is_empty() {
            let length = self.read.len().min(buffer.remaining());
            buffer.put_slice(&self.read[..length]);
            self.read.advance(length);
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        let came = buffer.filled().len() - before;
        if came > 0 {
            self.bytes_in.increment(came as u64);
            self.toll.came(came);
        }
        polled
    }
}

impl AsyncWrite for HandedOver {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        if let Poll::Ready(Ok(written)) = polled {
            self.bytes_out.increment(written as u64);
            self.toll.went(written);
        }
        self.in_time(polled, cx)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_flush(cx) {
            Poll::Pending => self.in_time(Poll::Pending, cx),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.in_time(polled, cx)
    }
}
