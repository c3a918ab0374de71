//! The settings that protect a data directory against loss and unauthorized access.
//!
//! Invariant: a broker weakens none of them only because it is missing, as after a start without the configuration file. The
//! directory [stores](StoredSettings) their values, and a weaker value must be set explicitly.

use std::fmt;
use std::path::PathBuf;

use node::StoredSettings;
use node::metadata::image::Image;
use security::Protocol;

use super::authorization::{AUTHORIZER, AUTHORIZER_CLASSES};
use super::listeners::{Listener, protocol_map};
use super::topic::synonyms_of;
use super::{BrokerConfig, Origin, Settings, Value, properties, secured};

const LISTENERS: &str = "listeners";
const RECORDS_DELETED: &str = "records would be deleted sooner";

/// Which changes weaken a setting.
#[derive(Clone, Copy)]
enum Weakening {
    /// A lower number. A negative one means unlimited.
    Lower,
    /// A shorter time, in whichever unit of `log.retention.*` takes precedence.
    ShorterRetention,
    /// A further element in the list.
    NewElement,
    /// Any change, unless the stored value is one of these, which protect nothing.
    ChangeUnless(&'static [&'static str]),
    /// A client listener without TLS and authentication.
    Plaintext,
    /// A client listener whose name no longer stands for TLS or SASL.
    Remapped,
}

/// The protective settings, and the effect of weakening each. Those for TLS and SASL can also have a listener prefix.
#[rustfmt::skip]
const PROTECTIONS: [(&str, Weakening, &str); 27] = {
    use Weakening::{ChangeUnless, Lower, NewElement, Plaintext, Remapped, ShorterRetention};
    [
        (AUTHORIZER, ChangeUnless(&[]), "ACLs would not be enforced"),
        (LISTENERS, Plaintext, "clients would connect without TLS or authentication"),
        ("listener.security.protocol.map", Remapped, "a listener would lose TLS or authentication"),
        ("security.inter.broker.protocol", ChangeUnless(&[]), "nodes could connect without TLS"),
        ("ssl.client.auth", ChangeUnless(&["none"]), "clients would need no certificate"),
        ("ssl.enabled.protocols", NewElement, "more TLS versions would be accepted"),
        ("ssl.cipher.suites", ChangeUnless(&[]), "more cipher suites would be accepted"),
        ("ssl.principal.mapping.rules", ChangeUnless(&[]), "ACLs would apply to other users"),
        ("sasl.kerberos.principal.to.local.rules", ChangeUnless(&[]), "ACLs would apply to other users"),
        ("connections.max.reauth.ms", ChangeUnless(&["0"]), "sessions would not expire"),
        ("weir.admin.listener.name", ChangeUnless(&["none"]), "the admin listener could be open"),
        ("weir.audit.to", ChangeUnless(&["none"]), "the audit log would not be written there"),
        ("weir.console", ChangeUnless(&["on"]), "the console could show records"),
        ("weir.doors", NewElement, "more protocols would be served"),
        ("delete.topic.enable", ChangeUnless(&[]), "topics could be deleted"),
        ("log.retention.ms", ShorterRetention, RECORDS_DELETED),
        ("log.retention.minutes", ShorterRetention, RECORDS_DELETED),
        ("log.retention.hours", ShorterRetention, RECORDS_DELETED),
        ("log.retention.bytes", Lower, RECORDS_DELETED),
        ("log.cleanup.policy", NewElement, "records would be deleted"),
        ("log.cleaner.enable", ChangeUnless(&[]), "records would be compacted"),
        ("log.cleaner.min.compaction.lag.ms", Lower, "records would be compacted sooner"),
        ("log.cleaner.delete.retention.ms", Lower, "tombstones would be deleted sooner"),
        ("offsets.retention.minutes", Lower, "committed offsets would expire sooner"),
        ("transactional.id.expiration.ms", Lower, "transactional ids would expire sooner"),
        ("producer.id.expiration.ms", Lower, "duplicates would be detected for less time"),
        ("min.insync.replicas", Lower, "writes would be acknowledged with fewer replicas"),
    ]
};

/// A start that would weaken a data directory's protection only because settings are missing.
#[derive(Debug, thiserror::Error)]
pub struct MissingProtection {
    data_dir: PathBuf,
    missing: Vec<MissingSetting>,
}

#[derive(Debug)]
struct MissingSetting {
    name: String,
    stored: String,
    /// The value that would apply instead.
    fallback: String,
    effect: &'static str,
}

impl fmt::Display for MissingProtection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} depends on settings that are missing:", self.data_dir.display())?;
        for it in &self.missing {
            writeln!(f, "  without {}={}, {}", it.name, it.stored, it.effect)?;
        }
        f.write_str(
            "Start with these settings, for example in the file of --config. To give them up, start once with",
        )?;
        for it in &self.missing {
            write!(f, " --set {}={}", it.name, it.fallback)?;
        }
        match self.missing.iter().any(|it| it.name == LISTENERS) {
            true => f.write_str(", and without --listen"),
            false => Ok(()),
        }
    }
}

/// The protective static settings of `config` that differ from their defaults.
pub fn to_store(config: &BrokerConfig) -> StoredSettings {
    let mut clients = config.listeners.clients.iter();
    let is_secured = clients.any(|it| it.protocol != Protocol::Plaintext);
    let is_protective = |name: &str, value: &Value| match name {
        // The default may be secured by `listener.security.protocol.map`.
        LISTENERS => is_secured,
        _ => {
            let is_default = properties::broker_property(name).is_some_and(|it| it.default_value() == *value);
            protection_of(name).is_some() && !is_default && secured::unused_reason(config.settings(), name).is_none()
        }
    };
    let given = config.settings().set_at_start().map(|(name, value, _)| (name, value));
    let listeners = config.settings().value(LISTENERS);
    let protective = given
        .chain([(LISTENERS, &listeners)])
        .filter(|(name, value)| is_protective(name, value));
    StoredSettings(protective.map(|(name, it)| (name.to_owned(), text_of(it))).collect())
}

