//! A new connection on a listener: its TLS handshake and its limits until it has authenticated.

use std::io;
use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use rustls::server::{Acceptor, ClientHello, ServerConfig};
use security::tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use weir_metrics::Limit;

use super::fair_semaphore::FairPermit;
use super::pre_auth_limits::{HandshakeOutcome, PreAuthPermit};
use super::{Authenticator, ListenerSecurity, Port, PreAuthLimits};
use crate::connection::ConnectionInfo;
use crate::connection::foreign::Foreign;
use crate::connection::postgres::{self, Opening};
use crate::connection::stream::{ReadAhead, Stream};

/// The first byte of every TLS handshake.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;
const TOO_MANY_HANDSHAKES: &str = "too many unauthenticated connections (weir.max.handshakes)";
const LISTENER_DISABLED: &str =
    "the listener is disabled until its dynamic settings can be applied: see the error logged at startup";
const TIMED_OUT: &str = "authentication timed out (weir.handshake.timeout.ms)";
const HTTP_TLS_REQUIRED_RESPONSE: &str = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: 36\r\nConnection: close\r\n\r\n\
                         This port speaks TLS: use https://.\n";
const REDIS_TLS_REQUIRED_RESPONSE: &str = "-ERR this port speaks TLS: use rediss://, or --tls\r\n";
const POSTGRES_TLS_REQUIRED_MESSAGE: &str = "this port speaks TLS: use sslmode=verify-full, or require";

/// The connection was rejected. The reason has been logged if it matters.
#[derive(Debug)]
pub struct ConnectionRejected;

/// A new connection with its listener's authenticator.
#[derive(Clone)]
pub struct IncomingConnection {
    pub(super) authenticator: Arc<Authenticator>,
    info: Arc<ConnectionInfo>,
    port: Port,
    /// `None` if the listener has neither TLS nor SASL.
    permit: Option<Arc<PreAuthPermit>>,
    /// `None` without TLS. Set by the handshake if the client has a certificate.
    pub(super) certificate: Option<Arc<OnceLock<tls::ClientCertificate>>>,
}

impl IncomingConnection {
    /// Admits a newly accepted connection, unless the listener is disabled or has no free slot.
    pub fn new(
        authenticator: Arc<Authenticator>,
        port: Port,
        info: ConnectionInfo,
    ) -> Result<Self, ConnectionRejected> {
        let enter = |ListenerSecurity {
                         pre_auth, is_disabled, ..
                     }: &ListenerSecurity| {
            let entered = match is_disabled.load(Relaxed) {
                true => Err(LISTENER_DISABLED),
                false => pre_auth.admit(port, info.peer).ok_or(TOO_MANY_HANDSHAKES),
            };
            entered.map(Arc::new).map_err(|reason| {
                pre_auth.log_close(&info, reason);
                ConnectionRejected
            })
        };
        let permit = authenticator.security.as_ref().map(enter);
        Ok(IncomingConnection {
            permit: permit.transpose()?,
            certificate: authenticator.tls().map(|_| Arc::default()),
            authenticator,
            info: Arc::new(info),
            port,
        })
    }

    /// The connection. Its identity comes from Kafka's SASL exchange or a client certificate.
    pub fn info(&self) -> &Arc<ConnectionInfo> {
        &self.info
    }

