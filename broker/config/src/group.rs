//! Validates a group's configuration as Kafka's group coordinator does.
//!
//! Broker settings bound the values: for example, `group.consumer.min.session.timeout.ms` and its `.max.` counterpart
//! bound `consumer.session.timeout.ms` (Kafka: `GroupConfig.validate`).

use super::error::{conflict_at, unknown};
use super::properties::{self, Property};
use super::settings::{Origin, Settings, checked_property};
use super::{ConfigError, Value};
use node::metadata::image::Overrides;
use weir_settings::coordinators::{share_delivery, streams_groups};

/// The group types, which are also the prefixes of their properties.
const GROUP_TYPES: [&str; 3] = ["consumer", "share", "streams"];

/// Validates a group's complete set of overrides.
pub fn validate(broker: &Settings, overrides: &Overrides) -> Result<(), ConfigError> {
    let origin = Origin::Request("group");
    for (name, text) in overrides {
        let property = properties::group_property(name);
        let property = property.ok_or_else(|| unknown(&origin, name, properties::group_properties()))?;
        let value = checked_property(property, name, text, &origin)?;
        share_delivery::validate_string_property(name, text, &origin)?;
        streams_groups::check_tags(name, text, &origin)?;
        if let Value::Int(value) = value {
            check_bounds(broker, name, value, &origin)?;
        }
    }
    GROUP_TYPES
        .iter()
        .try_for_each(|family| check_session_timeout(broker, family, overrides, &origin))
}

fn check_bounds(broker: &Settings, name: &str, value: i64, origin: &Origin) -> Result<(), ConfigError> {
    let conflict = |problem: String| Err(conflict_at(origin, problem));
    let bound = |which: &str| {
        let (family, rest) = name.split_once('.')?;
        let rest = rest.strip_prefix("num.").unwrap_or(rest);
        let bound = properties::broker_property(&format!("group.{family}.{which}.{rest}"))?;
        Some((bound.name, as_int(broker.value(bound.name))?))
    };
    if let Some((bound, min)) = bound("min").filter(|(_, min)| value < *min) {
        return conflict(format!("{name} must be at least {min} ({bound})"));
    }
    if let Some((bound, max)) = bound("max").filter(|(_, max)| value > *max) {
        return conflict(format!("{name} must be at most {max} ({bound})"));
    }
    Ok(())
}

/// The session timeout must exceed the heartbeat interval.
fn check_session_timeout(
    broker: &Settings,
    family: &str,
    overrides: &Overrides,
    origin: &Origin,
) -> Result<(), ConfigError> {
    let [session, heartbeat] = ["session.timeout.ms", "heartbeat.interval.ms"].map(|rest| format!("{family}.{rest}"));
    let in_force = |name: &str| {
        let property = properties::group_property(name)?;
        effective_int_value(broker, property, overrides)
    };
    match (in_force(&session), in_force(&heartbeat)) {
        (Some(timeout), Some(interval)) if timeout <= interval => Err(ConfigError::Conflict {
            origin: origin.clone(),
            problem: format!("{session} ({timeout}) must be greater than {heartbeat} ({interval})"),
        }),
        _ => Ok(()),
    }
}

fn effective_int_value(broker: &Settings, property: &'static Property, overrides: &Overrides) -> Option<i64> {
    if let Some(text) = overrides.get(property.name) {
        return text.trim().parse().ok();
    }
    let of_broker = properties::broker_property(&format!("group.{}", property.name));
    as_int(of_broker.map_or_else(|| property.default_value(), |of_broker| broker.value(of_broker.name)))
}

fn as_int(value: Value) -> Option<i64> {
    match value {
        Value::Int(value) => Some(value),
        _ => None,
    }
}
