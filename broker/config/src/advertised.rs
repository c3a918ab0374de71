//! `advertised.listeners`: which address belongs to which listener.
//!
//! Invariant: every listener gets an address that a client can connect to. What stands there for no listener is told, in
//! a warning where nothing is lost by it, else in a refusal.

use super::ConfigError;
use super::HostPort;
use super::outdated::{are_listeners_newer, is_of_hidden};
use super::settings::{Origin, Settings};

const NAME: &str = "advertised.listeners";

/// A listener's name and an address.
type Named = (String, HostPort);

/// The addresses that were set for listeners.
pub(super) struct Advertised {
    by_listener: Vec<Named>,
    /// Sentences for the log.
    pub(super) warnings: Vec<String>,
}

impl Advertised {
    /// Finds the listener of each address in `all`.
    pub(super) fn new(settings: &Settings, listeners: &[Named], all: Vec<Named>) -> Result<Self, ConfigError> {
        let (origin, listeners_origin) = (settings.origin(NAME), settings.origin("listeners"));
        let is_older = are_listeners_newer(&listeners_origin, &origin);
        let of_hidden: Vec<HostPort> = all
            .iter()
            .filter(|(name, address)| is_older && is_of_hidden(settings, &origin, name, address))
            .map(|(_, address)| address.clone())
            .collect();
        let conflict = |problem| {
            let origin = origin.clone();
            Err(ConfigError::Conflict { origin, problem })
        };
        let mut warnings = Vec::new();
        let (mut by_listener, mut left): (Vec<Named>, Vec<Named>) =
            all.into_iter().partition(|(name, _)| find(listeners, name).is_some());
        let missing: Vec<&str> = listeners
            .iter()
            .map(|(name, _)| name.as_str())
            .filter(|name| find(&by_listener, name).is_none())
            .collect();
        if let ([listener], [_], []) = (listeners, &left[..], &by_listener[..]) {
            // One listener and one address belong together, whatever their names.
            by_listener.extend(left.pop().map(|(_, address)| (listener.0.clone(), address)));
        } else if !left.is_empty() {
            let names = names(&left);
            if is_older {
                warnings.push(format!(
                    "{origin}: {NAME} entry {names} has no effect: {listeners_origin} sets other listeners"
                ));
            } else if missing.is_empty() {
                warnings.push(format!(
                    "{origin}: {NAME} has {names}, which is not in listeners and is not advertised. Add it to listeners, or remove it here"
                ));
            } else {
                let each: Vec<String> = missing.iter().map(|name| format!("{name}://HOST:PORT")).collect();
                // A flag takes one address.
                let how = match origin {
                    Origin::Flag(_) => format!("with --set {NAME}={}", each.join(",")),
                    _ => format!("as {}", each[0]),
                };
                return conflict(format!(
                    "{NAME} has {names}, which is not a listener, and no entry for {}: add one for each listener, {how}",
                    missing.join(", ")
                ));
            }
        } else if !by_listener.is_empty() && !missing.is_empty() {
            warnings.push(format!(
                "{origin}: {NAME} has no entry for {}: its listen address is advertised",
                missing.join(", ")
            ));
        }
        if is_older {
            // A listener with a free port is at none that was known before.
            let leads_elsewhere = |(name, address): &Named| {
                let port = find(listeners, name).map_or(0, |listener| listener.port);
                port == 0 || (port != address.port && of_hidden.contains(address))
            };
            let (dropped, kept): (Vec<Named>, _) = by_listener.into_iter().partition(leads_elsewhere);
            by_listener = kept;
            warnings.extend((!dropped.is_empty()).then(|| no_effect(&origin, &listeners_origin, listeners, &dropped)));
        }
        if matches!(origin, Origin::Preset(_)) {
            // It is not the reader who advertised this.
            warnings.clear();
        }
        // Without a host it is this machine's name that is meant.
        let leads_nowhere = |address: &HostPort| address.is_wildcard() && !address.host.is_empty();
        match by_listener.iter().find(|(_, address)| leads_nowhere(address)) {
            Some((_, address)) => conflict(format!(
                "clients cannot connect to {address}: advertise a name or an address of this host"
            )),
            None => Ok(Advertised { by_listener, warnings }),
        }
    }

    /// What the clients of a listener are told.
    pub(super) fn of(&self, name: &str, listen: &HostPort, host_name: &str) -> HostPort {
        let default = || HostPort {
            host: match listen.is_wildcard() {
                true => host_name.to_owned(),
                false => listen.host.clone(),
            },
            port: listen.port,
        };
        let mut address = find(&self.by_listener, name).cloned().unwrap_or_else(default);
        if address.host.is_empty() {
            host_name.clone_into(&mut address.host);
        }
        address
    }
}

fn find<'a>(all: &'a [Named], name: &str) -> Option<&'a HostPort> {
    all.iter().find(|(other, _)| other == name).map(|(_, address)| address)
}

/// What is said of addresses that clients are not told, with those that they are told.
fn no_effect(origin: &Origin, listeners_origin: &Origin, listeners: &[Named], dropped: &[Named]) -> String {
    let old: Vec<String> = dropped.iter().map(|(_, address)| address.to_string()).collect();
    let new = dropped.iter().filter_map(|(name, _)| find(listeners, name));
    let new: Vec<String> = new.map(HostPort::to_string).collect();
    format!(
        "{origin}: {} of {NAME} has no effect: {listeners_origin} listens on {} instead, and that address is advertised. Set \
         --advertise (or {NAME}) to advertise another",
        old.join(", "),
        new.join(", ")
    )
}

fn names(all: &[Named]) -> String {
    let names: Vec<&str> = all.iter().map(|(name, _)| name.as_str()).collect();
    names.join(", ")
}
