//! The interface between connections and request handlers.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::protocol::{Encodable, Request as CodecRequest};
use security::Identity;
use weir_wire::{DecodeError, EncodeError, RequestHeader, Response};

use super::{MisdirectedRequests, MuteRequest, Sequence};

/// Handles Kafka requests.
pub trait Service: Send + Sync + 'static {
    /// Handles one request without blocking. The connection's task calls this sequentially in arrival order, so
    /// order-sensitive work such as an append must happen before it returns.
    fn call(&self, request: Request) -> Outcome;

    /// Called at shutdown: long polls should respond now.
    fn drain(&self) {}

    /// Called under memory pressure: long polls with large requests should respond now.
    fn on_memory_pressure(&self) {}
}

/// A Kafka request with its header decoded.
#[derive(Debug)]
pub struct Request {
    /// API, version, correlation id, client id.
    pub header: RequestHeader,
    /// The bytes after the header. This slice keeps the read buffer alive, so copy anything that outlives the response.
    pub body: Bytes,
    pub connection: Arc<ConnectionInfo>,
    /// When its last byte was read.
    pub received_at: Instant,
}

impl Request {
    /// Decodes the body with the codec. Produce has its own decoder.
    pub fn decode<T: CodecRequest>(&self) -> Result<T, DecodeError> {
        weir_wire::request::decode(&self.body, self.header.api_version)
    }

    /// Encodes `body` as the response.
    pub fn answer(&self, body: &impl Encodable) -> Outcome {
        Response::encode(&self.header, body).into()
    }
}

/// Builds a large response.
pub type Build = Box<dyn FnOnce() -> Outcome + Send>;

/// The result of dispatching a request.
pub enum Outcome {
    /// The response is ready.
    Ready(Response),
    /// A deferred response. The connection's task polls it after all earlier requests have completed (a Produce
    /// possibly sooner), and dispatches later requests meanwhile. Dropped when the connection closes.
    Later(Pin<Box<dyn Future<Output = Outcome> + Send>>),
    /// Like `Later`, but holds no part of the request's frame, so it is not charged to the memory budget.
    Detached(Pin<Box<dyn Future<Output = Outcome> + Send>>),
    /// A response that is large or slow to build. Built on a blocking thread, one at a time per broker, when memory is
    /// available. Later requests on the connection wait for it.
    Large(Build),
    /// No response (Produce with acks=0).
    Silent,
    /// Closes the connection with this reason, after sending the earlier responses.
    Close(Cow<'static, str>),
}

impl Outcome {
    /// Boxes a future as [`Outcome::Later`].
    pub fn later(future: impl Future<Output = Outcome> + Send + 'static) -> Self {
        Outcome::Later(Box::pin(future))
    }

    /// Boxes a closure as [`Outcome::Large`].
    pub fn large(build: impl FnOnce() -> Outcome + Send + 'static) -> Self {
        Outcome::Large(Box::new(build))
    }

    /// For a request that waits on other clients. `future` may hold bounded copies, but no slice of the request.
    pub fn detached(future: impl Future<Output = Outcome> + Send + 'static) -> Self {
        Outcome::Detached(Box::pin(future))
    }
}

impl std::fmt::Debug for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Outcome::Ready(response) => f.debug_tuple("Ready").field(response).finish(),
            Outcome::Later(_) => f.write_str("Later"),
            Outcome::Detached(_) => f.write_str("Detached"),
            Outcome::Large(_) => f.write_str("Large"),
            Outcome::Silent => f.write_str("Silent"),
            Outcome::Close(reason) => f.debug_tuple("Close").field(reason).finish(),
        }
    }
}

impl From<Response> for Outcome {
    fn from(response: Response) -> Self {
        Outcome::Ready(response)
    }
}

impl From<Result<Response, EncodeError>> for Outcome {
    fn from(result: Result<Response, EncodeError>) -> Self {
        match result {
            Ok(response) => Outcome::Ready(response),
            Err(error) => Outcome::Close(error.to_string().into()),
        }
    }
}

/// A body that cannot be decoded closes the connection, as in Kafka.
impl From<DecodeError> for Outcome {
    fn from(error: DecodeError) -> Self {
        Outcome::Close(format!("malformed request: {error}").into())
    }
}

/// A connection, as handlers see it.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// Unique while the process runs.
    pub id: u64,
    pub peer: SocketAddr,
    /// The broker's end of the socket.
    pub local: SocketAddr,
    /// The listener's name, which selects the broker addresses in responses.
    pub listener: Arc<str>,
    /// The authenticated identity. If the listener requires authentication, it is set before handlers are called.
    pub shown: OnceLock<Identity>,
    /// Set by the client's ApiVersions request.
    pub software: OnceLock<ClientSoftware>,
    /// The outcomes of recent idempotent batches.
    pub sequence: Sequence,
    /// The partitions for which the client was redirected to another broker.
    pub misdirected_requests: MisdirectedRequests,
    /// The pending quota throttle.
    pub mute_request: MuteRequest,
}

impl ConnectionInfo {
    pub fn new(id: u64, peer: SocketAddr, local: SocketAddr, listener: Arc<str>) -> Self {
        ConnectionInfo {
            id,
            peer,
            local,
            listener,
            shown: OnceLock::new(),
            software: OnceLock::new(),
            sequence: Sequence::default(),
            misdirected_requests: MisdirectedRequests::default(),
            mute_request: MuteRequest::default(),
        }
    }

    /// Sets the identity of a connection that is already authenticated.
    pub fn of(mut self, identity: Identity) -> Self {
        self.shown = OnceLock::from(identity);
        self
    }

    /// The authenticated identity, or the anonymous one.
    pub fn identity(&self) -> &Identity {
        static ANONYMOUS: LazyLock<Identity> = LazyLock::new(Identity::anonymous);
        self.shown.get().unwrap_or(&ANONYMOUS)
    }
}

/// The client's software name and version, from ApiVersions v3+ (KIP-511).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientSoftware {
    /// Such as `apache-kafka-java`.
    pub name: String,
    /// Such as `4.3.0`.
    pub version: String,
}
