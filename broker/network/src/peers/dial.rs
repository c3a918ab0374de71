//! Outgoing message streams: one to each other node, reconnected whenever it breaks.

pub(super) mod parts;
mod sender;

use std::io;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{Builder, scope};
use std::time::{Duration, Instant};

use node::Node;
use node::peers::Outbox;
use uuid::Uuid;

use super::cluster::Cluster;
use super::handshake::Purpose;
use super::socket::PeerSocket;
use super::stalls::{self, KEEPALIVE_INTERVAL};
use sender::PeerSender;

const RECONNECT_BACKOFF: Duration = Duration::from_millis(300);
/// Used right after a connection breaks, to find out quickly whether the peer has exited.
const FAST_RETRY_BACKOFF: Duration = Duration::from_millis(10);
const MAX_FAST_RETRIES: u32 = 20;
/// How long a node may be unreachable before a warning is logged, to allow for staggered starts and restarts.
pub(super) const UNREACHABLE_GRACE: Duration = Duration::from_secs(30);
/// `TCP_USER_TIMEOUT`: the connection closes if sent data stays unacknowledged for this long.
#[cfg(all(target_os = "linux", not(weir_portable)))]
const TCP_USER_TIMEOUT_MS: u32 = 3_000;
/// How often a relayed stream checks that its relay is alive.
const RELAY_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a relayed stream retries the direct link.
const DIRECT_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Maintains the stream to a peer until shutdown. All other connections to that peer follow its route.
pub(super) fn run(cluster: &Arc<Cluster>, node: &Arc<Node>, peer: i32) {
    // The peer's last seen incarnation, until it is known to have exited.
    let mut last_seen: Option<Uuid> = None;
    // Counted since the last connection broke.
    let mut fast_retries = 0;
    // The last connection broke as soon as it was made.
    let mut was_brief = false;
    // The relay of the next attempt.
    let mut relay = None;
    // The relay of the last attempt, if it succeeded.
    let mut route = None;
    let mut relay_attempts = 0;
    let mut down_since = Instant::now();
    while !cluster.is_stopping() {
        let Some(address) = cluster.address_of(peer) else {
            cluster.sleep_unless_stopping(RECONNECT_BACKOFF);
            continue;
        };
        let opened = open_stream(cluster, relay, peer);
        let former_route = std::mem::replace(&mut route, relay.filter(|_| opened.is_ok()));
        node.peers().set_relay(peer, route);
        if former_route.is_some() && former_route != route {
            cluster.abandon_connections(peer, Instant::now());
        }
        match opened {
            Ok((stream, incarnation)) => {
                if last_seen
                    .replace(incarnation)
                    .is_some_and(|last_seen| last_seen != incarnation)
                {
                    node.on_peer_exit(peer);
                }
                fast_retries = 0;
                let started = Instant::now();
                let outbox = node.connect_peer(peer);
                let ended = match relay {
                    None => {
                        tracing::info!(peer, %address, tls = stream.plaintext_socket().is_none(), "connected to another node");
                        send(cluster, stream, &outbox, peer)
                    }
                    Some(through) => {
                        tracing::warn!(peer, %address, through, "no direct link to another node: relaying through \
                            a third node");
                        let ended = send_relayed(cluster, stream, &outbox, through, peer);
                        relay = node.peers().relay_to(peer);
                        ended
                    }
                };
                node.disconnect_peer(peer, &outbox);
                down_since = Instant::now();
                if !cluster.is_stopping() && !cluster.has_announced_stop(peer, incarnation) {
                    let reason = ended
                        .err()
                        .map_or_else(|| "closed by the peer".to_owned(), |error| error.to_string());
                    tracing::warn!(peer, reason, "lost the connection to another node");
                }
                // Reconnect at once to see if the peer exited, but back off after two short-lived connections.
                let is_brief = started.elapsed() < RECONNECT_BACKOFF;
                if std::mem::replace(&mut was_brief, is_brief) && is_brief {
                    cluster.sleep_unless_stopping(RECONNECT_BACKOFF);
                }
                // After a stall a relay is tried first: a direct handshake would only time out.
                if !cluster.has_stalled_since(peer, started) {
                    continue;
                }
                relay = None;
            }
            // The relay may have failed, so this says nothing about the peer.
            Err(error) if relay.is_some() => {
                tracing::debug!(peer, through = relay, %error, "cannot relay through a node");
                relay = None;
                cluster.sleep_unless_stopping(RECONNECT_BACKOFF);
                continue;
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && last_seen.is_some() => {
                let incarnation = last_seen.take().expect("checked by the guard");
                match cluster.has_announced_stop(peer, incarnation) {
                    true => tracing::info!(peer, "another node shut down"),
                    false => {
                        tracing::warn!(
                            peer,
                            "another node is gone: its partitions elect new leaders; check its log and restart it"
                        )
                    }
                }
                cluster.record_exit(node, peer, incarnation);
                node.on_peer_exit(peer);
            }
            // An exiting process still accepts connections and then drops them.
            Err(error) if !is_timeout(&error) && last_seen.is_some() && fast_retries < MAX_FAST_RETRIES => {
                fast_retries += 1;
                cluster.sleep_unless_stopping(FAST_RETRY_BACKOFF);
                continue;
            }
            Err(error) => {
                if let Some(error) = dial_failure_warning(&error, down_since.elapsed())
                    && let Some(repeated) = node.allow_log(&format!("connecting to node {peer}"), &error)
                {
                    tracing::warn!(peer, %address, %error, repeated, "cannot connect to another node");
                }
            }
        }
        // Try a relay only if some node can still reach the peer.
        let mut relays = cluster.direct_peers(node);
        relays.retain(|id| *id != peer);
        if !relays.is_empty() && node.is_known_alive(peer) {
            relay = Some(relays[relay_attempts % relays.len()]);
            relay_attempts += 1;
        } else {
            cluster.sleep_unless_stopping(RECONNECT_BACKOFF);
        }
    }
}

/// What to warn about after a failed attempt. A misconfiguration is reported at once. Other failures also happen while a node starts
/// or restarts (it closes replication streams until its logs are open), so they are reported only if they last.
fn dial_failure_warning(error: &io::Error, down_for: Duration) -> Option<String> {
    use io::ErrorKind::{ConnectionReset, InvalidData, Other, PermissionDenied, UnexpectedEof};
    let cause = match error.kind() {
        PermissionDenied | InvalidData | Other => return Some(error.to_string()),
        // A TLS mismatch, which carries its own advice.
        UnexpectedEof | ConnectionReset if error.get_ref().is_some() => return Some(error.to_string()),
        _ if down_for < UNREACHABLE_GRACE => return None,
        UnexpectedEof | ConnectionReset => "the connection was closed during the handshake".to_owned(),
        _ if is_timeout(error) => "timed out".to_owned(),
        _ => error.to_string(),
    };
    Some(cause + ": check that the node has started and that --cluster has its peer address")
}

pub(super) fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock)
}

