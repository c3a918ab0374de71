//! The `kv.*` topic settings: how they are read and validated.

use model::{Index, KeyFormat, Result, Values};
use node::metadata::decide::{Refusal, RefusalKind, is_table_config};
use node::metadata::image::{Image, Overrides, ResourceType};

use super::VALUE_FORMAT_SETTING;
use super::column_settings::check_columns;
use super::{KEY_FORMAT_SETTING, Layout};

/// The setting that lists the indexes.
pub(crate) const INDEXES_SETTING: &str = "kv.indexes";
/// The setting for how to handle records that are not valid rows.
const INVALID_RECORDS_SETTING: &str = "kv.invalid";
/// The setting for whether Kafka transactions lock their rows.
const ISOLATION_SETTING: &str = "kv.isolation";

/// The setting for the default lifetime of rows.
pub(crate) const TTL_SETTING: &str = "kv.ttl.ms";

/// The indexes that a topic's settings declare.
pub(crate) fn indexes_of(image: &Image, topic: &str) -> Vec<Index> {
    parse_indexes(image.overrides(ResourceType::Topic, topic))
}

fn parse_indexes(overrides: &Overrides) -> Vec<Index> {
    // Invalid values were rejected when they were set.
    let indexes = overrides.get(INDEXES_SETTING).and_then(|text| Index::list(text).ok());
    indexes.unwrap_or_default()
}

/// Whether a topic is a table that validates producers' batches, for unique indexes or strict isolation.
pub(crate) fn validates_produced_batches(image: &Image, topic: &str) -> bool {
    needs_producer_checks(image.overrides(ResourceType::Topic, topic))
}

/// Like [`validates_produced_batches`], from a topic's settings.
pub(crate) fn needs_producer_checks(overrides: &Overrides) -> bool {
    let is_strict = overrides
        .get(ISOLATION_SETTING)
        .is_some_and(|value| value.trim() == "strict");
    (is_strict || parse_indexes(overrides).iter().any(Index::is_unique)) && is_table_config(overrides)
}

/// Validates the `kv.*` settings of a topic, beyond their types.
pub fn check_settings(overrides: &Overrides) -> Result<(), Refusal> {
    let ttl_ms = overrides.get(TTL_SETTING).and_then(|ms| ms.trim().parse::<i64>().ok());
    if ttl_ms == Some(0) {
        return refuse(TTL_SETTING, "0 would delete every row; use -1 to disable expiry");
    }
    if let Some(Err(error)) = overrides.get(KEY_FORMAT_SETTING).map(|keys| keys.parse::<KeyFormat>()) {
        return refuse(KEY_FORMAT_SETTING, error);
    }
    check_columns(overrides).or_else(|error| refuse(model::columns::SETTING, error))?;
    let Some(text) = overrides.get(INDEXES_SETTING) else {
        return Ok(());
    };
    let indexes = Index::list(text).or_else(|error| refuse(INDEXES_SETTING, error))?;
    let layout = Layout::from_settings(overrides);
    let admits_invalid = overrides.get(INVALID_RECORDS_SETTING).is_some_and(|it| it != "reject");
    let reason = if !indexes.is_empty() && layout.values == Values::Bytes {
        format!("a table with {VALUE_FORMAT_SETTING}=bytes has no fields to index")
    } else if layout.by_schema && !indexes.iter().all(is_plain_index) {
        format!("a table with {VALUE_FORMAT_SETTING}=schema supports only plain indexes: list field names only")
    } else if admits_invalid && let Some(index) = indexes.iter().find(|index| index.is_unique()) {
        format!(
            "{index} needs {INVALID_RECORDS_SETTING}=reject, because invalid records cannot be checked for uniqueness"
        )
    } else {
        return Ok(());
    };
    refuse(INDEXES_SETTING, reason)
}

fn refuse<T>(setting: &str, reason: impl std::fmt::Display) -> Result<T, Refusal> {
    let message = format!("Invalid value for {setting}: {reason}");
    Err(Refusal::new(RefusalKind::Config, message))
}

/// Whether an index is neither unique nor full-text. Only such an index tolerates a temporarily unknown schema.
fn is_plain_index(index: &Index) -> bool {
    *index == Index::over(index.fields().iter().cloned())
}
