//! Connections to the servers: each carries one request at a time, and is kept for the next.
//!
//! A request is sent again only where that cannot do anything twice: if it surely did not reach a server, or only reads.
//! Writes of rows are repeated with an id, by [`retry`](super::retry).

use std::error::Error as StdError;
use std::net::IpAddr;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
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
use super::client::accepted;
use super::retry::{Attempt, IdempotencyKeys};

/// Requests that are under way at the same time; others wait for their turn.
pub(super) const MAX_CONNECTIONS: usize = 64;
/// A connection that was idle for longer is not used again: servers close such.
const KEPT: Duration = Duration::from_secs(60);
/// For one address to accept a connection.
const CONNECT_TIME: Duration = Duration::from_secs(5);
/// So long a server is looked for that accepts connections, as when one starts anew.
const LOOKED_FOR: Duration = Duration::from_secs(10);
/// Between two tries, at first and at last.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(20);
pub(super) const LAST_PAUSE: Duration = Duration::from_secs(1);

/// A request.
#[derive(Debug, Clone)]
pub(super) struct HttpRequest {
    pub(super) method: Method,
    /// With what stands behind `?`.
    pub(super) path: String,
    pub(super) body: Bytes,
    /// It changes nothing, and so can be sent again.
    pub(super) only_reads: bool,
    /// Remembers which topic has had its indexes by this.
    pub(super) given: Option<Arc<GivenTo>>,
    /// By this the server knows its repeats.
    pub(super) id: Option<Attempt>,
}

/// The topic, by its id, that has had its indexes from here.
#[derive(Debug, Default)]
pub(super) struct GivenTo(Mutex<Option<String>>);

impl GivenTo {
    pub(super) fn id(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// A server says in the head of its answer to which it has given them.
    fn note(&self, answer: &Response<Incoming>) {
        let id = answer.headers().get("weir-topic").and_then(|id| id.to_str().ok());
        if let Some(id) = id {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(id.to_owned());
        }
    }
}

/// All connections.
#[derive(Debug)]
pub(super) struct Pool {
    addresses: Vec<Address>,
    security: Settings,
    /// The place of the one that was reached last.
    reached: AtomicUsize,
    idle: Mutex<Vec<Idle>>,
    turns: Semaphore,
    pub(super) idempotency: IdempotencyKeys,
}

type Sender = SendRequest<Full<Bytes>>;

#[derive(Debug)]
struct Idle {
    connection: Connection,
    since: Instant,
}

#[derive(Debug)]
struct Connection {
    sender: Sender,
    /// The place of its address.
    to: usize,
    server: IpAddr,
    driver: JoinHandle<hyper::Result<()>>,
}

/// A response whose body has not been read yet.
struct PendingResponse {
    response: Response<Incoming>,
    connection: Connection,
}

/// Why a request was not answered.
struct Failure {
    /// It may have reached a server.
    was_sent: bool,
    reason: String,
}

impl Pool {
    pub(super) fn new(addresses: Vec<Address>, security: Settings) -> Self {
        Pool {
            addresses,
            security,
            reached: AtomicUsize::new(0),
            idle: Mutex::default(),
            turns: Semaphore::new(MAX_CONNECTIONS),
            idempotency: IdempotencyKeys::new(),
        }
    }

    /// Looks once whether a server answers that has tables.
    pub(super) async fn greet(&self) -> Result<()> {
        let connection = self.connect().await.map_err(|reason| {
            Error::Unavailable(match reason.contains("TLS") {
                true => reason,
                false => format!("{reason}: start a broker (`weir serve`), or use another address"),
            })
        })?;
        let address = &self.addresses[connection.to];
        let question = HttpRequest {
            method: Method::GET,
            path: "/kv".to_owned(),
            body: Bytes::new(),
            only_reads: true,
            given: None,
            id: None,
        };
        let no_tables = || {
            Error::Unavailable(format!(
                "{address} does not serve tables: it must be a Weir broker whose weir.doors includes http"
            ))
        };
        let authorization = self.security.authorization(connection.server).await;
        authorization.map_err(|error| Error::invalid(error.to_string()))?;
        let answer = match self.send_on(connection, &question).await {
            Ok(answer) => answer,
            Err(failure) if failure.reason.contains("TLS") => return Err(Error::Unavailable(failure.reason)),
            Err(_) => return Err(no_tables()),
        };
        let status = answer.response.status();
        if status == StatusCode::UNAUTHORIZED {
            return Err(Error::invalid(match self.security.sasl() {
                Some(_) => format!("{address} rejected the login: wrong user name, password or token"),
                None => format!(
                    "{address} requires authentication: pass security.protocol and sasl.* to Weir::connect_with"
                ),
            }));
        }
        let body = answer.response.into_body().collect().await.map_err(|_| no_tables())?;
        let body = body.to_bytes();
        match serde_json::from_slice::<serde_json::Map<_, serde_json::Value>>(&body) {
            // It names no table, and is told so.
            Ok(_) if status == StatusCode::NOT_FOUND => Ok(()),
            Ok(_) => accepted(status, body).map(drop),
            Err(_) if !self.security.has_tls() && String::from_utf8_lossy(&body).contains("TLS") => Err(
                Error::invalid(format!("{address} uses TLS: prefix the address with https://")),
            ),
            Err(_) => Err(no_tables()),
        }
    }

