//! Rows and their metadata, write preconditions, and commits.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use crate::{Error, PredicateRead, Result, Revision};

/// What the values of a table are: `kv.value`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Values {
    /// JSON objects, whose fields can be asked for.
    #[default]
    Json,
    /// Bytes that only their readers know.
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
            _ => Err(Error::invalid(format!(
                "the value format must be json or bytes, not '{text}'"
            ))),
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

/// A time in milliseconds since 1970.
pub fn time(ms: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms.max(0) as u64)
}

/// When a row ends that is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum End {
    /// Never.
    #[default]
    Never,
    /// Then, as another state of the row did.
    At(SystemTime),
    /// After this time, by the table's clock.
    After(Duration),
}

impl End {
    /// The end of a row as it is.
    pub fn of(row: &KvRow) -> Self {
        row.expires.map_or(End::Never, End::At)
    }

    /// In milliseconds since 1970, where it is this time now.
    pub fn ms(self, now_ms: i64) -> Option<i64> {
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        match self {
            End::Never => None,
            End::At(time) => Some(millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())),
            // One that no clock shows is never.
            End::After(ttl) => now_ms.checked_add(millis(ttl)).filter(|end| *end < i64::MAX / 2),
        }
    }
}

/// What has to hold of a row that is written or deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precondition {
    /// Nothing.
    None,
    /// There is no such row.
    Absent,
    /// There is one.
    Present,
    /// It is still at this revision.
    At(Revision),
}

impl Precondition {
    /// Refuses a row that is at this revision, or is not there, if that does not hold of it.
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

    /// Why a row that is at this revision, or is not there, was not written.
    pub fn refusal(self, key: &[u8], current: Option<Revision>) -> Error {
        let key = String::from_utf8_lossy(key).into_owned();
        match self {
            Precondition::Absent => Error::Exists { key, index: None },
            Precondition::Present => Error::NotFound { key },
            Precondition::None | Precondition::At(_) => Error::Conflict { key, current },
        }
    }
}

/// What is done together.
#[derive(Debug, Clone, Default)]
pub struct Commit {
    /// Rows that were read and are not written: each has to be at this revision still, or still missing.
    pub reads: Vec<(Bytes, Option<Revision>)>,
    /// Searches that would still find what they have found.
    pub searches: Vec<PredicateRead>,
    /// Rows that are written, each once.
    pub writes: Vec<RowWrite>,
}

/// A row that is written, or deleted where it has no value.
#[derive(Debug, Clone)]
pub struct RowWrite {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Option<Bytes>,
    /// What has to hold of it.
    pub only_if: Precondition,
    /// When it ends.
    pub end: End,
}

/// What a counter becomes when a number is added. One that does not exist is 0; its value is a number as text.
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
