//! The properties by which share groups get their records, and what they ask of each other.

use super::ConfigError;
use super::settings::{Origin, Settings};
use node::metadata::topic_name::validate_topic_name;
use weir_coordinator::share::{DEAD_LETTER_TOPIC, OFFSET_RESET, OffsetReset, Rules, ShareConfig};

/// What a broker has.
pub(super) fn read(settings: &Settings) -> Result<ShareConfig, ConfigError> {
    let short = |value: i32| i16::try_from(value).expect("the table bounds it");
    Ok(ShareConfig {
        rules: Rules {
            lock_ms: bounded(settings, "record.lock.duration.ms")?,
            delivery_limit: short(bounded(settings, "delivery.count.limit")?),
            max_locks: bounded(settings, "partition.max.record.locks")?.into(),
            ..Rules::default()
        },
        max_sessions: settings.count("group.share.max.share.sessions"),
        max_state_bytes: settings.count("weir.max.share.state.bytes"),
        topic_replication_factor: short(settings.int("share.coordinator.state.topic.replication.factor")),
    })
}

fn bounded(settings: &Settings, rest: &str) -> Result<i32, ConfigError> {
    let [name, min, max] = ["", "min.", "max."].map(|which| format!("group.share.{which}{rest}"));
    let [value, least, most] = [&name, &min, &max].map(|name| settings.int(name));
    (least..=most)
        .contains(&value)
        .then_some(value)
        .ok_or_else(|| ConfigError::Conflict {
            origin: settings.origin(&name),
            problem: format!("{name} ({value}) must be between {min} ({least}) and {max} ({most})"),
        })
}

/// Checks the texts among a group's properties.
pub(super) fn check_text(name: &str, text: &str, origin: &Origin) -> Result<(), ConfigError> {
    let problem = match (name, text.trim()) {
        (OFFSET_RESET, text) if OffsetReset::parse(text).is_none() => {
            format!("{name} needs a duration in days, hours, minutes and seconds, such as by_duration:P1DT12H")
        }
        (DEAD_LETTER_TOPIC, text)
            if !text.is_empty() && (text.starts_with("__") || validate_topic_name(text).is_err()) =>
        {
            format!("{name} must be a topic name that does not begin with __")
        }
        _ => return Ok(()),
    };
    let origin = origin.clone();
    Err(ConfigError::Conflict { origin, problem })
}
