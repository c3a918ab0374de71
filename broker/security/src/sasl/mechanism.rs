//! The mechanisms, and the settings that each has of its own.

use std::str::FromStr;

use super::{Hash, SaslError};
use crate::Properties;

const ENABLED: &str = "sasl.enabled.mechanisms";

/// A way to log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// Name and password as they are.
    Plain,
    /// A proof of the password, which itself is never sent.
    Scram(Hash),
    /// A signed token of an identity provider.
    Bearer,
}

impl Mechanism {
    /// All that are served.
    pub const ALL: [Mechanism; 4] = [
        Self::Plain,
        Self::Scram(Hash::Sha256),
        Self::Scram(Hash::Sha512),
        Self::Bearer,
    ];

    /// Its name in settings and on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Self::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Self::Bearer => "OAUTHBEARER",
        }
    }

    /// The one that the setting `setting` names.
    pub(super) fn named(setting: &str, name: &str) -> Result<Self, SaslError> {
        let found = Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let served = Self::ALL.map(Self::name).join(", ");
            let problem = format!("names {name}, which is not supported: use one of {served}");
            SaslError::setting(setting, problem)
        })
    }

    /// Those of a listener; both of SCRAM where it names none.
    pub fn enabled(properties: &Properties) -> Result<Vec<Self>, SaslError> {
        let mut enabled = Vec::new();
        for name in properties.list(ENABLED) {
            let mechanism = Self::named(ENABLED, name)?;
            if !enabled.contains(&mechanism) {
                enabled.push(mechanism);
            }
        }
        if enabled.is_empty() {
            enabled.extend(Hash::ALL.map(Self::Scram));
        }
        Ok(enabled)
    }

    /// A listener's settings, with those that stand behind this mechanism's name in the place of the general ones.
    pub(super) fn settings(self, properties: &Properties) -> Properties {
        let prefix = format!("{}.", self.name().to_ascii_lowercase());
        let own = properties
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(&prefix)?, value)));
        properties.iter().chain(own).collect()
    }
}

/// A setting that is a number, zero or more.
pub(super) fn number<T: FromStr>(properties: &Properties, name: &str, default: T) -> Result<T, SaslError> {
    let refused = |_| SaslError::setting(name, "must be a non-negative integer");
    properties
        .get(name)
        .map_or(Ok(default), |it| it.parse().map_err(refused))
}

/// Refuses a Java class, but for those of Kafka's own whose work is done here; `served` are their names without the package.
pub(super) fn check_class(properties: &Properties, name: &str, served: &[&str]) -> Result<(), SaslError> {
    match properties.get(name) {
        Some(class) if !served.iter().any(|served| is_kafkas(class, served)) => Err(SaslError::setting(
            name,
            format!("names {class}, but Weir cannot load Java classes: remove the setting"),
        )),
        _ => Ok(()),
    }
}

/// Whether `class` is the one of Kafka's that is called `short`.
pub(super) fn is_kafkas(class: &str, short: &str) -> bool {
    class.starts_with("org.apache.kafka.common.security.") && class.rsplit('.').next() == Some(short)
}
