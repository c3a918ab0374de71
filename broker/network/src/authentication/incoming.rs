//! A new connection on a listener: its TLS handshake and its limits until it has authenticated.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use rustls::server::{Acceptor, ClientHello, ServerConfig};
use security::tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use weir_metrics::Limit;

use super::fair_semaphore::FairPermit;
use super::pre_auth_limits::{HandshakeOutcome, PreAuthPermit};
use super::{Authenticator, Checks, Port, PreAuthLimits};
use crate::connection::ConnectionInfo;
use crate::connection::foreign::Foreign;
use crate::connection::postgres::{self, Opening};
use crate::connection::stream::{ReadAhead, Stream};

/// What every handshake of TLS begins with.
const HANDSHAKE: u8 = 0x16;
const FULL: &str = "too many unauthenticated connections (weir.max.handshakes)";
const SHUT: &str =
    "the listener is disabled until its dynamic settings can be applied: see the error logged at startup";
const LATE: &str = "authentication timed out (weir.handshake.timeout.ms)";
const USE_HTTPS: &str = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: 36\r\nConnection: close\r\n\r\n\
                         This port speaks TLS: use https://.\n";
const USE_REDISS: &str = "-ERR this port speaks TLS: use rediss://, or --tls\r\n";
const USE_SSLMODE: &str = "this port speaks TLS: use sslmode=verify-full, or require";

/// The connection was rejected. The reason has been logged if it matters.
#[derive(Debug)]
pub struct ConnectionRejected;

/// A new connection with its listener's authenticator.
#[derive(Clone)]
pub struct IncomingConnection {
    pub(super) entrance: Arc<Authenticator>,
    info: Arc<ConnectionInfo>,
    port: Port,
    /// Where the listener asks anything.
    stranger: Option<Arc<PreAuthPermit>>,
}

impl IncomingConnection {
    /// One that was just accepted, if there is a place for it.
    pub fn new(entrance: Arc<Authenticator>, port: Port, info: ConnectionInfo) -> Result<Self, ConnectionRejected> {
        let enter = |Checks { hall, is_shut, .. }: &Checks| {
            let entered = match is_shut.load(Relaxed) {
                true => Err(SHUT),
                false => hall.enter(port, info.peer).ok_or(FULL),
            };
            entered.map(Arc::new).map_err(|reason| {
                hall.closed(&info, reason);
                ConnectionRejected
            })
        };
        let stranger = entrance.checks.as_ref().map(enter);
        Ok(IncomingConnection {
            stranger: stranger.transpose()?,
            entrance,
            info: Arc::new(info),
            port,
        })
    }

    /// The connection. Its identity is that of a login by Kafka's protocol, or of a certificate.
    pub fn info(&self) -> &Arc<ConnectionInfo> {
        &self.info
    }

    /// Does all that is done for the connection, and breaks it off if that is a stranger for too long, loses its place as one, or is one
    /// when `stop` comes.
    pub async fn beside<T>(
        &self,
        work: impl Future<Output = T>,
        stop: impl Future<Output = ()>,
    ) -> Result<T, ConnectionRejected> {
        let mut work = pin!(work);
        if let Some(stranger) = &self.stranger {
            let (hall, mut fate) = (self.hall(), stranger.fate.subscribe());
            let decided = async {
                fate.wait_for(|fate| *fate != HandshakeOutcome::Open)
                    .await
                    .map(|fate| *fate)
            };
            let reason = tokio::select! {
                biased;
                decided = tokio::time::timeout(hall.config.timeout, decided) => match decided {
                    Ok(Ok(HandshakeOutcome::Known)) => None,
                    Ok(_) => Some(FULL),
                    Err(_) => {
                        hall.limits.reached(Limit::HandshakeTimeoutMs);
                        Some(LATE)
                    }
                },
                done = &mut work => return Ok(done),
                () = stop, if !stranger.is_known() => match stranger.is_known() {
                    true => None,
                    false => return Err(ConnectionRejected),
                },
            };
            if let Some(reason) = reason {
                hall.closed(&self.info, reason);
                return Err(ConnectionRejected);
            }
        }
        Ok(work.await)
    }

    /// Does the handshake of TLS, where the listener has that.
    pub async fn greet(&self, socket: TcpStream) -> Result<Stream, ConnectionRejected> {
        match self.entrance.tls() {
            // It is large, and other connections are not to have room for it.
            Some(tls) => Box::pin(self.shake_hands(tls, socket)).await,
            None => Ok(Stream::Plain(socket)),
        }
    }

    /// Whether the listener has TLS, and the client does not begin with that.
    pub async fn comes_unencrypted(&self, socket: &TcpStream) -> bool {
        let mut first = [0];
        self.entrance.tls().is_some() && matches!(socket.peek(&mut first).await, Ok(1)) && first != [HANDSHAKE]
    }

