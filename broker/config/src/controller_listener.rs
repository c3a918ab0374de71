//! The controller listener: the peer port, as Kafka's admin clients see it (`--bootstrap-controller`).
//!
//! On that port, nodes authenticate with the cluster secret, and admin clients use the listener's security protocol. In
//! Kafka configurations that protocol is often PLAINTEXT, even if the client listeners require authentication.
//!
//! Invariant: on a node that is also a broker, the port admits no anonymous client that its client listeners would not admit, unless
//! [`ANONYMOUS`] is set.

use node::metadata::image::Roles;
use security::Protocol;

use super::error::invalid;
use super::listeners::{Listener, protocol_map};
use super::settings::{Origin, Settings};
use super::{ClusterConfig, ConfigError, InvalidValue, secured};

const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const ANONYMOUS: &str = "weir.controller.anonymous.enable";
/// The listener's name if `controller.listener.names` is not set.
const DEFAULT_NAME: &str = "CONTROLLER";

/// The name of the node's controller listener, in upper case.
pub(super) fn name(settings: &Settings) -> String {
    let (names, listeners) = (settings.list("controller.listener.names"), settings.list("listeners"));
    let mut bound = listeners.iter().filter_map(|it| Some(it.split_once("://")?.0));
    let bound = bound.find(|bound| names.iter().any(|name| name.eq_ignore_ascii_case(bound)));
    let name = bound.or(names.first().map(String::as_str));
    name.unwrap_or(DEFAULT_NAME).to_ascii_uppercase()
}

/// Returns `None` if the peer port does not serve admin clients.
pub(super) fn new(
    settings: &Settings,
    cluster: &ClusterConfig,
    clients: &[Listener],
) -> Result<Option<Listener>, ConfigError> {
    let name = name(settings);
    if cluster.roles == Roles::Broker || clients.iter().any(|client| client.name == name) {
        return Ok(None);
    }
    let map = protocol_map(settings)?;
    let protocol = Protocol::named(map.get(&name).unwrap_or(&name));
    // As in Kafka, a listener missing from the protocol map defaults to plaintext only if all mapped listeners are
    // plaintext: a misspelled name must not disable authentication.
    let is_secured = |protocol: &String| Protocol::named(protocol) != Some(Protocol::Plaintext);
    if protocol.is_none()
        && !matches!(settings.origin(PROTOCOL_MAP), Origin::Default | Origin::Preset(_))
        && map.values().any(is_secured)
    {
        let expected = "a list of LISTENER:PROTOCOL that includes the controller listener";
        return match cluster.roles {
            Roles::Controller => Err(invalid(settings, PROTOCOL_MAP, InvalidValue::Malformed { expected })),
            _ => Ok(None),
        };
    }
    let protocol = protocol.unwrap_or(Protocol::Plaintext);
    let listener = Listener {
        listen: cluster.peer_listen.clone(),
        advertised: cluster.peer_advertised.as_ref().unwrap_or(&cluster.peer_listen).clone(),
        security: secured::of_listener(settings, &name, protocol),
        protocol,
        name,
    };
    let only = std::slice::from_ref(&listener);
    let checked = secured::reject_custom_principal_builder(settings, only)
        .and_then(|()| secured::reject_unresolved_secrets(settings, only));
    if cluster.roles == Roles::Controller {
        return checked.map(|()| Some(listener));
    }
    // A broker works without this listener, so its settings must not prevent a start.
    let is_named = !settings.list("controller.listener.names").is_empty();
    let is_allowed = settings.bool(ANONYMOUS)
        || (is_named && (authenticates(&listener) || adds_no_anonymous_exposure(clients, &listener)));
    Ok((checked.is_ok() && is_allowed).then_some(listener))
}

fn authenticates(listener: &Listener) -> bool {
    let requires_certificate = listener.security.get("ssl.client.auth") == Some("required");
    listener.protocol.has_sasl() || (listener.protocol.has_tls() && requires_certificate)
}

/// Whether no client listener authenticates, and one of them is reachable wherever the controller listener is.
fn adds_no_anonymous_exposure(clients: &[Listener], controller: &Listener) -> bool {
    let peer = &controller.listen;
    let covers =
        |client: &Listener| client.listen.is_wildcard() || client.listen.host == peer.host || peer.is_loopback();
    !clients.iter().any(authenticates) && clients.iter().any(covers)
}

#[cfg(test)]
mod tests {
    use crate::tests::{broker, broker_of, in_file};

    /// Whether a combined node with these listeners serves admin clients on the controller listener.
    fn is_served(listeners: &str, protocols: &str, more: &[(&str, &str)]) -> bool {
        let common = [
            ("controller.quorum.voters", "1@a:9093,2@b:9093,3@c:9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", listeners),
            ("listener.security.protocol.map", protocols),
        ];
        broker(&[&common, more].concat()).listeners.controller.is_some()
    }

    #[test]
    fn listener_name_is_never_empty() {
        for names in [",", ",CONTROLLER", " , CONTROLLER"] {
            let config = broker_of(in_file(&[("controller.listener.names", names)]));
            assert!(
                !config.is_ok_and(|it| it.controller_listener_name().is_empty()),
                "{names:?}"
            );
        }
    }

    #[test]
    fn controller_listener_does_not_bypass_client_authentication() {
        let both = "A://:9092,CONTROLLER://:9093";
        assert!(is_served(both, "A:PLAINTEXT,CONTROLLER:PLAINTEXT", &[]));
        assert!(is_served(both, "A:SASL_SSL,CONTROLLER:SASL_PLAINTEXT", &[]));
        assert!(!is_served(both, "A:SASL_SSL,CONTROLLER:PLAINTEXT", &[]));
        assert!(!is_served(both, "A:SASL_SSL,CONTROLLER:SSL", &[]));
        let certificates = [("ssl.client.auth", "required")];
        assert!(is_served(both, "A:SASL_SSL,CONTROLLER:SSL", &certificates));
        assert!(!is_served(both, "A:SSL,CONTROLLER:PLAINTEXT", &certificates));
        let three = "A://:9092,B://:9094,CONTROLLER://:9093";
        assert!(!is_served(three, "A:SASL_SSL,B:PLAINTEXT,CONTROLLER:PLAINTEXT", &[]));
        assert!(!is_served("A://127.0.0.1:9092,CONTROLLER://:9093", "A:PLAINTEXT", &[]));
        assert!(!is_served(both, "A:PLAINTEXT,CONTROLER:SASL_SSL", &[]));
        let unnamed = broker(&[("controller.quorum.voters", "1@localhost:9093,2@localhost:9094")]);
        assert_eq!(unnamed.listeners.controller, None);
        let allowed = [(super::ANONYMOUS, "true")];
        assert!(is_served(both, "A:SASL_SSL,CONTROLLER:PLAINTEXT", &allowed));
    }
}
