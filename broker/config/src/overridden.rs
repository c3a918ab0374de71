//! Warnings for security settings that a higher-precedence source overrides, as `--listen` does with a file's `listeners`.
//!
//! An overridden value is not validated, so that a flag can correct a file. An operator who relies on the file still has to
//! learn that connections are not secured.

use super::authorization::{AUTHORIZER, NO_AUTHORIZER};
use super::listeners::protocol_map;
use super::settings::{Assignment, Settings, checked_property};
use super::{ConfigError, properties};

/// One warning per overridden security setting, naming both sources.
pub(super) fn warnings(settings: &Settings) -> Vec<String> {
    let warning = |hidden: &Assignment| {
        let why = match hidden.name.as_str() {
            "listeners" if is_secured(settings, &hidden.value) => "connections are neither encrypted nor authenticated",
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

/// Whether a `listeners` value includes a client listener with TLS or SASL.
fn is_secured(settings: &Settings, listeners: &str) -> bool {
    let protocols = protocol_map(settings).unwrap_or_default();
    let quorum = settings.list("controller.listener.names");
    let mut names = listeners.split(',').filter_map(|listener| listener.split_once("://"));
    names.any(|(name, _)| {
        let name = name.trim().to_ascii_uppercase();
        let protocol = protocols.get(&name).unwrap_or(&name);
        protocol != "PLAINTEXT" && !quorum.iter().any(|quorum| quorum.eq_ignore_ascii_case(&name))
    })
}

/// Why the value would have been rejected if it had not been overridden.
fn rejection_reason(name: &str, hidden: &Assignment) -> Option<&'static str> {
    let property = properties::broker_property(name).filter(|property| !property.is_sensitive())?;
    match checked_property(property, name, &hidden.value, &hidden.origin) {
        Err(ConfigError::Refused { reason, .. }) => Some(reason.text()),
        _ => None,
    }
}