/// Opens a stream to the peer, and returns it with the peer's incarnation id.
fn open_stream(cluster: &Cluster, relay: Option<i32>, peer: i32) -> io::Result<(PeerSocket, Uuid)> {
    let (stream, identity) = cluster.dial_via(relay, peer, Purpose::Stream)?;
    match cluster.rejection_reason(&identity) {
        None if identity.node_id == peer => Ok((stream, identity.incarnation)),
        None => Err(io::Error::other(format!(
            "that address belongs to node {}: check --cluster",
            identity.node_id
        ))),
        Some(reason) => Err(io::Error::other(reason)),
    }
}

/// Sends until the stream breaks, the relay falls silent or the direct link works. In the last two cases the route is forgotten.
fn send_relayed(cluster: &Cluster, stream: PeerSocket, outbox: &Outbox, relay: i32, peer: i32) -> io::Result<()> {
    let socket = stream.socket().try_clone()?;
    let (sending, is_sending) = mpsc::channel::<()>();
    let watch_route = move || {
        let mut tried = Instant::now();
        while is_sending.recv_timeout(RELAY_CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let is_direct = tried.elapsed() >= DIRECT_RETRY_INTERVAL && {
                let dialled = cluster.dial_via(None, peer, Purpose::Call);
                tried = Instant::now();
                dialled.is_ok_and(|(_, identity)| identity.node_id == peer)
            };
            if is_direct || !cluster.streams().is_alive(relay) {
                if let Some(node) = cluster.node() {
                    node.peers().set_relay(peer, None);
                }
                outbox.close();
                // A write to a frozen relay may be blocked.
                _ = socket.shutdown(Shutdown::Both);
                return;
            }
        }
    };
    scope(|scope| {
        let thread = Builder::new().name("weir-route".to_owned());
        thread.spawn_scoped(scope, watch_route)?;
        let ended = send(cluster, stream, outbox, peer);
        drop(sending);
        ended
    })
}

fn send(cluster: &Cluster, stream: PeerSocket, outbox: &Outbox, peer: i32) -> io::Result<()> {
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    rustix::net::sockopt::set_tcp_user_timeout(stream.socket(), TCP_USER_TIMEOUT_MS)?;
    let sender = Arc::new(PeerSender::new(stream));
    outbox.set_inline_sender(sender.clone());
    let connected = Instant::now();
    let mut checked = connected;
    while !cluster.is_stopping() && outbox.wait(Duration::from_millis(500)) {
        if checked.elapsed() >= KEEPALIVE_INTERVAL {
            checked = Instant::now();
            if cluster.has_stalled_since(peer, connected) {
                return Err(stalls::stall_error());
            }
            if let Some(node) = cluster.node() {
                node.push_keepalive(outbox);
            }
        }
        sender.send(outbox)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use io::ErrorKind::{ConnectionRefused, InvalidData, PermissionDenied, TimedOut, UnexpectedEof};

    #[test]
    fn warns_about_unreachable_node_only_after_grace_period() {
        let closed = io::Read::read_exact(&mut io::empty(), &mut [0]).unwrap_err();
        for error in [closed, ConnectionRefused.into(), TimedOut.into()] {
            assert_eq!(dial_failure_warning(&error, Duration::from_secs(5)), None);
            let text = dial_failure_warning(&error, UNREACHABLE_GRACE).unwrap();
            assert!(text.contains("--cluster") && !text.contains("whole buffer"), "{text}");
        }
    }

    #[test]
    fn warns_about_misconfiguration_immediately() {
        for kind in [PermissionDenied, InvalidData, UnexpectedEof] {
            let error = io::Error::new(kind, "advice");
            assert_eq!(dial_failure_warning(&error, Duration::ZERO).as_deref(), Some("advice"));
        }
    }
}
