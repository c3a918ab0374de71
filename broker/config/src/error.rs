//! Shared constructors for validation errors.

pub(super) use weir_settings::{conflict, conflict_at};

use super::properties::{self, Property};
use super::settings::{Origin, Settings};
use super::{ConfigError, InvalidValue};

/// The value of the setting `name` is invalid.
pub(super) fn invalid(settings: &Settings, name: &str, problem: InvalidValue) -> ConfigError {
    ConfigError::Invalid {
        origin: settings.origin(name),
        name: name.to_owned(),
        value: settings.text(name).unwrap_or_default(),
        problem,
    }
}

/// The error for a `name` that is not among the `known` properties.
pub(super) fn unknown(origin: &Origin, name: &str, known: impl Iterator<Item = &'static Property>) -> ConfigError {
    ConfigError::Unknown {
        origin: origin.clone(),
        name: name.to_owned(),
        nearest: properties::nearest(name, known.map(|property| property.name)).to_owned(),
    }
}
