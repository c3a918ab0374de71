//! Sets up TLS and SASL for the listeners, and warns of those that have neither.

use std::net::SocketAddr;
use std::sync::Arc;

use security::{Protocol, tls};
use weir_config::BrokerConfig;
use weir_kafka::api::Context;
use weir_metrics::Metrics;
use weir_network::authentication::reload::Authenticators;
use weir_network::authentication::{Authenticator, AuthenticatorError, PreAuthLimits};

use super::listen::Bound;

const LOG_TARGET: &str = "broker::serve::secure";

/// The certificates and keys of each listener. They are read before the data directory is opened, which may take long.
pub(super) struct Keys(Vec<Option<tls::Server>>);

/// Earlier releases ignored the controller listener's settings, so a broker starts without that listener if they are unusable.
fn unless_broker<T>(
    config: &BrokerConfig,
    result: Result<T, AuthenticatorError>,
) -> Result<Option<T>, AuthenticatorError> {
    match result {
        Err(error) if !config.is_controller_only() => {
            tracing::warn!(target: LOG_TARGET, "the peer port serves no admin clients (--bootstrap-controller): {error}");
            Ok(None)
        }
        result => result.map(Some),
    }
}

impl Keys {
    pub(super) fn read(config: &BrokerConfig) -> Result<Self, AuthenticatorError> {
        let each = config.listeners.clients.iter().map(Authenticator::tls_of);
        each.collect::<Result<_, _>>().map(Keys)
    }

    /// The entrances, with what requests have changed since `config` was read, and kept up to date from now on.
    pub(super) async fn into_entrances(
        self,
        config: &BrokerConfig,
        context: &Context,
        metrics: &Metrics,
    ) -> Result<Arc<Authenticators>, AuthenticatorError> {
        let hall = PreAuthLimits::new(config.handshakes.clone(), context.audit.clone(), context.limits.clone());
        let credentials = weir_kafka::users::credentials(&context.node, config);
        let each = config.listeners.clients.iter().zip(self.0);
        let each = each.map(|(listener, tls)| Authenticator::new(listener, tls, &credentials, &hall));
        let mut all: Vec<_> = each.collect::<Result<_, _>>()?;
        if let Some(listener) = &config.listeners.controller {
            let entrance = Authenticator::tls_of(listener);
            let entrance = entrance.and_then(|tls| Authenticator::new(listener, tls, &credentials, &hall));
            all.extend(unless_broker(config, entrance)?);
        }
        for closed in all.iter().filter(|entrance| entrance.admits_nobody()) {
            let name = closed.name();
            tracing::warn!(
                target: LOG_TARGET,
                "no client can authenticate on listener {name} because there are no users: start with --admin-user"
            );
        }
        let of_nodes = context.cluster.as_ref().and_then(|cluster| cluster.tls());
        let entrances = Authenticators::new(all, of_nodes, credentials);
        entrances.follow(config, context.config.clone()).await;
        let _ = context.entrances.set(entrances.clone());
        metrics.register(hall);
        metrics.register(entrances.clone());
        Ok(entrances)
    }
}

/// Says in one line what other machines reach, and nothing protects.
pub(super) fn warn_of_open(config: &BrokerConfig, clients: &[Bound], peer: Option<SocketAddr>, admin: SocketAddr) {
    let addresses: Vec<_> = clients.iter().map(|bound| bound.address).chain(peer).collect();
    let open = open_ports(config, &addresses, admin);
    if !open.is_empty() {
        tracing::warn!(
            target: LOG_TARGET,
            "OPEN TO THE NETWORK: {}. See docs/security/overview.md to secure it",
            open.join("; ")
        );
    }
}

/// `addresses` are those of the client listeners, then that of the peer port, which the controller listener shares.
fn open_ports(config: &BrokerConfig, addresses: &[SocketAddr], admin: SocketAddr) -> Vec<String> {
    let is_reached = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
    let (mut open, mut is_admin_open) = (Vec::new(), config.admin_security.is_none());
    for (address, listener) in addresses.iter().zip(config.listeners.all()) {
        let asks_for_certificate = listener.security.get("ssl.client.auth") == Some("required");
        let lacks = match listener.protocol {
            Protocol::Plaintext => "has no encryption or authentication",
            Protocol::SaslPlaintext => "has no encryption",
            Protocol::Ssl if !asks_for_certificate => "has no authentication",
            Protocol::Ssl | Protocol::SaslSsl => continue,
        };
        is_admin_open |= listener.protocol == Protocol::Ssl && config.admin_security.as_ref() == Some(&listener.name);
        if is_reached(address) {
            open.push(format!("{} at {address} {lacks}", listener.name));
        }
    }
    if is_reached(&admin) && is_admin_open {
        open.push(format!("the admin listener at {admin} has no authentication"));
    }
    let of_others = config
        .cluster
        .as_ref()
        .filter(|it| it.tls.is_none() && !it.peer_listen.is_loopback());
    open.extend(of_others.map(|it| format!("the peer port at {} has no encryption", it.peer_listen)));
    open
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use weir_config::{Assignment, BrokerConfig, Origin};

    use super::open_ports;

    #[test]
    fn the_controller_listener_of_a_combined_node_is_reported_if_it_is_served() {
        let is_reported = |anonymous: &str| {
            let settings = [
                ("controller.quorum.voters", "1@a:9093,2@b:9093,3@c:9093"),
                ("controller.listener.names", "CONTROLLER"),
                ("listeners", "A://:9092,CONTROLLER://:9093"),
                ("listener.security.protocol.map", "A:SASL_SSL,CONTROLLER:PLAINTEXT"),
                ("weir.controller.anonymous.enable", anonymous),
            ];
            let assignments = settings.map(|(name, value)| Assignment {
                name: name.to_owned(),
                value: value.to_owned(),
                origin: Origin::Set,
            });
            let config = BrokerConfig::at_start(assignments, Vec::new(), "host").unwrap();
            let addresses = [9092, 9093].map(|port| SocketAddr::from(([0, 0, 0, 0], port)));
            let open = open_ports(&config, &addresses, SocketAddr::from(([127, 0, 0, 1], 9644)));
            open.iter()
                .any(|it| it == "CONTROLLER at 0.0.0.0:9093 has no encryption or authentication")
        };
        assert!(is_reported("true"));
        assert!(!is_reported("false"));
    }
}