    async fn shake_hands(&self, tls: &tls::Server, mut socket: TcpStream) -> Result<Stream, ConnectionRejected> {
        let mut first = [0; 512];
        // Who only looks whether the port is open is no news.
        let length = peek_behind_questions(&mut socket, &mut first)
            .await
            .ok()
            .filter(|length| *length > 0);
        let first = &first[..length.ok_or(ConnectionRejected)?];
        let failed = |reason: &str| {
            self.hall().failed(&self.info, reason);
            ConnectionRejected
        };
        let advice = match Foreign::of(first) {
            Some(Foreign::Http) => Some(USE_HTTPS.into()),
            Some(Foreign::Redis) => Some(USE_REDISS.into()),
            _ => match Opening::of(first) {
                // PostgreSQL's clients call queries off without TLS. Nothing else can come of a connection that begins so.
                Some(Opening::Cancel(_)) => return Ok(Stream::Plain(socket)),
                Some(_) => Some(postgres::fatal("28000", USE_SSLMODE)),
                None => None,
            },
        };
        if let Some(advice) = advice {
            // What is unread when a socket is closed makes the client lose what it was told.
            let _ = socket.try_read(&mut vec![0; 16 << 10]);
            let _ = socket.write_all(&advice).await;
            return Err(failed(
                "the client uses HTTP, Redis or PostgreSQL without TLS, but this listener requires TLS",
            ));
        }
        let accepted = async {
            let hello = LazyConfigAcceptor::new(Acceptor::default(), ReadAhead::new(socket)).await?;
            let config = match self.port {
                Port::Clients => with_http2(tls.config(), &hello.client_hello()),
                Port::Admin => tls.config(),
            };
            // It signs, which takes a millisecond with some keys.
            self.hall()
                .compute(self, move || hello.into_stream(config))
                .await?
                .await
        };
        let accepted = tls::with_specific_alerts(accepted).await;
        let stream = accepted.map_err(|error| failed(&self.explain(first, &error)))?;
        if self.entrance.logins().is_none() {
            let identity = tls.identity(stream.get_ref().1.peer_certificates());
            let _ = self
                .info
                .shown
                .set(identity.map_err(|error| failed(&error.to_string()))?);
            self.become_known();
        }
        Ok(stream.into())
    }

    fn explain(&self, first: &[u8], error: &io::Error) -> String {
        let protocol = if self.asks_for_login() { "SASL_SSL" } else { "SSL" };
        match Foreign::of(first) {
            _ if first[0] == HANDSHAKE => tls::explain(error),
            Some(foreign @ Foreign::Proxy(_)) => foreign.at_kafka_port(),
            _ => format!(
                "the client does not use TLS, but this listener is {protocol}: set the client's security.protocol to match"
            ),
        }
    }

    /// Whether the listener has SASL.
    pub fn asks_for_login(&self) -> bool {
        self.entrance.logins().is_some()
    }

    /// `sasl.server.max.receive.size`.
    pub fn most_login_bytes(&self) -> usize {
        self.hall().config.max_frame_bytes
    }

    /// Waits until a stranger may send a large frame; the room is taken as long as the answer is kept.
    pub async fn room_for(&self, size: usize) -> FairPermit {
        self.hall().room_for(self.info.peer, size).await
    }

    /// Whether it has shown who it is, at any time.
    pub(super) fn is_known(&self) -> bool {
        self.stranger.as_ref().is_none_or(|stranger| stranger.is_known())
    }

    pub(super) fn become_known(&self) {
        self.stranger.iter().for_each(|stranger| stranger.become_known());
    }

    pub(super) fn hall(&self) -> &PreAuthLimits {
        let checks = self.entrance.checks.as_ref();
        &checks.expect("only a listener that asks something has strangers").hall
    }
}

/// Agrees on HTTP/2 with a client that offers no HTTP/1.1, as those of gRPC do. With browsers, curl and all others nothing is agreed on.
fn with_http2(mut config: Arc<ServerConfig>, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
    let offers = |name: &[u8]| hello.alpn().is_some_and(|mut offered| offered.any(|it| it == name));
    if offers(b"h2") && !offers(b"http/1.1") {
        Arc::make_mut(&mut config).alpn_protocols = vec![b"h2".to_vec()];
    }
    config
}

/// Looks at a connection's first bytes, behind those by which a client of PostgreSQL asks how it may encrypt.
async fn peek_behind_questions(socket: &mut TcpStream, first: &mut [u8]) -> io::Result<usize> {
    let mut length = socket.peek(first).await?;
    for (question, answer) in [(Opening::Gss, b"N"), (Opening::Tls, b"S")] {
        if Opening::of(&first[..length]) == Some(question) {
            socket.read_u64().await?;
            socket.write_all(answer).await?;
            length = socket.peek(first).await?;
        }
    }
    Ok(length)
}
