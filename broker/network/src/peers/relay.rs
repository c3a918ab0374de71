//! Connections through a third node, for two nodes that cannot reach each other.
//!
//! The dialler sends [`PeerRequest::Relay`]. After responding, the relay only copies bytes between two sockets, and TLS
//! and the peer handshake run again end to end. So the target needs no relay support and does not have to trust the
//! relay.
//!
//! Invariants: a route has one relay, which reaches both ends directly. A relay connects only to nodes of its cluster, and only for them.

use std::io::{self, BufReader};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, scope};
use std::time::Duration;

use node::Node;

use super::call::{self, PeerRequest, PeerResponse};
use super::cluster::Cluster;
use super::credentials;
use super::handshake::{Identity, Purpose};
use super::socket::PeerSocket;

/// Connections that one node relays at a time. Each takes two threads.
const MAX_RELAYED_CONNECTIONS: usize = 512;
/// How long a relay may take to connect to the target.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const BUFFER_BYTES: usize = 64 << 10;

/// The number of connections that this node relays.
#[derive(Debug, Default)]
pub(super) struct RelayedConnectionCount(AtomicUsize);

impl Cluster {
    /// Connects to a peer over the same route, direct or relayed, as its message stream.
    pub(super) fn dial(&self, peer: i32, purpose: Purpose) -> io::Result<(PeerSocket, Identity)> {
        let route = || self.node().and_then(|node| node.peers().relay_to(peer));
        let relay = route();
        let dialled = self.dial_via(relay, peer, purpose)?;
        // If the relay was left during the handshake, this connection is too new to be abandoned with the others.
        match relay.is_some() && relay != route() {
            true => self.dial_via(route(), peer, purpose),
            false => Ok(dialled),
        }
    }

    /// Connects to another node through `relay`, or directly.
    pub(super) fn dial_via(
        &self,
        relay: Option<i32>,
        peer: i32,
        purpose: Purpose,
    ) -> io::Result<(PeerSocket, Identity)> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("node {peer} has no known address"));
        let (address, own) = (self.address_of(peer).ok_or_else(unknown)?, self.identity());
        match relay {
            None => self.auth.dial(&address, &own, purpose),
            Some(relay) => self
                .auth
                .dial_with_connector(&|| self.open_tunnel(relay, peer), &address, &own, purpose),
        }
    }

    fn open_tunnel(&self, relay: i32, node_id: i32) -> io::Result<TcpStream> {
        let mut wire = self.dial_via(None, relay, Purpose::Call)?.0;
        wire.socket().set_read_timeout(Some(CONNECT_TIMEOUT))?;
        call::write(&mut wire, &PeerRequest::Relay { node_id }, &[])?;
        match call::read(&mut wire)?.0 {
            // The target waits for our greeting, so none of its bytes have been buffered.
            PeerResponse::Done { .. } => Ok(wire.into_parts().0),
            PeerResponse::Later(reason) | PeerResponse::Refused(reason) => {
                Err(io::Error::other(format!("node {relay}: {reason}")))
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// The live peers that are connected without a relay.
    pub(super) fn direct_peers(&self, node: &Node) -> Vec<i32> {
        let mut peers = node.peers().connected();
        peers.retain(|id| node.peers().relay_to(*id).is_none() && self.streams().is_alive(*id));
        peers
    }

    /// Handles [`PeerRequest::Relay`] and copies bytes until the connection closes.
    pub(super) fn relay(&self, mut source: PeerSocket, target: i32) -> io::Result<()> {
        let count = self.relayed.0.fetch_add(1, Ordering::Relaxed);
        let ended = match self.connect_to_target(target, count) {
            Ok(onward) => call::write(&mut source, &PeerResponse::Done { applied: 0 }, &[])
                .and_then(|()| copy_both_ways(&source.into_parts().0, &onward)),
            Err(error) => call::retry_later(&mut source, &error.to_string()),
        };
        self.relayed.0.fetch_sub(1, Ordering::Relaxed);
        ended
    }

    fn connect_to_target(&self, target: i32, relayed: usize) -> io::Result<TcpStream> {
        if !self.config().relays {
            return Err(io::Error::other("weir.peer.relay.enable is false"));
        }
        if relayed >= MAX_RELAYED_CONNECTIONS {
            return Err(io::Error::other(format!(
                "it already relays {MAX_RELAYED_CONNECTIONS} connections"
            )));
        }
        let is_direct = self
            .node()
            .is_some_and(|node| self.direct_peers(&node).contains(&target));
        match self.address_of(target).filter(|_| is_direct) {
            Some(address) => credentials::connect(&address),
            None => Err(io::Error::other(format!("it cannot reach node {target} either"))),
        }
    }
}

fn copy_both_ways(one: &TcpStream, other: &TcpStream) -> io::Result<()> {
    for socket in [one, other] {
        super::client_forwarding::enable_keepalive(socket)?;
    }
    scope(|scope| {
        let thread = Builder::new().name("weir-relay".to_owned());
        thread.spawn_scoped(scope, || copy(other, one))?;
        copy(one, other);
        Ok(())
    })
}

/// Propagates EOF as a half-close and an error as a reset, so that an aborted request is not delivered later.
fn copy(from: &TcpStream, mut to: &TcpStream) {
    let copied = io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, from), &mut to);
    if copied.and_then(|_| to.shutdown(Shutdown::Write)).is_err() {
        for socket in [from, to] {
            _ = rustix::net::sockopt::set_socket_linger(socket, Some(Duration::ZERO));
            _ = socket.shutdown(Shutdown::Both);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use super::*;

    /// The two ends of a connection through a relay, and the relay's thread.
    fn tunnel() -> (TcpStream, TcpStream, std::thread::JoinHandle<io::Result<()>>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let pair = || {
            let end = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            (end, listener.accept().unwrap().0)
        };
        let ((dialler, one), (target, other)) = (pair(), pair());
        let relay = std::thread::spawn(move || copy_both_ways(&one, &other));
        (dialler, target, relay)
    }

    #[test]
    fn relays_response_after_half_close() {
        let (mut dialler, mut target, relay) = tunnel();
        let request = "q".repeat(3 * BUFFER_BYTES + 1);
        scope(|scope| {
            scope.spawn(|| {
                assert_eq!(io::read_to_string(&target).unwrap(), request);
                target.write_all(b"answer").unwrap();
                target.shutdown(Shutdown::Write).unwrap();
            });
            dialler.write_all(request.as_bytes()).unwrap();
            dialler.shutdown(Shutdown::Write).unwrap();
            assert_eq!(io::read_to_string(&dialler).unwrap(), "answer");
        });
        relay.join().unwrap().unwrap();
    }

    #[test]
    fn reset_stops_relay_while_target_is_idle() {
        let (dialler, target, relay) = tunnel();
        rustix::net::sockopt::set_socket_linger(&dialler, Some(Duration::ZERO)).unwrap();
        drop(dialler);
        relay.join().unwrap().unwrap();
        assert_eq!(io::read_to_string(&target).unwrap_or_default(), "");
    }
}
