//! Detects advertised addresses that belong to an overridden listener, for example after `--listen` replaces a file's `listeners`.
//!
//! Advertising such an address would send clients to whatever listens there, such as the Kafka broker that the file came from.
//! An address with a different port belongs to a load balancer or a container, and is valid for any listener.

use super::HostPort;
use super::settings::{Origin, Settings};

/// Kafka's default port.
pub(super) const KAFKA_PORT: u16 = 9092;

/// Whether `listeners` supersedes `advertised.listeners`: it has higher precedence, or is a preset (such as ephemeral
/// ports) applied over a file.
pub(super) fn listeners_take_precedence(listeners: &Origin, advertised: &Origin) -> bool {
    let is_preset = matches!((listeners, advertised), (Origin::Preset(_), Origin::File { .. }));
    is_preset || listeners.layer() > advertised.layer()
}

/// Whether an advertised address has the port of the overridden listener with the same name and source.
pub(super) fn has_overridden_listener_port(
    settings: &Settings,
    advertised: &Origin,
    name: &str,
    address: &HostPort,
) -> bool {
    let same_layer = settings.hidden().iter().rfind(|hidden| {
        let is_same_layer = hidden.origin.layer() == advertised.layer();
        // Listeners derived from `KAFKA_ADVERTISED_LISTENERS` always have the same ports, so a match proves nothing.
        let is_derived = matches!(advertised, Origin::Environment(_)) && hidden.origin == *advertised;
        hidden.name == "listeners" && is_same_layer && !is_derived
    });
    let port = match same_layer {
        Some(hidden) => port_of(&hidden.value, name),
        None => matches!(advertised, Origin::File { .. }).then_some(KAFKA_PORT),
    };
    port == Some(address.port)
}

/// The port of the named listener. Overridden values are not validated, so this returns `None` if malformed.
fn port_of(listeners: &str, name: &str) -> Option<u16> {
    let mut all = listeners.split(',').filter_map(|listener| listener.split_once("://"));
    let (_, address) = all.find(|(other, _)| other.trim().eq_ignore_ascii_case(name))?;
    let (_, port) = address.trim().rsplit_once(':')?;
    port.parse().ok()
}
