//! Detects links that stay open but deliver nothing, such as behind a proxy that still acknowledges TCP.
//!
//! Every node sends a keepalive on its stream each second. If a stream falls silent, this node closes its connections
//! to the sender. The sender does the same, after seeing silence or the close. New connections then find a working
//! route. Leaving a relay counts as a stall too: nothing would watch the connections that still used it.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::cluster::Cluster;

pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest silence on a healthy stream.
pub(super) const MAX_HEALTHY_SILENCE: Duration = Duration::from_secs(2);
/// A stream that is silent for this long is closed.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// For each peer, the latest time at which its last stall can have begun. A connection opened after that time has
/// completed a handshake, so the stall does not affect it.
#[derive(Debug, Default)]
pub(super) struct Stalls(watch::Sender<BTreeMap<i32, Instant>>);

impl Cluster {
    pub(super) fn record_stall(&self, peer: i32, last_heard: Instant) {
        self.abandon_connections(peer, last_heard + MAX_HEALTHY_SILENCE);
    }

    /// No further request uses a connection to `peer` that was opened before `time`.
    pub(super) fn abandon_connections(&self, peer: i32, time: Instant) {
        self.stalls.0.send_modify(|stalls| {
            let latest = stalls.entry(peer).or_insert(time);
            *latest = time.max(*latest);
        });
        self.pools.close_idle(peer);
    }

    /// Whether a connection to `peer` that was opened at `connected` must be replaced.
    pub fn has_stalled_since(&self, peer: i32, connected: Instant) -> bool {
        self.stalls.0.borrow().get(&peer).is_some_and(|at| connected < *at)
    }

    /// Completes when the link to `peer` stalls after this call.
    pub(crate) async fn wait_for_stall(&self, peer: i32) -> io::Error {
        let (connected, mut stalls) = (Instant::now(), self.stalls.0.subscribe());
        while !self.has_stalled_since(peer, connected) && stalls.changed().await.is_ok() {}
        stall_error()
    }
}

pub(super) fn stall_error() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "nothing arrives from that node")
}
