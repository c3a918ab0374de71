//! The credentials with which nodes authenticate each other: the cluster secret and, with TLS, the node's certificate.
//!
//! Invariant: no connection is handed on before its other end has proven the secret. With TLS the proof covers the session, so it is
//! of no use to one in the middle, nor is a client's certificate from the same issuer.

#[cfg(test)]
pub(super) mod tests;

use std::io;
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
use super::socket::Wire;

/// So long a connection may take to be made.
const CONNECTS_WITHIN: Duration = Duration::from_secs(1);
/// So long handshake and greeting may take together.
const PATIENCE: Duration = Duration::from_secs(5);
/// The first byte of a handshake of TLS.
const HANDSHAKE: u8 = 0x16;

/// The secret, and the certificate.
pub(super) struct Keys {
    secrets: Secrets,
    pub(super) tls: Option<Arc<tls::Server>>,
    allows_plaintext: bool,
    /// Why the last node that was dialled was not met, if that is for a person to mend.
    pub(super) refusal: Mutex<Option<String>>,
}

/// TLS on a connection that another node has made, for a task to go on with.
pub struct Session {
    acceptor: TlsAcceptor,
    established: Box<ServerConnection>,
}

impl Keys {
    pub(super) fn new(secrets: Secrets, config: Option<&PeerTls>) -> Result<Self, TlsError> {
        let tls = config.map(|config| tls::Server::between_nodes(&config.properties));
        Ok(Keys {
            secrets,
            tls: tls.transpose()?.map(Arc::new),
            allows_plaintext: config.is_none_or(|config| config.allows_plaintext),
            refusal: Mutex::default(),
        })
    }

    /// Connects to a node and greets it; who it is.
    pub(super) fn dial(&self, address: &HostPort, own: &Identity, purpose: Purpose) -> io::Result<(Wire, Identity)> {
        self.dial_over(&|| connect(address), address, own, purpose)
    }

    /// The same over a socket that `connect` has opened to that address.
    pub(super) fn dial_over(
        &self,
        connect: &dyn Fn() -> io::Result<TcpStream>,
        address: &HostPort,
        own: &Identity,
        purpose: Purpose,
    ) -> io::Result<(Wire, Identity)> {
        let greeted = self.open(connect, address).and_then(|mut wire| {
            let peer = handshake::dial(&mut wire, own, purpose, &self.secrets)?;
            wire.set_deadline(None)?;
            Ok((wire, peer))
        });
        greeted.inspect_err(|error| {
            if error.kind() == io::ErrorKind::PermissionDenied {
                *self.refusal.lock() = Some(format!("{address}: {error}"));
            }
        })
    }

    /// Answers a node that has dialled; who it is, and what it wants.
    pub(super) fn answer(
        &self,
        wire: &mut Wire,
        own: &Identity,
        takes_streams: bool,
    ) -> io::Result<(Identity, Purpose)> {
        wire.set_deadline(Some(Instant::now() + PATIENCE))?;
        if let Some(tls) = &self.tls
            && (!self.allows_plaintext || wire.peek()? == Some(HANDSHAKE))
        {
            wire.encrypt(ServerConnection::new(tls.config()).map_err(io::Error::other)?.into())?;
        }
        let greeted = handshake::answer(wire, own, &self.secrets, takes_streams)?;
        wire.set_deadline(None).map(|()| greeted)
    }

    /// A connection that this node has made, for a task.
    pub(super) async fn for_task(&self, wire: Wire) -> io::Result<Stream> {
        let (socket, session) = wire.into_parts();
        socket.set_nonblocking(true)?;
        let socket = tokio::net::TcpStream::from_std(socket)?;
        let (session, config) = match (session, self.tls.as_ref().and_then(|tls| tls.dialling())) {
            (None, _) => return Ok(Stream::Plain(socket)),
            (Some(Connection::Client(session)), Some(config)) => (session, config),
            _ => unreachable!("a session that was dialled is a client's"),
        };
        // tokio-rustls takes no session from outside, but lets the one that it has just made be changed, before it has sent anything.
        let (connector, unused) = (TlsConnector::from(config), tls::server_name("localhost")?);
        let taken = connector.connect_with(unused, Stream::below(socket), |new| *new = session);
        Ok(Stream::Encrypted(Box::new(taken.await?)))
    }

    /// One that another node has made.
    pub(super) fn hand_over(&self, wire: Wire) -> (TcpStream, Option<Session>) {
        match (wire.into_parts(), &self.tls) {
            ((socket, None), _) => (socket, None),
            ((socket, Some(Connection::Server(session))), Some(tls)) => {
                let (acceptor, established) = (tls.config().into(), Box::new(session));
                (socket, Some(Session { acceptor, established }))
            }
            _ => unreachable!("a session that was answered is a server's"),
        }
    }

    /// A connection on which the greeting comes next.
    fn open(&self, connect: &dyn Fn() -> io::Result<TcpStream>, address: &HostPort) -> io::Result<Wire> {
        let new_wire = || {
            let mut wire = Wire::new(connect()?);
            wire.set_deadline(Some(Instant::now() + PATIENCE)).map(|()| wire)
        };
        let mut wire = new_wire()?;
        let Some(config) = self.tls.as_ref().and_then(|tls| tls.dialling()) else {
            return Ok(wire);
        };
        let (name, protocols) = (tls::server_name(&address.host)?, vec![ALPN.to_vec()]);
        let session = ClientConnection::new_with_alpn(config, name, protocols).map_err(io::Error::other)?;
        match wire.encrypt(session.into()) {
            Ok(()) => Ok(wire),
            Err(error)
                if !matches!(
                    error.kind(),
                    io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
                ) =>
            {
                Err(error)
            }
            Err(_) if self.allows_plaintext => new_wire(),
            Err(error) => {
                let what = "the peer closed the connection during the TLS handshake; until all nodes use TLS, set \
                    weir.peer.plaintext.allowed=true on those that do";
                *self.refusal.lock() = Some(format!("{address}: {what}"));
                Err(io::Error::new(error.kind(), what))
            }
        }
    }
}

impl Session {
    /// Goes on over its socket, in the way of [`Keys::for_task`].
    pub async fn over<S: AsyncRead + AsyncWrite + Unpin>(self, socket: S) -> io::Result<TlsStream<S>> {
        self.acceptor.accept_with(socket, |new| *new = *self.established).await
    }
}

/// Connects to the first of a host's addresses that answers.
pub(super) fn connect(address: &HostPort) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for address in (address.host.as_str(), address.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECTS_WITHIN) {
            Ok(socket) => return socket.set_nodelay(true).map(|()| socket),
            Err(error) => last = error,
        }
    }
    Err(last)
}
