//! Joining a cluster: assigns the data directory a cluster identity and registers the broker.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use consensus::{FOUNDER, member_of};
use node::metadata::decide::{Registration, seeding};
use node::metadata::image::{Broker, Image, Roles};
use node::metadata::quorum::Declaration;
use node::metadata::record::{BrokerEndpoint, Directory};
use node::{
    ClusterIdentity, DataDirError, Meta, Node, StoredMembers, migrate, needs_migration, read_meta, topic_id, write_meta,
};
use storage::disk::{Disk, read_file, replace_file};
use uuid::Uuid;
use weir_config::HostPort;

use super::{Cluster, ClusterError, Joined, PEER_LISTENER, RETRY_INTERVAL, roles, spawn};
use crate::peers::bootstrap::{Decision, decide};
use crate::peers::call::{Endpoint, PeerRequest, PeerResponse};
use crate::peers::dial::UNREACHABLE_GRACE;

/// How long a restarted broker waits for a controller before it serves without one.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long startup waits to learn the partition leaders. Peers must reconnect and may need elections.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(3);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a controller-only node waits to learn that its replicas have moved away.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum distinct connection errors logged while joining.
const MAX_LOGGED_ERRORS: usize = 32;

impl Cluster {
    /// Blocks until the data directory belongs to the cluster. An existing member is only migrated. An empty directory
    /// joins or bootstraps the cluster. One with seeded partitions and no metadata can only join.
    pub fn join(&self, shared_disk: &Arc<dyn Disk>, data_dir: &Path) -> Result<Joined, ClusterError> {
        let disk = &**shared_disk;
        let meta = read_meta(disk, data_dir)?;
        if let Some(meta) = meta.as_ref().filter(|meta| meta.node_id != self.node_id) {
            return Err(ClusterError::DataDir(DataDirError::OtherNode {
                dir: data_dir.to_owned(),
                found: meta.node_id,
                configured: self.node_id,
            }));
        }
        let seeded = ClusterIdentity::joining_id(disk, data_dir)?;
        if let Some(meta) = meta.filter(|_| seeded.is_none()) {
            self.cluster_id.store(Arc::new(meta.cluster_id.clone()));
            let (responses, _) = self.poll_bootstrap_nodes();
            let responses = responses.into_iter();
            let mut others = responses.filter_map(|(address, state)| Some((address, state?.cluster_id?)));
            if let Some((address, theirs)) = others.find(|(_, theirs)| *theirs != meta.cluster_id) {
                return Err(ClusterError::OfAnother {
                    dir: data_dir.to_owned(),
                    ours: meta.cluster_id,
                    address,
                    theirs,
                });
            }
            if meta.place.is_none() {
                // A standalone node becomes the first member of a cluster.
                self.write_identity(disk, data_dir, &meta.cluster_id, None)?;
            } else if needs_migration(disk, data_dir)? {
                self.await_upgraded_peers(&StoredMembers::read(shared_disk, data_dir, &meta).map_err(Box::new)?);
                migrate(disk, data_dir)?;
            }
            return Ok(Joined(()));
        }
        let (mut logged, mut logged_errors) = (String::new(), BTreeSet::new());
        let mut warn_at = Some(Instant::now() + UNREACHABLE_GRACE);
        loop {
            let (responses, is_listed) = self.poll_bootstrap_nodes();
            let reason = match decide(&self.own_bootstrap_state(), is_listed, &responses) {
                Decision::Bootstrap if seeded.is_some() => {
                    "no node in --cluster has the metadata of this node's adopted or restored partitions".to_owned()
                }
                Decision::Bootstrap => {
                    let cluster_id = topic_id::encode(Uuid::new_v4());
                    self.write_identity(disk, data_dir, &cluster_id, None)?;
                    self.cluster_id.store(Arc::new(cluster_id.clone()));
                    tracing::info!(cluster_id, "bootstrapping a new cluster");
                    return Ok(Joined(()));
                }
                Decision::Join(cluster_id) => {
                    let directory = seeded.map_or_else(|| directory_id(disk, data_dir), Ok)?;
                    let request = PeerRequest::Join {
                        node_id: self.node_id,
                        directory,
                    };
                    match self.send_to_controller(&request) {
                        Some(PeerResponse::Joined {
                            cluster_id: joined_id,
                            first,
                            own,
                        }) if joined_id == cluster_id => {
                            let identity = ClusterIdentity { directory, first, own };
                            self.write_identity(disk, data_dir, &cluster_id, Some(identity))?;
                            self.cluster_id.store(Arc::new(cluster_id.clone()));
                            tracing::info!(cluster_id, "joining a cluster");
                            return Ok(Joined(()));
                        }
                        Some(PeerResponse::Refused(reason)) => return Err(ClusterError::Refused(reason)),
                        _ => format!("cluster {cluster_id} has no controller to admit this node"),
                    }
                }
                Decision::Wait(reason) => reason,
            };
            let last_error = self.auth.last_error.lock().take();
            if let Some(error) = last_error.filter(|_| logged_errors.len() < MAX_LOGGED_ERRORS)
                && logged_errors.insert(error.clone())
            {
                tracing::warn!(error, "cannot connect to another node");
            }
            if warn_at.take_if(|at| *at <= Instant::now()).is_some() {
                tracing::warn!(
                    reason,
                    "cannot join the cluster yet: check that all nodes have started and that --cluster has their peer addresses"
                );
            }
            if logged != reason {
                tracing::info!(reason, "waiting for the other nodes");
                logged = reason;
            }
            self.sleep_unless_stopping(RETRY_INTERVAL);
        }
    }

