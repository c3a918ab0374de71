//! Hands connections over to the other protocols served on the Kafka port.
//!
//! They share the limits of Kafka connections: connection count, request and response memory, and the write timeout.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use bytes::{Buf, BytesMut};
use metrics::Counter;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::Control;
use super::budget::Budget;
use super::foreign::Foreign;
use super::limits::{CONTENDED, Limits};
use super::response_memory::ResponseMemory;
use super::stream::Stream;
use crate::authentication::IncomingConnection;
use crate::quotas::{ByteThrottle, Quotas};

/// Serves connections of another protocol.
pub trait ProtocolHandler: Send + Sync + 'static {
    /// Serves a connection until it closes or `control` stops it.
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
    pub quotas: OnceLock<Arc<Quotas>>,
    pub http: OnceLock<Arc<dyn ProtocolHandler>>,
    /// HTTP for peer nodes only, which use it to forward gRPC calls.
    pub http_of_nodes: OnceLock<Arc<dyn ProtocolHandler>>,
    pub grpc: OnceLock<Arc<dyn ProtocolHandler>>,
    pub redis: OnceLock<Arc<dyn ProtocolHandler>>,
    pub postgres: OnceLock<Arc<dyn ProtocolHandler>>,
    /// The controller listener's name. It serves none of these protocols.
    pub controller_listener: OnceLock<Arc<str>>,
}

impl ProtocolHandlers {
    /// Returns the handler for a detected protocol, if enabled on this listener.
    pub(super) fn handler_for(
        &self,
        foreign: Foreign,
        incoming: &IncomingConnection,
    ) -> Option<Arc<dyn ProtocolHandler>> {
        match foreign {
            _ if self.controller_listener.get() == Some(&incoming.info().listener) => None,
            Foreign::Http if incoming.info().identity().is_node() => {
                self.http.get().or(self.http_of_nodes.get()).cloned()
            }
            Foreign::Http => self.http.get().cloned(),
            Foreign::Http2 => self.grpc.get().cloned(),
            Foreign::Redis => self.redis.get().cloned(),
            Foreign::Postgres => self.postgres.get().cloned(),
            _ => None,
        }
    }
}

/// A connection passed to another protocol, with the bytes already read.
pub struct HandedOver {
    /// The authentication state. The handler must require a login if the listener does.
    pub incoming_connection: IncomingConnection,
    /// The client's IP address.
    pub address: IpAddr,
    pub memory: SharedMemory,
    pub limits: Limits,
    /// Counts bytes for quotas. The handler applies the throttle before each request.
    pub byte_throttle: Arc<ByteThrottle>,
    pub(super) buffered: BytesMut,
    pub(super) stream: Stream,
    pub(super) bytes_in: Counter,
    pub(super) bytes_out: Counter,
    /// Runs while a write is blocked because the client does not read, with the time at which it blocked.
    pub(super) write_timeout: Option<(Pin<Box<Sleep>>, Instant)>,
}

/// The memory budgets shared by all connections.
#[derive(Clone)]
pub struct SharedMemory {
    pub requests: Arc<Budget>,
    /// Memory for unsent responses.
    pub answers: Arc<ResponseMemory>,
}

impl HandedOver {
    /// Fails a write that has been blocked for longer than the frame timeout, or for a part of it while requests wait for response
    /// memory.
    fn with_timeout<T>(&mut self, polled: Poll<io::Result<T>>, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.write_timeout = None;
            return polled;
        }
        let step = self.limits.frame_timeout / CONTENDED.0;
        let start = || (Box::pin(tokio::time::sleep(step)), Instant::now());
        let (timer, since) = self.write_timeout.get_or_insert_with(start);
        loop {
            ready!(timer.as_mut().poll(cx));
            if since.elapsed() >= self.limits.frame_timeout || self.memory.answers.is_exhausted_for(self.address) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            timer.as_mut().reset(Instant::now() + step);
        }
    }
}

impl AsyncRead for HandedOver {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.buffered.is_empty() {
            let length = self.buffered.len().min(buffer.remaining());
            buffer.put_slice(&self.buffered[..length]);
            self.buffered.advance(length);
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        let received = buffer.filled().len() - before;
        if received > 0 {
            self.bytes_in.increment(received as u64);
            self.byte_throttle.record_received(received);
        }
        polled
    }
}

impl AsyncWrite for HandedOver {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        if let Poll::Ready(Ok(written)) = polled {
            self.bytes_out.increment(written as u64);
            self.byte_throttle.record_sent(written);
        }
        self.with_timeout(polled, cx)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_flush(cx) {
            Poll::Pending => self.with_timeout(Poll::Pending, cx),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.with_timeout(polled, cx)
    }
}
