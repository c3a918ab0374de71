//! Listeners, with their bind addresses and advertised addresses.
//!
//! Invariants: a broker has at least one client listener, and a controller-only node has none. Each listener has a
//! security protocol and a unique upper-case name.

use std::collections::BTreeMap;

use node::metadata::image::Roles;
use security::{Properties, Protocol};

use super::advertised::Advertised;
use super::error::{conflict, invalid};
use super::settings::{Origin, Settings};
use super::stale_advertised::KAFKA_PORT;
use super::{ConfigError, HostPort, InvalidValue, hint, roles, secured};

/// The sample configuration of every Kafka release sets at least one of these properties.
const KAFKA_SAMPLE_PROPERTIES: [&str; 3] = ["broker.id", "process.roles", "zookeeper.connect"];

/// A listener for clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// The listener's name, in upper case.
    pub name: String,
    /// The bind address. An empty host means all interfaces.
    pub listen: HostPort,
    /// The address advertised to clients. Port 0 means the port that was actually bound.
    pub advertised: HostPort,
    pub protocol: Protocol,
    /// The listener's TLS and SASL settings.
    pub security: Properties,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listeners {
    /// The client listeners, in configured order. Empty only on a controller-only node.
    pub clients: Vec<Listener>,
    /// The peer port, if it also serves Kafka's admin clients.
    pub controller: Option<Listener>,
    /// Warnings about listener settings that have no effect.
    pub warnings: Vec<String>,
}

impl Listeners {
    /// Reads `listeners`, `advertised.listeners` and related settings. `host_name` is advertised for wildcard listeners
    /// without an advertised address.
    pub fn new(settings: &Settings, host_name: &str) -> Result<Self, ConfigError> {
        let clients = parse_client_listeners(settings, "listeners")?;
        if roles::configured_roles(settings) == Roles::Controller {
            return Self::for_controller_only(settings, &clients);
        }
        if clients.is_empty() {
            let problem = "listeners has no client listener: add PLAINTEXT://HOST:PORT";
            return Err(conflict(settings, "listeners", problem));
        }
        let protocols = protocols(settings, &clients)?;
        check_ports(settings, &clients)?;
        let advertised = Advertised::new(
            settings,
            &clients,
            parse_client_listeners(settings, "advertised.listeners")?,
        )?;
        let mut warnings = advertised.warnings.clone();
        warnings.extend(inter_broker_warning(settings, &clients));
        warnings.extend(default_listener_warning(settings, &clients));
        let listener = |((name, listen), protocol): ((String, HostPort), Protocol)| Listener {
            protocol,
            security: secured::of_listener(settings, &name, protocol),
            advertised: advertised.address_for(&name, &listen, host_name),
            name,
            listen,
        };
        let clients: Vec<Listener> = clients.into_iter().zip(protocols).map(listener).collect();
        secured::reject_custom_principal_builder(settings, &clients)?;
        secured::reject_unresolved_secrets(settings, &clients)?;
        Ok(Listeners {
            clients,
            controller: None,
            warnings,
        })
    }

    /// A controller-only node ignores the default client listener and, as in Kafka, rejects any other.
    fn for_controller_only(settings: &Settings, clients: &[(String, HostPort)]) -> Result<Self, ConfigError> {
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

    /// The first listener, for tools that need a single address.
    pub fn first(&self) -> &Listener {
        self.all()
            .next()
            .expect("a node without client listeners has a controller listener")
    }
}

/// Parses a listener property, omitting the controller listeners.
fn parse_client_listeners(settings: &Settings, property: &str) -> Result<Vec<(String, HostPort)>, ConfigError> {
    let quorum = settings.list("controller.listener.names");
    let mut all = parse_all(settings, property)?;
    all.retain(|(listener, _)| !quorum.iter().any(|name| name.eq_ignore_ascii_case(listener)));
    Ok(all)
}

/// Each listener's security protocol, from `listener.security.protocol.map` or else from the listener's name.
fn protocols(settings: &Settings, clients: &[(String, HostPort)]) -> Result<Vec<Protocol>, ConfigError> {
    let map = protocol_map(settings)?;
    let of = |(name, _): &(String, HostPort)| match Protocol::named(map.get(name).unwrap_or(name)) {
        Some(protocol) => Ok(protocol),
        None => Err(conflict(settings, "listeners", protocol_error(settings, name))),
    };
    clients.iter().map(of).collect()
}

/// The error for a listener without a security protocol. The advice differs if it looks like the controller listener.
fn protocol_error(settings: &Settings, name: &str) -> String {
    let has_controller = settings.list("process.roles").iter().any(|role| role == "controller");
    let advice = match has_controller && name == "CONTROLLER" {
        true => format!("set controller.listener.names={name}, since it is not a client listener"),
        false => format!("add {name}:PLAINTEXT to listener.security.protocol.map"),
    };
    format!("the listener {name} has no security protocol: {advice}")
}

/// Two listeners may share a port only if they bind different, specific hosts.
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

/// Without `listeners`, Weir binds only loopback, whereas Kafka binds all interfaces. Warns about this if a remote
/// address is advertised or the file comes from Kafka.
fn default_listener_warning(settings: &Settings, clients: &[(String, HostPort)]) -> Option<String> {
    if settings.origin("listeners") != Origin::Default {
        return None;
    }
    let listen = &clients[0].1;
    if let Some(before) = legacy_address_warning(settings) {
        return Some(before);
    }
    let advertised = parse_client_listeners(settings, "advertised.listeners").ok()?;
    if let Some((_, address)) = advertised.iter().find(|(_, address)| !address.is_loopback()) {
        return Some(format!(
            "{}: {address} is advertised, but the broker listens only on {listen}, which other hosts cannot reach: set \
             listeners=PLAINTEXT://:{}",
            settings.origin("advertised.listeners"),
            listen.port
        ));
    }
    let origins = KAFKA_SAMPLE_PROPERTIES.map(|name| settings.origin(name));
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

/// A warning that translates the address settings from before Kafka 3 to `listeners`.
fn legacy_address_warning(settings: &Settings) -> Option<String> {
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

/// Kafka rejects an `inter.broker.listener.name` that is not a listener. Weir only warns, because its nodes communicate
/// over the peer port.
fn inter_broker_warning(settings: &Settings, clients: &[(String, HostPort)]) -> Option<String> {
    const NAME: &str = "inter.broker.listener.name";
    // The name may refer to a listener in a file that `--listen` overrides.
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

/// Parses `listener.security.protocol.map`, converting names and protocols to upper case.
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
