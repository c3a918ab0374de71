//! HTTP requests to any one of a cluster's brokers, with a client's TLS and SASL settings.

use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::Builder;
use hyper::header::{AUTHORIZATION, HOST};
use hyper::http::request;
use hyper::{Request, Response};
use tokio::net::TcpStream;

use super::Settings;
use crate::http_pool::{Cause, Connection, Pool, SendError};

/// Sends requests to the first broker that is reachable, and stays with it.
#[derive(Debug)]
pub struct BrokerHttpClient {
    brokers: Vec<Broker>,
    /// Applies to each broker separately.
    connect_timeout: Duration,
    /// The index of the broker that was reached last.
    current: AtomicUsize,
    pool: Pool<Peer>,
}

#[derive(Debug)]
struct Broker {
    host: String,
    port: u16,
    /// `HOST:PORT`.
    name: String,
    security: Settings,
}

/// A broker's index, and the address that its name resolved to, which decides whether credentials may be sent without TLS.
type Peer = (usize, IpAddr);

impl BrokerHttpClient {
    pub fn new(addresses: impl Iterator<Item = (String, u16)>, security: &Settings, connect_timeout: Duration) -> Self {
        let broker = |(host, port): (String, u16)| Broker {
            name: match host.contains(':') {
                true => format!("[{host}]:{port}"),
                false => format!("{host}:{port}"),
            },
            security: security.for_host(&host),
            host,
            port,
        };
        BrokerHttpClient {
            brokers: addresses.map(broker).collect(),
            connect_timeout,
            current: AtomicUsize::new(0),
            pool: Pool::default(),
        }
    }

    /// Returns the head of the response, and the `HOST:PORT` that sent it. `head` is called for each connection that is tried.
    pub async fn send(
        &self,
        head: impl Fn() -> request::Builder,
        body: &Bytes,
    ) -> Result<(Response<Incoming>, &str), SendError> {
        let request = |peer| self.authorize(peer, head(), body.clone());
        match self.pool.send(|_| true, || self.connect(), request, None).await {
            Ok((response, (index, _))) => Ok((response, self.brokers[index].name.as_str())),
            Err((error, None)) => Err(error),
            Err((error, Some((index, _)))) => {
                let reason = format!("{}: {error}", self.brokers[index].name);
                Err(SendError { reason, ..error })
            }
        }
    }

    async fn authorize(
        &self,
        peer: Peer,
        mut head: request::Builder,
        body: Bytes,
    ) -> Result<Request<Bytes>, SendError> {
        let (broker, address) = (&self.brokers[peer.0], peer.1);
        let authorization = broker.security.authorization(address).await;
        if let Some(value) = authorization.map_err(|error| SendError::unsent(Cause::Credentials, error.to_string()))? {
            head = head.header(AUTHORIZATION, value);
        }
        let request = head.header(HOST, &broker.name).body(body);
        request.map_err(|error| SendError::unsent(Cause::InvalidRequest, format!("cannot build the request: {error}")))
    }

    /// Tries each broker in turn, starting with the last one that worked.
    async fn connect(&self) -> Result<Connection<Peer>, SendError> {
        let (first, mut cause, mut problems) = (self.current.load(Ordering::Relaxed), Cause::Unreachable, Vec::new());
        for index in (first..self.brokers.len()).chain(0..first) {
            let problem = match tokio::time::timeout(self.connect_timeout, self.connect_to(index)).await {
                Ok(Ok(connection)) => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => {
                    cause = if error.cause == Cause::Tls { Cause::Tls } else { cause };
                    error.reason
                }
                Err(_) => format!("no connection within {} s", self.connect_timeout.as_secs()),
            };
            problems.push(format!("{}: {problem}", self.brokers[index].name));
        }
        let reason = format!("cannot connect to any broker: {}", problems.join("; "));
        Err(SendError::unsent(cause, reason))
    }

    async fn connect_to(&self, index: usize) -> Result<Connection<Peer>, SendError> {
        let Broker {
            host, port, security, ..
        } = &self.brokers[index];
        let failed = |cause| move |error: std::io::Error| SendError::unsent(cause, error.to_string());
        let socket = TcpStream::connect((host.as_str(), *port)).await;
        let socket = socket.map_err(failed(Cause::Unreachable))?;
        let address = socket.peer_addr().map_err(failed(Cause::Unreachable))?.ip();
        let stream = security.secure(socket, host).await.map_err(failed(Cause::Tls))?;
        Connection::open((index, address), stream, &Builder::new(), std::future::pending()).await
    }
}