    /// Without an `identity`, this node is the bootstrap node.
    fn write_identity(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        cluster_id: &str,
        identity: Option<ClusterIdentity>,
    ) -> Result<(), ClusterError> {
        let founder = member_of(self.node_id, FOUNDER);
        let identity = identity.unwrap_or_else(|| ClusterIdentity {
            directory: Uuid::new_v4(),
            first: founder,
            own: founder,
        });
        let meta = Meta {
            cluster_id: cluster_id.to_owned(),
            node_id: self.node_id,
            place: Some(identity),
        };
        Ok(write_meta(disk, dir, &meta)?)
    }

    /// Registers this broker's advertised addresses, then waits until all bootstrap nodes have registered and enough of
    /// them are metadata voters. Before that, new topics would get too few replicas, and one failure could take down
    /// the cluster.
    ///
    /// If there is no controller and this broker is already registered with the same addresses, the call returns after
    /// [`CONTROLLER_TIMEOUT`], because the broker's partitions need it. Registration continues in the background.
    pub fn register(self: &Arc<Self>, mut registration: Registration) -> Result<(), ClusterError> {
        let Some(node) = self.node() else { return Ok(()) };
        let own_address = self.reachable_address();
        registration.endpoints.push(BrokerEndpoint {
            name: PEER_LISTENER.to_owned(),
            host: own_address.host,
            port: own_address.port,
            security_protocol: 0,
        });
        let (sender, registered) = mpsc::channel();
        let (cluster, own, wanted) = (self.clone(), node.clone(), registration.clone());

        let register = move || _ = sender.send(cluster.register_with_controller(&own, &wanted));
        spawn("weir-register", register).map_err(ClusterError::Threads)?;
        let started = Instant::now();
        let registered_until = loop {
            match registered.recv_timeout(RETRY_INTERVAL) {
                Ok(applied) => break applied,
                Err(error) => assert_eq!(
                    error,
                    RecvTimeoutError::Timeout,
                    "the registration thread ended without a result"
                ),
            }
            if self.config.roles == Roles::Controller
                && started.elapsed() >= CATCH_UP_TIMEOUT
                && let Some(reason) = roles::controller_only_error(&node.image(), self.node_id)
            {
                return Err(ClusterError::Refused(reason));
            }
            if started.elapsed() < CONTROLLER_TIMEOUT || !node.lacks_controller() {
                continue;
            }
            // If no peer connects to this node, it may have been replaced.
            if is_registered(&node.image(), &registration) && !node.split_by_liveness().0.is_empty() {
                tracing::warn!("there is no controller: serving with the metadata on this node's disk");
                return Ok(());
            }
            // Clients cannot reach this node yet, so it must not lead.
            node.hand_over(&mut node.begin_leader_transfers());
        };
        let mut applied = node.applied();
        _ = self
            .runtime
            .block_on(applied.wait_for(|applied| *applied >= registered_until));
        self.await_seeded_brokers(&node);
        let is_known = |it: &&Broker| !it.endpoints.is_empty() || it.directory.is_some_and(|it| it.is_abandoned());
        let wanted = self.config.founders.len();
        let mut logged = false;
        loop {
            let image = node.image().clone();
            let may_be_listed = image.brokers().filter(|it| image.roles(it.id) != Roles::Broker);
            let known = may_be_listed.filter(is_known).count();
            if image.topic_count() > 0 || (known >= wanted && node.has_metadata_voters()) {
                self.await_leaders(&node);
                return Ok(());
            }
            if !std::mem::replace(&mut logged, true) {
                tracing::info!(
                    known,
                    wanted,
                    "waiting for all nodes in --cluster to register and become voters; remove any node that has left from the list"
                );
            }
            self.sleep_unless_stopping(RETRY_INTERVAL);
        }
    }

