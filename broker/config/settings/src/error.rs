//! Configuration errors. Each message is one sentence that says how to fix the problem.

use std::fmt;

use thiserror::Error;

use super::properties::{self, Reason};
use super::settings::{Origin, Settings};

/// Why a value is invalid.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum InvalidValue {
    /// Not a number of the property's type.
    #[error("expected a number of type {kind}")]
    NotANumber {
        /// Kafka's name for the type.
        kind: &'static str,
    },
    /// Neither `true` nor `false`.
    #[error("expected true or false")]
    NotABoolean,
    /// A number outside its bounds.
    #[error("expected a number {}", AllowedRange(*.least, *.most, *.exception))]
    OutOfRange {
        /// The minimum.
        least: f64,
        /// The maximum.
        most: f64,
        /// A special value that is allowed outside the range.
        exception: Option<i64>,
    },
    /// Not one of the allowed values.
    #[error("expected one of: {allowed}")]
    NotOneOf {
        /// The allowed values, separated by commas.
        allowed: String,
    },
    /// A required value is empty.
    #[error("it must not be empty")]
    Empty,
    /// A list has an empty element.
    #[error("the list has an empty element; remove the extra comma")]
    EmptyElement,
    /// The value has the wrong format.
    #[error("expected {expected}")]
    Malformed { expected: &'static str },
    /// The value is invalid or suspicious, and a correction can be suggested.
    #[error("{hint}")]
    Hinted { hint: String },
}

struct AllowedRange(f64, f64, Option<i64>);

impl fmt::Display for AllowedRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0.is_finite(), self.1.is_finite()) {
            (true, true) => write!(f, "from {} to {}", self.0, self.1)?,
            (true, false) => write!(f, "of at least {}", self.0)?,
            (false, _) => write!(f, "of at most {}", self.1)?,
        }
        self.2.map_or(Ok(()), |exception| write!(f, ", or {exception}"))
    }
}

/// For a value from a properties file, suggests overriding it with `--set`: the file may be shared with another broker
/// and must then stay unchanged.
fn override_hint(origin: &Origin, name: &str) -> String {
    let property = properties::broker_property(name).filter(|_| matches!(origin, Origin::File { .. }));
    property.map_or_else(String::new, |property| {
        let default = property.default.unwrap_or_default();
        format!(", or override it with --set {name}={default}")
    })
}

fn suggestion(nearest: &str) -> String {
    if nearest.is_empty() {
        String::new()
    } else {
        format!("; did you mean {nearest}?")
    }
}

/// A configuration that cannot be used.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum ConfigError {
    /// A line of a properties file, or a `--set`, that is not an assignment.
    #[error("{origin}: {problem}")]
    Syntax { origin: Origin, problem: String },
    /// An unknown property name.
    #[error("{origin}: unknown property {name}{}", suggestion(.nearest))]
    Unknown {
        origin: Origin,
        name: String,
        /// The most similar known name, or empty if none is close.
        nearest: String,
    },
    /// An invalid value for a known property.
    #[error("{origin}: invalid value {value:?} for {name}: {problem}")]
    Invalid {
        origin: Origin,
        name: String,
        /// The value, or `(hidden)`.
        value: String,
        problem: InvalidValue,
    },
    /// The value asks for a feature that Weir does not support.
    #[error("{origin}: {name} is not supported ({}); remove it{}", .reason.text(), override_hint(.origin, .name))]
    Refused {
        origin: Origin,
        name: String,
        reason: Reason,
    },
    /// The value conflicts with other settings.
    #[error("{origin}: {problem}")]
    Conflict {
        origin: Origin,
        /// Describes the conflict and how to fix it.
        problem: String,
    },
    /// A dynamic change of a property that needs a restart, or a cluster-wide change of a per-broker property.
    #[error("{name} cannot be changed {how}")]
    NotDynamic {
        name: String,
        /// The kind of change that was attempted, for the message.
        how: &'static str,
    },
}

impl ConfigError {
    /// Where the offending value was set.
    pub fn origin(&self) -> Option<&Origin> {
        match self {
            ConfigError::Syntax { origin, .. }
            | ConfigError::Unknown { origin, .. }
            | ConfigError::Invalid { origin, .. }
            | ConfigError::Refused { origin, .. }
            | ConfigError::Conflict { origin, .. } => Some(origin),
            ConfigError::NotDynamic { .. } => None,
        }
    }
}

/// A problem with the setting `name`, reported where it was set.
pub fn conflict(settings: &Settings, name: &str, problem: impl Into<String>) -> ConfigError {
    conflict_at(&settings.origin(name), problem)
}

/// Like [`conflict`], for a value that comes from `origin`.
pub fn conflict_at(origin: &Origin, problem: impl Into<String>) -> ConfigError {
    let (origin, problem) = (origin.clone(), problem.into());
    ConfigError::Conflict { origin, problem }
}
