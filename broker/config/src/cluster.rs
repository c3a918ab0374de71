//! Whether this node is one of several, and which: `controller.quorum.voters`, or `controller.quorum.bootstrap.servers`.
//!
//! A single entry is usually this node itself, as in the file that comes with Kafka: then the broker is standalone, and has no peer port.
//! It is part of a cluster if the node is controller-only, is the broker of another node, or sets `weir.peer.listen`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use node::metadata::image::Roles;
use node::metadata::quorum::Declaration;
use security::{Properties, Protocol};

use super::error::conflict;
use super::listeners::{Listener, protocol_map};
use super::settings::Settings;
use super::{ConfigError, HostPort, InvalidValue, roles, secured};

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const PEER_LISTEN: &str = "weir.peer.listen";

/// A node among several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The nodes with which the cluster begins: the same list on every node, at every start.
    pub founders: Vec<Founder>,
    /// Where this node listens for the others.
    pub peer_listen: HostPort,
    /// Whether the port of `peer_listen` is only a preference: a broker-only node has no controller listener that would name one.
    pub is_peer_port_default: bool,
    /// Where the others reach this node if the list does not say, and `peer_listen` cannot.
    pub peer_advertised: Option<HostPort>,
    /// `process.roles`. A broker whose id is in the list has both.
    pub roles: Roles,
    /// What the node tells the controller about its settings.
    pub declaration: Declaration,
    /// `weir.cluster.secret.file`: what all nodes of the cluster know, and nobody else.
    pub secret_file: Option<PathBuf>,
    /// `None`: what the nodes send each other is not encrypted.
    pub tls: Option<PeerTls>,
    /// `weir.peer.relay.enable`.
    pub relays: bool,
    /// So often the lead of partitions goes back to their first replicas; `None` with `auto.leader.rebalance.enable=false`.
    pub leads_return_each: Option<Duration>,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: u64,
    /// How fast files go between nodes.
    pub transfer_rates: TransferRates,
}

/// TLS between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTls {
    /// The listener whose settings it has.
    pub listener: String,
    /// Those settings.
    pub properties: Properties,
    /// `weir.peer.plaintext.allowed`: nodes without TLS are spoken to as well.
    pub allows_plaintext: bool,
}

/// Bytes a second of files for replicas that lack them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransferRates {
    /// `weir.install.bytes.per.second`.
    pub all: i64,
    /// `leader.replication.throttled.rate`.
    pub throttled_leader: i64,
    /// `follower.replication.throttled.rate`.
    pub throttled_follower: i64,
}

/// A node of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Founder {
    /// Its `node.id`, where the list has it.
    pub id: Option<i32>,
    /// Where it listens for the others.
    pub address: HostPort,
}

