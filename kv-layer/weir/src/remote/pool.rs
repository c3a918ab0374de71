//! A pool of keep-alive connections to the brokers, each carrying one request at a time.
//!
//! A request is resent here only if it is read-only or definitely did not reach a broker. [`retry`](super::retry)
//! retries row writes with an idempotency key.

use std::error::Error as StdError;
use std::net::IpAddr;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Method, Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use model::{Error, Result};
use security::client::Settings;
use security::tls;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::address::Address;
use super::client::check_response;
use super::retry::{Attempt, IdempotencyKeys};
use crate::background::lock;

/// Limits concurrent requests; further requests wait.
pub(super) const MAX_CONNECTIONS: usize = 64;
/// Connections idle for longer are discarded, because servers close idle connections.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Applies to each address separately.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to keep trying to reach a broker, for example during a restart.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const MIN_BACKOFF: Duration = Duration::from_millis(20);
pub(super) const MAX_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct HttpRequest {
    pub(super) method: Method,
    /// Includes the query string.
    pub(super) path: String,
    pub(super) body: Bytes,
    /// Read-only requests are safe to resend.
    pub(super) read_only: bool,
    /// Records the topic on which this request created the declared indexes.
    pub(super) indexed_topic: Option<Arc<IndexedTopicId>>,
    /// The idempotency key, by which the broker detects retries.
    pub(super) attempt: Option<Attempt>,
}

impl HttpRequest {
    pub(super) fn post(path: String, body: &impl serde::Serialize, read_only: bool) -> Result<Self> {
        let body = serde_json::to_vec(body).map_err(|error| Error::invalid(error.to_string()))?;
        Ok(HttpRequest {
            method: Method::POST,
            body: body.into(),
            read_only,
            ..HttpRequest::get(path)
        })
    }

    pub(super) fn get(path: String) -> Self {
        HttpRequest {
            method: Method::GET,
            path,
            body: Bytes::new(),
            read_only: true,
            indexed_topic: None,
            attempt: None,
        }
    }
}

/// The id of the topic on which this client has created its declared indexes.
#[derive(Debug, Default)]
pub(super) struct IndexedTopicId(Mutex<Option<String>>);

impl IndexedTopicId {
    pub(super) fn id(&self) -> Option<String> {
        lock(&self.0).clone()
    }

    /// Takes the topic id from the `weir-topic` response header.
    fn update(&self, response: &Response<Incoming>) {
        let id = response.headers().get("weir-topic").and_then(|id| id.to_str().ok());
        if let Some(id) = id {
            *lock(&self.0) = Some(id.to_owned());
        }
    }
}

#[derive(Debug)]
pub(super) struct Pool {
    addresses: Vec<Address>,
    security: Settings,
    /// Index in `addresses` of the last successful connection.
    last_address: AtomicUsize,
    idle: Mutex<Vec<IdleConnection>>,
    permits: Semaphore,
    pub(super) idempotency: IdempotencyKeys,
}

type Sender = SendRequest<Full<Bytes>>;

#[derive(Debug)]
struct IdleConnection {
    connection: Connection,
    since: Instant,
}

#[derive(Debug)]
struct Connection {
    sender: Sender,
    /// Index into `Pool::addresses`.
    broker: usize,
    server: IpAddr,
    driver: JoinHandle<hyper::Result<()>>,
}

/// A response whose body has not been read yet.
struct PendingResponse {
    response: Response<Incoming>,
    connection: Connection,
}

/// Why a request got no response.
struct Failure {
    /// Whether the request may have reached a broker.
    was_sent: bool,
    reason: String,
}

impl Pool {
    pub(super) fn new(addresses: Vec<Address>, security: Settings) -> Self {
        Pool {
            addresses,
            security,
            last_address: AtomicUsize::new(0),
            idle: Mutex::default(),
            permits: Semaphore::new(MAX_CONNECTIONS),
            idempotency: IdempotencyKeys::new(),
        }
    }

