//! A node's part in its cluster: how it comes in, whom it knows, and what it answers the others.

mod gossip;
mod handlers;
mod join;
mod leave;
mod mixed_versions;
mod peer_port;
mod producer_ids;
mod rebalancing;
mod reload_tls;
mod requests;
mod roles;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Builder;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use node::metadata::decide::is_out;
use node::metadata::features::WEIR;
use node::metadata::record::Directory;
use node::{DataDirError, Node};
use parking_lot::{Condvar, Mutex};
use security::tls::TlsError;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use uuid::Uuid;
use weir_config::{BrokerConfig, ClusterConfig, HostPort, TransferRates};

use super::admin_clients::AdminHandler;
use super::bootstrap::NodeState;
use super::credentials::Keys;
use super::handshake::Identity;
use super::listen::Streams;
use super::relay::Relayed;
use super::secret::{self, SecretError};
use super::{ForwardedRequests, brokers, client_forwarding, dial, file_transfer, listen, stalls};

pub(super) use roles::DeclaredSettings;

const LOG_TARGET: &str = "broker::peers::cluster";

/// Between two rounds of questions.
const ROUND: Duration = Duration::from_millis(300);
/// So many requests are passed on at once.
const MAX_PASSED_ON: usize = 24;
/// Under this name the metadata has where a node listens for the others.
pub const PEER_LISTENER: &str = node::metadata::quorum::PEER_LISTENER;

/// Why a node does not come into its cluster.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The secret.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The stores for TLS.
    #[error("cannot set up TLS between nodes from the settings of listener {listener}: {source}")]
    Tls {
        /// Whose settings they are.
        listener: String,
        /// What is wrong with them.
        source: TlsError,
    },
    /// The data directory.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The socket for other nodes.
    #[error("cannot listen for other nodes on {address}: {source}: choose another with --peer-listen")]
    Listen {
        /// The address.
        address: String,
        /// The system's answer.
        source: std::io::Error,
    },
    /// It has been in another one.
    #[error(
        "{dir} belongs to cluster {ours}, but the node at {address} belongs to cluster {theirs}: separate clusters cannot be merged. \
         Start this node with an empty --data-dir, or with its previous configuration"
    )]
    OfAnother {
        /// The data directory.
        dir: PathBuf,
        /// Its cluster.
        ours: String,
        /// The other node.
        address: String,
        /// That one's cluster.
        theirs: String,
    },
    /// The others do not take it.
    #[error("the cluster rejected this node: {0}")]
    Refused(String),
    /// Threads.
    #[error("cannot start threads: {0}")]
    Threads(std::io::Error),
}

/// That this node belongs to a cluster.
#[derive(Debug)]
pub struct Joined(());

/// What has become of a request that was passed on.
#[derive(Debug)]
pub enum Forwarded {
    /// The whole frame of the answer.
    Answered(Bytes),
    /// No other node is known to be the controller, and nobody has it.
    NotSent,
    /// Nobody knows.
    Unknown,
}

/// A node's part in its cluster.
pub struct Cluster {
    config: ClusterConfig,
    pub(super) keys: Keys,
    pub(super) node_id: i32,
    life: Uuid,
    peer_port: peer_port::Handle,
    /// Where this node listens for the others.
    own_address: Mutex<HostPort>,
    /// Whether this node has answered at an address of its list.
    is_listed: AtomicBool,
    /// Where controllers listen, as other nodes have said. A node that joins knows only those in its list.
    hints: Mutex<BTreeMap<i32, HostPort>>,
    pub(super) admin_clients: OnceLock<AdminHandler>,
    /// For each request that is passed on.
    passed_on: Semaphore,
    /// Held while a table is changed for a client of this node.
    changing_tables: tokio::sync::Mutex<()>,
    /// Empty before it belongs to one.
    cluster_id: ArcSwap<String>,
    node: OnceLock<Arc<Node>>,
    api: OnceLock<Arc<dyn ForwardedRequests>>,
    /// The number of partitions of each topic when this node began to serve.
    partitions_at_start: OnceLock<BTreeMap<Uuid, usize>>,
    /// Where the other nodes listen, as far as the list or they themselves have said it.
    addresses: Mutex<BTreeMap<i32, HostPort>>,
    streams: Streams,
    departures: Mutex<leave::Departures>,
    pub(super) relayed: Relayed,
    pub(super) transfers: file_transfer::Transfers,
    runtime: Handle,
    /// What is served to clients, whom other nodes' clients are like.
    pub(super) served: client_forwarding::Served,
    pub(super) brokers: brokers::Brokers,
    pub(super) stalls: stalls::Stalls,
    ending: AtomicBool,
    ended: (Mutex<()>, Condvar),
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Cluster({} of {})", self.node_id, self.cluster_id())
    }
}

