//! Keep-alive HTTP/1.1 connections to Weir nodes, each carrying one request at a time.
//!
//! Invariant: a request is sent again only if no byte of it was written, and an error says whether it may have arrived. hyper-util's
//! pool reports neither that nor why a connection ended, and builds a request before its server is known.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::client::Stream;
use crate::tls;

/// A connection that has been idle this long is not reused: the server may be about to close it.
const MAX_IDLE: Duration = Duration::from_secs(30);

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub struct SendError {
    pub cause: Cause,
    pub reason: String,
    /// Whether the request may have arrived.
    pub was_sent: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// No server accepted a connection.
    Unreachable,
    Tls,
    /// The credentials cannot be obtained, or must not be sent on this connection.
    Credentials,
    /// The request's path or a header is not valid HTTP.
    InvalidRequest,
    /// The response is not HTTP.
    Malformed,
    /// The connection ended, or the time limit passed.
    NoResponse,
}

impl SendError {
    pub fn unsent(cause: Cause, reason: String) -> Self {
        let was_sent = false;
        SendError {
            cause,
            reason,
            was_sent,
        }
    }
}

/// A connection to `peer`, which is whatever identifies a server to the pool's user.
#[derive(Debug)]
pub struct Connection<P> {
    peer: P,
    sender: SendRequest<Full<Bytes>>,
    driver: JoinHandle<hyper::Result<()>>,
}

impl<P> Connection<P> {
    /// Starts HTTP on a stream. The connection is closed early if `until` completes.
    pub async fn open(
        peer: P,
        stream: Stream,
        options: &Builder,
        until: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Self, SendError> {
        let handshake = options.handshake(TokioIo::new(stream)).await;
        let (sender, driver) = handshake.map_err(|error| describe(&error, false))?;
        let driver = tokio::spawn(async move {
            tokio::select! { result = driver => result, () = until => Ok(()) }
        });
        Ok(Connection { peer, sender, driver })
    }

    /// Returns when the head of the response has arrived. Dropping the connection does not interrupt the body.
    pub async fn send(&mut self, request: Request<Bytes>) -> Result<Response<Incoming>, SendError> {
        let (mut error, was_sent) = match self.sender.ready().await {
            Err(error) => (error, false),
            Ok(()) => match self.sender.try_send_request(request.map(Full::new)).await {
                Ok(response) => return Ok(response),
                Err(mut error) => {
                    let was_sent = error.take_message().is_none();
                    (error.into_error(), was_sent)
                }
            },
        };
        // The connection ended before the request, for example on a rejected certificate. Its driver has the cause.
        if error.is_canceled() || error.is_closed() {
            error = (&mut self.driver).await.ok().and_then(Result::err).unwrap_or(error);
        }
        Err(describe(&error, was_sent))
    }
}

fn describe(error: &hyper::Error, was_sent: bool) -> SendError {
    let (cause, reason) = match tls::refusal(error) {
        Some(refusal) => (Cause::Tls, refusal),
        None if error.is_parse() => (Cause::Malformed, error.to_string()),
        // The library blames its user if the driver ends early.
        None if error.is_user() => (Cause::NoResponse, "the connection was closed".to_owned()),
        None => (Cause::NoResponse, error.to_string()),
    };
    SendError {
        cause,
        reason,
        was_sent,
    }
}

/// A connection, and the time of its last response.
type Idle<P> = (Connection<P>, Instant);

/// The idle connections.
#[derive(Debug)]
pub struct Pool<P>(Arc<Mutex<Vec<Idle<P>>>>);

impl<P> Default for Pool<P> {
    fn default() -> Self {
        Pool(Arc::default())
    }
}

impl<P: Copy + Send + 'static> Pool<P> {
    /// Sends a request on an idle connection to a peer that `is_wanted`, or else on a new one. `request` is called for each connection
    /// that is tried. `time_limit` covers the head of the response.
    pub async fn send<C, R>(
        &self,
        is_wanted: impl Fn(P) -> bool,
        connect: impl Fn() -> C,
        request: impl Fn(P) -> R,
        time_limit: Option<Duration>,
    ) -> Result<(Response<Incoming>, P), (SendError, Option<P>)>
    where
        C: Future<Output = Result<Connection<P>, SendError>>,
        R: Future<Output = Result<Request<Bytes>, SendError>>,
    {
        loop {
            let (mut connection, is_new) = match self.take_idle(&is_wanted) {
                Some(connection) => (connection, false),
                None => (connect().await.map_err(|error| (error, None))?, true),
            };
            let peer = connection.peer;
            let request = request(peer).await.map_err(|error| (error, Some(peer)))?;
            let timed_out = |_| SendError {
                cause: Cause::NoResponse,
                reason: "timed out".to_owned(),
                was_sent: true,
            };
            let result = match time_limit {
                Some(limit) => (tokio::time::timeout(limit, connection.send(request)).await)
                    .map_err(timed_out)
                    .flatten(),
                None => connection.send(request).await,
            };
            match result {
                Ok(response) => {
                    self.release(connection);
                    return Ok((response, peer));
                }
                Err(error) if is_new || error.was_sent => return Err((error, Some(peer))),
                Err(_) => {}
            }
        }
    }

    fn take_idle(&self, is_wanted: impl Fn(P) -> bool) -> Option<Connection<P>> {
        let (mut idle, now) = (self.0.lock(), Instant::now());
        idle.retain(|(connection, since)| now - *since < MAX_IDLE && !connection.sender.is_closed());
        let index = idle.iter().rposition(|(connection, _)| is_wanted(connection.peer))?;
        Some(idle.swap_remove(index).0)
    }

    /// Adds the connection to the pool when the body of its response has been read to the end.
    fn release(&self, mut connection: Connection<P>) {
        if connection.sender.is_ready() {
            return self.0.lock().push((connection, Instant::now()));
        }
        let idle = self.0.clone();
        tokio::spawn(async move {
            if connection.sender.ready().await.is_ok() {
                idle.lock().push((connection, Instant::now()));
            }
        });
    }
}

#[cfg(test)]
mod tests;