    /// The whole answer, with its status.
    pub(super) async fn ask(&self, question: &HttpRequest) -> Result<(StatusCode, Bytes)> {
        let turn = self.turns.acquire().await.ok();
        let begun = Instant::now();
        loop {
            let PendingResponse { response, connection } = self.begin(question).await?;
            let status = response.status();
            match response.into_body().collect().await {
                Ok(body) => {
                    self.keep(connection);
                    drop(turn);
                    return Ok((status, body.to_bytes()));
                }
                Err(_) if question.only_reads && begun.elapsed() < LOOKED_FOR => sleep(FIRST_PAUSE).await,
                Err(error) => return Err(self.unanswered(question, &format!("the response was interrupted: {error}"))),
            }
        }
    }

    /// An answer that is read bit by bit, on a connection of its own.
    pub(super) async fn listen(&self, question: &HttpRequest) -> Result<Response<Incoming>> {
        Ok(self.begin(question).await?.response)
    }

    async fn begin(&self, question: &HttpRequest) -> Result<PendingResponse> {
        let (begun, mut pause) = (Instant::now(), FIRST_PAUSE);
        loop {
            match self.send(question).await {
                Ok(answer) => {
                    question.given.iter().for_each(|given| given.note(&answer.response));
                    return Ok(answer);
                }
                Err(failure) if failure.was_sent && !question.only_reads => {
                    return Err(self.unanswered(question, &failure.reason));
                }
                Err(failure) if begun.elapsed() >= LOOKED_FOR => return Err(Error::Unavailable(failure.reason)),
                Err(_) => {}
            }
            sleep(pause).await;
            pause = (pause * 2).min(LAST_PAUSE);
        }
    }

    /// Sends it once: on a connection that is there, if one still takes it, else on a new one.
    async fn send(&self, question: &HttpRequest) -> Result<PendingResponse, Failure> {
        while let Some(connection) = self.idle() {
            match self.send_on(connection, question).await {
                Err(Failure { was_sent: false, .. }) => {}
                answer => return answer,
            }
        }
        let connection = self.connect().await.map_err(|reason| Failure {
            was_sent: false,
            reason,
        })?;
        self.send_on(connection, question).await
    }

    async fn send_on(&self, mut connection: Connection, question: &HttpRequest) -> Result<PendingResponse, Failure> {
        let address = &self.addresses[connection.to];
        let failure = |was_sent, reason: String| Failure { was_sent, reason };
        let mut request = Request::builder();
        let authorization = self.security.authorization(connection.server).await;
        if let Some(authorization) = authorization.map_err(|error| failure(false, error.to_string()))? {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if let Some(id) = &question.id {
            request = id.sign(request);
        }
        let request = request
            .method(question.method.clone())
            .uri(&question.path)
            .header(header::HOST, address.to_string())
            .body(Full::new(question.body.clone()))
            .map_err(|error| failure(true, error.to_string()))?;
        if let Err(error) = connection.sender.ready().await {
            let reason = self.in_words(error, connection).await;
            return Err(failure(false, format!("{address}: {reason}")));
        }
        match connection.sender.try_send_request(request).await {
            Ok(response) => {
                self.idempotency.note(response.status(), response.headers());
                Ok(PendingResponse { response, connection })
            }
            Err(mut error) => {
                let was_sent = error.take_message().is_none();
                let reason = self.in_words(error.into_error(), connection).await;
                Err(failure(was_sent, format!("no response from {address}: {reason}")))
            }
        }
    }

    /// Connects to the first address that accepts, beginning with the one that did last.
    async fn connect(&self) -> Result<Connection, String> {
        let (first, mut problems) = (self.reached.load(Relaxed), Vec::new());
        for turn in 0..self.addresses.len() {
            let to = (first + turn) % self.addresses.len();
            let address = &self.addresses[to];
            match timeout(CONNECT_TIME, self.connect_to(to)).await {
                Ok(Ok(connection)) => {
                    self.reached.store(to, Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => problems.push(format!("{address}: {error}")),
                Err(_) => problems.push(format!("{address}: no connection within {} s", CONNECT_TIME.as_secs())),
            }
        }
        Err(format!("cannot connect to any broker: {}", problems.join("; ")))
    }

    async fn connect_to(&self, to: usize) -> Result<Connection, Box<dyn StdError + Send + Sync>> {
        let address = &self.addresses[to];
        let socket = TcpStream::connect((address.host(), address.port())).await?;
        let server = socket.peer_addr()?.ip();
        let stream = self.security.secure(socket, address.host()).await?;
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        let driver = tokio::spawn(driver);
        Ok(Connection {
            sender,
            to,
            server,
            driver,
        })
    }

    async fn in_words(&self, mut error: hyper::Error, connection: Connection) -> String {
        // It has ended before the request, as when a certificate is refused, and knows why.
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

    fn idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|idle| idle.since.elapsed() < KEPT && !idle.connection.sender.is_closed());
        idle.pop().map(|idle| idle.connection)
    }

    fn keep(&self, connection: Connection) {
        let since = Instant::now();
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.push(Idle { connection, since });
    }

    fn unanswered(&self, question: &HttpRequest, reason: &str) -> Error {
        Error::Unavailable(match question.only_reads {
            true => reason.to_owned(),
            false => format!("{reason}: the write may have been done; check before you retry"),
        })
    }
}
