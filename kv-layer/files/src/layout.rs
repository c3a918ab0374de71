//! The key format, value format and partitioning that a table's settings specify.

use std::collections::BTreeMap;
use std::io::Write;

use model::columns::{self, Columns};
use model::{KeyFormat, KeyPartitioner, Values};

use crate::{Error, Result, json};

pub(crate) const KEY_SETTING: &str = "kv.key";
pub(crate) const VALUE_SETTING: &str = "kv.value";
pub(crate) const TTL_SETTING: &str = "kv.ttl.ms";
/// Kafka's default for `max.message.bytes`.
const DEFAULT_MAX_BYTES: usize = (1 << 20) + 12;
/// An integer with this many digits always fits in an `i64`.
const MAX_SAFE_I64_DIGITS: usize = 18;

/// Settings of a topic.
pub type Settings = BTreeMap<String, String>;

/// How a table's rows are stored in its topic.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The `kv.key` setting.
    pub keys: KeyFormat,
    /// The format of the values in the log.
    pub values: Values,
    /// The maximum batch size (`max.message.bytes`).
    pub most_bytes: usize,
    /// Whether `kv.key=int`, which stores an integer as decimal text.
    has_decimal_keys: bool,
    /// Maps a key to its partition.
    pub partitioner: KeyPartitioner,
    /// The `kv.ttl.ms` setting, if rows expire by it.
    pub ttl_ms: Option<i64>,
    partitions: i32,
    columns: Columns,
    /// A batch must also fit in a segment.
    pub(crate) segment_bytes: usize,
}

impl Layout {
    /// Derives the layout from a table's settings.
    pub fn of(settings: &Settings, partitions: i32) -> Result<Self> {
        fn parse_setting<T: std::str::FromStr<Err: std::fmt::Display>>(
            settings: &Settings,
            name: &str,
        ) -> Result<Option<T>> {
            let value = settings.get(name).map(|value| value.trim().parse()).transpose();
            value.map_err(|problem| Error::File(format!("invalid setting {name}: {problem}")))
        }
        let keys: KeyFormat = parse_setting(settings, KEY_SETTING)?.unwrap_or_default();
        Ok(Layout {
            has_decimal_keys: keys.to_string() == "int",
            keys,
            values: match has_schemas(settings) {
                true => Values::Bytes,
                false => parse_setting(settings, VALUE_SETTING)?.unwrap_or_default(),
            },
            most_bytes: parse_setting(settings, "max.message.bytes")?.unwrap_or(DEFAULT_MAX_BYTES),
            partitioner: parse_setting(settings, "kv.partitioner")?.unwrap_or_default(),
            ttl_ms: parse_setting::<i64>(settings, TTL_SETTING)?.filter(|ms| *ms > 0),
            partitions,
            columns: declared_columns(settings),
            segment_bytes: match parse_setting(settings, "internal.segment.bytes")? {
                Some(bytes) => bytes,
                None => parse_setting(settings, "segment.bytes")?.unwrap_or(usize::MAX),
            },
        })
    }

    /// The `kv.columns` setting.
    pub fn columns(&self) -> &Columns {
        &self.columns
    }

    /// The size of the largest batch that the topic accepts.
    pub fn max_batch_bytes(&self) -> usize {
        self.most_bytes.min(self.segment_bytes)
    }

    /// Returns the partition for a key in its stored encoding.
    pub fn partition(&self, stored: &[u8]) -> i32 {
        match self.partitions {
            1 => 0,
            partitions => self.partitioner.partition(stored, partitions),
        }
    }

    /// Converts a stored key to its user-visible form. Returns `None` if the key is malformed or belongs to another
    /// partition.
    pub fn shown<'k>(&self, partition: i32, stored: &'k [u8], buffer: &'k mut Vec<u8>) -> Option<&'k [u8]> {
        let is_small_number = self.has_decimal_keys && is_small_number(stored);
        if self.partition(stored) != partition || !(is_small_number || self.keys.fits(stored)) {
            return None;
        }
        if !self.keys.is_binary_number() {
            return Some(stored);
        }
        let number = match <[u8; 4]>::try_from(stored) {
            Ok(bytes) => i32::from_be_bytes(bytes).into(),
            Err(_) => i64::from_be_bytes(stored.try_into().ok()?),
        };
        buffer.clear();
        write!(buffer, "{number}").ok()?;
        Some(buffer)
    }

    /// Whether `value` is valid for a row of this table.
    pub fn is_value(&self, value: &[u8]) -> bool {
        self.values == Values::Bytes || json::is_object(value)
    }

    pub(crate) fn has_integer_keys(&self) -> bool {
        self.has_decimal_keys || self.keys.is_binary_number()
    }
}

/// Whether the table has `kv.value=schema`. Its log then holds encoded values, which only a broker can convert to JSON.
pub fn has_schemas(settings: &Settings) -> bool {
    settings
        .get(VALUE_SETTING)
        .is_some_and(|values| values.trim() == "schema")
}

/// A declaration that cannot be parsed, such as one of a later release, counts as none.
pub(crate) fn declared_columns(settings: &Settings) -> Columns {
    let columns = settings.get(columns::SETTING).and_then(|it| it.parse().ok());
    columns.unwrap_or_default()
}

/// A fast path for typical `kv.key=int` keys that avoids [`KeyFormat::fits`].
fn is_small_number(key: &[u8]) -> bool {
    matches!(key, [b'1'..=b'9', ..]) && key.len() <= MAX_SAFE_I64_DIGITS && key.iter().all(u8::is_ascii_digit)
}
