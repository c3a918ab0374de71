//! Derives a broker's listeners from its reported settings. No I/O.

use std::net::IpAddr;

use security::Protocol;
use weir_settings::HostPort;

use super::facts::Broker;

/// Inter-node traffic is encrypted if one of these settings names a TLS listener.
const INTER_NODE_SETTINGS: [&str; 3] = [
    "controller.listener.names",
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
];

/// A listener for clients.
#[derive(Debug)]
pub struct Listener {
    pub name: String,
    pub address: HostPort,
    pub advertised: Option<HostPort>,
    pub protocol: Protocol,
}

impl Broker {
    /// Returns all listeners except the controller listeners.
    pub fn listeners(&self) -> Vec<Listener> {
        let listener = |(name, address): (&str, &str)| {
            Some(Listener {
                name: name.to_ascii_uppercase(),
                address: address.parse().ok()?,
                advertised: self
                    .map_setting_value("advertised.listeners", "://", name)
                    .and_then(|it| it.parse().ok()),
                protocol: self.protocol_of(name)?,
            })
        };
        let controllers: Vec<&str> = self.setting("controller.listener.names").split(',').collect();
        let for_clients = |(name, _): &(&str, &str)| !controllers.iter().any(|it| it.trim().eq_ignore_ascii_case(name));
        let all = self.map_setting_entries("listeners", "://");
        all.filter(for_clients).filter_map(listener).collect()
    }

    /// Whether the broker talks to nodes on other hosts without TLS.
    pub fn has_plaintext_peers(&self) -> bool {
        let list = match self.setting("controller.quorum.voters") {
            "" => self.setting("controller.quorum.bootstrap.servers"),
            voters => voters,
        };
        let nodes = list
            .split(',')
            .filter_map(|it| it.rsplit('@').next()?.trim().parse().ok());
        let nodes: Vec<HostPort> = nodes.collect();
        let has_tls = |setting| {
            let name = self.setting(setting).split(',').next().unwrap_or_default();
            self.protocol_of(name).is_some_and(Protocol::has_tls)
        };
        nodes.len() > 1 && !nodes.iter().all(is_loopback) && !INTER_NODE_SETTINGS.into_iter().any(has_tls)
    }

    fn protocol_of(&self, name: &str) -> Option<Protocol> {
        Protocol::named(
            self.map_setting_value("listener.security.protocol.map", ":", name)
                .unwrap_or(name),
        )
    }

    fn map_setting_value(&self, setting: &str, separator: &'static str, name: &str) -> Option<&str> {
        let mut entries = self.map_setting_entries(setting, separator);
        Some(entries.find(|(it, _)| it.eq_ignore_ascii_case(name))?.1)
    }

    /// Returns a setting's per-listener override, or else its broker-wide value.
    pub fn listener_setting(&self, listener: &Listener, name: &str) -> &str {
        match self.setting(&format!("listener.name.{}.{name}", listener.name.to_ascii_lowercase())) {
            "" => self.setting(name),
            own => own,
        }
    }

    /// Parses a setting as a comma-separated list of name-value pairs.
    fn map_setting_entries<'a>(
        &'a self,
        setting: &str,
        separator: &'static str,
    ) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let pairs = self
            .setting(setting)
            .split(',')
            .filter_map(move |it| it.split_once(separator));
        pairs.map(|(name, value)| (name.trim(), value.trim()))
    }
}

pub fn is_loopback(address: &HostPort) -> bool {
    address.host == "localhost" || address.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
