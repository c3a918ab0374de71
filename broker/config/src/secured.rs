//! Per-listener TLS and SASL settings.

use std::time::Duration;

use security::{Properties, Protocol};
use weir_settings::hint;

use super::error::conflict;
use super::listeners::{Listener, protocol_map};
use super::properties::{BrokerName, find_broker_name};
use super::settings::{Origin, Settings};
use super::{ConfigError, HostPort, PeerTls};

/// Security properties other than `ssl.*` and `sasl.*`.
const OTHER_PROPERTIES: [&str; 2] = ["connections.max.reauth.ms", PRINCIPAL_BUILDER];
const CLIENT_AUTH: &str = "ssl.client.auth";
const PRINCIPAL_BUILDER: &str = "principal.builder.class";
/// The only supported principal builder.
const DEFAULT_PRINCIPAL_BUILDER: &str = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
/// Names the listener whose security settings the admin listener uses.
const ADMIN_LISTENER: &str = "weir.admin.listener.name";

/// Limits for unauthenticated connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandshakeConfig {
    /// `weir.max.handshakes`.
    pub max_handshakes: usize,
    /// `weir.handshake.timeout.ms`.
    pub timeout: Duration,
    /// `sasl.server.max.receive.size`.
    pub max_frame_bytes: usize,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay: Duration,
}

impl HandshakeConfig {
    pub(super) fn new(settings: &Settings) -> Self {
        let millis = |name| Duration::from_millis(settings.long(name).unsigned_abs());
        HandshakeConfig {
            max_handshakes: settings.count("weir.max.handshakes"),
            timeout: millis("weir.handshake.timeout.ms"),
            max_frame_bytes: usize::try_from(settings.long("sasl.server.max.receive.size")).unwrap_or(0),
            failure_delay: millis("connection.failed.authentication.delay.ms"),
        }
    }
}

/// A listener's security properties: the broker-wide values, overridden by those prefixed with
/// `listener.name.<listener>.`. A mechanism prefix is kept, as in `plain.sasl.jaas.config`. As in Kafka, a SASL
/// listener honors `ssl.client.auth` only with the listener prefix.
pub fn of_listener(settings: &Settings, listener: &str, protocol: Protocol) -> Properties {
    let prefix = format!("listener.name.{}.", listener.to_ascii_lowercase());
    let is_common = |name: &str| match name {
        CLIENT_AUTH => !protocol.has_sasl(),
        _ => name.starts_with("ssl.") || name.starts_with("sasl.") || OTHER_PROPERTIES.contains(&name),
    };
    let names = settings.names();
    let common = names.iter().filter(|name| is_common(name)).map(|name| (*name, *name));
    let own = names.iter().filter_map(|name| {
        let (before, rest) = name.split_at_checked(prefix.len())?;
        before.eq_ignore_ascii_case(&prefix).then_some((*name, rest))
    });
    let value = |(name, short)| Some((short, settings.value(name).to_text()?));
    common.chain(own).filter_map(value).collect()
}

/// Rejects a custom principal builder. Ignoring it would change principal names, so ACLs would apply to the wrong
/// users.
pub(super) fn reject_custom_principal_builder(settings: &Settings, listeners: &[Listener]) -> Result<(), ConfigError> {
    let secured = listeners
        .iter()
        .filter(|listener| listener.protocol != Protocol::Plaintext);
    let mut classes = secured.filter_map(|listener| listener.security.get(PRINCIPAL_BUILDER));
    match classes.find(|class| *class != DEFAULT_PRINCIPAL_BUILDER) {
        Some(class) => {
            let problem = format!(
                "{PRINCIPAL_BUILDER} is {class}, but Weir cannot load Java classes: remove it, and map certificates to users with \
                 ssl.principal.mapping.rules"
            );
            Err(conflict(settings, PRINCIPAL_BUILDER, problem))
        }
        None => Ok(()),
    }
}

