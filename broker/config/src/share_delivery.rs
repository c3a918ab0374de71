//! Reads and validates the settings for record delivery to share groups.

use super::ConfigError;
use super::consumer_groups::read_bounded_setting;
use super::settings::{Origin, Settings};
use node::metadata::topic_name::validate_topic_name;
use weir_coordinator::group::Family;
use weir_coordinator::share::{DEAD_LETTER_TOPIC, OFFSET_RESET, OffsetReset, Rules, ShareConfig};

pub(super) fn read(settings: &Settings) -> Result<ShareConfig, ConfigError> {
    let bounded = |rest| read_bounded_setting(settings, Family::Share, rest).map(|it| it.default_ms);
    let short = |value: i32| i16::try_from(value).expect("validated against the property's range");
    Ok(ShareConfig {
        rules: Rules {
            lock_ms: bounded("record.lock.duration.ms")?,
            delivery_limit: short(bounded("delivery.count.limit")?),
            max_locks: bounded("partition.max.record.locks")?.into(),
            ..Rules::default()
        },
        max_sessions: settings.count("group.share.max.share.sessions"),
        max_state_bytes: settings.memory(storage::memory::Budget::ShareGroups),
        topic_replication_factor: short(settings.int("share.coordinator.state.topic.replication.factor")),
    })
}

/// Validates a share group's string-valued properties.
pub(super) fn validate_string_property(name: &str, text: &str, origin: &Origin) -> Result<(), ConfigError> {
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
