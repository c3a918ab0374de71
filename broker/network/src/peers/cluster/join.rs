//! How a node comes into its cluster: its data directory gets its place, and its broker registers.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use consensus::{FOUNDER, member_of};
use node::metadata::decide::{Registration, seeding};
use node::metadata::features::has_level_2;
use node::metadata::image::{Broker, Image, Roles};
use node::metadata::quorum::Declaration;
use node::metadata::record::{BrokerEndpoint, Directory};
use node::{ClusterIdentity, DataDirError, Meta, Node, read_meta, topic_id, write_meta};
use storage::disk::{Disk, read_file, replace_file};
use uuid::Uuid;
use weir_config::HostPort;

use super::{Cluster, ClusterError, Joined, PEER_LISTENER, ROUND, roles, spawn};
use crate::peers::bootstrap::{Decision, decide};
use crate::peers::call::{Endpoint, PeerRequest, PeerResponse};
use crate::peers::dial::UNREACHABLE_GRACE;

const LOG_TARGET: &str = "broker::peers::cluster::join";

/// How long a restarted broker waits for a controller before it serves without one.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);
/// So long a start waits to hear who leads: the others connect anew, and may have to elect.
const LEADERS_HEARD_WITHIN: Duration = Duration::from_secs(3);
/// Between two looks at that.
const LEADERS_LOOK: Duration = Duration::from_millis(10);
/// How long a controller-only node waits to learn that its replicas have moved away.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// So many different reasons are said why other nodes are not met.
const MAX_REFUSALS: usize = 32;

