//! Cluster settings, derived from `controller.quorum.voters` or `controller.quorum.bootstrap.servers`.
//!
//! A single entry usually names this node, as in Kafka's sample configuration. The broker is then standalone and has no
//! peer port, unless it is controller-only, is a broker whose entry names another node, or sets `weir.peer.listen`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use node::metadata::image::Roles;
use node::metadata::quorum::Declaration;
use security::{Properties, Protocol};

use super::error::{conflict, invalid};
use super::listeners::{Listener, protocol_map};
use super::settings::Settings;
use super::{ConfigError, HostPort, InvalidValue, roles, secured};

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const PEER_LISTEN: &str = "weir.peer.listen";

/// The configuration of a node that is part of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The nodes that bootstrap the cluster. The list must be the same on every node and at every start.
    pub founders: Vec<BootstrapNode>,
    /// The listen address for peer connections.
    pub peer_listen: HostPort,
    /// Whether the port of `peer_listen` is only a preferred default, because a broker-only node has no controller
    /// listener to set it.
    pub is_peer_port_default: bool,
    /// The address advertised to peers if this node is not in the controller list and `peer_listen` is not usable.
    pub peer_advertised: Option<HostPort>,
    /// `process.roles`. A broker whose id is in the controller list has both roles.
    pub roles: Roles,
    /// The quorum settings that the node reports to the controller.
    pub declaration: Declaration,
    /// `weir.cluster.secret.file`: the file with the nodes' shared secret.
    pub secret_file: Option<PathBuf>,
    /// `None` if peer traffic is not encrypted.
    pub tls: Option<PeerTls>,
    /// `weir.peer.relay.enable`.
    pub relays: bool,
    /// The interval of preferred leader elections; `None` if `auto.leader.rebalance.enable=false`.
    pub leads_return_each: Option<Duration>,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: u64,
    pub transfer_rates: TransferRates,
}

/// TLS between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTls {
    /// The listener whose TLS settings are used.
    pub listener: String,
    /// The listener's security properties.
    pub properties: Properties,
    /// `weir.peer.plaintext.allowed`: whether peers without TLS are allowed too.
    pub allows_plaintext: bool,
}

/// Rate limits for copying segment files to replicas, in bytes per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransferRates {
    /// `weir.install.bytes.per.second`.
    pub all: i64,
    /// `leader.replication.throttled.rate`.
    pub throttled_leader: i64,
    /// `follower.replication.throttled.rate`.
    pub throttled_follower: i64,
}

/// An entry of the controller list: a node that bootstraps the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootstrapNode {
    /// The `node.id`, if the entry includes it.
    pub id: Option<i32>,
    /// The node's peer address.
    pub address: HostPort,
}

impl ClusterConfig {
    /// Returns `None` for a standalone broker.
    pub(super) fn new(
        settings: &Settings,
        node_id: i32,
        clients: &[Listener],
        host_name: &str,
    ) -> Result<Option<Self>, ConfigError> {
        let (name, entries) = match settings.list(VOTERS) {
            voters if voters.is_empty() => (BOOTSTRAP, settings.list(BOOTSTRAP)),
            voters => (VOTERS, voters),
        };
        let roles = roles::configured_roles(settings);
        if entries.is_empty() && roles == Roles::Controller {
            let problem = format!("a controller-only node needs the list of controllers: set {VOTERS} or {BOOTSTRAP}");
            return Err(conflict(settings, roles::ROLES, problem));
        }
        if !is_cluster(settings, node_id, &entries) {
            return Ok(None);
        }
        let malformed = |value: &str| ConfigError::Invalid {
            origin: settings.origin(name),
            name: name.to_owned(),
            value: value.to_owned(),
            problem: InvalidValue::Malformed {
                expected: "a list of ID@HOST:PORT",
            },
        };
        let founder = |entry: &String| {
            let (id, address) = match entry.split_once('@') {
                Some((id, address)) => (Some(id.trim().parse().map_err(|_| malformed(entry))?), address),
                None => (None, entry.as_str()),
            };
            let address = address.trim().parse().map_err(|_| malformed(entry))?;
            Ok(BootstrapNode { id, address })
        };
        let founders = entries.iter().map(founder).collect::<Result<Vec<_>, _>>()?;
        let ids: BTreeSet<_> = founders.iter().filter_map(|founder| founder.id).collect();
        if ids.len() < founders.iter().filter(|founder| founder.id.is_some()).count() {
            let problem = format!("{name} has a duplicate node id: give each node a unique id");
            return Err(conflict(settings, name, problem));
        }
        let own = founders.iter().find(|founder| founder.id == Some(node_id));
        let roles = match roles {
            Roles::Broker if own.is_some() => Roles::Combined,
            roles => roles,
        };
        let mut fallback = None;
        let peer_listen = match settings.text(PEER_LISTEN).filter(|text| !text.is_empty()) {
            Some(text) => text.parse().map_err(|it| invalid(settings, PEER_LISTEN, it))?,
            None => match peer_address(settings, own) {
                Some(address) => address,
                None if roles == Roles::Broker => {
                    let listener = fallback.insert(inter_broker_listener(settings, clients));
                    HostPort {
                        host: listener.listen.host.clone(),
                        port: founders[0].address.port,
                    }
                }
                None => {
                    let problem = format!(
                        "node {node_id} is not in {name} and has no peer address: set {PEER_LISTEN}=HOST:PORT (--peer-listen)"
                    );
                    return Err(conflict(settings, name, problem));
                }
            },
        };
        let on_host = |host: &str| HostPort {
            host: host.to_owned(),
            port: peer_listen.port,
        };
        let advertised = settings.list("advertised.listeners");
        let advertised = controller_address(settings, advertised.iter().map(String::as_str));
        let peer_advertised = match (fallback, roles) {
            (Some(listener), _) => Some(on_host(&listener.advertised.host)),
            _ if !peer_listen.is_wildcard() => None,
            _ if advertised.as_ref().is_some_and(|it| !it.is_wildcard()) => advertised,
            (None, Roles::Broker) => Some(on_host(&inter_broker_listener(settings, clients).advertised.host)),
            (None, Roles::Controller) => Some(on_host(host_name)),
            (None, Roles::Combined) => None,
        };
        Ok(Some(ClusterConfig {
            is_peer_port_default: fallback.is_some(),
            peer_advertised,
            roles,
            declaration: roles::role_declaration(settings, roles, &founders),
            founders,
            peer_listen,
            secret_file: settings.text("weir.cluster.secret.file").map(PathBuf::from),
            tls: PeerTls::new(settings)?,
            relays: settings.bool("weir.peer.relay.enable"),
            leads_return_each: settings
                .bool("auto.leader.rebalance.enable")
                .then(|| Duration::from_secs(settings.count("leader.imbalance.check.interval.seconds") as u64)),
            session_timeout_ms: settings.long("broker.session.timeout.ms").max(0) as u64,
            transfer_rates: TransferRates {
                all: settings.long("weir.install.bytes.per.second"),
                throttled_leader: settings.long("leader.replication.throttled.rate"),
                throttled_follower: settings.long("follower.replication.throttled.rate"),
            },
        }))
    }
}

