//! The credentials with which nodes authenticate each other: the cluster secret and, with TLS, the node's certificate.
//!
//! Invariant: no connection is used before the peer has proven that it knows the secret. With TLS the proof is bound to
//! the session, so a man in the middle cannot replay it. A client certificate from the same CA is not enough.

#[cfg(test)]
pub(super) mod tests;

use std::io;
use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::{ClientConnection, Connection, ServerConnection};
use security::client::Stream;
use security::tls::{self, TlsError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use weir_config::{HostPort, PeerTls};

use super::admin_clients::ALPN;
use super::handshake::{self, Identity, Purpose};
use super::secret::Secrets;
use super::socket::PeerSocket;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Covers both the TLS handshake and the peer handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// The cluster secrets and TLS configuration for peer connections.
pub(super) struct PeerAuth {
    secrets: Secrets,
    pub(super) tls: Option<Arc<tls::Server>>,
    allows_plaintext: bool,
    /// The last dial error that an operator must fix.
    pub(super) last_error: Mutex<Option<String>>,
}

/// The established TLS session of an accepted peer connection, to be continued by an async task.
pub struct Session {
    acceptor: TlsAcceptor,
    established: Box<ServerConnection>,
}

impl PeerAuth {
    pub(super) fn new(secrets: Secrets, config: Option<&PeerTls>) -> Result<Self, TlsError> {
        let tls = config.map(|config| tls::Server::between_nodes(&config.properties));
        Ok(PeerAuth {
            secrets,
            tls: tls.transpose()?.map(Arc::new),
            allows_plaintext: config.is_none_or(|config| config.allows_plaintext),
            last_error: Mutex::default(),
        })
    }

    /// Connects and authenticates. Returns the peer's identity.
    pub(super) fn dial(
        &self,
        address: &HostPort,
        own: &Identity,
        purpose: Purpose,
    ) -> io::Result<(PeerSocket, Identity)> {
        self.dial_with_connector(&|| connect(address), address, own, purpose)
    }

    /// Like [`Self::dial`], with the socket opened by `connect`.
    pub(super) fn dial_with_connector(
        &self,
        connect: &dyn Fn() -> io::Result<TcpStream>,
        address: &HostPort,
        own: &Identity,
        purpose: Purpose,
    ) -> io::Result<(PeerSocket, Identity)> {
        let result = self.open_transport(connect, address).and_then(|mut wire| {
            let peer = handshake::dial(&mut wire, own, purpose, &self.secrets)?;
            wire.set_deadline(None)?;
            Ok((wire, peer))
        });
        result.inspect_err(|error| {
            if error.kind() == io::ErrorKind::PermissionDenied {
                *self.last_error.lock() = Some(format!("{address}: {error}"));
            }
        })
    }

    /// Authenticates an incoming connection. Returns the peer's identity and the connection's purpose.
    pub(super) fn accept(
        &self,
        wire: &mut PeerSocket,
        own: &Identity,
        accepts_streams: bool,
    ) -> io::Result<(Identity, Purpose)> {
        wire.set_deadline(Some(Instant::now() + HANDSHAKE_TIMEOUT))?;
        if let Some(tls) = &self.tls
            && (!self.allows_plaintext || wire.peek()? == Some(TLS_HANDSHAKE_BYTE))
        {
            wire.start_tls(ServerConnection::new(tls.config()).map_err(io::Error::other)?.into())?;
        }
        let result = handshake::accept(wire, own, &self.secrets, accepts_streams)?;
        wire.set_deadline(None).map(|()| result)
    }

    /// Converts an outgoing connection into an async stream.
    pub(super) async fn make_async(&self, wire: PeerSocket) -> io::Result<Stream> {
        let (socket, session) = wire.into_parts();
        socket.set_nonblocking(true)?;
        let socket = tokio::net::TcpStream::from_std(socket)?;
        let (session, config) = match (session, self.tls.as_ref().and_then(|tls| tls.outgoing())) {
            (None, _) => return Ok(Stream::Plain(socket)),
            (Some(Connection::Client(session)), Some(config)) => (session, config),
            _ => unreachable!("an outgoing connection has a client session"),
        };
        // tokio-rustls cannot adopt an existing session, but lets us replace its new one before anything is sent.
        let (connector, unused) = (TlsConnector::from(config), tls::server_name("localhost")?);
        let connecting = connector.connect_with(unused, Stream::below(socket), |new| *new = session);
        Ok(Stream::Encrypted(Box::new(connecting.await?)))
    }

    /// Splits an accepted connection into its socket and TLS session.
    pub(super) fn split_accepted_socket(&self, wire: PeerSocket) -> (TcpStream, Option<Session>) {
        match (wire.into_parts(), &self.tls) {
            ((socket, None), _) => (socket, None),
            ((socket, Some(Connection::Server(session))), Some(tls)) => {
                let (acceptor, established) = (tls.config().into(), Box::new(session));
                (socket, Some(Session { acceptor, established }))
            }
            _ => unreachable!("an accepted connection has a server session"),
        }
    }

    /// Connects and performs the TLS handshake, if enabled. The peer handshake comes next.
    fn open_transport(
        &self,
        connect: &dyn Fn() -> io::Result<TcpStream>,
        address: &HostPort,
    ) -> io::Result<PeerSocket> {
        let new_wire = || {
            let mut wire = PeerSocket::new(connect()?);
            wire.set_deadline(Some(Instant::now() + HANDSHAKE_TIMEOUT))
                .map(|()| wire)
        };
        let mut wire = new_wire()?;
        let Some(config) = self.tls.as_ref().and_then(|tls| tls.outgoing()) else {
            return Ok(wire);
        };
        let (name, protocols) = (tls::server_name(&address.host)?, vec![ALPN.to_vec()]);
        let session = ClientConnection::new_with_alpn(config, name, protocols).map_err(io::Error::other)?;
        match wire.start_tls(session.into()) {
            Ok(()) => Ok(wire),
            Err(error) if !matches!(error.kind(), UnexpectedEof | ConnectionReset) => Err(error),
            Err(_) if self.allows_plaintext => new_wire(),
            Err(error) => {
                let message = "the peer closed the connection during the TLS handshake; until all nodes use TLS, set \
                    weir.peer.plaintext.allowed=true on those that do";
                *self.last_error.lock() = Some(format!("{address}: {message}"));
                Err(io::Error::new(error.kind(), message))
            }
        }
    }
}

impl Session {
    /// Continues the session on an async socket, by replacing the new session that tokio-rustls creates.
    pub async fn over<S: AsyncRead + AsyncWrite + Unpin>(self, socket: S) -> io::Result<TlsStream<S>> {
        self.acceptor.accept_with(socket, |new| *new = *self.established).await
    }
}

/// Connects to the first reachable address of a host.
pub(super) fn connect(address: &HostPort) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for address in (address.host.as_str(), address.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(socket) => return socket.set_nodelay(true).map(|()| socket),
            Err(error) => last = error,
        }
    }
    Err(last)
}