    /// Checks, without retries, that a broker is reachable and serves tables.
    pub(super) async fn probe(&self) -> Result<()> {
        let connection = self.connect().await.map_err(|reason| {
            Error::Unavailable(match reason.contains("TLS") {
                true => reason,
                false => format!("{reason}: start a broker (`weir serve`), or use another address"),
            })
        })?;
        let address = &self.addresses[connection.broker];
        let request = HttpRequest::get("/kv".to_owned());
        let no_tables = || {
            Error::Unavailable(format!(
                "{address} does not serve tables: it must be a Weir broker whose weir.doors includes http"
            ))
        };
        let security = self.security.for_host(&address.host);
        let authorization = security.authorization(connection.server).await;
        authorization.map_err(|error| Error::invalid(error.to_string()))?;
        let pending = match self.send_on(connection, &request).await {
            Ok(pending) => pending,
            Err(failure) if failure.reason.contains("TLS") => return Err(Error::Unavailable(failure.reason)),
            Err(_) => return Err(no_tables()),
        };
        let status = pending.response.status();
        if status == StatusCode::UNAUTHORIZED {
            return Err(Error::invalid(match self.security.sasl() {
                Some(_) => format!("{address} rejected the login: wrong user name, password or token"),
                None => format!(
                    "{address} requires authentication: pass security.protocol and sasl.* to Weir::connect_with"
                ),
            }));
        }
        let body = pending.response.into_body().collect().await.map_err(|_| no_tables())?;
        let body = body.to_bytes();
        match serde_json::from_slice::<serde_json::Map<_, serde_json::Value>>(&body) {
            // Expected, because the probe names no table.
            Ok(_) if status == StatusCode::NOT_FOUND => Ok(()),
            Ok(_) => check_response(status, body).map(drop),
            Err(_) if !self.security.has_tls() && String::from_utf8_lossy(&body).contains("TLS") => Err(
                Error::invalid(format!("{address} uses TLS: prefix the address with https://")),
            ),
            Err(_) => Err(no_tables()),
        }
    }

    /// Sends a request and reads the whole response.
    pub(super) async fn call(&self, request: &HttpRequest) -> Result<(StatusCode, Bytes)> {
        let permit = self.permits.acquire().await.ok();
        let started = Instant::now();
        loop {
            let PendingResponse { response, connection } = self.send_retrying(request).await?;
            let status = response.status();
            match response.into_body().collect().await {
                Ok(body) => {
                    self.release(connection);
                    drop(permit);
                    return Ok((status, body.to_bytes()));
                }
                Err(_) if request.read_only && started.elapsed() < RECONNECT_TIMEOUT => sleep(MIN_BACKOFF).await,
                Err(error) => {
                    return Err(self.no_response_error(request, &format!("the response was interrupted: {error}")));
                }
            }
        }
    }

    /// Sends a request and returns the response for streaming. Its connection does not return to the pool.
    pub(super) async fn stream(&self, request: &HttpRequest) -> Result<Response<Incoming>> {
        Ok(self.send_retrying(request).await?.response)
    }