/// What the metadata shows of the settings of a directory that has stored none: one that is restored, adopted, new in its cluster,
/// or written by an earlier release.
pub fn infer(image: &Image, node_id: i32) -> StoredSettings {
    let mut stored = StoredSettings::default();
    if !image.acls().is_empty() {
        stored.0.insert(AUTHORIZER.to_owned(), AUTHORIZER_CLASSES[0].to_owned());
    }
    let endpoints = image.broker(node_id).into_iter().flat_map(|it| &it.endpoints);
    let secured: Vec<String> = endpoints
        .filter(|it| it.security_protocol != Protocol::Plaintext.id())
        .map(|it| format!("{}://{}:{}", it.name, it.host, it.port))
        .collect();
    if !secured.is_empty() {
        stored.0.insert(LISTENERS.to_owned(), secured.join(","));
    }
    stored
}

/// Fails if `config`, which includes the dynamic settings, is weaker than `stored` in a setting that it does not set explicitly.
pub fn check(config: &BrokerConfig, stored: &StoredSettings) -> Result<(), MissingProtection> {
    let (before, now) = (stored.settings(), config.settings());
    let mut missing = Vec::new();
    for (name, value) in &stored.0 {
        let Some((weakening, effect)) = protection_of(name) else {
            continue;
        };
        let is_changed =
            |other: &str| is_explicit(now, other) && stored.0.get(other) != Some(&text_of(&now.value(other)));
        let is_replaced = |other: &&str| family_of(other) == family_of(name) && is_changed(other);
        if is_explicit(now, name) || now.names().iter().any(is_replaced) || secured::unused_reason(now, name).is_some()
        {
            continue;
        }
        // A listener inherits the value without its prefix.
        let fallback = match now.value(name) {
            Value::Null => now.value(without_listener_prefix(name)),
            own => own,
        };
        let mut shown = text_of(&fallback);
        let is_weaker = match weakening {
            Weakening::Lower => match (before.optional_int(name), &fallback) {
                (Some(before), Value::Int(now)) => or_unlimited(*now) < or_unlimited(before),
                _ => false,
            },
            Weakening::ShorterRetention => {
                let ((decisive, unit, before_ms), (.., now_ms)) = (retention(&before), retention(now));
                shown = (now_ms / unit).to_string();
                decisive == name && now_ms < before_ms
            }
            Weakening::NewElement => shown
                .split_terminator(',')
                .any(|new| value.split(',').all(|it| it != new)),
            Weakening::ChangeUnless(open) => {
                shown != *value && !value.is_empty() && !open.iter().any(|it| it.eq_ignore_ascii_case(value))
            }
            Weakening::Plaintext => config
                .listeners
                .clients
                .iter()
                .any(|it| it.protocol == Protocol::Plaintext),
            Weakening::Remapped => config.listeners.clients.iter().any(|it| is_remapped(it, &before)),
        };
        if is_weaker {
            missing.push(MissingSetting {
                name: name.clone(),
                stored: value.clone(),
                fallback: shown,
                effect,
            });
        }
    }
    let data_dir = config.data_dir.clone();
    match missing.is_empty() {
        true => Ok(()),
        false => Err(MissingProtection { data_dir, missing }),
    }
}

fn protection_of(name: &str) -> Option<(Weakening, &'static str)> {
    let found = PROTECTIONS.iter().find(|it| it.0 == without_listener_prefix(name));
    found.map(|&(_, weakening, effect)| (weakening, effect))
}

fn is_remapped(listener: &Listener, before: &Settings) -> bool {
    let (map, now) = (protocol_map(before).unwrap_or_default(), listener.protocol);
    let was = map.get(&listener.name).and_then(|name| Protocol::named(name));
    was.is_some_and(|was| (was.has_tls() && !now.has_tls()) || (was.has_sasl() && !now.has_sasl()))
}

/// A package's defaults are not the operator's choice, and `--listen` chooses only an address.
fn is_explicit(settings: &Settings, name: &str) -> bool {
    !matches!(
        settings.origin(name),
        Origin::Default | Origin::Preset(_) | Origin::Flag("--listen")
    )
}

fn without_listener_prefix(name: &str) -> &str {
    let prefixed = name.strip_prefix("listener.name.").and_then(|it| it.split_once('.'));
    prefixed.map_or(name, |(_, rest)| rest)
}

/// The same for all settings that can take each other's place.
fn family_of(name: &str) -> &str {
    match synonyms_of("retention.ms").iter().any(|it| it.name == name) {
        true => "retention.ms",
        false => without_listener_prefix(name),
    }
}

/// The setting that decides the retention time, its unit in milliseconds, and that time.
fn retention(settings: &Settings) -> (&'static str, i64, i64) {
    let decisive = synonyms_of("retention.ms").iter().find_map(|it| {
        let time = or_unlimited(settings.optional_int(it.name)?);
        Some((it.name, it.unit, time.saturating_mul(it.unit)))
    });
    decisive.expect("log.retention.hours has a default")
}

fn or_unlimited(value: i64) -> i64 {
    if value < 0 { i64::MAX } else { value }
}

fn text_of(value: &Value) -> String {
    value.to_text().unwrap_or_default().replace(['\n', '\r'], " ")
}