impl ClusterConfig {
    /// `None`: the node is alone.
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
        let roles = roles::of(settings);
        if entries.is_empty() && roles == Roles::Controller {
            let problem = format!("a controller-only node needs the list of controllers: set {VOTERS} or {BOOTSTRAP}");
            return Err(conflict(settings, roles::ROLES, problem));
        }
        if !is_cluster(settings, node_id, &entries) {
            return Ok(None);
        }
        let invalid = |value: &str| ConfigError::Invalid {
            origin: settings.origin(name),
            name: name.to_owned(),
            value: value.to_owned(),
            problem: InvalidValue::Malformed {
                expected: "a list of ID@HOST:PORT",
            },
        };
        let founder = |entry: &String| {
            let (id, address) = match entry.split_once('@') {
                Some((id, address)) => (Some(id.trim().parse().map_err(|_| invalid(entry))?), address),
                None => (None, entry.as_str()),
            };
            let address = address.trim().parse().map_err(|_| invalid(entry))?;
            Ok(Founder { id, address })
        };
        let founders = entries.iter().map(founder).collect::<Result<Vec<_>, _>>()?;
        let ids: BTreeSet<_> = founders.iter().filter_map(|founder| founder.id).collect();
        if ids.len() < founders.iter().filter(|founder| founder.id.is_some()).count() {
            let problem = format!("{name} has a duplicate node id: give each node a unique id");
            let origin = settings.origin(name);
            return Err(ConfigError::Conflict { origin, problem });
        }
        let own = founders.iter().find(|founder| founder.id == Some(node_id));
        let roles = match roles {
            Roles::Broker if own.is_some() => Roles::Combined,
            roles => roles,
        };
        let mut beside = None;
        let peer_listen = match settings.text(PEER_LISTEN).filter(|text| !text.is_empty()) {
            Some(text) => text.parse().map_err(|problem| ConfigError::Invalid {
                origin: settings.origin(PEER_LISTEN),
                name: PEER_LISTEN.to_owned(),
                value: text.clone(),
                problem,
            })?,
            None => match peer_address(settings, own) {
                Some(address) => address,
                None if roles == Roles::Broker => {
                    let listener = beside.insert(inter_broker(settings, clients));
                    HostPort {
                        host: listener.listen.host.clone(),
                        port: founders[0].address.port,
                    }
                }
                None => {
                    let problem = format!(
                        "node {node_id} is not in {name} and has no peer address: set {PEER_LISTEN}=HOST:PORT (--peer-listen)"
                    );
                    let origin = settings.origin(name);
                    return Err(ConfigError::Conflict { origin, problem });
                }
            },
        };
        let on_host = |host: &str| HostPort {
            host: host.to_owned(),
            port: peer_listen.port,
        };
        let advertised = settings.list("advertised.listeners");
        let advertised = of_controllers(settings, advertised.iter().map(String::as_str));
        let peer_advertised = match (beside, roles) {
            (Some(listener), _) => Some(on_host(&listener.advertised.host)),
            _ if !peer_listen.is_wildcard() => None,
            _ if advertised.as_ref().is_some_and(|it| !it.is_wildcard()) => advertised,
            (None, Roles::Broker) => Some(on_host(&inter_broker(settings, clients).advertised.host)),
            (None, Roles::Controller) => Some(on_host(host_name)),
            (None, Roles::Combined) => None,
        };
        Ok(Some(ClusterConfig {
            is_peer_port_default: beside.is_some(),
            peer_advertised,
            roles,
            declaration: roles::declaration(settings, roles, &founders),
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
    /// The one port between nodes carries what Kafka sends over two listeners, the controllers' and the brokers'. It has TLS if one of
    /// them has, and the settings of the first that has.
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

/// Whether a node with this list is part of a cluster.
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
    match roles::of(settings) {
        Roles::Controller => true,
        Roles::Broker => !is_this_node,
        Roles::Combined => false,
    }
}

/// The listener by which Kafka's brokers would reach this one.
fn inter_broker<'a>(settings: &Settings, clients: &'a [Listener]) -> &'a Listener {
    let by_protocol = || settings.text("security.inter.broker.protocol");
    let name = settings.text("inter.broker.listener.name").or_else(by_protocol);
    let named = name.and_then(|name| clients.iter().find(|it| it.name.eq_ignore_ascii_case(&name)));
    named.unwrap_or(&clients[0])
}

/// Where this node listens for the others if that is not set.
fn peer_address(settings: &Settings, own: Option<&Founder>) -> Option<HostPort> {
    let in_force = of_controllers(settings, settings.list("listeners").iter().map(String::as_str));
    // `--listen` says where clients come, and leaves the nodes what a file gives them.
    let hidden = settings.hidden().iter().rev().filter(|it| it.name == "listeners");
    let mut hidden = hidden.filter_map(|it| of_controllers(settings, it.value.split(',').map(str::trim)));
    in_force
        .or_else(|| Some(own?.address.clone()))
        .or_else(|| hidden.next())
}

/// The address of Kafka's listener for controllers: the one with a name of `controller.listener.names`.
fn of_controllers<'a>(settings: &Settings, listeners: impl Iterator<Item = &'a str>) -> Option<HostPort> {
    let names = settings.list("controller.listener.names");
    let mut addresses = listeners.filter_map(|listener| listener.split_once("://"));
    let (_, address) = addresses.find(|(name, _)| names.iter().any(|known| known.eq_ignore_ascii_case(name)))?;
    address.parse().ok()
}
