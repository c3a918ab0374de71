//! The streams that this node sends on: one to each other node, made anew whenever it breaks.

mod line;
pub(super) mod parts;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use node::Node;
use node::peers::Outbox;
use uuid::Uuid;

use super::cluster::Cluster;
use super::hello::Purpose;
use super::wire::Wire;
use line::Line;

/// Between two tries to connect.
const PAUSE: Duration = Duration::from_millis(300);
/// Between two tries right after a connection broke: until it is known whether the node is gone.
const HASTE: Duration = Duration::from_millis(10);
/// So many of those.
const MAX_HASTY: u32 = 20;
/// A connection ends when the other side has acknowledged nothing for so long.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_MS: u32 = 3_000;

/// Keeps a stream to another node, until the cluster is left.
pub(super) fn run(cluster: &Arc<Cluster>, node: &Arc<Node>, peer: i32) {
    // The life of the process that was last spoken to, until it is known to be over.
    let mut known: Option<Uuid> = None;
    // Tries since the last connection broke that came right behind each other.
    let mut hasty = 0;
    // The last connection broke as soon as it was made.
    let mut was_brief = false;
    while !cluster.is_ending() {
        let Some(address) = cluster.address_of(peer) else {
            cluster.pause(PAUSE);
            continue;
        };
        let greeted = cluster.keys.dial(&address, &cluster.identity(), Purpose::Stream);
        let greeted = greeted.and_then(|(stream, identity)| match cluster.is_out(&identity) {
            None if identity.node_id == peer => Ok((stream, identity.life)),
            None => Err(io::Error::other(format!("node {} answers there", identity.node_id))),
            Some(reason) => Err(io::Error::other(reason)),
        });
        match greeted {
            Ok((stream, life)) => {
                if known.replace(life).is_some_and(|known| known != life) {
                    node.peer_died(peer);
                }
                hasty = 0;
                let begun = Instant::now();
                let outbox = node.connect_peer(peer);
                tracing::info!(peer, %address, tls = stream.plain().is_none(), "connected to another node");
                let ended = send(cluster, stream, &outbox);
                node.disconnect_peer(peer, &outbox);
                if !cluster.is_ending() {
                    let reason = ended
                        .err()
                        .map_or_else(|| "it hung up".to_owned(), |error| error.to_string());
                    tracing::warn!(peer, reason, "the connection to another node broke");
                }
                // Whether the node is gone, or only the connection, the next try tells. One that takes no stream, again, is not pressed.
                let is_brief = begun.elapsed() < PAUSE;
                if std::mem::replace(&mut was_brief, is_brief) && is_brief {
                    cluster.pause(PAUSE);
                }
                continue;
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                if known.take().is_some() {
                    tracing::warn!(peer, "another node is gone: what it led elects new leaders");
                    node.peer_died(peer);
                }
            }
            // A process that is just ending still takes connections, and drops them.
            Err(_) if known.is_some() && hasty < MAX_HASTY => {
                hasty += 1;
                cluster.pause(HASTE);
                continue;
            }
            Err(error) => {
                if let Some(repeated) = node.may_say(&format!("connecting to node {peer}"), &error) {
                    tracing::warn!(peer, %address, %error, repeated, "cannot connect to another node");
                }
            }
        }
        cluster.pause(PAUSE);
    }
}

fn send(cluster: &Cluster, stream: Wire, outbox: &Outbox) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(stream.socket(), UNACKNOWLEDGED_MS)?;
    let line = Arc::new(Line::new(stream));
    outbox.set_courier(line.clone());
    while !cluster.is_ending() && outbox.wait(Duration::from_millis(500)) {
        line.send(outbox)?;
    }
    Ok(())
}
