//! A member with a data directory of an earlier format waits for its peers to run this release too.
//!
//! Invariant: while it waits, it writes nothing to the directory, so the earlier release can still open it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use node::StoredMembers;
use tokio::sync::watch;
use weir_config::HostPort;

use super::{Cluster, RETRY_INTERVAL};
use crate::peers::handshake::{Identity, Purpose};

/// How long an incoming handshake counts. After that, the peer may run the earlier release again.
const GREETING_LIFETIME: Duration = Duration::from_secs(5);

impl Cluster {
    /// Why this node is not ready. It stays `None` unless the node has to wait for its peers to be upgraded.
    pub fn upgrade_status(&self) -> watch::Receiver<Option<String>> {
        self.upgrade_status.subscribe()
    }

    /// Records an incoming handshake. This node cannot dial a peer whose address has changed, which registers the new one only
    /// after the upgrade.
    pub(in crate::peers) fn record_greeting(&self, peer: &Identity) {
        if self.node.get().is_none() && peer.cluster_id == self.cluster_id() {
            let greeting = (peer.clone(), Instant::now());
            self.greeted_by.lock().insert(peer.node_id, greeting);
        }
    }

    /// Blocks until this node may migrate its data directory.
    pub(super) fn await_upgraded_peers(&self, members: &StoredMembers) {
        let is_listed = |node: i32| self.config.founders.iter().any(|it| it.id == Some(node));
        let unlisted = members.peers.iter().filter(|(node, _)| !is_listed(**node));
        let registered = unlisted.filter_map(|(_, address)| address.as_ref()).map(|it| HostPort {
            host: it.host.clone(),
            port: it.port,
        });
        let listed = self.config.founders.iter().map(|it| it.address.clone());
        let addresses: BTreeSet<HostPort> = listed.chain(registered).collect();
        let mut logged = BTreeSet::new();
        loop {
            let began = Instant::now();
            let mut peers = self.greet(&addresses);
            for (peer, at) in self.greeted_by.lock().values() {
                if began.saturating_duration_since(*at) < GREETING_LIFETIME {
                    peers.push(peer.clone());
                }
            }
            let upgraded: BTreeSet<i32> = peers.iter().map(|it| it.node_id).collect();
            // A peer names its directory after it has opened it. Then the upgrade has happened, whichever voters this node remembers.
            if members.may_migrate(&upgraded) || peers.iter().any(|it| !it.directory.id.is_nil()) {
                break;
            }
            let missing: Vec<i32> = members
                .peers
                .keys()
                .copied()
                .filter(|it| !upgraded.contains(it))
                .collect();
            let reason = format!(
                "this node was upgraded, but the nodes {missing:?} are stopped or run an earlier release. Stop all nodes, and \
                 start them with this release. Or start this node with the earlier one: its data directory is unchanged"
            );
            let error = self.auth.last_error.lock().take();
            if logged.insert((missing, error.clone())) {
                tracing::warn!(error = error.as_deref(), "{reason}");
            }
            self.upgrade_status.send_replace(Some(reason));
            self.sleep_unless_stopping(RETRY_INTERVAL);
        }
        if !logged.is_empty() {
            self.upgrade_status
                .send_replace(Some("the node is starting".to_owned()));
        }
    }

    /// The nodes of this cluster at these addresses that complete a handshake, and so have this peer protocol.
    fn greet(&self, addresses: &BTreeSet<HostPort>) -> Vec<Identity> {
        let own = &self.identity();
        std::thread::scope(|scope| {
            let dialling = addresses
                .iter()
                .map(|it| scope.spawn(move || self.auth.dial(it, own, Purpose::Call)));
            let dialling: Vec<_> = dialling.collect();
            let peers = dialling.into_iter().filter_map(|it| Some(it.join().ok()?.ok()?.1));
            peers.filter(|it| it.cluster_id == own.cluster_id).collect()
        })
    }
}
