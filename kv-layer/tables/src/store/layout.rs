//! A table's formats and partitioning, which decide whether a record is a row. Fixed while the topic is a table.

use std::fmt;

use model::{KeyFormat, KeyPartitioner, Picker, SkipReason, Values};
use node::metadata::decide::{Refusal, RefusalKind, is_table_config};
use node::metadata::image::{Image, Overrides, ResourceType};

use super::has_schema_header;
use super::table_only::check_table_only_settings;

/// The setting for the key format.
pub(crate) const KEY_FORMAT_SETTING: &str = "kv.key";
/// The setting for the value format.
pub(crate) const VALUE_FORMAT_SETTING: &str = "kv.value";
/// The setting that maps keys to partitions.
pub(super) const PARTITIONER_SETTING: &str = "kv.partitioner";

/// The formats and partitioning of a table's rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    pub keys: KeyFormat,
    pub values: Values,
    /// Whether values are stored in the schema registry's wire format. Table clients see them as JSON.
    pub by_schema: bool,
    partitioner: KeyPartitioner,
    pub(crate) partitions: i32,
}

impl Layout {
    pub fn of(image: &Image, topic: &str) -> Self {
        let partitions = image.topic(topic).map_or(1, |topic| topic.partitions.len());
        Layout {
            partitions: partitions as i32,
            ..Layout::from_settings(image.overrides(ResourceType::Topic, topic))
        }
    }

    /// Parse errors are ignored, because invalid values were rejected when they were set.
    pub(crate) fn from_settings(overrides: &Overrides) -> Self {
        let keys = overrides.get(KEY_FORMAT_SETTING).and_then(|keys| keys.parse().ok());
        let values = overrides
            .get(VALUE_FORMAT_SETTING)
            .and_then(|values| values.parse().ok());
        let partitioner = overrides.get(PARTITIONER_SETTING).and_then(|name| name.parse().ok());
        Layout {
            keys: keys.unwrap_or_default(),
            values: values.unwrap_or_default(),
            by_schema: uses_schema(overrides),
            partitioner: partitioner.unwrap_or_default(),
            partitions: 1,
        }
    }

    pub fn key_partitioner(&self) -> KeyPartitioner {
        self.partitioner
    }

    /// The partition to which a key belongs.
    pub fn partition(&self, key: &[u8]) -> i32 {
        match self.partitions {
            1 => 0,
            partitions => self.partitioner.partition(key, partitions),
        }
    }

    /// Whether this key is valid and belongs to this partition.
    pub(crate) fn accepts_key(&self, partition: i32, key: &[u8]) -> bool {
        self.partition(key) == partition && self.keys.fits(key)
    }

    /// Whether this record is a valid row in this partition. If not, its key has no row there.
    pub(crate) fn is_valid_row(&self, partition: i32, key: &[u8], value: &[u8]) -> bool {
        let is_value = || match self.by_schema {
            true => has_schema_header(value),
            false => self.values == Values::Bytes || model::json::is_object(value),
        };
        self.accepts_key(partition, key) && is_value()
    }

    /// Why a table skips a record that has a value, and the specific cause. `None` for a row.
    pub fn skip_cause(&self, partition: i32, key: Option<&[u8]>, value: &[u8]) -> Option<(SkipReason, String)> {
        let Some(key) = key else {
            return Some((SkipReason::InvalidKey, "the record has no key".to_owned()));
        };
        let reason = (!self.is_valid_row(partition, key, value)).then(|| self.skip_reason(partition, key))?;
        let cause = match reason {
            SkipReason::WrongPartition => Some(format!(
                "the key belongs in partition {} under kv.partitioner={}",
                self.partition(key),
                self.partitioner
            )),
            SkipReason::InvalidKey => self.keys.check(key).err().map(|error| error.to_string()),
            _ if self.by_schema => None,
            _ => Picker::new([]).pick(value).err().map(|error| error.to_string()),
        };
        Some((reason, cause.unwrap_or_else(|| reason.problem().to_owned())))
    }

    /// Why a record with this key, which is known not to be a row, is skipped.
    pub(crate) fn skip_reason(&self, partition: i32, key: &[u8]) -> SkipReason {
        if self.partition(key) != partition {
            SkipReason::WrongPartition
        } else if !self.keys.fits(key) {
            SkipReason::InvalidKey
        } else {
            SkipReason::InvalidValue
        }
    }
}

/// Whether the values of a topic with these settings have schemas.
pub(crate) fn uses_schema(overrides: &Overrides) -> bool {
    overrides
        .get(VALUE_FORMAT_SETTING)
        .is_some_and(|values| values.trim() == "schema")
}

/// Key lists and saved indexes use this text to identify the layout for which they are valid.
impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Layout {
            keys,
            values,
            by_schema,
            partitioner,
            partitions,
        } = self;
        let values: &dyn fmt::Display = if *by_schema { &"schema" } else { values };
        write!(f, "{keys} {values} {partitioner} {partitions}")
    }
}

/// Rejects a change of a table's formats or partitioner, which would hide existing rows or change their meaning.
pub fn check_change(current: &Overrides, new: &Overrides) -> Result<(), Refusal> {
    check_table_only_settings(current, new)?;
    let (was, is) = (Layout::from_settings(current), Layout::from_settings(new));
    if !is_table_config(current) || !is_table_config(new) || was == is {
        return Ok(());
    }
    let message = format!(
        "cannot change {KEY_FORMAT_SETTING}, {VALUE_FORMAT_SETTING} or {PARTITIONER_SETTING} of a table: set kv.enable=false, then change them and set kv.enable=true"
    );
    Err(Refusal::new(RefusalKind::Config, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(settings: &[(&str, &str)]) -> Overrides {
        let settings = settings
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()));
        settings.collect()
    }

    #[test]
    fn layout_cannot_change_while_topic_is_a_table() {
        let table = overrides(&[("kv.enable", "true")]);
        let other = overrides(&[("kv.enable", "true"), (PARTITIONER_SETTING, "crc32")]);
        let none = overrides(&[(PARTITIONER_SETTING, "crc32")]);
        let refused = check_change(&table, &other).unwrap_err();
        assert!(refused.message.contains("kv.enable=false"), "{}", refused.message);
        assert!(check_change(&other, &table).is_err());
        for (name, value) in [
            (KEY_FORMAT_SETTING, "int"),
            (VALUE_FORMAT_SETTING, "bytes"),
            (VALUE_FORMAT_SETTING, "schema"),
        ] {
            let typed = overrides(&[("kv.enable", "true"), (name, value)]);
            assert!(check_change(&table, &typed).is_err() && check_change(&typed, &table).is_err());
        }
        for (current, new) in [(&none, &table), (&none, &other), (&other, &none), (&other, &other)] {
            assert!(check_change(current, new).is_ok());
        }
        let named = overrides(&[
            ("kv.enable", "true"),
            (PARTITIONER_SETTING, "murmur2"),
            (VALUE_FORMAT_SETTING, "json"),
        ]);
        assert!(check_change(&table, &named).is_ok());
    }
}