    /// Retries until a controller has registered this broker. Returns the metadata offset just after the registration.
    fn register_with_controller(&self, node: &Node, registration: &Registration) -> i64 {
        let declaration = self.declaration();
        let request = register_request(
            registration,
            self.identity().directory,
            node.secondary_dirs(),
            &declaration,
        );
        let mut logged = false;
        loop {
            let here = || self.handle_register(registration, node.secondary_dirs(), &declaration);
            let response = match node.is_controller() {
                _ if self.is_stopping() => return 0,
                true => Some(self.runtime.block_on(here())),
                false => self.send_to_controller(&request),
            };
            match response {
                Some(PeerResponse::Done { applied }) => return applied,
                Some(PeerResponse::Refused(reason)) if node.allow_log("registering", &reason).is_some() => {
                    tracing::error!(reason, "the controller rejected this node");
                }
                _ => {}
            }
            if !std::mem::replace(&mut logged, true) {
                tracing::info!("waiting for the controller");
            }
            self.sleep_unless_stopping(RETRY_INTERVAL);
        }
    }

    /// Waits until all brokers of an adopted or restored cluster have joined. Only then is it known that their data
    /// directories were built from the same input.
    fn await_seeded_brokers(&self, node: &Node) {
        let mut logged = Vec::new();
        loop {
            let brokers = seeding::awaited_brokers(&node.image());
            if brokers.is_empty() {
                return;
            }
            if brokers != logged {
                tracing::info!(
                    ?brokers,
                    "waiting for brokers to join with their adopted or restored partitions"
                );
                logged = brokers;
            }
            self.sleep_unless_stopping(RETRY_INTERVAL);
        }
    }

    /// Waits briefly to learn the partition leaders, so that the first clients get complete metadata.
    fn await_leaders(&self, node: &Node) {
        let started = Instant::now();
        while !node.has_seen_all_leaders() && started.elapsed() < LEADER_WAIT_TIMEOUT && !self.is_stopping() {
            self.sleep_unless_stopping(LEADER_POLL_INTERVAL);
        }
    }

    /// This node's peer address. With a wildcard listener, it is the bootstrap address that reaches this node.
    fn reachable_address(&self) -> HostPort {
        let mut logged = false;
        loop {
            let own = self.own_address.lock().clone();
            if !matches!(own.host.as_str(), "" | "0.0.0.0" | "::" | "[::]") || self.poll_bootstrap_nodes().1 {
                return self.own_address.lock().clone();
            }
            if !std::mem::replace(&mut logged, true) {
                tracing::warn!(
                    "no address in --cluster leads to this node, so the other nodes cannot reach it: set --peer-listen HOST:PORT"
                );
            }
            self.sleep_unless_stopping(RETRY_INTERVAL);
        }
    }
}

/// Whether the broker is already registered with these endpoints, in a fully formed cluster that has topics.
fn is_registered(image: &Image, registration: &Registration) -> bool {
    let known = image.broker(registration.node_id);
    let has_formed = image.topic_count() > 0 && seeding::awaited_brokers(image).is_empty();
    has_formed && known.is_some_and(|known| known.endpoints == registration.endpoints)
}

/// Reads or creates the directory id. It is persisted before joining, so a retry after a crash reuses it.
fn directory_id(disk: &dyn Disk, data_dir: &Path) -> Result<Uuid, DataDirError> {
    let path = data_dir.join("directory.id");
    let known = match read_file(disk, &path) {
        Ok(content) => std::str::from_utf8(&content).ok().and_then(|text| text.parse().ok()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(source) => return Err(DataDirError::Io { path, source }),
    };
    if let Some(known) = known {
        return Ok(known);
    }
    let new = Uuid::new_v4();
    let written = disk
        .create_dir_all(data_dir)
        .and_then(|()| replace_file(disk, &path, new.to_string().as_bytes()));
    written.map_err(|source| DataDirError::Io { path, source })?;
    Ok(new)
}

fn register_request(
    registration: &Registration,
    directory: Directory,
    secondary_dirs: u32,
    declaration: &Declaration,
) -> PeerRequest {
    let endpoint = |endpoint: &BrokerEndpoint| Endpoint {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    };
    PeerRequest::Register {
        node_id: registration.node_id,
        directory: (directory.id, directory.epoch),
        life: registration.incarnation_id,
        endpoints: registration.endpoints.iter().map(endpoint).collect(),
        rack: registration.rack.clone(),
        secondary_dirs,
        settings: declaration.into(),
    }
}