impl Cluster {
    /// Listens for the other nodes.
    pub fn new(config: &ClusterConfig, node_id: i32, data_dir: &Path) -> Result<Arc<Self>, ClusterError> {
        let keys =
            Keys::new(secret::load(config, data_dir)?, config.tls.as_ref()).map_err(|source| ClusterError::Tls {
                listener: config.tls.iter().map(|tls| tls.listener.as_str()).collect(),
                source,
            })?;
        let (listener, own_address) = peer_port::open(config, node_id)?;
        let founders = config.founders.iter();
        let known = founders.filter_map(|it| Some((it.id?, it.address.clone())));
        let cluster = Arc::new(Cluster {
            keys,
            node_id,
            life: Uuid::new_v4(),
            peer_port: peer_port::Handle::new(&listener).map_err(ClusterError::Threads)?,
            is_listed: AtomicBool::new(false),
            hints: Mutex::default(),
            admin_clients: OnceLock::new(),
            own_address: Mutex::new(own_address),
            passed_on: Semaphore::new(MAX_PASSED_ON),
            changing_tables: tokio::sync::Mutex::default(),
            cluster_id: ArcSwap::from_pointee(String::new()),
            node: OnceLock::new(),
            api: OnceLock::new(),
            partitions_at_start: OnceLock::new(),
            addresses: Mutex::new(known.collect()),
            streams: Streams::default(),
            departures: Mutex::default(),
            relayed: Relayed::default(),
            transfers: file_transfer::Transfers::default(),
            runtime: Handle::current(),
            served: client_forwarding::Served::default(),
            brokers: brokers::Brokers::default(),
            stalls: stalls::Stalls::default(),
            ending: AtomicBool::new(false),
            ended: (Mutex::new(()), Condvar::new()),
            config: config.clone(),
        });
        let listening = cluster.clone();
        spawn("weir-peers", move || listen::run(&listening, &listener)).map_err(ClusterError::Threads)?;
        cluster.keep_tls_fresh().map_err(ClusterError::Threads)?;
        Ok(cluster)
    }

    /// What this node says of itself.
    fn told(&self) -> NodeState {
        let addresses: BTreeSet<String> = self.config.founders.iter().map(|it| it.address.to_string()).collect();
        let list: Vec<String> = addresses.into_iter().collect();
        let cluster_id = self.cluster_id();
        NodeState {
            node_id: self.node_id,
            cluster_id: (!cluster_id.is_empty()).then_some(cluster_id),
            list: list.join(","),
        }
    }

    /// The node is open: connects it with the others.
    pub fn connect(self: &Arc<Self>, node: &Arc<Node>) -> Result<(), ClusterError> {
        _ = self.node.set(node.clone());
        node.sessions().set_timeout(self.config.session_timeout_ms);
        for (number, lane) in file_transfer::LANES.into_iter().enumerate() {
            let (cluster, node) = (self.clone(), node.clone());

            let take_over = move || file_transfer::take_over_all(&cluster, &node, lane);
            spawn(format!("weir-install-{number}"), take_over).map_err(ClusterError::Threads)?;
        }
        let (cluster, balanced) = (self.clone(), node.clone());
        spawn("weir-balance", move || cluster.keep_balanced(&balanced)).map_err(ClusterError::Threads)?;
        let (cluster, node) = (self.clone(), node.clone());
        let look_for_others = move || {
            let mut dialled = BTreeSet::new();
            while !cluster.is_ending() {
                if !cluster.knows_all() {
                    _ = cluster.ask_all();
                }
                for id in cluster.others() {
                    if dialled.contains(&id) {
                        continue;
                    }
                    let (cluster, node) = (cluster.clone(), node.clone());
                    match spawn(format!("weir-to-{id}"), move || dial::run(&cluster, &node, id)) {
                        Ok(()) => _ = dialled.insert(id),
                        Err(error) => {
                            tracing::warn!(target: LOG_TARGET, %error, "cannot start a thread for a peer connection")
                        }
                    }
                }
                cluster.pause(ROUND);
            }
        };
        spawn("weir-nodes", look_for_others).map_err(ClusterError::Threads)?;
        let cluster = self.clone();
        spawn("weir-hearsay", move || cluster.ask_about_unheard()).map_err(ClusterError::Threads)
    }