impl PeerTls {
    /// The peer port carries the traffic of both Kafka's controller listener and its inter-broker listener. It uses the
    /// TLS settings of the first of them that has TLS.
    pub(super) fn new(settings: &Settings) -> Result<Option<Self>, ConfigError> {
        let map = protocol_map(settings)?;
        let of_controllers = settings.list("controller.listener.names").into_iter().next();
        let (by_name, by_protocol) = ("inter.broker.listener.name", "security.inter.broker.protocol");
        let names = [of_controllers, settings.text(by_name), settings.text(by_protocol)];
        let mut names = names.into_iter().flatten().map(|name| name.to_ascii_uppercase());
        let listener = names.find(|name| Protocol::named(map.get(name).unwrap_or(name)).is_some_and(Protocol::has_tls));
        Ok(listener.map(|listener| PeerTls {
            properties: secured::of_listener(settings, &listener, Protocol::Ssl),
            listener,
            allows_plaintext: settings.bool("weir.peer.plaintext.allowed"),
        }))
    }
}

/// Whether a node with this controller list is part of a cluster.
fn is_cluster(settings: &Settings, node_id: i32, entries: &[String]) -> bool {
    let Some(first) = entries.first() else { return false };
    if entries.iter().any(|other| other != first) || settings.text(PEER_LISTEN).is_some_and(|it| !it.is_empty()) {
        return true;
    }
    let is_this_node = match first.split_once('@') {
        Some((id, _)) => id.trim().parse() == Ok(node_id),
        // In Kafka, only controllers have a controller listener.
        None => peer_address(settings, None).is_some(),
    };
    match roles::configured_roles(settings) {
        Roles::Controller => true,
        Roles::Broker => !is_this_node,
        Roles::Combined => false,
    }
}

/// The listener that Kafka would use for inter-broker traffic.
fn inter_broker_listener<'a>(settings: &Settings, clients: &'a [Listener]) -> &'a Listener {
    let by_protocol = || settings.text("security.inter.broker.protocol");
    let name = settings.text("inter.broker.listener.name").or_else(by_protocol);
    let named = name.and_then(|name| clients.iter().find(|it| it.name.eq_ignore_ascii_case(&name)));
    named.unwrap_or(&clients[0])
}

/// The peer listen address if `weir.peer.listen` is not set.
fn peer_address(settings: &Settings, own: Option<&BootstrapNode>) -> Option<HostPort> {
    let effective = controller_address(settings, settings.list("listeners").iter().map(String::as_str));
    // `--listen` replaces only the client listeners, so an overridden `listeners` value can still supply the controller
    // listener.
    let overridden = settings.hidden().iter().rev().filter(|it| it.name == "listeners");
    let mut overridden = overridden.filter_map(|it| controller_address(settings, it.value.split(',').map(str::trim)));
    effective
        .or_else(|| Some(own?.address.clone()))
        .or_else(|| overridden.next())
}

/// The address of the first listener that is named in `controller.listener.names`.
fn controller_address<'a>(settings: &Settings, listeners: impl Iterator<Item = &'a str>) -> Option<HostPort> {
    let names = settings.list("controller.listener.names");
    let mut addresses = listeners.filter_map(|listener| listener.split_once("://"));
    let (_, address) = addresses.find(|(name, _)| names.iter().any(|known| known.eq_ignore_ascii_case(name)))?;
    address.parse().ok()
}
