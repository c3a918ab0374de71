//! Addresses: which ones to listen on, and what to tell the clients of each.
//!
//! Invariants: a broker has at least one listener for clients, a controller-only node has none; each listener has a protocol; names are in
//! upper case and differ.

use std::collections::BTreeMap;

use node::metadata::image::Roles;
use security::{Properties, Protocol};

use super::advertised::Advertised;
use super::error::{conflict, invalid};
use super::settings::{Origin, Settings};
use super::stale_advertised::KAFKA_PORT;
use super::{ConfigError, HostPort, InvalidValue, hint, roles, secured};

/// What every file that comes with a Kafka sets, of one release or another.
const OF_KAFKAS_FILES: [&str; 3] = ["broker.id", "process.roles", "zookeeper.connect"];

/// A listener for clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// Its name, in upper case.
    pub name: String,
    /// What to listen on; without a host, every address of this machine.
    pub listen: HostPort,
    /// What to tell its clients; port 0 stands for the port that is really listened on.
    pub advertised: HostPort,
    /// What it speaks before Kafka's requests.
    pub protocol: Protocol,
    /// Its settings of TLS and SASL.
    pub security: Properties,
}

/// The addresses of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listeners {
    /// The listeners for clients, as they were set. Empty only on a controller-only node.
    pub clients: Vec<Listener>,
    /// The peer port, if it also serves Kafka's admin clients.
    pub controller: Option<Listener>,
    /// Sentences for the log about what was set and has no effect.
    pub warnings: Vec<String>,
}

impl Listeners {
    /// Reads `listeners`, `advertised.listeners` and what belongs to them. `host_name` is told to clients where the
    /// broker listens on every address and nothing else is said.
    pub fn new(settings: &Settings, host_name: &str) -> Result<Self, ConfigError> {
        let clients = of_clients(settings, "listeners")?;
        if roles::of(settings) == Roles::Controller {
            return Self::of_controller(settings, &clients);
        }
        if clients.is_empty() {
            let problem = "listeners has no client listener: add PLAINTEXT://HOST:PORT";
            return Err(conflict(settings, "listeners", problem));
        }
        let protocols = protocols(settings, &clients)?;
        check_ports(settings, &clients)?;
        let advertised = Advertised::new(settings, &clients, of_clients(settings, "advertised.listeners")?)?;
        let mut warnings = advertised.warnings.clone();
        warnings.extend(doubt_inter_broker(settings, &clients));
        warnings.extend(doubt_default(settings, &clients));
        let listener = |((name, listen), protocol): ((String, HostPort), Protocol)| Listener {
            protocol,
            security: secured::of_listener(settings, &name, protocol),
            advertised: advertised.of(&name, &listen, host_name),
            name,
            listen,
        };
        let clients: Vec<Listener> = clients.into_iter().zip(protocols).map(listener).collect();
        secured::check_principals(settings, &clients)?;
        secured::check_secrets(settings, &clients)?;
        Ok(Listeners {
            clients,
            controller: None,
            warnings,
        })
    }

    /// A controller-only node ignores the default client listener, and refuses any other, as in Kafka.
    fn of_controller(settings: &Settings, clients: &[(String, HostPort)]) -> Result<Self, ConfigError> {
        let is_set = !matches!(settings.origin("listeners"), Origin::Default | Origin::Preset(_));
        if let Some((name, _)) = clients.first().filter(|_| is_set) {
            let problem = format!(
                "a controller-only node serves no clients: remove {name} from listeners, or add it to controller.listener.names"
            );
            return Err(conflict(settings, "listeners", problem));
        }
        Ok(Listeners {
            clients: Vec::new(),
            controller: None,
            warnings: Vec::new(),
        })
    }

    /// The client listeners, then the controller listener.
    pub fn all(&self) -> impl Iterator<Item = &Listener> {
        self.clients.iter().chain(&self.controller)
    }

