//! Detects advertised addresses that belong to an overridden listener, for example after `--listen` replaces a file's `listeners`.
//!
//! Advertising such an address would send clients to whatever listens there, such as the Kafka broker that the file came from.
//! An address with a different port belongs to a load balancer or a container, and is valid for any listener.

use super::HostPort;
use super::settings::{Origin, Settings};

/// Where Kafka listens without `listeners`.
pub(super) const KAFKA_PORT: u16 = 9092;

/// Whether listeners were set without a thought of what is advertised: on top of it, or by a flag that takes free ports.
pub(super) fn are_listeners_newer(listeners: &Origin, advertised: &Origin) -> bool {
    let is_preset = matches!((listeners, advertised), (Origin::Preset(_), Origin::File { .. }));
    is_preset || listeners.layer() > advertised.layer()
}

/// Whether an address, advertised under a name, has the port on which the same place listens under that name.
pub(super) fn is_of_overridden(settings: &Settings, advertised: &Origin, name: &str, address: &HostPort) -> bool {
    let of_same_place = settings.hidden().iter().rfind(|hidden| {
        let is_same_place = hidden.origin.layer() == advertised.layer();
        // Where a variable sets the advertised ones alone, the listeners are made of them, and their ports prove nothing.
        let is_made_of_it = matches!(advertised, Origin::Environment(_)) && hidden.origin == *advertised;
        hidden.name == "listeners" && is_same_place && !is_made_of_it
    });
    let port = match of_same_place {
        Some(hidden) => port_of(&hidden.value, name),
        None => matches!(advertised, Origin::File { .. }).then_some(KAFKA_PORT),
    };
    port == Some(address.port)
}

/// The port of a listener. What is hidden was not checked, and a wrong value has none.
fn port_of(listeners: &str, name: &str) -> Option<u16> {
    let mut all = listeners.split(',').filter_map(|listener| listener.split_once("://"));
    let (_, address) = all.find(|(other, _)| other.trim().eq_ignore_ascii_case(name))?;
    let (_, port) = address.trim().rsplit_once(':')?;
    port.parse().ok()
}