    /// Why the client's certificate no longer holds, or `None` if it does or there is none.
    #[inline]
    pub(crate) fn certificate_revocation(&self) -> Option<&'static str> {
        self.authenticator
            .revocation(Some(self.certificate.as_ref()?.get()?), None)
    }

    /// Runs `work`. Before authentication, the handshake timeout, eviction or `stop` cancels it.
    pub async fn beside<T>(
        &self,
        work: impl Future<Output = T>,
        stop: impl Future<Output = ()>,
    ) -> Result<T, ConnectionRejected> {
        let mut work = pin!(work);
        if let Some(permit) = &self.permit {
            let (pre_auth, mut outcome) = (self.pre_auth(), permit.outcome.subscribe());
            let decided = async {
                outcome
                    .wait_for(|outcome| *outcome != HandshakeOutcome::Pending)
                    .await
                    .map(|outcome| *outcome)
            };
            let reason = tokio::select! {
                biased;
                decided = tokio::time::timeout(pre_auth.config.timeout, decided) => match decided {
                    Ok(Ok(HandshakeOutcome::Authenticated)) => None,
                    Ok(_) => Some(TOO_MANY_HANDSHAKES),
                    Err(_) => {
                        pre_auth.limits.reached(Limit::HandshakeTimeoutMs);
                        Some(TIMED_OUT)
                    }
                },
                done = &mut work => return Ok(done),
                () = stop, if !permit.is_authenticated() => match permit.is_authenticated() {
                    true => None,
                    false => return Err(ConnectionRejected),
                },
            };
            if let Some(reason) = reason {
                pre_auth.log_close(&self.info, reason);
                return Err(ConnectionRejected);
            }
        }
        Ok(work.await)
    }

    /// Performs the TLS handshake if the listener has TLS.
    pub async fn open_stream(&self, socket: TcpStream) -> Result<Stream, ConnectionRejected> {
        match self.authenticator.tls() {
            // Boxed so that the large handshake future does not enlarge plaintext connections.
            Some(tls) => Box::pin(self.tls_handshake(tls, socket)).await,
            None => Ok(Stream::Plain(socket)),
        }
    }

    /// Whether the client sends plaintext to a TLS listener.
    pub async fn sends_plaintext(&self, socket: &TcpStream) -> bool {
        let mut first = [0];
        self.authenticator.tls().is_some()
            && matches!(socket.peek(&mut first).await, Ok(1))
            && first != [TLS_HANDSHAKE_BYTE]
    }

    async fn tls_handshake(&self, tls: &tls::Server, mut socket: TcpStream) -> Result<Stream, ConnectionRejected> {
        let mut first = [0; 512];
        // A port probe sends nothing and is not worth logging.
        let length = peek_after_ssl_request(&mut socket, &mut first)
            .await
            .ok()
            .filter(|length| *length > 0);
        let first = &first[..length.ok_or(ConnectionRejected)?];
        let failed = |reason: &str| {
            self.pre_auth().record_tls_failure(&self.info, reason);
            ConnectionRejected
        };
        let hint = match Foreign::of(first) {
            Some(Foreign::Http) => Some(HTTP_TLS_REQUIRED_RESPONSE.into()),
            Some(Foreign::Redis) => Some(REDIS_TLS_REQUIRED_RESPONSE.into()),
            _ => match Opening::of(first) {
                // PostgreSQL clients send CancelRequest without TLS. Such a connection can do nothing else.
                Some(Opening::Cancel(_)) => return Ok(Stream::Plain(socket)),
                Some(_) => Some(postgres::fatal("28000", POSTGRES_TLS_REQUIRED_MESSAGE)),
                None => None,
            },
        };
        if let Some(hint) = hint {
            // Closing a socket with unread input would make the client lose the response.
            let _ = socket.try_read(&mut vec![0; 16 << 10]);
            let _ = socket.write_all(&hint).await;
            return Err(failed(
                "the client uses HTTP, Redis or PostgreSQL without TLS, but this listener requires TLS",
            ));
        }
        let mut verified_by = std::sync::Weak::new();
        let accepted = async {
            let hello = LazyConfigAcceptor::new(Acceptor::default(), ReadAhead::new(socket)).await?;
            let config = tls.config();
            verified_by = Arc::downgrade(&config);
            let config = match self.port {
                Port::Clients => with_http2(config, &hello.client_hello()),
                Port::Admin => config,
            };
            // This step signs the handshake, which takes a millisecond with some keys.
            self.pre_auth()
                .run_blocking(self, move || hello.into_stream(config))
                .await?
                .await
        };
        let accepted = tls::with_specific_alerts(accepted).await;
        let stream = accepted.map_err(|error| match error.kind() {
            UnexpectedEof | ConnectionReset | BrokenPipe if first[0] == TLS_HANDSHAKE_BYTE => {
                self.pre_auth().record_abandoned_handshake(&self.info);
                ConnectionRejected
            }
            _ => failed(&self.explain_tls_error(first, &error)),
        })?;
        if let Some((slot, chain)) = self.certificate.as_ref().zip(stream.get_ref().1.peer_certificates()) {
            let _ = slot.set(tls::ClientCertificate::new(chain, verified_by));
        }
        if self.authenticator.sasl_state().is_none() {
            let identity = tls.identity(stream.get_ref().1.peer_certificates());
            let _ = self
                .info
                .shown
                .set(identity.map_err(|error| failed(&error.to_string()))?);
            self.mark_authenticated();
        }
        Ok(stream.into())
    }

    fn explain_tls_error(&self, first: &[u8], error: &io::Error) -> String {
        let protocol = if self.requires_login() { "SASL_SSL" } else { "SSL" };
        match Foreign::of(first) {
            _ if first[0] == TLS_HANDSHAKE_BYTE => tls::explain(error),
            Some(foreign @ Foreign::Proxy(_)) => foreign.at_kafka_port(),
            _ => format!(
                "the client does not use TLS, but this listener is {protocol}: set the client's security.protocol to match"
            ),
        }
    }

    /// Whether the listener has SASL.
    pub fn requires_login(&self) -> bool {
        self.authenticator.sasl_state().is_some()
    }

    /// `sasl.server.max.receive.size`.
    pub fn max_login_bytes(&self) -> usize {
        self.pre_auth().config.max_frame_bytes
    }

    /// Reserves memory for a large frame before authentication. Dropping the permit releases it.
    pub async fn reserve_frame(&self, size: usize) -> FairPermit {
        self.pre_auth().reserve_frame(self.info.peer, size).await
    }

    /// Whether TLS or SASL has established the client's identity, or the listener has neither. Unlike
    /// [`Self::is_authenticated`], this also holds for a connection that was evicted while it completed its handshake.
    pub(crate) fn has_required_identity(&self) -> bool {
        self.permit.is_none() || self.info.shown.get().is_some()
    }

    /// Whether the connection has authenticated at least once.
    pub(super) fn is_authenticated(&self) -> bool {
        self.permit.as_ref().is_none_or(|permit| permit.is_authenticated())
    }

    pub(super) fn mark_authenticated(&self) {
        self.permit.iter().for_each(|permit| permit.mark_authenticated());
    }

    pub(super) fn pre_auth(&self) -> &PreAuthLimits {
        let checks = self.authenticator.security.as_ref();
        &checks.expect("the listener has TLS or SASL").pre_auth
    }
}

/// Negotiates HTTP/2 if the client does not offer HTTP/1.1, as with gRPC. Other clients (browsers, curl) get no ALPN.
fn with_http2(mut config: Arc<ServerConfig>, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
    let offers = |name: &[u8]| hello.alpn().is_some_and(|mut offered| offered.any(|it| it == name));
    if offers(b"h2") && !offers(b"http/1.1") {
        Arc::make_mut(&mut config).alpn_protocols = vec![b"h2".to_vec()];
    }
    config
}

/// Peeks at a connection's first bytes, after responding to PostgreSQL's GSSENCRequest and SSLRequest if present.
async fn peek_after_ssl_request(socket: &mut TcpStream, first: &mut [u8]) -> io::Result<usize> {
    let mut length = socket.peek(first).await?;
    for (request, response) in [(Opening::Gss, b"N"), (Opening::Tls, b"S")] {
        if Opening::of(&first[..length]) == Some(request) {
            socket.read_u64().await?;
            socket.write_all(response).await?;
            length = socket.peek(first).await?;
        }
    }
    Ok(length)
}
