//! Delivery settings of share groups: broker defaults and per-group overrides.

use weir_metadata::image::Overrides;
use weir_metadata::topic_name::validate_topic_name;

use super::Family;
use super::timing::read_bounded_setting;
use crate::{ConfigError, Isolation, Origin, Settings};

/// The group setting for the start offset in a partition that the group has not consumed yet.
pub const OFFSET_RESET: &str = "share.auto.offset.reset";
/// The group setting that names the dead-letter topic (KIP-1191).
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Node-wide share group settings; fixed at startup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConfig {
    /// The defaults for groups without overrides.
    pub rules: Rules,
    /// `group.share.max.share.sessions`.
    pub max_sessions: usize,
    /// `weir.max.share.state.bytes`.
    pub max_state_bytes: usize,
    /// `share.coordinator.state.topic.replication.factor`.
    pub topic_replication_factor: i16,
}

/// The effective delivery settings of one share group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules {
    /// `share.record.lock.duration.ms`.
    pub lock_ms: i32,
    /// `share.delivery.count.limit`.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`: how far delivery may run ahead of the start offset.
    pub max_locks: i64,
    /// `share.renew.acknowledge.enable`.
    pub may_renew: bool,
    /// `share.isolation.level`.
    pub isolation: Isolation,
    /// [`OFFSET_RESET`].
    pub offset_reset: OffsetReset,
    /// [`DEAD_LETTER_TOPIC`].
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_dead_letters: bool,
}

impl Default for Rules {
    /// The defaults in `definitions.tsv`.
    fn default() -> Self {
        Rules {
            lock_ms: 30_000,
            delivery_limit: 5,
            max_locks: 2_000,
            may_renew: true,
            isolation: Isolation::Uncommitted,
            offset_reset: OffsetReset::Latest,
            dead_letter_topic: None,
            copies_dead_letters: false,
        }
    }
}

impl Rules {
    /// The delivery count from which a record is suspected of crashing its consumers (a poison record).
    pub fn suspect_from(&self) -> i16 {
        ((self.delivery_limit + 1) / 2).max(2)
    }

    /// Applies a group's overrides, which were validated when they were set.
    #[must_use]
    pub fn with(&self, overrides: &Overrides) -> Self {
        let text = |name: &str| overrides.get(name).map(|text| text.trim());
        let number = |name: &str| text(name)?.parse::<i32>().ok();
        let switch = |name: &str| text(name).map(|text| text.eq_ignore_ascii_case("true"));
        let limit = number("share.delivery.count.limit").and_then(|limit| limit.try_into().ok());
        Rules {
            lock_ms: number("share.record.lock.duration.ms").unwrap_or(self.lock_ms),
            delivery_limit: limit.unwrap_or(self.delivery_limit),
            max_locks: number("share.partition.max.record.locks").map_or(self.max_locks, i64::from),
            may_renew: switch("share.renew.acknowledge.enable").unwrap_or(self.may_renew),
            isolation: match text("share.isolation.level") {
                Some("read_committed") => Isolation::Committed,
                _ => self.isolation,
            },
            offset_reset: text(OFFSET_RESET)
                .and_then(OffsetReset::parse)
                .unwrap_or(self.offset_reset),
            dead_letter_topic: text(DEAD_LETTER_TOPIC)
                .filter(|name| !name.is_empty())
                .map(String::from),
            copies_dead_letters: switch("errors.deadletterqueue.copy.record.enable") == Some(true),
        }
    }
}

/// The values of `share.auto.offset.reset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    /// Start at the log start offset.
    Earliest,
    /// Start at the high watermark.
    Latest,
    /// Start at the first record that is at most this many milliseconds old.
    Since(i64),
}

impl OffsetReset {
    /// Parses `earliest`, `latest`, or `by_duration:` with an ISO 8601 duration in days, hours, minutes and seconds.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(OffsetReset::Earliest),
            "latest" => Some(OffsetReset::Latest),
            _ => {
                parse_iso_duration_ms(&text.strip_prefix("by_duration:")?.to_ascii_uppercase()).map(OffsetReset::Since)
            }
        }
    }
}

fn parse_iso_duration_ms(text: &str) -> Option<i64> {
    let text = text
        .strip_prefix('P')
        .filter(|it| !it.is_empty() && !it.ends_with('T'))?;
    let (days, mut time) = text.split_once('T').unwrap_or((text, ""));
    let amount = |digits: &str, unit_ms: f64| {
        let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        Some(digits.parse::<f64>().ok().filter(|_| is_plain)? * unit_ms)
    };
    let mut sum = match days {
        "" => 0.0,
        days => amount(days.strip_suffix('D')?, 86_400_000.0)?,
    };
    for (letter, unit_ms) in [('H', 3_600_000.0), ('M', 60_000.0), ('S', 1_000.0)] {
        if let Some((digits, rest)) = time.split_once(letter) {
            sum += amount(digits, unit_ms)?;
            time = rest;
        }
    }
    time.is_empty().then_some(sum as i64)
}

pub fn read(settings: &Settings) -> Result<ShareConfig, ConfigError> {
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
pub fn validate_string_property(name: &str, text: &str, origin: &Origin) -> Result<(), ConfigError> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_iso_8601_durations() {
        let since = |text: &str| OffsetReset::parse(&format!("by_duration:{text}"));
        assert_eq!(since("PT1.5S"), Some(OffsetReset::Since(1_500)));
        assert_eq!(since("P2DT3H4M"), Some(OffsetReset::Since(183_840_000)));
        assert_eq!(since("P1D"), Some(OffsetReset::Since(86_400_000)));
        for wrong in ["", "P", "PT", "P1DT", "P1M", "PT-1H", "PT1S1H", "PTinfS", "1H"] {
            assert_eq!(since(wrong), None, "{wrong}");
        }
    }
}