/// The listener whose TLS and authentication the admin listener uses. The default is the first secured listener, or
/// none if the admin address is loopback or a remotely reachable listener is plaintext.
pub(super) fn admin_security(
    settings: &Settings,
    listeners: &[Listener],
    admin: &HostPort,
) -> Result<Option<String>, ConfigError> {
    let is_secured = |listener: &&Listener| listener.protocol != Protocol::Plaintext;
    let Some(name) = settings.text(ADMIN_LISTENER) else {
        let mut reachable = listeners.iter().filter(|listener| !listener.listen.is_loopback());
        let is_open = admin.is_loopback() || reachable.any(|listener| !is_secured(&listener));
        let first = listeners.iter().find(is_secured).filter(|_| !is_open);
        return Ok(first.map(|listener| listener.name.clone()));
    };
    match listeners
        .iter()
        .find(|listener| listener.name.eq_ignore_ascii_case(&name))
    {
        Some(listener) => Ok(Some(listener).filter(is_secured).map(|listener| listener.name.clone())),
        None if name.eq_ignore_ascii_case("none") => Ok(None),
        None => {
            let names: Vec<_> = listeners.iter().map(|listener| listener.name.as_str()).collect();
            let problem = format!(
                "{ADMIN_LISTENER} is {name}, which is not a listener: use one of {}, or none",
                names.join(", ")
            );
            Err(conflict(settings, ADMIN_LISTENER, problem))
        }
    }
}

fn is_secret(name: &str) -> bool {
    matches!(find_broker_name(name), Some(BrokerName::Property(it) | BrokerName::OfListener(it)) if it.is_sensitive())
}

/// Rejects a secret that contains an unresolved reference, unless no listener uses SASL or the setting has no effect.
pub(super) fn reject_unresolved_secrets(settings: &Settings, listeners: &[Listener]) -> Result<(), ConfigError> {
    if !listeners.iter().any(|listener| listener.protocol.has_sasl()) {
        return Ok(());
    }
    for (name, value, _) in settings.set_at_start().filter(|(name, ..)| is_secret(name)) {
        let hint = value.to_text().and_then(|text| hint::of_secret(&text));
        if let Some(hint) = hint.filter(|_| unused_reason(settings, name).is_none()) {
            return Err(conflict(settings, name, format!("{name}: {hint}")));
        }
    }
    Ok(())
}

/// Warns about each secret that is passed on the command line.
pub(super) fn command_line_secret_warnings(settings: &Settings) -> Vec<String> {
    let shown = settings
        .set_at_start()
        .filter(|(name, _, origin)| **origin == Origin::Set && is_secret(name));
    shown
        .map(|(name, ..)| {
            format!(
                "--set {name}: the value is visible to all local users in the process list. Put it in a file (--config)"
            )
        })
        .collect()
}

/// Returns why a TLS or SASL setting has no effect, if no listener that it applies to uses that protocol.
pub(super) fn unused_reason(settings: &Settings, name: &str) -> Option<&'static str> {
    let (only, rest) = match name
        .strip_prefix("listener.name.")
        .and_then(|rest| rest.split_once('.'))
    {
        Some((listener, rest)) => (Some(listener), rest),
        None => (None, name),
    };
    let (applies_to, why): (fn(Protocol) -> bool, _) = match rest {
        CLIENT_AUTH if only.is_none() => (
            |protocol| protocol == Protocol::Ssl,
            "it applies to SSL listeners; for a SASL_SSL listener, prefix it with listener.name.NAME.",
        ),
        _ if rest.starts_with("ssl.") => (Protocol::has_tls, "it applies to no listener that uses SSL or SASL_SSL"),
        _ if rest.starts_with("sasl.") || rest.contains(".sasl.") || rest.ends_with(OTHER_PROPERTIES[0]) => (
            Protocol::has_sasl,
            "it applies to no listener that uses SASL_SSL or SASL_PLAINTEXT",
        ),
        PRINCIPAL_BUILDER => (
            |protocol| protocol != Protocol::Plaintext,
            "it applies to no listener that authenticates clients",
        ),
        _ => return None,
    };
    let map = protocol_map(settings).unwrap_or_default();
    let listeners = settings.list("listeners");
    let names = listeners
        .iter()
        .filter_map(|listener| Some(listener.split_once("://")?.0.to_ascii_uppercase()));
    let peer_tls = PeerTls::new(settings)
        .ok()
        .flatten()
        .filter(|_| rest.starts_with("ssl."));
    let names = names.chain(peer_tls.map(|tls| tls.listener));
    let mut names = names.filter(|name| only.is_none_or(|only| only.eq_ignore_ascii_case(name)));
    let is_used = names.any(|name| Protocol::named(map.get(&name).unwrap_or(&name)).is_some_and(applies_to));
    (!is_used).then_some(why)
}
