//! A node's cluster membership: joining, peer addresses and peer requests.

mod gossip;
mod handlers;
mod join;
mod leave;
mod peer_port;
mod producer_ids;
mod rebalancing;
mod reload_tls;
mod requests;
mod roles;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Builder;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use node::metadata::decide::is_out;
use node::metadata::record::Directory;
use node::{DataDirError, Node, StartError};
use parking_lot::{Condvar, Mutex};
use security::tls::TlsError;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use uuid::Uuid;
use weir_config::{BrokerConfig, ClusterConfig, HostPort, TransferRates};

use super::admin_clients::AdminHandler;
use super::bootstrap::NodeState;
use super::credentials::PeerAuth;
use super::handshake::Identity;
use super::listen::Streams;
use super::relay::RelayedConnectionCount;
use super::secret::{self, SecretError};
use super::{ForwardedRequests, client_forwarding, dial, file_transfer, listen, pool, stalls};

pub(super) use roles::DeclaredSettings;

const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum concurrent requests forwarded to the controller.
const MAX_FORWARDED_REQUESTS: usize = 24;
/// The listener name under which the metadata stores a node's peer address.
pub const PEER_LISTENER: &str = node::metadata::quorum::PEER_LISTENER;

/// Why a node cannot join its cluster.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error("cannot set up TLS between nodes from the settings of listener {listener}: {source}")]
    Tls {
        /// The listener whose TLS settings are used.
        listener: String,
        source: TlsError,
    },
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    Start(#[from] Box<StartError>),
    #[error("cannot listen for other nodes on {address}: {source}: choose another with --peer-listen")]
    Listen { address: String, source: std::io::Error },
    /// The data directory belongs to a different cluster.
    #[error(
        "{dir} belongs to cluster {ours}, but the node at {address} belongs to cluster {theirs}: separate clusters cannot be merged. \
         Start this node with an empty --data-dir, or with its previous configuration"
    )]
    OfAnother {
        dir: PathBuf,
        /// The data directory's cluster id.
        ours: String,
        /// The other node's address.
        address: String,
        /// The other node's cluster id.
        theirs: String,
    },
    /// The cluster rejected this node.
    #[error("the cluster rejected this node: {0}")]
    Refused(String),
    #[error("cannot start threads: {0}")]
    Threads(std::io::Error),
}

/// Proof that this node has joined a cluster.
#[derive(Debug)]
pub struct Joined(());

/// The result of forwarding a request to the controller.
#[derive(Debug)]
pub enum Forwarded {
    /// The complete response frame.
    Answered(Bytes),
    /// The request was not delivered: no other node is known to be the controller.
    NotSent,
    /// The request may or may not have been executed.
    Unknown,
}

/// This node's cluster membership and peer connections.
pub struct Cluster {
    config: ClusterConfig,
    pub(super) auth: PeerAuth,
    pub(super) node_id: i32,
    incarnation: Uuid,
    peer_port: peer_port::ListenerHandle,
    /// This node's peer address.
    own_address: Mutex<HostPort>,
    /// Whether this node has reached itself at an address in the bootstrap list.
    is_listed: AtomicBool,
    /// Why this node is not ready, if it has had to wait for its peers to be upgraded.
    upgrade_status: watch::Sender<Option<String>>,
    /// The latest incoming handshake of each peer before the node was open.
    greeted_by: Mutex<BTreeMap<i32, (Identity, Instant)>>,
    /// Controller addresses learned from redirects. A joining node otherwise knows only its bootstrap list.
    controller_hints: Mutex<BTreeMap<i32, HostPort>>,
    pub(super) admin_clients: OnceLock<AdminHandler>,
    forward_permits: Semaphore,
    /// Held while a table is changed for a client of this node.
    changing_tables: tokio::sync::Mutex<()>,
    /// Empty until the node has joined a cluster.
    cluster_id: ArcSwap<String>,
    node: OnceLock<Arc<Node>>,
    api: OnceLock<Arc<dyn ForwardedRequests>>,
    /// The number of partitions of each topic when this node began to serve.
    partitions_at_start: OnceLock<BTreeMap<Uuid, usize>>,
    /// Peer addresses from the bootstrap list or the peers' responses.
    addresses: Mutex<BTreeMap<i32, HostPort>>,
    streams: Streams,
    departures: Mutex<leave::Departures>,
    pub(super) relayed: RelayedConnectionCount,
    pub(super) transfers: file_transfer::Transfers,
    runtime: Handle,
    pub(super) services: client_forwarding::PeerServices,
    pub(super) pools: pool::Pools,
    pub(super) stalls: stalls::Stalls,
    stopping: AtomicBool,
    stop_signal: (Mutex<()>, Condvar),
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Cluster({} of {})", self.node_id, self.cluster_id())
    }
}