    /// The first of them: what tools are told that want one address.
    pub fn first(&self) -> &Listener {
        self.all()
            .next()
            .expect("a node without client listeners has a controller listener")
    }
}

/// Names and addresses in a property, without those of the metadata quorum.
fn of_clients(settings: &Settings, property: &str) -> Result<Vec<(String, HostPort)>, ConfigError> {
    let quorum = settings.list("controller.listener.names");
    let mut all = parse_all(settings, property)?;
    all.retain(|(listener, _)| !quorum.iter().any(|name| name.eq_ignore_ascii_case(listener)));
    Ok(all)
}

/// The protocol of each listener: that of the map, or the one that it is named after.
fn protocols(settings: &Settings, clients: &[(String, HostPort)]) -> Result<Vec<Protocol>, ConfigError> {
    let map = protocol_map(settings)?;
    let of = |(name, _): &(String, HostPort)| match Protocol::named(map.get(name).unwrap_or(name)) {
        Some(protocol) => Ok(protocol),
        None => Err(conflict(settings, "listeners", without_protocol(settings, name))),
    };
    clients.iter().map(of).collect()
}

/// What to do about a listener whose protocol nobody names. That of the metadata quorum is not for clients.
fn without_protocol(settings: &Settings, name: &str) -> String {
    let has_controller = settings.list("process.roles").iter().any(|role| role == "controller");
    let advice = match has_controller && name == "CONTROLLER" {
        true => format!("set controller.listener.names={name}, since it is not a client listener"),
        false => format!("add {name}:PLAINTEXT to listener.security.protocol.map"),
    };
    format!("the listener {name} has no security protocol: {advice}")
}

/// Two listeners cannot share a port, unless their addresses differ for certain.
fn check_ports(settings: &Settings, clients: &[(String, HostPort)]) -> Result<(), ConfigError> {
    let is_taken = |a: &HostPort, b: &HostPort| {
        a.port == b.port && a.port != 0 && (a.host == b.host || a.is_wildcard() || b.is_wildcard())
    };
    for (index, (name, address)) in clients.iter().enumerate() {
        if let Some((other, _)) = clients[..index].iter().find(|(_, other)| is_taken(other, address)) {
            let problem = format!(
                "{other} and {name} both listen on port {}: use different ports",
                address.port
            );
            return Err(conflict(settings, "listeners", problem));
        }
    }
    Ok(())
}

/// Without `listeners` only this machine reaches the broker, where Kafka listens on every address. That is told to whoever tells
/// clients of another address, or brings a file of Kafka's.
fn doubt_default(settings: &Settings, clients: &[(String, HostPort)]) -> Option<String> {
    if settings.origin("listeners") != Origin::Default {
        return None;
    }
    let listen = &clients[0].1;
    if let Some(before) = old_addresses(settings) {
        return Some(before);
    }
    let advertised = of_clients(settings, "advertised.listeners").ok()?;
    if let Some((_, address)) = advertised.iter().find(|(_, address)| !address.is_loopback()) {
        return Some(format!(
            "{}: {address} is advertised, but the broker listens only on {listen}, which other hosts cannot reach: set \
             listeners=PLAINTEXT://:{}",
            settings.origin("advertised.listeners"),
            listen.port
        ));
    }
    let origins = OF_KAFKAS_FILES.map(|name| settings.origin(name));
    let file = origins.iter().find_map(|origin| match origin {
        Origin::File { name, .. } => Some(name),
        _ => None,
    })?;
    Some(format!(
        "{file} does not set listeners, so the broker listens only on {listen}, which other hosts cannot reach: for remote clients, \
         set listeners=PLAINTEXT://:{}",
        listen.port
    ))
}