    /// Whether it is known who answers at each address of the list, which may have none of their ids.
    fn knows_all(&self) -> bool {
        let own = usize::from(self.is_listed.load(Ordering::Relaxed));
        self.config.founders.iter().all(|founder| founder.id.is_some())
            || self.addresses.lock().len() + own >= self.config.founders.len()
    }

    /// The other nodes that the metadata or the list names.
    fn others(&self) -> BTreeSet<i32> {
        let mut others: BTreeSet<i32> = self.addresses.lock().keys().copied().collect();
        if let Some(node) = self.node() {
            others.extend(node.image().brokers().map(|broker| broker.id));
        }
        others.remove(&self.node_id);
        others
    }

    /// What answers the requests that other nodes pass on.
    pub fn serve(&self, api: &Arc<impl ForwardedRequests + 'static>) {
        _ = self.api.set(api.clone());
        if let Some(node) = self.node() {
            let image = node.image();
            let counts = image.topics().map(|topic| (topic.id, topic.partitions.len()));
            _ = self.partitions_at_start.set(counts.collect());
        }
    }

    /// The number of partitions that a topic had when this node began to serve. They may have had leaders that it never heard of.
    pub fn partitions_at_start(&self, topic_id: Uuid) -> usize {
        let counts = self.partitions_at_start.get();
        counts.and_then(|counts| counts.get(&topic_id)).copied().unwrap_or(0)
    }

    /// The settings in force, once the node takes requests.
    pub(super) fn live_config(&self) -> Option<Arc<BrokerConfig>> {
        self.api.get().map(|api| api.config())
    }

    /// The address of the peer port's socket.
    pub fn local_address(&self) -> std::io::Result<std::net::SocketAddr> {
        Ok(self.peer_port.address)
    }

    /// As requests have set them, once the node takes requests.
    pub(super) fn transfer_rates(&self) -> TransferRates {
        let config = self.live_config();
        let config = config.as_ref().and_then(|config| config.cluster.as_ref());
        config.unwrap_or(&self.config).transfer_rates
    }

    pub(super) fn say_refused(&self, from: &str, error: &std::io::Error) {
        let may_log = |node: Arc<Node>| node.may_say(&format!("a node at {from}"), error);
        if let Some(repeated) = self.node().map_or(Some(None), may_log) {
            tracing::warn!(target: LOG_TARGET, from, %error, repeated, "rejected a connection to the peer port");
        }
    }

    pub(super) fn identity(&self) -> Identity {
        let place = self.node().and_then(|node| node.meta().place);
        let none = Directory {
            id: Uuid::nil(),
            epoch: 0,
        };
        Identity {
            node_id: self.node_id,
            life: self.life,
            directory: place.map_or(none, |place| Directory {
                id: place.directory,
                epoch: (place.own >> 32) as u32,
            }),
            cluster_id: self.cluster_id(),
            level: WEIR.max,
        }
    }

    /// Why the node that has greeted does not belong to this cluster, if that is so as far as is known here.
    pub(super) fn is_out(&self, peer: &Identity) -> Option<String> {
        if peer.cluster_id != self.cluster_id() {
            let (theirs, ours) = (&peer.cluster_id, self.cluster_id());
            return Some(format!(
                "node {} belongs to cluster {theirs}, but this node belongs to {ours}",
                peer.node_id
            ));
        }
        if let Some(reason) = self.is_too_old(peer) {
            return Some(reason);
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

    /// Where another node listens: as it has registered, or as the list says.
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
        let hinted = || self.hints.lock().get(&node_id).cloned();
        listed().or(registered).or_else(hinted)
    }

    pub(super) fn is_ending(&self) -> bool {
        self.ending.load(Ordering::Acquire)
    }

    /// Waits, or until the end.
    pub(super) fn pause(&self, pause: Duration) {
        let mut nothing = self.ended.0.lock();
        if !self.is_ending() {
            self.ended.1.wait_for(&mut nothing, pause);
        }
    }
}

fn spawn(name: impl Into<String>, run: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    Builder::new().name(name.into()).spawn(run).map(drop)
}
