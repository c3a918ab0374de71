//! Security settings that a higher-precedence source overrides.
//!
//! An overridden value is not validated, so that a flag can correct a file. An operator who relies on the file still has to
//! learn that connections are not secured.

use security::Protocol;

use super::authorization::{AUTHORIZER, NO_AUTHORIZER};
use super::error::conflict;
use super::listeners::protocol_map;
use super::settings::{Assignment, Origin, Settings, checked_property};
use super::{ConfigError, HostPort, properties};

/// Rejects `--listen` in place of secured `listeners`: the flag names an address, but would also turn off TLS and SASL. A loopback
/// address, as for trying out a file, is no more open than the default.
pub(super) fn reject_plaintext_flag(settings: &Settings) -> Result<(), ConfigError> {
    let is_secured = |it: &&Assignment| it.name == "listeners" && is_replaced_by_plaintext(settings, &it.value);
    let is_loopback = |it: &str| it.parse::<HostPort>().is_ok_and(|it| it.is_loopback());
    let listener = settings.text("listeners").unwrap_or_default();
    let is_exposed = settings.origin("listeners") == Origin::Flag("--listen")
        && !listener.strip_prefix("PLAINTEXT://").is_some_and(is_loopback);
    match settings.hidden().iter().find(is_secured) {
        Some(Assignment { value, origin, .. }) if is_exposed => {
            let problem = format!(
                "it would replace listeners={value} from {origin} with a port without TLS or authentication: remove --listen, and \
                 change listeners instead"
            );
            Err(conflict(settings, "listeners", problem))
        }
        _ => Ok(()),
    }
}

/// One warning per overridden security setting, naming both sources.
pub(super) fn warnings(settings: &Settings) -> Vec<String> {
    let warning = |hidden: &Assignment| {
        let why = match hidden.name.as_str() {
            "listeners" if is_replaced_by_plaintext(settings, &hidden.value) => {
                "connections are neither encrypted nor authenticated"
            }
            AUTHORIZER if !hidden.value.trim().is_empty() && settings.text(AUTHORIZER).is_none() => NO_AUTHORIZER,
            name => rejection_reason(name, hidden)?,
        };
        let Assignment { name, value, origin } = hidden;
        Some(format!(
            "{} overrides {name}={value} from {origin}: {why}",
            settings.origin(name)
        ))
    };
    settings.hidden().iter().filter_map(warning).collect()
}

/// Whether the `overridden` value of `listeners` has a client listener with TLS or SASL, and the effective value has one
/// with neither.
fn is_replaced_by_plaintext(settings: &Settings, overridden: &str) -> bool {
    let effective = settings.text("listeners").unwrap_or_default();
    client_protocols(settings, overridden).any(|it| Protocol::named(&it).is_some_and(|it| it != Protocol::Plaintext))
        && client_protocols(settings, &effective).any(|it| it == "PLAINTEXT")
}

/// The security protocol of each client listener in a `listeners` value.
fn client_protocols(settings: &Settings, listeners: &str) -> impl Iterator<Item = String> {
    let protocols = protocol_map(settings).unwrap_or_default();
    let quorum = settings.list("controller.listener.names");
    listeners
        .split(',')
        .filter_map(|listener| Some(listener.split_once("://")?.0.trim().to_ascii_uppercase()))
        .filter(move |name| !quorum.iter().any(|quorum| quorum.eq_ignore_ascii_case(name)))
        .map(move |name| protocols.get(&name).cloned().unwrap_or(name))
}

/// Why the value would have been rejected if it had not been overridden.
fn rejection_reason(name: &str, hidden: &Assignment) -> Option<&'static str> {
    let property = properties::broker_property(name).filter(|property| !property.is_sensitive())?;
    match checked_property(property, name, &hidden.value, &hidden.origin) {
        Err(ConfigError::Refused { reason, .. }) => Some(reason.text()),
        _ => None,
    }
}
