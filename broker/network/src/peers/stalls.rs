//! Links that deliver nothing, but stay open: TCP notices no failure behind a proxy or tunnel that still acknowledges.
//!
//! Every node sends on its stream each second. If a stream falls silent, the connections that this node had made to its sender are
//! closed. The sender does the same, because it hears nothing either or sees them close. New connections find a route that works.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::cluster::Cluster;

pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest silence on a stream that works.
pub(super) const MAX_GAP: Duration = Duration::from_secs(2);
/// A stream that is silent for this long is closed.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// For each node, the time by which its last stall had begun. A later connection has passed a handshake despite it.
#[derive(Debug, Default)]
pub(super) struct Stalls(watch::Sender<BTreeMap<i32, Instant>>);

impl Cluster {
    pub(super) fn note_stall(&self, peer: i32, last_heard: Instant) {
        self.stalls
            .0
            .send_modify(|it| _ = it.insert(peer, last_heard + MAX_GAP));
        self.brokers.close_idle(peer);
        self.served.views.close_idle(peer);
    }

    pub(super) fn has_stalled_since(&self, peer: i32, connected: Instant) -> bool {
        self.stalls.0.borrow().get(&peer).is_some_and(|at| connected < *at)
    }

    /// Returns when a connection that has just been made to `peer` is to be closed.
    pub(crate) async fn stalled(&self, peer: i32) -> io::Error {
        let (connected, mut stalls) = (Instant::now(), self.stalls.0.subscribe());
        while !self.has_stalled_since(peer, connected) && stalls.changed().await.is_ok() {}
        error()
    }
}

pub(super) fn error() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "nothing arrives from that node")
}
