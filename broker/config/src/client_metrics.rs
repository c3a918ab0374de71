//! The configuration of client metrics subscriptions (KIP-714).
//!
//! Client match patterns are regular expressions. Unlike Kafka, Weir rejects look-around and backreferences, so that
//! matching takes linear time. As in Java, classes such as `\w` are ASCII-only.

use regex::bytes::{Regex, RegexBuilder};

use super::error::unknown;
use super::settings::{Origin, checked_property};
use super::{ConfigError, InvalidValue, Value, properties};
use node::metadata::image::Overrides;

/// The default push interval.
pub const DEFAULT_INTERVAL_MS: i32 = 300_000;
/// The valid range of `interval.ms`.
const INTERVALS_MS: std::ops::RangeInclusive<i64> = 100..=3_600_000;
/// Maximum metric prefixes per subscription. Every subscription response to a client includes all of them.
const MAX_METRICS: usize = 256;
/// Maximum length of a pattern's source text.
const MAX_PATTERN_LEN: usize = 1024;
/// Maximum size of a compiled pattern.
const MAX_PATTERN_BYTES: usize = 64 << 10;
/// Maximum patterns per subscription. There are only six client fields to match.
const MAX_PATTERNS: usize = 16;

const INTERVAL: &str = "interval.ms";
const METRICS: &str = "metrics";
const MATCH: &str = "match";

/// The client attribute that a pattern matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientField {
    /// `client_instance_id`.
    InstanceId,
    /// `client_id`.
    Id,
    /// `client_software_name`.
    SoftwareName,
    /// `client_software_version`.
    SoftwareVersion,
    /// `client_source_address`.
    SourceAddress,
    /// `client_source_port`.
    SourcePort,
}

impl ClientField {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "client_instance_id" => Self::InstanceId,
            "client_id" => Self::Id,
            "client_software_name" => Self::SoftwareName,
            "client_software_version" => Self::SoftwareVersion,
            "client_source_address" => Self::SourceAddress,
            "client_source_port" => Self::SourcePort,
            _ => return None,
        })
    }
}

/// A client metrics subscription.
#[derive(Debug, Clone)]
pub struct Subscription {
    /// How often clients push, in milliseconds.
    pub interval_ms: i32,
    /// Metric name prefixes. A single `*` selects all metrics.
    pub metrics: Vec<String>,
    /// A client is selected if every pattern matches its whole field.
    pub patterns: Vec<(ClientField, Regex)>,
}

impl Subscription {
    /// Parses and validates a subscription's configuration.
    pub fn new(overrides: &Overrides) -> Result<Self, ConfigError> {
        let origin = Origin::Request("client metrics");
        let mut subscription = Subscription {
            interval_ms: DEFAULT_INTERVAL_MS,
            metrics: Vec::new(),
            patterns: Vec::new(),
        };
        for (name, text) in overrides {
            let property = properties::client_metrics_property(name);
            let property = property.ok_or_else(|| unknown(&origin, name, properties::client_metrics_properties()))?;
            let value = checked_property(property, name, text, &origin)?;
            match (name.as_str(), value) {
                (INTERVAL, Value::Int(value)) if INTERVALS_MS.contains(&value) => {
                    subscription.interval_ms = i32::try_from(value).unwrap_or(DEFAULT_INTERVAL_MS);
                }
                (INTERVAL, _) => {
                    let problem = InvalidValue::OutOfRange {
                        least: *INTERVALS_MS.start() as f64,
                        most: *INTERVALS_MS.end() as f64,
                        exception: None,
                    };
                    return Err(invalid(name, text, problem));
                }
                (METRICS, _) => {
                    if split_list(text).nth(MAX_METRICS).is_some() {
                        let expected = "at most 256 metric name prefixes";
                        return Err(invalid(name, text, InvalidValue::Malformed { expected }));
                    }
                    subscription.metrics = split_list(text).map(str::to_owned).collect();
                }
                (MATCH, _) => subscription.patterns = parse_match_patterns(text)?,
                _ => {}
            }
        }
        Ok(subscription)
    }
}

fn parse_match_patterns(text: &str) -> Result<Vec<(ClientField, Regex)>, ConfigError> {
    let malformed = || {
        let expected = "at most 16 entries CLIENT_FIELD=REGULAR_EXPRESSION of at most 1024 bytes each";
        invalid(MATCH, text, InvalidValue::Malformed { expected })
    };
    let mut patterns: Vec<(ClientField, Regex)> = Vec::new();
    for (index, element) in split_list(text).enumerate() {
        let (name, pattern) = element.split_once('=').ok_or_else(malformed)?;
        let field = ClientField::from_name(name.trim()).ok_or_else(malformed)?;
        let pattern = pattern.trim();
        if pattern.is_empty() || pattern.contains('=') || pattern.len() > MAX_PATTERN_LEN || index == MAX_PATTERNS {
            return Err(malformed());
        }
        // Retry with Unicode enabled, which some of Java's classes, such as \p{L}, require.
        let regex = compile(pattern, false)
            .or_else(|_| compile(pattern, true))
            .map_err(|_| malformed())?;
        // The last pattern for a field wins.
        patterns.retain(|(known, _)| *known != field);
        patterns.push((field, regex));
    }
    Ok(patterns)
}

fn compile(pattern: &str, unicode: bool) -> Result<Regex, regex::Error> {
    RegexBuilder::new(&format!("^(?:{pattern})$"))
        .unicode(unicode)
        .size_limit(MAX_PATTERN_BYTES)
        .dfa_size_limit(MAX_PATTERN_BYTES)
        .build()
}

fn split_list(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|element| !element.is_empty())
}

fn invalid(name: &str, value: &str, problem: InvalidValue) -> ConfigError {
    ConfigError::Invalid {
        origin: Origin::Request("client metrics"),
        name: name.to_owned(),
        value: value.to_owned(),
        problem,
    }
}

#[cfg(test)]
mod tests;