impl Cluster {
    /// Opens the peer port and starts accepting connections.
    pub fn new(config: &ClusterConfig, node_id: i32, data_dir: &Path) -> Result<Arc<Self>, ClusterError> {
        let auth = PeerAuth::new(secret::load(config, data_dir)?, config.tls.as_ref()).map_err(|source| {
            ClusterError::Tls {
                listener: config.tls.iter().map(|tls| tls.listener.as_str()).collect(),
                source,
            }
        })?;
        let (listener, own_address) = peer_port::open(config, node_id)?;
        let founders = config.founders.iter();
        let known = founders.filter_map(|it| Some((it.id?, it.address.clone())));
        let cluster = Arc::new(Cluster {
            auth,
            node_id,
            incarnation: Uuid::new_v4(),
            peer_port: peer_port::ListenerHandle::new(&listener).map_err(ClusterError::Threads)?,
            is_listed: AtomicBool::new(false),
            upgrade_status: watch::Sender::new(None),
            greeted_by: Mutex::default(),
            controller_hints: Mutex::default(),
            admin_clients: OnceLock::new(),
            own_address: Mutex::new(own_address),
            forward_permits: Semaphore::new(MAX_FORWARDED_REQUESTS),
            changing_tables: tokio::sync::Mutex::default(),
            cluster_id: ArcSwap::from_pointee(String::new()),
            node: OnceLock::new(),
            api: OnceLock::new(),
            partitions_at_start: OnceLock::new(),
            addresses: Mutex::new(known.collect()),
            streams: Streams::default(),
            departures: Mutex::default(),
            relayed: RelayedConnectionCount::default(),
            transfers: file_transfer::Transfers::default(),
            runtime: Handle::current(),
            services: client_forwarding::PeerServices::default(),
            pools: pool::Pools::default(),
            stalls: stalls::Stalls::default(),
            stopping: AtomicBool::new(false),
            stop_signal: (Mutex::new(()), Condvar::new()),
            config: config.clone(),
        });
        let listening = cluster.clone();
        spawn("weir-peers", move || listen::run(&listening, &listener)).map_err(ClusterError::Threads)?;
        cluster.spawn_tls_reloader().map_err(ClusterError::Threads)?;
        Ok(cluster)
    }

    /// The bootstrap state that this node reports to others.
    fn own_bootstrap_state(&self) -> NodeState {
        let addresses: BTreeSet<String> = self.config.founders.iter().map(|it| it.address.to_string()).collect();
        let list: Vec<String> = addresses.into_iter().collect();
        let cluster_id = self.cluster_id();
        NodeState {
            node_id: self.node_id,
            cluster_id: (!cluster_id.is_empty()).then_some(cluster_id),
            list: list.join(","),
        }
    }

    /// Starts the peer threads after the node has been opened.
    pub fn connect(self: &Arc<Self>, node: &Arc<Node>) -> Result<(), ClusterError> {
        _ = self.node.set(node.clone());
        node.sessions().set_timeout(self.config.session_timeout_ms);
        for (number, class) in file_transfer::WORKER_CLASSES.into_iter().enumerate() {
            let (cluster, node) = (self.clone(), node.clone());

            let install = move || file_transfer::run_installer(&cluster, &node, class);
            spawn(format!("weir-install-{number}"), install).map_err(ClusterError::Threads)?;
        }
        let (cluster, balanced) = (self.clone(), node.clone());
        spawn("weir-balance", move || cluster.run_rebalancer(&balanced)).map_err(ClusterError::Threads)?;
        let (cluster, node) = (self.clone(), node.clone());
        let discover_peers = move || {
            let mut dialled = BTreeSet::new();
            while !cluster.is_stopping() {
                if !cluster.knows_all_bootstrap_ids() {
                    _ = cluster.poll_bootstrap_nodes();
                }
                for id in cluster.peer_ids() {
                    if dialled.contains(&id) {
                        continue;
                    }
                    let (cluster, node) = (cluster.clone(), node.clone());
                    match spawn(format!("weir-to-{id}"), move || dial::run(&cluster, &node, id)) {
                        Ok(()) => _ = dialled.insert(id),
                        Err(error) => {
                            tracing::warn!(%error, "cannot start a thread for a peer connection")
                        }
                    }
                }
                cluster.sleep_unless_stopping(RETRY_INTERVAL);
            }
        };
        spawn("weir-nodes", discover_peers).map_err(ClusterError::Threads)?;
        let cluster = self.clone();
        spawn("weir-hearsay", move || cluster.run_gossip()).map_err(ClusterError::Threads)
    }

    /// Whether the node id of every bootstrap address is known. The list itself may omit ids.
    fn knows_all_bootstrap_ids(&self) -> bool {
        let own = usize::from(self.is_listed.load(Ordering::Relaxed));
        self.config.founders.iter().all(|founder| founder.id.is_some())
            || self.addresses.lock().len() + own >= self.config.founders.len()
    }

