//! Sets up TLS and SASL for the listeners, and warns of those that have neither.

use std::net::SocketAddr;
use std::sync::Arc;

use security::{Protocol, tls};
use weir_config::BrokerConfig;
use weir_kafka::api::Context;
use weir_metrics::Metrics;
use weir_network::authentication::reload::Authenticators;
use weir_network::authentication::{Authenticator, AuthenticatorError, PreAuthLimits};

use super::listen::BoundListener;

/// The certificates and keys of each listener. They are read before the data directory is opened, which may take long.
pub(super) struct TlsKeys(Vec<Option<tls::Server>>);

/// A broker starts without the controller listener if its settings are unusable.
fn ignore_error_unless_controller_only<T>(
    config: &BrokerConfig,
    result: Result<T, AuthenticatorError>,
) -> Result<Option<T>, AuthenticatorError> {
    match result {
        Err(error) if !config.is_controller_only() => {
            tracing::warn!("the peer port serves no admin clients (--bootstrap-controller): {error}");
            Ok(None)
        }
        result => result.map(Some),
    }
}

impl TlsKeys {
    pub(super) fn read(config: &BrokerConfig) -> Result<Self, AuthenticatorError> {
        let each = config.listeners.clients.iter().map(Authenticator::tls_of);
        each.collect::<Result<_, _>>().map(TlsKeys)
    }

    /// Builds the listeners' authenticators, which follow all dynamic changes since `config` was read.
    pub(super) async fn into_authenticators(
        self,
        config: &BrokerConfig,
        context: &Context,
        metrics: &Metrics,
    ) -> Result<Arc<Authenticators>, AuthenticatorError> {
        let limits = PreAuthLimits::new(config.handshakes.clone(), context.audit.clone(), context.limits.clone());
        let credentials = weir_kafka::users::credentials(&context.node, config);
        let each = config.listeners.clients.iter().zip(self.0);
        let each = each.map(|(listener, tls)| Authenticator::new(listener, tls, &credentials, &limits));
        let mut all: Vec<_> = each.collect::<Result<_, _>>()?;
        if let Some(listener) = &config.listeners.controller {
            let auth = Authenticator::tls_of(listener);
            let auth = auth.and_then(|tls| Authenticator::new(listener, tls, &credentials, &limits));
            all.extend(ignore_error_unless_controller_only(config, auth)?);
        }
        for closed in all.iter().filter(|auth| auth.lacks_credentials()) {
            let name = closed.name();
            tracing::warn!(
                "no client can authenticate on listener {name} because there are no users: start with --admin-user"
            );
        }
        let peer_tls = context.cluster.as_ref().and_then(|cluster| cluster.tls());
        let authenticators = Authenticators::new(all, peer_tls, credentials);
        authenticators.follow(config, context.config.clone()).await;
        let _ = context.listener_authenticators.set(authenticators.clone());
        metrics.register(limits);
        metrics.register(authenticators.clone());
        Ok(authenticators)
    }
}

/// Logs one warning that lists the unsecured ports reachable from other machines.
pub(super) fn warn_of_open_ports(
    config: &BrokerConfig,
    clients: &[BoundListener],
    peer: Option<SocketAddr>,
    admin: SocketAddr,
) {
    let addresses: Vec<_> = clients.iter().map(|bound| bound.address).chain(peer).collect();
    let open = exposed_unsecured_ports(config, &addresses, admin);
    if !open.is_empty() {
        tracing::warn!(
            "OPEN TO THE NETWORK: {}. See docs/security/overview.md to secure it",
            open.join("; ")
        );
    }
}

/// `addresses` are those of the client listeners, then that of the peer port, which the controller listener shares.
fn exposed_unsecured_ports(config: &BrokerConfig, addresses: &[SocketAddr], admin: SocketAddr) -> Vec<String> {
    let is_exposed = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
    let (mut open, mut is_admin_open) = (Vec::new(), config.admin_security.is_none());
    for (address, listener) in addresses.iter().zip(config.listeners.all()) {
        let asks_for_certificate = listener.security.get("ssl.client.auth") == Some("required");
        let problem = match listener.protocol {
            Protocol::Plaintext => "has no encryption or authentication",
            Protocol::SaslPlaintext => "has no encryption",
            Protocol::Ssl if !asks_for_certificate => "has no authentication",
            Protocol::Ssl | Protocol::SaslSsl => continue,
        };
        is_admin_open |= listener.protocol == Protocol::Ssl && config.admin_security.as_ref() == Some(&listener.name);
        if is_exposed(address) {
            open.push(format!("{} at {address} {problem}", listener.name));
        }
    }
    if is_exposed(&admin) && is_admin_open {
        open.push(format!("the admin listener at {admin} has no authentication"));
    }
    let exposed_peer = config
        .cluster
        .as_ref()
        .filter(|it| it.tls.is_none() && !it.peer_listen.is_loopback());
    open.extend(exposed_peer.map(|it| format!("the peer port at {} has no encryption", it.peer_listen)));
    open
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use weir_config::{Assignment, BrokerConfig, Origin};

    use super::exposed_unsecured_ports;

    #[test]
    fn reports_controller_listener_of_combined_node_only_if_served() {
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
            let open = exposed_unsecured_ports(&config, &addresses, SocketAddr::from(([127, 0, 0, 1], 9644)));
            open.iter()
                .any(|it| it == "CONTROLLER at 0.0.0.0:9093 has no encryption or authentication")
        };
        assert!(is_reported("true"));
        assert!(!is_reported("false"));
    }
}