/// What Kafkas before 3 had in the place of `listeners`, as that is written now.
fn old_addresses(settings: &Settings) -> Option<String> {
    let text = |name| settings.text(name);
    let (host, port) = (text("host.name"), text("port"));
    let (advertised_host, advertised_port) = (text("advertised.host.name"), text("advertised.port"));
    let names = ["host.name", "port", "advertised.host.name", "advertised.port"];
    let first = names.into_iter().find(|name| text(name).is_some())?;
    let port = port.unwrap_or_else(|| KAFKA_PORT.to_string());
    let listen = format!("listeners=PLAINTEXT://{}:{port}", host.as_deref().unwrap_or_default());
    let advertise = (advertised_host.is_some() || advertised_port.is_some()).then(|| {
        let host = advertised_host.or(host).unwrap_or_default();
        let port = advertised_port.unwrap_or(port);
        format!(" and advertised.listeners=PLAINTEXT://{host}:{port}")
    });
    Some(format!(
        "{}: {first} is an address setting of Kafka 2 and earlier: set {listen}{}",
        settings.origin(first),
        advertise.unwrap_or_default()
    ))
}

/// Kafka's brokers talk to each other by one of the listeners, and Kafka refuses another name. Nobody here talks to a
/// broker yet, so nothing is lost by a wrong one.
fn doubt_inter_broker(settings: &Settings, clients: &[(String, HostPort)]) -> Option<String> {
    const NAME: &str = "inter.broker.listener.name";
    // It names one of a file that `--listen` hides.
    if settings.origin("listeners").layer() > settings.origin(NAME).layer() {
        return None;
    }
    let set = settings.text(NAME)?;
    let names: Vec<&str> = clients.iter().map(|(name, _)| name.as_str()).collect();
    let is_known = names.iter().any(|name| name.eq_ignore_ascii_case(&set));
    (!is_known).then(|| {
        let origin = settings.origin(NAME);
        format!(
            "{origin}: {NAME} is {set}, which is not a listener: use one of {}",
            names.join(", ")
        )
    })
}

/// The protocol of each listener's name, both in upper case.
pub(super) fn protocol_map(settings: &Settings) -> Result<BTreeMap<String, String>, ConfigError> {
    const NAME: &str = "listener.security.protocol.map";
    let text = settings.text(NAME).unwrap_or_default();
    let entry = |entry: &str| {
        let (listener, protocol) = entry.split_once(':')?;
        let protocol = protocol.trim().to_ascii_uppercase();
        let known = Protocol::named(&protocol).is_some();
        known.then(|| (listener.trim().to_ascii_uppercase(), protocol))
    };
    let entries = text.split(',').filter(|text| !text.trim().is_empty());
    let map: Option<BTreeMap<_, _>> = entries.map(entry).collect();
    let expected = "a list of LISTENER:PROTOCOL, as in PLAINTEXT:PLAINTEXT";
    map.ok_or_else(|| invalid(settings, NAME, InvalidValue::Malformed { expected }))
}

fn parse_all(settings: &Settings, property: &str) -> Result<Vec<(String, HostPort)>, ConfigError> {
    let mut all: Vec<(String, HostPort)> = Vec::new();
    let whole = settings.text(property).unwrap_or_default();
    for text in settings.list(property) {
        let malformed = || {
            let expected = "each as NAME://HOST:PORT, as in PLAINTEXT://:9092";
            let problem = match hint::of_form(&whole, &settings.origin(property)) {
                Some(hint) => InvalidValue::Hinted { hint },
                None => InvalidValue::Malformed { expected },
            };
            invalid(settings, property, problem)
        };
        let (name, address) = text.split_once("://").ok_or_else(malformed)?;
        let name = name.to_ascii_uppercase();
        let address = address.parse().map_err(|_| malformed())?;
        if name.is_empty() {
            return Err(malformed());
        }
        if all.iter().any(|(other, _)| *other == name) {
            let problem = format!("{property} has {name} twice: listener names must be unique");
            return Err(conflict(settings, property, problem));
        }
        all.push((name, address));
    }
    Ok(all)
}