impl Cluster {
    /// Sees to it that the data directory belongs to the cluster: one that does is opened as it is, an empty one joins the others,
    /// or founds the cluster with them. One with seeded partitions and no metadata only joins. Waits for as long as that takes.
    pub fn join(&self, disk: &dyn Disk, data_dir: &Path) -> Result<Joined, ClusterError> {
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
            let (answers, _) = self.ask_all();
            let answers = answers.into_iter();
            let mut others = answers.filter_map(|(address, told)| Some((address, told?.cluster_id?)));
            if let Some((address, theirs)) = others.find(|(_, theirs)| *theirs != meta.cluster_id) {
                return Err(ClusterError::OfAnother {
                    dir: data_dir.to_owned(),
                    ours: meta.cluster_id,
                    address,
                    theirs,
                });
            }
            if meta.place.is_none() {
                // It was alone until now.
                self.write_place(disk, data_dir, &meta.cluster_id, None)?;
            }
            return Ok(Joined(()));
        }
        let (mut said, mut refusals) = (String::new(), BTreeSet::new());
        let mut warn_at = Some(Instant::now() + UNREACHABLE_GRACE);
        loop {
            let (answers, is_listed) = self.ask_all();
            let reason = match decide(&self.told(), is_listed, &answers) {
                Decision::Found if seeded.is_some() => {
                    "no node in --cluster has the metadata of this node's adopted or restored partitions".to_owned()
                }
                Decision::Found => {
                    let cluster_id = topic_id::encode(Uuid::new_v4());
                    self.write_place(disk, data_dir, &cluster_id, None)?;
                    self.cluster_id.store(Arc::new(cluster_id.clone()));
                    tracing::info!(target: LOG_TARGET, cluster_id, "bootstrapping a new cluster");
                    return Ok(Joined(()));
                }
                Decision::Join(cluster_id) => {
                    let directory = seeded.map_or_else(|| directory_id(disk, data_dir), Ok)?;
                    let question = PeerRequest::Join {
                        node_id: self.node_id,
                        directory,
                    };
                    match self.ask_controller(&question) {
                        Some(PeerResponse::Joined {
                            cluster_id: of,
                            first,
                            own,
                        }) if of == cluster_id => {
                            let place = ClusterIdentity { directory, first, own };
                            self.write_place(disk, data_dir, &cluster_id, Some(place))?;
                            self.cluster_id.store(Arc::new(cluster_id.clone()));
                            tracing::info!(target: LOG_TARGET, cluster_id, "joining a cluster");
                            return Ok(Joined(()));
                        }
                        Some(PeerResponse::Refused(reason)) => return Err(ClusterError::Refused(reason)),
                        _ => format!("cluster {cluster_id} has no controller to admit this node"),
                    }
                }
                Decision::Wait(reason) => reason,
            };
            let refusal = self.keys.refusal.lock().take();
            if let Some(error) = refusal.filter(|_| refusals.len() < MAX_REFUSALS)
                && refusals.insert(error.clone())
            {
                tracing::warn!(target: LOG_TARGET, error, "cannot connect to another node");
            }
            if warn_at.take_if(|at| *at <= Instant::now()).is_some() {
                tracing::warn!(target: LOG_TARGET, reason, "cannot join the cluster yet: check that all nodes have started and that --cluster has their peer addresses");
            }
            if said != reason {
                tracing::info!(target: LOG_TARGET, reason, "waiting for the other nodes");
                said = reason;
            }
            self.pause(ROUND);
        }
    }

    /// Without a place the node is the first one.
    fn write_place(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        cluster_id: &str,
        place: Option<ClusterIdentity>,
    ) -> Result<(), ClusterError> {
        let founder = member_of(self.node_id, FOUNDER);
        let place = place.unwrap_or_else(|| ClusterIdentity {
            directory: Uuid::new_v4(),
            first: founder,
            own: founder,
        });
        let meta = Meta {
            cluster_id: cluster_id.to_owned(),
            node_id: self.node_id,
            place: Some(place),
        };
        Ok(write_meta(disk, dir, &meta)?)
    }

    /// Registers this broker with the addresses that clients are told, and waits until all nodes that found the cluster have done
    /// so, and enough of them keep the metadata: until then new topics would get too few replicas, and a node that dies could take
    /// the cluster with it.
    ///
    /// Without a controller, a broker that is registered with the same addresses returns after [`CONTROLLER_TIMEOUT`], because its
    /// partitions need it. It registers when there is a controller again.
    pub fn register(self: &Arc<Self>, mut registration: Registration) -> Result<(), ClusterError> {
        let Some(node) = self.node() else { return Ok(()) };
        let own_address = self.reachable_address();
        registration.endpoints.push(BrokerEndpoint {
            name: PEER_LISTENER.to_owned(),
            host: own_address.host,
            port: own_address.port,
            security_protocol: 0,
        });
        let (tell, registered) = mpsc::channel();
        let (cluster, own, wanted) = (self.clone(), node.clone(), registration.clone());

        let register = move || {
            _ = tell.send(cluster.register_with_controller(&own, &wanted));
            cluster.declare_after_upgrade(&own, &wanted);
        };
        spawn("weir-register", register).map_err(ClusterError::Threads)?;
        let begun = Instant::now();
        let registered_until = loop {
            match registered.recv_timeout(ROUND) {
                Ok(applied) => break applied,
                Err(error) => assert_eq!(
                    error,
                    RecvTimeoutError::Timeout,
                    "registration ends only with an answer"
                ),
            }
            if self.config.roles == Roles::Controller
                && begun.elapsed() >= CATCH_UP_TIMEOUT
                && let Some(reason) = roles::refuse_controller(&node.image(), self.node_id)
            {
                return Err(ClusterError::Refused(reason));
            }
            if begun.elapsed() < CONTROLLER_TIMEOUT || !node.lacks_controller() {
                continue;
            }
            // A node that no other one connects to may have been replaced.
            if is_registered(&node.image(), &registration) && !node.heard_and_unheard().0.is_empty() {
                tracing::warn!(target: LOG_TARGET, "there is no controller: serving with the metadata on this node's disk");
                return Ok(());
            }
            // Clients cannot reach it, so it must not lead.
            node.hand_over(&mut node.begin_hand_over());
        };
        let mut applied = node.applied();
        _ = self
            .runtime
            .block_on(applied.wait_for(|applied| *applied >= registered_until));
        self.await_seeded_brokers(&node);
        let is_known = |it: &&Broker| !it.endpoints.is_empty() || it.directory.is_some_and(|it| it.is_given_up());
        let wanted = self.config.founders.len();
        let mut said = false;
        loop {
            let image = node.image().clone();
            let may_be_listed = image.brokers().filter(|it| image.roles(it.id) != Roles::Broker);
            let known = may_be_listed.filter(is_known).count();
            if image.topic_count() > 0 || (known >= wanted && node.has_metadata_voters()) {
                self.await_leaders(&node);
                return Ok(());
            }
            if !std::mem::replace(&mut said, true) {
                tracing::info!(
                    target: LOG_TARGET,
                    known,
                    wanted,
                    "waiting for all nodes in --cluster to register and become voters; remove any node that has left from the list"
                );
            }
            self.pause(ROUND);
        }
    }

    /// Asks until a controller has registered this broker. Returns the metadata offset below which that is recorded.
    fn register_with_controller(&self, node: &Node, registration: &Registration) -> i64 {
        let declaration = self.declaration();
        let question = question_of(
            registration,
            self.identity().directory,
            node.further_dirs(),
            &declaration,
        );
        let mut said = false;
        loop {
            let here = || self.register_here(registration, node.further_dirs(), Some(&declaration));
            let answer = match node.is_controller() {
                _ if self.is_ending() => return 0,
                true => Some(self.runtime.block_on(here())),
                false => self.ask_controller(&question),
            };
            match answer {
                Some(PeerResponse::Done { applied }) => return applied,
                Some(PeerResponse::Refused(reason)) if node.may_say("registering", &reason).is_some() => {
                    tracing::error!(target: LOG_TARGET, reason, "the controller rejected this node");
                }
                _ => {}
            }
            if !std::mem::replace(&mut said, true) {
                tracing::info!(target: LOG_TARGET, "waiting for the controller");
            }
            self.pause(ROUND);
        }
    }

    /// A registration below level 2 of `weir.version` stores no declaration, so it is repeated after the cluster's upgrade.
    fn declare_after_upgrade(&self, node: &Node, registration: &Registration) {
        while !self.is_ending() && !has_level_2(&node.image()) {
            self.pause(ROUND);
        }
        if !self.is_ending() && !self.declaration().records(&node.image(), self.node_id).is_empty() {
            self.register_with_controller(node, registration);
        }
    }

    /// Waits until all brokers of an adopted or restored cluster have joined. Only then is it known that they had the same input.
    fn await_seeded_brokers(&self, node: &Node) {
        let mut said = Vec::new();
        loop {
            let brokers = seeding::awaited_brokers(&node.image());
            if brokers.is_empty() {
                return;
            }
            if brokers != said {
                tracing::info!(target: LOG_TARGET, ?brokers, "waiting for brokers to join with their adopted or restored partitions");
                said = brokers;
            }
            self.pause(ROUND);
        }
    }

    /// So that the first clients are told the leaders.
    fn await_leaders(&self, node: &Node) {
        let begun = Instant::now();
        while !node.has_heard_all_leaders() && begun.elapsed() < LEADERS_HEARD_WITHIN && !self.is_ending() {
            self.pause(LEADERS_LOOK);
        }
    }

    /// Where the others reach this node: the address of the list that leads here, where it listens on every address.
    fn reachable_address(&self) -> HostPort {
        let mut said = false;
        loop {
            let own = self.own_address.lock().clone();
            if !matches!(own.host.as_str(), "" | "0.0.0.0" | "::" | "[::]") || self.ask_all().1 {
                return self.own_address.lock().clone();
            }
            if !std::mem::replace(&mut said, true) {
                tracing::warn!(
                    target: LOG_TARGET,
                    "no address in --cluster leads to this node, so the other nodes cannot reach it: set --peer-listen HOST:PORT"
                );
            }
            self.pause(ROUND);
        }
    }
}

/// Whether clients of other brokers are already told these addresses, and there is something to serve.
fn is_registered(image: &Image, registration: &Registration) -> bool {
    let known = image.broker(registration.node_id);
    let has_formed = image.topic_count() > 0 && seeding::awaited_brokers(image).is_empty();
    has_formed && known.is_some_and(|known| known.endpoints == registration.endpoints)
}

/// The id of this data directory, which is on the disk before anybody is asked to admit it: who is killed before the answer comes
/// asks for the same again.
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

fn question_of(
    registration: &Registration,
    directory: Directory,
    further_dirs: u32,
    declaration: &Declaration,
) -> PeerRequest {
    let endpoint = |endpoint: &BrokerEndpoint| Endpoint {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    };
    let register = PeerRequest::Register {
        node_id: registration.node_id,
        directory: (directory.id, directory.epoch),
        life: registration.incarnation_id,
        endpoints: registration.endpoints.iter().map(endpoint).collect(),
        rack: registration.rack.clone(),
        further_dirs,
        settings: Some(declaration.into()),
    };
    match declaration.roles {
        // A controller of an earlier release would place replicas on it.
        Roles::Controller => PeerRequest::OfLevel2(Box::new(register)),
        _ => register,
    }
}