    /// The other nodes in the metadata or the bootstrap list.
    fn peer_ids(&self) -> BTreeSet<i32> {
        let mut others: BTreeSet<i32> = self.addresses.lock().keys().copied().collect();
        if let Some(node) = self.node() {
            others.extend(node.image().brokers().map(|broker| broker.id));
        }
        others.remove(&self.node_id);
        others
    }

    /// Sets the handler for requests forwarded by other nodes.
    pub fn serve(&self, api: &Arc<impl ForwardedRequests + 'static>) {
        _ = self.api.set(api.clone());
        if let Some(node) = self.node() {
            let image = node.image();
            let counts = image.topics().map(|topic| (topic.id, topic.partitions.len()));
            _ = self.partitions_at_start.set(counts.collect());
        }
    }

    /// A topic's partition count at startup. Those partitions may have had leaders unknown to this node.
    pub fn partitions_at_start(&self, topic_id: Uuid) -> usize {
        let counts = self.partitions_at_start.get();
        counts.and_then(|counts| counts.get(&topic_id)).copied().unwrap_or(0)
    }

    /// The current settings; `None` until the node serves requests.
    pub(super) fn live_config(&self) -> Option<Arc<BrokerConfig>> {
        self.api.get().map(|api| api.config())
    }

    /// The address of the peer port's socket.
    pub fn local_address(&self) -> std::io::Result<std::net::SocketAddr> {
        Ok(self.peer_port.address)
    }

    /// Includes dynamic changes once the node serves requests.
    pub(super) fn transfer_rates(&self) -> TransferRates {
        let config = self.live_config();
        let config = config.as_ref().and_then(|config| config.cluster.as_ref());
        config.unwrap_or(&self.config).transfer_rates
    }

    pub(super) fn log_rejected(&self, from: &str, error: &std::io::Error) {
        let may_log = |node: Arc<Node>| node.allow_log(&format!("a node at {from}"), error);
        if let Some(repeated) = self.node().map_or(Some(None), may_log) {
            tracing::warn!(from, %error, repeated, "rejected a connection to the peer port");
        }
    }

    pub(super) fn identity(&self) -> Identity {
        let member = self.node().and_then(|node| node.meta().place);
        let none = Directory {
            id: Uuid::nil(),
            epoch: 0,
        };
        Identity {
            node_id: self.node_id,
            incarnation: self.incarnation,
            directory: member.map_or(none, |member| Directory {
                id: member.directory,
                epoch: (member.own >> 32) as u32,
            }),
            cluster_id: self.cluster_id(),
        }
    }

    /// Returns a reason to reject a peer after its handshake, based on the local metadata.
    pub(super) fn rejection_reason(&self, peer: &Identity) -> Option<String> {
        if peer.cluster_id != self.cluster_id() {
            let (theirs, ours) = (&peer.cluster_id, self.cluster_id());
            return Some(format!(
                "node {} belongs to cluster {theirs}, but this node belongs to {ours}",
                peer.node_id
            ));
        }
        let image = self.node()?.image().clone();
        let is_known = image.broker(peer.node_id).is_some();
        is_known.then(|| is_out(&image, peer.node_id, peer.directory)).flatten()
    }

    pub(super) fn cluster_id(&self) -> String {
        String::clone(&self.cluster_id.load())
    }

    pub(super) fn node(&self) -> Option<Arc<Node>> {
        self.node.get().cloned()
    }

    pub(super) fn config(&self) -> &ClusterConfig {
        &self.config
    }

    pub(super) fn streams(&self) -> &Streams {
        &self.streams
    }

    /// A peer's address from the bootstrap list, or else its registration, or else a controller redirect.
    pub(super) fn address_of(&self, node_id: i32) -> Option<HostPort> {
        let registered = self.node().and_then(|node| {
            let image = node.image();
            let endpoint = image.broker(node_id)?.endpoint(PEER_LISTENER)?.clone();
            Some(HostPort {
                host: endpoint.host,
                port: endpoint.port,
            })
        });
        let listed = || self.addresses.lock().get(&node_id).cloned();
        let hinted = || self.controller_hints.lock().get(&node_id).cloned();
        listed().or(registered).or_else(hinted)
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Sleeps, but wakes early at shutdown.
    pub(super) fn sleep_unless_stopping(&self, pause: Duration) {
        let mut guard = self.stop_signal.0.lock();
        if !self.is_stopping() {
            self.stop_signal.1.wait_for(&mut guard, pause);
        }
    }
}

fn spawn(name: impl Into<String>, run: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    Builder::new().name(name.into()).spawn(run).map(drop)
}
