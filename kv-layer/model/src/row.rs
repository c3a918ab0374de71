//! Rows and their metadata, write preconditions, and commits.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use crate::{Error, PredicateRead, Result, Revision};

/// A table's value format, set by `kv.value`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Values {
    /// JSON objects, whose fields can be queried.
    #[default]
    Json,
    /// Opaque bytes.
    Bytes,
}

impl fmt::Display for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Values::Json => "json",
            Values::Bytes => "bytes",
        })
    }
}

impl FromStr for Values {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        match text {
            "json" => Ok(Values::Json),
            "bytes" => Ok(Values::Bytes),
            _ => bail!("the value format must be json or bytes, not '{text}'"),
        }
    }
}

/// A row of a key-value table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KvRow {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision of this version, for compare-and-set.
    pub revision: Revision,
    /// When the row expires, if it has a TTL.
    pub expires: Option<SystemTime>,
}

/// A row, with the time of its last write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision of this version, for compare-and-set.
    pub revision: Revision,
    /// When this version was written.
    pub written: SystemTime,
    /// When the row expires, if it has a TTL.
    pub expires: Option<SystemTime>,
}

/// Converts milliseconds since the Unix epoch to a `SystemTime`.
pub fn time(ms: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms.max(0) as u64)
}

/// The expiry of a row that is being written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum End {
    /// The row does not expire.
    #[default]
    Never,
    /// An absolute time, used to keep the expiry of the previous version.
    At(SystemTime),
    /// A TTL, measured by the table's clock.
    After(Duration),
}

impl End {
    /// The row's current expiry.
    pub fn of(row: &KvRow) -> Self {
        row.expires.map_or(End::Never, End::At)
    }

    /// The expiry in milliseconds since the Unix epoch, given the current time.
    pub fn ms(self, now_ms: i64) -> Option<i64> {
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        match self {
            End::Never => None,
            End::At(time) => Some(millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())),
            // An unreachably large TTL means no expiry.
            End::After(ttl) => now_ms.checked_add(millis(ttl)).filter(|end| *end < i64::MAX / 2),
        }
    }
}

/// The precondition of a write or delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precondition {
    /// The write is unconditional.
    None,
    /// The row must not exist.
    Absent,
    /// The row must exist.
    Present,
    /// The row must still be at this revision.
    At(Revision),
}

impl Precondition {
    /// Checks the precondition against the row's current revision, which is `None` if the row does not exist.
    pub fn check(self, key: &[u8], current: Option<Revision>) -> Result<()> {
        let holds = match self {
            Precondition::None => true,
            Precondition::Absent => current.is_none(),
            Precondition::Present => current.is_some(),
            Precondition::At(revision) => current == Some(revision),
        };
        match holds {
            true => Ok(()),
            false => Err(self.refusal(key, current)),
        }
    }

    /// The error to return when this precondition fails.
    pub fn refusal(self, key: &[u8], current: Option<Revision>) -> Error {
        let key = String::from_utf8_lossy(key).into_owned();
        match self {
            Precondition::Absent => Error::Exists { key, index: None },
            Precondition::Present => Error::NotFound { key },
            Precondition::None | Precondition::At(_) => Error::Conflict { key, current },
        }
    }
}

/// A transaction's read set and write set, which are validated and applied atomically.
#[derive(Debug, Clone, Default)]
pub struct Commit {
    /// Rows that were read but not written. Each must still be at this revision, or still be absent.
    pub reads: Vec<(Bytes, Option<Revision>)>,
    /// Queries whose results must not have changed.
    pub searches: Vec<PredicateRead>,
    /// The writes, at most one per key.
    pub writes: Vec<RowWrite>,
}

/// A put or delete of one row.
#[derive(Debug, Clone)]
pub struct RowWrite {
    /// The key.
    pub key: Bytes,
    /// The new value, or `None` to delete the row.
    pub value: Option<Bytes>,
    /// The precondition of the write.
    pub only_if: Precondition,
    /// When the row expires.
    pub end: End,
}

/// Returns a counter's value after adding `by`. Counters are stored as decimal text, and a missing one is 0.
pub fn sum(key: &[u8], value: Option<&[u8]>, by: i64) -> Result<i64> {
    let invalid =
        |reason: &str| Error::invalid(format!("cannot increment '{}': {reason}", String::from_utf8_lossy(key)));
    let number = value.map_or(Ok("0"), str::from_utf8).ok();
    let number = number.and_then(|text| text.parse::<i64>().ok());
    let number = number.ok_or_else(|| invalid("its value is not a 64-bit integer"))?;
    number
        .checked_add(by)
        .ok_or_else(|| invalid("the result would overflow a 64-bit integer"))
}