    async fn send_retrying(&self, request: &HttpRequest) -> Result<PendingResponse> {
        let (started, mut backoff) = (Instant::now(), MIN_BACKOFF);
        loop {
            match self.send(request).await {
                Ok(pending) => {
                    if let Some(topic) = &request.indexed_topic {
                        topic.update(&pending.response);
                    }
                    return Ok(pending);
                }
                Err(failure) if failure.was_sent && !request.read_only => {
                    return Err(self.no_response_error(request, &failure.reason));
                }
                Err(failure) if started.elapsed() >= RECONNECT_TIMEOUT => {
                    return Err(Error::Unavailable(failure.reason));
                }
                Err(_) => {}
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Makes one attempt, on an idle connection if one still works, and otherwise on a new one.
    async fn send(&self, request: &HttpRequest) -> Result<PendingResponse, Failure> {
        while let Some(connection) = self.take_idle() {
            match self.send_on(connection, request).await {
                Err(Failure { was_sent: false, .. }) => {}
                pending => return pending,
            }
        }
        let connection = self.connect().await.map_err(|reason| Failure {
            was_sent: false,
            reason,
        })?;
        self.send_on(connection, request).await
    }

    async fn send_on(&self, mut connection: Connection, request: &HttpRequest) -> Result<PendingResponse, Failure> {
        let address = &self.addresses[connection.broker];
        let failure = |was_sent, reason: String| Failure { was_sent, reason };
        let mut http = Request::builder();
        let security = self.security.for_host(&address.host);
        let authorization = security.authorization(connection.server).await;
        if let Some(authorization) = authorization.map_err(|error| failure(false, error.to_string()))? {
            http = http.header(header::AUTHORIZATION, authorization);
        }
        if let Some(id) = &request.attempt {
            http = id.add_headers(http);
        }
        let http = http
            .method(request.method.clone())
            .uri(&request.path)
            .header(header::HOST, address.to_string())
            .body(Full::new(request.body.clone()))
            .map_err(|error| failure(true, error.to_string()))?;
        if let Err(error) = connection.sender.ready().await {
            let reason = self.describe_error(error, connection).await;
            return Err(failure(false, format!("{address}: {reason}")));
        }
        match connection.sender.try_send_request(http).await {
            Ok(response) => {
                self.idempotency.detect_support(response.status(), response.headers());
                Ok(PendingResponse { response, connection })
            }
            Err(mut error) => {
                let was_sent = error.take_message().is_none();
                let reason = self.describe_error(error.into_error(), connection).await;
                Err(failure(was_sent, format!("no response from {address}: {reason}")))
            }
        }
    }

    /// Tries each address in turn, starting with the last one that worked.
    async fn connect(&self) -> Result<Connection, String> {
        let (first, mut problems) = (self.last_address.load(Relaxed), Vec::new());
        for step in 0..self.addresses.len() {
            let broker = (first + step) % self.addresses.len();
            let address = &self.addresses[broker];
            match timeout(CONNECT_TIMEOUT, self.connect_to(broker)).await {
                Ok(Ok(connection)) => {
                    self.last_address.store(broker, Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => problems.push(format!("{address}: {error}")),
                Err(_) => problems.push(format!(
                    "{address}: no connection within {} s",
                    CONNECT_TIMEOUT.as_secs()
                )),
            }
        }
        Err(format!("cannot connect to any broker: {}", problems.join("; ")))
    }

    async fn connect_to(&self, broker: usize) -> Result<Connection, Box<dyn StdError + Send + Sync>> {
        let address = &self.addresses[broker];
        let socket = TcpStream::connect((address.host.as_str(), address.port)).await?;
        let server = socket.peer_addr()?.ip();
        let stream = self.security.secure(socket, address.host.as_str()).await?;
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        let driver = tokio::spawn(driver);
        Ok(Connection {
            sender,
            broker,
            server,
            driver,
        })
    }

    async fn describe_error(&self, mut error: hyper::Error, connection: Connection) -> String {
        // The connection closed before the request, for example on a rejected certificate. Its driver has the cause.
        if error.is_canceled() || error.is_closed() {
            drop(connection.sender);
            error = connection.driver.await.ok().and_then(Result::err).unwrap_or(error);
        }
        match tls::refusal(&error) {
            Some(refusal) => refusal,
            None if error.is_parse() && !self.security.has_tls() => {
                format!("{error}; if the broker uses TLS, prefix the address with https://")
            }
            None => error.to_string(),
        }
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = lock(&self.idle);
        idle.retain(|idle| idle.since.elapsed() < IDLE_TIMEOUT && !idle.connection.sender.is_closed());
        idle.pop().map(|idle| idle.connection)
    }

    fn release(&self, connection: Connection) {
        let since = Instant::now();
        lock(&self.idle).push(IdleConnection { connection, since });
    }

    fn no_response_error(&self, request: &HttpRequest, reason: &str) -> Error {
        Error::Unavailable(match request.read_only {
            true => reason.to_owned(),
            false => format!("{reason}: the write may have been done; check before you retry"),
        })
    }
}
