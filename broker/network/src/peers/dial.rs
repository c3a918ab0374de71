//! The streams that this node sends on: one to each other node, reconnected whenever it breaks.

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
use super::socket::Wire;
use super::stalls::{self, KEEPALIVE_INTERVAL};
use sender::PeerSender;

const LOG_TARGET: &str = "broker::peers::dial";

/// Between two tries to connect.
const PAUSE: Duration = Duration::from_millis(300);
/// Between two tries right after a connection broke: until it is known whether the node is gone.
const HASTE: Duration = Duration::from_millis(10);
/// So many of those.
const MAX_HASTY: u32 = 20;
/// How long a node may be unreachable before that is a warning: nodes start at different times, and restart.
pub(super) const UNREACHABLE_GRACE: Duration = Duration::from_secs(30);
/// A connection ends when the other side has acknowledged nothing for so long.
#[cfg(all(target_os = "linux", not(weir_portable)))]
const UNACKNOWLEDGED_MS: u32 = 3_000;
/// How often a relayed stream checks that its relay is heard,
const RELAY_CHECK: Duration = Duration::from_millis(500);
/// and whether the direct link works again.
const DIRECT_RETRY: Duration = Duration::from_secs(2);

/// Keeps a stream to another node, until the cluster is left. It also chooses the route of all other connections to that node.
pub(super) fn run(cluster: &Arc<Cluster>, node: &Arc<Node>, peer: i32) {
    // The life of the process that was last spoken to, until it is known to be over.
    let mut known: Option<Uuid> = None;
    // Tries since the last connection broke that came right behind each other.
    let mut hasty = 0;
    // The last connection broke as soon as it was made.
    let mut was_brief = false;
    // The relay of the next attempt.
    let mut relay = None;
    let mut relay_attempts = 0;
    let mut down_since = Instant::now();
    while !cluster.is_ending() {
        let Some(address) = cluster.address_of(peer) else {
            cluster.pause(PAUSE);
            continue;
        };
        let greeted = greet(cluster, relay, peer);
        node.peers().set_relay(peer, relay.filter(|_| greeted.is_ok()));
        match greeted {
            Ok((stream, life)) => {
                if known.replace(life).is_some_and(|known| known != life) {
                    node.peer_died(peer);
                }
                hasty = 0;
                let begun = Instant::now();
                let outbox = node.connect_peer(peer);
                let ended = match relay {
                    None => {
                        tracing::info!(target: LOG_TARGET, peer, %address, tls = stream.plain().is_none(), "connected to another node");
                        send(cluster, stream, &outbox, peer)
                    }
                    Some(through) => {
                        tracing::warn!(target: LOG_TARGET, peer, %address, through, "no direct link to another node: relaying through \
                            a third node");
                        let ended = send_relayed(cluster, stream, &outbox, through, peer);
                        relay = node.peers().relay_to(peer);
                        ended
                    }
                };
                node.disconnect_peer(peer, &outbox);
                down_since = Instant::now();
                if !cluster.is_ending() && !cluster.has_announced_stop(peer, life) {
                    let reason = ended
                        .err()
                        .map_or_else(|| "closed by the peer".to_owned(), |error| error.to_string());
                    tracing::warn!(target: LOG_TARGET, peer, reason, "lost the connection to another node");
                }
                // Whether the node is gone, or only the connection, the next try tells. One that takes no stream, again, is not pressed.
                let is_brief = begun.elapsed() < PAUSE;
                if std::mem::replace(&mut was_brief, is_brief) && is_brief {
                    cluster.pause(PAUSE);
                }
                // After a stall a relay is tried first: a direct handshake would only time out.
                if !cluster.has_stalled_since(peer, begun) {
                    continue;
                }
                relay = None;
            }
            // This says nothing about the node: it may be the relay that is gone.
            Err(error) if relay.is_some() => {
                tracing::debug!(target: LOG_TARGET, peer, through = relay, %error, "cannot relay through a node");
                relay = None;
                cluster.pause(PAUSE);
                continue;
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && known.is_some() => {
                let life = known.take().expect("checked by the guard");
                match cluster.has_announced_stop(peer, life) {
                    true => tracing::info!(target: LOG_TARGET, peer, "another node shut down"),
                    false => {
                        tracing::warn!(target: LOG_TARGET, peer, "another node is gone: its partitions elect new leaders; check its log and restart it")
                    }
                }
                cluster.note_death(node, peer, life);
                node.peer_died(peer);
            }
            // A process that is just ending still takes connections, and drops them.
            Err(error) if !is_timeout(&error) && known.is_some() && hasty < MAX_HASTY => {
                hasty += 1;
                cluster.pause(HASTE);
                continue;
            }
            Err(error) => {
                if let Some(error) = warning(&error, down_since.elapsed())
                    && let Some(repeated) = node.may_say(&format!("connecting to node {peer}"), &error)
                {
                    tracing::warn!(target: LOG_TARGET, peer, %address, %error, repeated, "cannot connect to another node");
                }
            }
        }
        // No relay is asked for a node that nobody hears.
        let mut relays = cluster.direct_peers(node);
        relays.retain(|id| *id != peer);
        if !relays.is_empty() && node.is_known_to_run(peer) {
            relay = Some(relays[relay_attempts % relays.len()]);
            relay_attempts += 1;
        } else {
            cluster.pause(PAUSE);
        }
    }
}

/// What to warn about after a failed attempt. A misconfiguration is reported at once. Other failures also happen while a node starts
/// or restarts (it closes replication streams until its logs are open), so they are reported only if they last.
fn warning(error: &io::Error, down_for: Duration) -> Option<String> {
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

/// A stream to the node, and the life of its process.
fn greet(cluster: &Cluster, relay: Option<i32>, peer: i32) -> io::Result<(Wire, Uuid)> {
    let (stream, identity) = cluster.dial_by(relay, peer, Purpose::Stream)?;
    match cluster.is_out(&identity) {
        None if identity.node_id == peer => Ok((stream, identity.life)),
        None => Err(io::Error::other(format!(
            "that address belongs to node {}: check --cluster",
            identity.node_id
        ))),
        Some(reason) => Err(io::Error::other(reason)),
    }
}

/// Sends until the stream breaks, the relay falls silent or the direct link works. In the last two cases the route is forgotten.
fn send_relayed(cluster: &Cluster, stream: Wire, outbox: &Outbox, relay: i32, peer: i32) -> io::Result<()> {
    let socket = stream.socket().try_clone()?;
    let (sending, is_sending) = mpsc::channel::<()>();
    let watch_route = move || {
        let mut tried = Instant::now();
        while is_sending.recv_timeout(RELAY_CHECK) == Err(RecvTimeoutError::Timeout) {
            let is_direct = tried.elapsed() >= DIRECT_RETRY && {
                let dialled = cluster.dial_by(None, peer, Purpose::Call);
                tried = Instant::now();
                dialled.is_ok_and(|(_, identity)| identity.node_id == peer)
            };
            if is_direct || !cluster.streams().is_heard(relay) {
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

fn send(cluster: &Cluster, stream: Wire, outbox: &Outbox, peer: i32) -> io::Result<()> {
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    rustix::net::sockopt::set_tcp_user_timeout(stream.socket(), UNACKNOWLEDGED_MS)?;
    let line = Arc::new(PeerSender::new(stream));
    outbox.set_courier(line.clone());
    let connected = Instant::now();
    let mut checked = connected;
    while !cluster.is_ending() && outbox.wait(Duration::from_millis(500)) {
        if checked.elapsed() >= KEEPALIVE_INTERVAL {
            checked = Instant::now();
            if cluster.has_stalled_since(peer, connected) {
                return Err(stalls::error());
            }
            if let Some(node) = cluster.node() {
                node.push_keepalive(outbox);
            }
        }
        line.send(outbox)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use io::ErrorKind::{ConnectionRefused, InvalidData, PermissionDenied, TimedOut, UnexpectedEof};

    #[test]
    fn an_unreachable_node_is_a_warning_only_if_it_stays_so() {
        let closed = io::Read::read_exact(&mut io::empty(), &mut [0]).unwrap_err();
        for error in [closed, ConnectionRefused.into(), TimedOut.into()] {
            assert_eq!(warning(&error, Duration::from_secs(5)), None);
            let text = warning(&error, UNREACHABLE_GRACE).unwrap();
            assert!(text.contains("--cluster") && !text.contains("whole buffer"), "{text}");
        }
    }

    #[test]
    fn a_misconfiguration_is_a_warning_at_once() {
        for kind in [PermissionDenied, InvalidData, UnexpectedEof] {
            let error = io::Error::new(kind, "advice");
            assert_eq!(warning(&error, Duration::ZERO).as_deref(), Some("advice"));
        }
    }
}
