//! What can be wrong with a configuration. Each message is one sentence that says what to do.

use std::fmt;

use thiserror::Error;

use super::properties::{self, Reason};
use super::settings::Origin;

/// What is wrong with a value.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum InvalidValue {
    /// Not a number of the property's type.
    #[error("expected a number of type {kind}")]
    NotANumber {
        /// Kafka's word for the type.
        kind: &'static str,
    },
    /// Neither `true` nor `false`.
    #[error("expected true or false")]
    NotABoolean,
    /// A number outside its bounds.
    #[error("expected a number {}", Range(*.least, *.most, *.exception))]
    OutOfRange {
        /// The least number.
        least: f64,
        /// The greatest number.
        most: f64,
        /// A number outside the bounds that is allowed all the same.
        exception: Option<i64>,
    },
    /// Not one of the known words.
    #[error("expected one of: {allowed}")]
    NotOneOf {
        /// The words, separated by commas.
        allowed: String,
    },
    /// Nothing, where something is needed.
    #[error("it must not be empty")]
    Empty,
    /// Two commas of a list without a value between them.
    #[error("the list has an empty element; remove the extra comma")]
    EmptyElement,
    /// Not in its form.
    #[error("expected {expected}")]
    Malformed {
        /// The form.
        expected: &'static str,
    },
    /// Another problem, or a text that would pass, with what was probably meant.
    #[error("{hint}")]
    Hinted {
        /// What to write.
        hint: String,
    },
}

struct Range(f64, f64, Option<i64>);

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0.is_finite(), self.1.is_finite()) {
            (true, true) => write!(f, "from {} to {}", self.0, self.1)?,
            (true, false) => write!(f, "of at least {}", self.0)?,
            (false, _) => write!(f, "of at most {}", self.1)?,
        }
        self.2.map_or(Ok(()), |exception| write!(f, ", or {exception}"))
    }
}

/// A file may be another broker's, too, and stay as it is.
fn other_way(origin: &Origin, name: &str) -> String {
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
    Syntax {
        /// Where it stands.
        origin: Origin,
        /// What is wrong.
        problem: String,
    },
    /// A name that nobody knows.
    #[error("{origin}: unknown property {name}{}", suggestion(.nearest))]
    Unknown {
        /// Where it stands.
        origin: Origin,
        /// The name.
        name: String,
        /// The known name that is nearest; empty where none is near.
        nearest: String,
    },
    /// A value that is not one of the property's.
    #[error("{origin}: invalid value {value:?} for {name}: {problem}")]
    Invalid {
        /// Where it stands.
        origin: Origin,
        /// The property.
        name: String,
        /// The value, or `(hidden)`.
        value: String,
        /// What is wrong with it.
        problem: InvalidValue,
    },
    /// A value that would promise what is not there.
    #[error("{origin}: {name} is not supported ({}); remove it{}", .reason.text(), other_way(.origin, .name))]
    Refused {
        /// Where it stands.
        origin: Origin,
        /// The property.
        name: String,
        /// What is not there.
        reason: Reason,
    },
    /// A value that does not fit the others.
    #[error("{origin}: {problem}")]
    Conflict {
        /// Where it stands.
        origin: Origin,
        /// What does not fit, and what to do.
        problem: String,
    },
    /// A change of a running broker that needs a restart, or that is for one broker only.
    #[error("{name} cannot be changed {how}")]
    NotDynamic {
        /// The property.
        name: String,
        /// In what way it was to be changed.
        how: &'static str,
    },
}

impl ConfigError {
    /// Where the value stands that is wrong.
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
