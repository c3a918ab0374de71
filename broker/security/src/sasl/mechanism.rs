//! SASL mechanisms and their per-mechanism settings.

use std::str::FromStr;

use super::{Hash, SaslError, kerberos};
use crate::Properties;

pub(super) const ENABLED_MECHANISMS_PROPERTY: &str = "sasl.enabled.mechanisms";

/// A SASL mechanism other than GSSAPI.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// PLAIN: sends the user name and password.
    Plain,
    /// SCRAM: proves the password without sending it.
    Scram(Hash),
    /// OAUTHBEARER: a token signed by an identity provider.
    Bearer,
}

impl Mechanism {
    /// All variants.
    pub const ALL: [Mechanism; 4] = [
        Self::Plain,
        Self::Scram(Hash::Sha256),
        Self::Scram(Hash::Sha512),
        Self::Bearer,
    ];

    /// The name in settings and on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Self::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Self::Bearer => "OAUTHBEARER",
        }
    }

    /// Parses a mechanism name. `setting` is used in the error.
    pub(super) fn parse(setting: &str, name: &str) -> Result<Self, SaslError> {
        let found = Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let supported = Self::ALL.map(Self::name).join(", ");
            let problem = format!("names {name}, which is not supported: use one of {supported}, GSSAPI");
            SaslError::invalid_setting(setting, problem)
        })
    }

    /// A listener's enabled mechanisms, without GSSAPI. Defaults to both SCRAM variants.
    pub fn enabled(properties: &Properties) -> Result<Vec<Self>, SaslError> {
        let mut enabled = Vec::new();
        let names = properties.list(ENABLED_MECHANISMS_PROPERTY);
        for name in names.iter().filter(|name| !kerberos::is_name(name)) {
            let mechanism = Self::parse(ENABLED_MECHANISMS_PROPERTY, name)?;
            if !enabled.contains(&mechanism) {
                enabled.push(mechanism);
            }
        }
        if names.is_empty() {
            enabled.extend(Hash::ALL.map(Self::Scram));
        }
        Ok(enabled)
    }
}

/// A listener's settings, overridden by those prefixed with a mechanism's name.
pub(super) fn settings_of(mechanism: &str, properties: &Properties) -> Properties {
    let prefix = format!("{}.", mechanism.to_ascii_lowercase());
    let own = properties
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(&prefix)?, value)));
    properties.iter().chain(own).collect()
}

/// Parses a non-negative integer setting.
pub(super) fn parse_number_setting<T: FromStr>(
    properties: &Properties,
    name: &str,
    default: T,
) -> Result<T, SaslError> {
    let refused = |_| SaslError::invalid_setting(name, "must be a non-negative integer");
    properties
        .get(name)
        .map_or(Ok(default), |it| it.parse().map_err(refused))
}

/// Rejects a setting that names a Java class, unless it is a Kafka class that Weir emulates. `supported` lists their
/// simple names.
pub(super) fn check_class(properties: &Properties, name: &str, supported: &[&str]) -> Result<(), SaslError> {
    match properties.get(name) {
        Some(class) if !supported.iter().any(|supported| is_kafka_class(class, supported)) => {
            Err(SaslError::invalid_setting(
                name,
                format!("names {class}, but Weir cannot load Java classes: remove the setting"),
            ))
        }
        _ => Ok(()),
    }
}

/// Whether `class` is Kafka's security class with this simple name.
pub(super) fn is_kafka_class(class: &str, simple_name: &str) -> bool {
    class.starts_with("org.apache.kafka.common.security.") && class.rsplit('.').next() == Some(simple_name)
}
