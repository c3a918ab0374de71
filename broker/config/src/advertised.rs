//! Matches the entries of `advertised.listeners` to listeners.
//!
//! Invariant: every listener gets an address that clients can connect to. An entry without a listener causes a warning
//! if it is harmless, and an error otherwise.

use super::error::conflict_at;
use super::settings::{Origin, Settings};
use super::stale_advertised::{has_overridden_listener_port, listeners_take_precedence};
use super::{ConfigError, HostPort};

const ADVERTISED_LISTENERS: &str = "advertised.listeners";

/// A listener name and its address.
type Entry = (String, HostPort);

/// The configured advertised addresses.
pub(super) struct Advertised {
    by_listener: Vec<Entry>,
    pub(super) warnings: Vec<String>,
}

impl Advertised {
    /// Matches each address in `all` to its listener.
    pub(super) fn new(settings: &Settings, listeners: &[Entry], all: Vec<Entry>) -> Result<Self, ConfigError> {
        let (origin, listeners_origin) = (settings.origin(ADVERTISED_LISTENERS), settings.origin("listeners"));
        let is_overridden = listeners_take_precedence(&listeners_origin, &origin);
        let stale: Vec<HostPort> = all
            .iter()
            .filter(|(name, address)| is_overridden && has_overridden_listener_port(settings, &origin, name, address))
            .map(|(_, address)| address.clone())
            .collect();
        let conflict = |problem: String| Err(conflict_at(&origin, problem));
        let mut warnings = Vec::new();
        let (mut by_listener, mut unmatched): (Vec<Entry>, Vec<Entry>) =
            all.into_iter().partition(|(name, _)| find(listeners, name).is_some());
        let missing: Vec<&str> = listeners
            .iter()
            .map(|(name, _)| name.as_str())
            .filter(|name| find(&by_listener, name).is_none())
            .collect();
        if let ([listener], [_], []) = (listeners, &unmatched[..], &by_listener[..]) {
            // A single address applies to a single listener, even if their names differ.
            by_listener.extend(unmatched.pop().map(|(_, address)| (listener.0.clone(), address)));
        } else if !unmatched.is_empty() {
            let names = join_listener_names(&unmatched);
            if is_overridden {
                warnings.push(format!(
                    "{origin}: {ADVERTISED_LISTENERS} entry {names} has no effect: {listeners_origin} sets other listeners"
                ));
            } else if missing.is_empty() {
                warnings.push(format!(
                    "{origin}: {ADVERTISED_LISTENERS} has {names}, which is not in listeners and is not advertised. Add it to listeners, or remove it here"
                ));
            } else {
                let each: Vec<String> = missing.iter().map(|name| format!("{name}://HOST:PORT")).collect();
                // The flag takes only one address, so suggest `--set`.
                let how = match origin {
                    Origin::Flag(_) => format!("with --set {ADVERTISED_LISTENERS}={}", each.join(",")),
                    _ => format!("as {}", each[0]),
                };
                return conflict(format!(
                    "{ADVERTISED_LISTENERS} has {names}, which is not a listener, and no entry for {}: add one for each listener, {how}",
                    missing.join(", ")
                ));
            }
        } else if !by_listener.is_empty() && !missing.is_empty() {
            warnings.push(format!(
                "{origin}: {ADVERTISED_LISTENERS} has no entry for {}: its listen address is advertised",
                missing.join(", ")
            ));
        }
        if is_overridden {
            // A listener on an ephemeral port (0) cannot match a previously configured address.
            let is_stale = |(name, address): &Entry| {
                let port = find(listeners, name).map_or(0, |listener| listener.port);
                port == 0 || (port != address.port && stale.contains(address))
            };
            let (dropped, kept): (Vec<Entry>, _) = by_listener.into_iter().partition(is_stale);
            by_listener = kept;
            warnings.extend(
                (!dropped.is_empty())
                    .then(|| ignored_addresses_warning(&origin, &listeners_origin, listeners, &dropped)),
            );
        }
        if matches!(origin, Origin::Preset(_)) {
            // The value comes from a preset, not from the user, so do not warn about it.
            warnings.clear();
        }
        // An empty host means this machine's host name.
        let is_unreachable = |address: &HostPort| address.is_wildcard() && !address.host.is_empty();
        match by_listener.iter().find(|(_, address)| is_unreachable(address)) {
            Some((_, address)) => conflict(format!(
                "clients cannot connect to {address}: advertise a name or an address of this host"
            )),
            None => Ok(Advertised { by_listener, warnings }),
        }
    }

    /// The address to advertise for a listener.
    pub(super) fn address_for(&self, name: &str, listen: &HostPort, host_name: &str) -> HostPort {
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

fn find<'a>(all: &'a [Entry], name: &str) -> Option<&'a HostPort> {
    all.iter().find(|(other, _)| other == name).map(|(_, address)| address)
}

/// The warning that lists the ignored addresses and the addresses advertised instead.
fn ignored_addresses_warning(
    origin: &Origin,
    listeners_origin: &Origin,
    listeners: &[Entry],
    dropped: &[Entry],
) -> String {
    let old: Vec<String> = dropped.iter().map(|(_, address)| address.to_string()).collect();
    let new = dropped.iter().filter_map(|(name, _)| find(listeners, name));
    let new: Vec<String> = new.map(HostPort::to_string).collect();
    format!(
        "{origin}: {} of {ADVERTISED_LISTENERS} has no effect: {listeners_origin} listens on {} instead, and that address is advertised. Set \
         --advertise (or {ADVERTISED_LISTENERS}) to advertise another",
        old.join(", "),
        new.join(", ")
    )
}

fn join_listener_names(all: &[Entry]) -> String {
    let names: Vec<&str> = all.iter().map(|(name, _)| name.as_str()).collect();
    names.join(", ")
}
