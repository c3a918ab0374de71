//! Why a table skips or rejects a record, and which `expires` headers it honors.

use crate::KeyPartitioner;

/// The earliest expiry that an `expires` header can state: 2001-09-09, in milliseconds since 1970.
///
/// Applications use that header name for their own values: seconds since 1970, a duration, a date such as 20301231, 0 or -1 for never.
/// Read as milliseconds, all of those lie before this time and would delete the row.
pub const MIN_EXPIRY_MS: i64 = 1_000_000_000_000;

/// Parses an `expires` header. A value that is not a plausible timestamp is application data, and does not expire the
/// row.
pub fn expiry_of_header(value: &[u8]) -> Option<i64> {
    let expiry_ms = str::from_utf8(value).ok()?.trim().parse().ok()?;
    (expiry_ms >= MIN_EXPIRY_MS).then_some(expiry_ms)
}

/// Why a record is not a row of its table. Key lists on disk store the discriminants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum SkipReason {
    /// The record comes from a stored key list without reasons.
    Unknown = 0,
    /// `kv.partitioner` assigns its key to another partition.
    WrongPartition = 1,
    /// Its key is missing or does not match `kv.key`.
    InvalidKey = 2,
    /// Its value does not match `kv.value`.
    InvalidValue = 3,
}

impl SkipReason {
    /// All reasons, indexed by discriminant.
    pub const ALL: &[Self] = &[
        Self::Unknown,
        Self::WrongPartition,
        Self::InvalidKey,
        Self::InvalidValue,
    ];

    /// The reason's name in statistics and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::WrongPartition => "wrong_partition",
            Self::InvalidKey => "invalid_key",
            Self::InvalidValue => "invalid_value",
        }
    }

    /// The reason with this name.
    pub fn named(name: &str) -> Self {
        let found = Self::ALL.iter().find(|reason| reason.name() == name);
        found.copied().unwrap_or(Self::Unknown)
    }

    /// Describes the problem for users.
    pub fn problem(self) -> &'static str {
        match self {
            Self::Unknown => "reason not recorded",
            Self::WrongPartition => "key in the wrong partition",
            Self::InvalidKey => "key is missing or does not match kv.key",
            Self::InvalidValue => "value does not match kv.value",
        }
    }

    /// Suggests a fix for a table with this partitioner.
    pub fn fix(self, partitioner: KeyPartitioner) -> String {
        match self {
            Self::Unknown => "`weir kv export` reports the reasons".to_owned(),
            Self::WrongPartition => format!(
                "the table has kv.partitioner={partitioner}. Either {}, or give the table the producer's partitioner (murmur2 for Java, \
                 crc32 for librdkafka, fnv1a for sarama): set kv.enable=false, then kv.partitioner and kv.enable=true",
                partitioner.producer_advice()
            ),
            Self::InvalidKey => {
                "fix the producer, or set kv.enable=false, then kv.key=bytes and kv.enable=true".to_owned()
            }
            Self::InvalidValue => {
                "fix the producer, or set kv.enable=false, then kv.value (json, schema or bytes) and kv.enable=true"
                    .to_owned()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plausible_milliseconds_are_an_expiry() {
        for foreign in ["1900000000", "3600", "0", "-1", "20301231", "203012312359", "never", ""] {
            assert_eq!(expiry_of_header(foreign.as_bytes()), None, "{foreign}");
        }
        assert_eq!(expiry_of_header(b" 1700000000000"), Some(1_700_000_000_000));
        assert_eq!(expiry_of_header(b"1000000000000"), Some(MIN_EXPIRY_MS));
    }

    #[test]
    fn reasons_are_indexed_by_discriminant() {
        for (index, reason) in SkipReason::ALL.iter().enumerate() {
            assert_eq!((*reason as usize, SkipReason::named(reason.name())), (index, *reason));
        }
    }
}
