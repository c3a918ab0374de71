//! A broker's listeners, out of the settings that it tells. Pure.

use std::net::IpAddr;

use security::Protocol;

use super::facts::Broker;
use weir_config::HostPort;

/// What nodes send each other has TLS where one of these names a listener that has.
const BETWEEN_NODES: [&str; 3] = [
    "controller.listener.names",
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
];

/// A listener for clients.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) name: String,
    pub(super) address: HostPort,
    pub(super) advertised: Option<HostPort>,
    pub(super) protocol: Protocol,
}

impl Broker {
    /// Its listeners for clients.
    pub(super) fn listeners(&self) -> Vec<Listener> {
        let listener = |(name, address): (&str, &str)| {
            Some(Listener {
                name: name.to_ascii_uppercase(),
                address: address.parse().ok()?,
                advertised: self
                    .entry("advertised.listeners", "://", name)
                    .and_then(|it| it.parse().ok()),
                protocol: self.protocol_of(name)?,
            })
        };
        let of_nodes: Vec<&str> = self.text("controller.listener.names").split(',').collect();
        let for_clients = |(name, _): &(&str, &str)| !of_nodes.iter().any(|it| it.trim().eq_ignore_ascii_case(name));
        let all = self.entries("listeners", "://");
        all.filter(for_clients).filter_map(listener).collect()
    }

    /// Whether it has other nodes on other machines, and speaks with them without TLS.
    pub(super) fn has_open_peers(&self) -> bool {
        let list = match self.text("controller.quorum.voters") {
            "" => self.text("controller.quorum.bootstrap.servers"),
            voters => voters,
        };
        let nodes = list
            .split(',')
            .filter_map(|it| it.rsplit('@').next()?.trim().parse().ok());
        let nodes: Vec<HostPort> = nodes.collect();
        let has_tls = |setting| {
            let name = self.text(setting).split(',').next().unwrap_or_default();
            self.protocol_of(name).is_some_and(Protocol::has_tls)
        };
        nodes.len() > 1 && !nodes.iter().all(is_loopback) && !BETWEEN_NODES.into_iter().any(has_tls)
    }

    fn protocol_of(&self, name: &str) -> Option<Protocol> {
        Protocol::named(self.entry("listener.security.protocol.map", ":", name).unwrap_or(name))
    }

    fn entry(&self, setting: &str, between: &'static str, name: &str) -> Option<&str> {
        let mut entries = self.entries(setting, between);
        Some(entries.find(|(it, _)| it.eq_ignore_ascii_case(name))?.1)
    }

    /// A setting as it holds for a listener.
    pub(super) fn of_listener(&self, listener: &Listener, name: &str) -> &str {
        match self.text(&format!("listener.name.{}.{name}", listener.name.to_ascii_lowercase())) {
            "" => self.text(name),
            own => own,
        }
    }

    /// A list of pairs.
    fn entries<'a>(
        &'a self,
        setting: &str,
        between: &'static str,
    ) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let pairs = self
            .text(setting)
            .split(',')
            .filter_map(move |it| it.split_once(between));
        pairs.map(|(name, value)| (name.trim(), value.trim()))
    }
}

/// Whether no other machine reaches an address.
pub(super) fn is_loopback(address: &HostPort) -> bool {
    address.host == "localhost" || address.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
