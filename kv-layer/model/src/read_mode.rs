//! Read modes: linearizable, follower and point-in-time reads.

use std::fmt;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::{Error, Result, Revision};

/// The smallest valid `as_of` time (in 1973). No table is older, so a smaller number must be seconds or an offset given
/// by mistake.
const MIN_TIMESTAMP_MS: i64 = 100_000_000_000;

/// The consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Reading {
    /// Linearizable: sees every acknowledged write.
    #[default]
    Newest,
    /// Possibly stale: sees what the contacted replica knows to be committed.
    Follower,
    /// A point-in-time read.
    AsOf(AsOf),
}

/// The point in a table's history that a read sees. Its string form is `1766553000123` or `0:41`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AsOf {
    /// The end of this millisecond, counted from the Unix epoch.
    Time(i64),
    /// Immediately after the write with this revision.
    Revision(Revision),
}

impl AsOf {
    /// Creates the [`Error::Invalid`] for a point in time that cannot be read.
    pub fn refusal(reason: String) -> Error {
        let field = Some("as_of".to_owned());
        Error::Invalid { field, reason }
    }
}

impl From<SystemTime> for AsOf {
    fn from(time: SystemTime) -> Self {
        let ms = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        AsOf::Time(i64::try_from(ms).unwrap_or(i64::MAX))
    }
}

impl From<Revision> for AsOf {
    fn from(revision: Revision) -> Self {
        AsOf::Revision(revision)
    }
}

impl fmt::Display for AsOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AsOf::Time(ms) => ms.fmt(f),
            AsOf::Revision(revision) => revision.fmt(f),
        }
    }
}

impl FromStr for AsOf {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        match (text.parse(), text.parse()) {
            (Ok(revision), _) => Ok(AsOf::Revision(revision)),
            (_, Ok(ms @ MIN_TIMESTAMP_MS..)) => Ok(AsOf::Time(ms)),
            _ => Err(AsOf::refusal(format!(
                "invalid point in time '{text}': use a revision (0:41), milliseconds since 1970, or a timestamp (2026-01-31T08:00:00Z)"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_of_round_trips_through_text() {
        let time = AsOf::from(crate::time(1_766_553_000_123));
        assert_eq!(time.to_string(), "1766553000123");
        for as_of in [time, AsOf::from("0:41".parse::<Revision>().unwrap())] {
            assert_eq!(as_of.to_string().parse(), Ok(as_of));
        }
        for text in ["", "41", "1766553000", "-1", "0:", "yesterday", "99999999999999999999"] {
            assert!(text.parse::<AsOf>().is_err(), "{text}");
        }
    }
}
