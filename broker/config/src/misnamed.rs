//! Refuses unknown names that were evidently meant to keep records or to restrict access. Kafka ignores them, and so deletes the
//! records after its default retention, or admits everybody.

use super::error::conflict_at;
use super::properties::find_broker_name;
use super::topic::synonyms_of;
use super::typing_error::typing_error;
use super::{ConfigError, Settings};

/// Topic settings that can keep records longer than the broker's defaults do.
const TOPIC_SETTINGS: [&str; 4] = [
    "cleanup.policy",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "retention.ms",
];
/// A misspelling of these is refused even in the environment, which also has other programs' variables.
const PROTECTIVE_PARTS: [&str; 4] = [
    "authorizer.class",
    "log.cleanup.policy",
    "log.retention.",
    "ssl.client.auth",
];

pub(super) fn check(settings: &Settings) -> Result<(), ConfigError> {
    let mut unknown = settings
        .set_at_start()
        .filter(|(name, ..)| find_broker_name(name).is_none());
    unknown.try_for_each(|(name, _, origin)| match intended_name(name) {
        Some(meant) => Err(conflict_at(
            origin,
            format!("{name} is not a broker setting, so the default would apply instead: use {meant}, or remove it"),
        )),
        None => Ok(()),
    })
}

fn intended_name(name: &str) -> Option<String> {
    if TOPIC_SETTINGS.contains(&name) {
        return Some(synonyms_of(name).first()?.name.to_owned());
    }
    let misspelled = typing_error(name).filter(|meant| PROTECTIVE_PARTS.iter().any(|part| meant.contains(part)));
    let has_unknown_unit = name.starts_with("log.retention.") && name.split('.').count() == 3;
    misspelled.or_else(|| has_unknown_unit.then(|| "log.retention.hours or log.retention.ms".to_owned()))
}
