//! Kafka's admin clients on the peer port, which is Kafka's controller listener.
//!
//! The first bytes distinguish clients from nodes. Without TLS, a Kafka request starts with its size and a peer
//! handshake with a letter. With TLS, nodes offer [`ALPN`].
//!
//! Invariant: an admin connection is handed over unread and unauthenticated, and gets none of a node's privileges.

use std::io;
use std::net::TcpStream;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustls::server::Acceptor;

use super::Cluster;

/// The ALPN protocol that identifies a node's ClientHello. It is never negotiated.
pub(super) const ALPN: &[u8] = b"weir-peer";

const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between peeks at an incomplete ClientHello.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// One TLS record with its header.
const MAX_HELLO_BYTES: usize = 5 + (16 << 10);
/// The first byte of a Kafka request of less than 16 MiB.
const KAFKA_FIRST_BYTE: u8 = 0;
const TLS_HANDSHAKE: u8 = 0x16;

const ADMIN_NOT_SERVED_MESSAGE: &str = "a Kafka client connected, but this node does not serve admin requests on its peer port: see \
    docs/operating/controllers.md";

/// Serves an admin client's connection.
pub(super) type AdminHandler = Box<dyn Fn(TcpStream) + Send + Sync>;

impl Cluster {
    /// Sets the handler for Kafka clients that connect to the peer port.
    pub fn serve_admin_clients(&self, handler: impl Fn(TcpStream) + Send + Sync + 'static) {
        _ = self.admin_clients.set(Box::new(handler));
    }

    /// The handler for a new connection, or `None` if it may be a node's. Reads nothing from the socket.
    pub(super) fn admin_handler(&self, socket: &TcpStream) -> io::Result<Option<&AdminHandler>> {
        let deadline = Instant::now() + FIRST_BYTES_TIMEOUT;
        socket.set_read_timeout(Some(FIRST_BYTES_TIMEOUT))?;
        let mut first = [0];
        if socket.peek(&mut first)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // Use the live settings: a dynamic change may have secured the client listeners.
        let config = self.live_config();
        let listener = config.as_ref().and_then(|config| config.listeners.controller.as_ref());
        let served = listener.zip(self.admin_clients.get());
        match (first[0], served) {
            (KAFKA_FIRST_BYTE, Some((_, handler))) => Ok(Some(handler)),
            (KAFKA_FIRST_BYTE, None) if config.is_none() => Err(io::Error::other("the node is still starting")),
            (KAFKA_FIRST_BYTE, None) => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                ADMIN_NOT_SERVED_MESSAGE,
            )),
            (TLS_HANDSHAKE, Some((listener, handler))) if listener.protocol.has_tls() => {
                Ok((!is_peer_hello(socket, deadline)?).then_some(handler))
            }
            _ => Ok(None),
        }
    }
}

fn is_peer_hello(socket: &TcpStream, deadline: Instant) -> io::Result<bool> {
    let mut bytes = vec![0; MAX_HELLO_BYTES];
    loop {
        let length = socket.peek(&mut bytes)?;
        match offers_alpn(&bytes[..length]) {
            Some(is_node) => return Ok(is_node),
            None if length == bytes.len() => return Ok(false),
            None if Instant::now() >= deadline => return Err(io::ErrorKind::TimedOut.into()),
            None => sleep(POLL_INTERVAL),
        }
    }
}

/// Whether the ClientHello in these bytes offers [`ALPN`]; `None` if it is incomplete.
fn offers_alpn(mut bytes: &[u8]) -> Option<bool> {
    let mut acceptor = Acceptor::default();
    while !bytes.is_empty() {
        if !matches!(acceptor.read_tls(&mut bytes), Ok(1..)) {
            return Some(false);
        }
        match acceptor.accept() {
            Ok(None) => {}
            Ok(Some(hello)) => {
                return Some(
                    hello
                        .client_hello()
                        .alpn()
                        .is_some_and(|mut all| all.any(|it| it == ALPN)),
                );
            }
            // Let the client listener report the invalid handshake.
            Err(_) => return Some(false),
        }
    }
    None
}
