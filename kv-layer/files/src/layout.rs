//! What a table's settings say of its rows.

use std::collections::BTreeMap;
use std::io::Write;

use model::{KeyFormat, KeyPartitioner, Values};

use crate::{Error, Result, json};

pub(crate) const KEYS: &str = "kv.key";
pub(crate) const VALUES: &str = "kv.value";
/// Kafka's `max.message.bytes`, where nothing is set.
const MAX_BYTES: usize = (1 << 20) + 12;
/// Whole numbers of so many digits fit 64 bits.
const SAFE_DIGITS: usize = 18;

/// Settings of a topic.
pub type Settings = BTreeMap<String, String>;

/// How the rows of a table lie in its topic.
#[derive(Debug, Clone)]
pub struct Layout {
    /// What the keys are.
    pub keys: KeyFormat,
    /// What the values are.
    pub values: Values,
    /// The most bytes of a batch.
    pub most_bytes: usize,
    numbers: Numbers,
    /// How the partition of a key is found.
    pub partitioner: KeyPartitioner,
    partitions: i32,
}

/// Whether keys are whole numbers, and how these are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Numbers {
    No,
    AsText,
    AsBytes,
}

impl Layout {
    /// That of a table with these settings.
    pub fn of(settings: &Settings, partitions: i32) -> Result<Self> {
        fn setting<T: std::str::FromStr<Err: std::fmt::Display>>(settings: &Settings, name: &str) -> Result<Option<T>> {
            let value = settings.get(name).map(|value| value.trim().parse()).transpose();
            value.map_err(|problem| Error::File(format!("invalid setting {name}: {problem}")))
        }
        let keys: KeyFormat = setting(settings, KEYS)?.unwrap_or_default();
        Ok(Layout {
            numbers: match keys.to_string().as_str() {
                "int" => Numbers::AsText,
                "integer" | "long" => Numbers::AsBytes,
                _ => Numbers::No,
            },
            keys,
            values: match has_schemas(settings) {
                true => Values::Bytes,
                false => setting(settings, VALUES)?.unwrap_or_default(),
            },
            most_bytes: setting(settings, "max.message.bytes")?.unwrap_or(MAX_BYTES),
            partitioner: setting(settings, "kv.partitioner")?.unwrap_or_default(),
            partitions,
        })
    }

    /// The partition that has the row of a key, as it is stored.
    pub fn partition(&self, stored: &[u8]) -> i32 {
        match self.partitions {
            1 => 0,
            partitions => self.partitioner.partition(stored, partitions),
        }
    }

    /// The key of a record as everybody sees it, unless the record says nothing of a row in this partition.
    pub fn shown<'k>(&self, partition: i32, stored: &'k [u8], room: &'k mut Vec<u8>) -> Option<&'k [u8]> {
        let is_small_number = self.numbers == Numbers::AsText && is_small_number(stored);
        if self.partition(stored) != partition || !(is_small_number || self.keys.fits(stored)) {
            return None;
        }
        if self.numbers != Numbers::AsBytes {
            return Some(stored);
        }
        let number = match <[u8; 4]>::try_from(stored) {
            Ok(bytes) => i32::from_be_bytes(bytes).into(),
            Err(_) => i64::from_be_bytes(stored.try_into().ok()?),
        };
        room.clear();
        write!(room, "{number}").ok()?;
        Some(room)
    }

    /// Whether a record with this value is a row.
    pub fn is_value(&self, value: &[u8]) -> bool {
        self.values == Values::Bytes || json::is_object(value)
    }

    /// Whether each key is one whole number.
    pub(crate) fn has_numbers(&self) -> bool {
        self.numbers != Numbers::No
    }
}

/// Whether the values of a table have schemas. Its log has bytes then, and only a broker makes JSON of them.
pub fn has_schemas(settings: &Settings) -> bool {
    settings.get(VALUES).is_some_and(|values| values.trim() == "schema")
}

/// The usual key of `kv.key=int`, which is told without the cost of [`KeyFormat::fits`].
fn is_small_number(key: &[u8]) -> bool {
    matches!(key, [b'1'..=b'9', ..]) && key.len() <= SAFE_DIGITS && key.iter().all(u8::is_ascii_digit)
}
