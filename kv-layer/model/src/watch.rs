//! Watch events and positions.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

use crate::{Error, KvRow, Result, Revision};

/// A change to a row, as a watch reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The row was inserted or updated.
    Put(KvRow),
    /// The row was deleted, or has expired.
    Delete {
        /// The row's key.
        key: Bytes,
        /// The revision of the deletion.
        revision: Revision,
        /// Whether the row expired, as opposed to being deleted.
        expired: bool,
    },
    /// The watch starts over: discard the rows received so far. All current rows follow.
    Restart,
}

/// Where a watcher begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum From {
    /// With what is written from now on.
    Now,
    /// With the rows that there are, in no particular order.
    Current,
    /// Behind a place of an earlier watcher.
    Place(WatchPlace),
    /// Behind a state of a row.
    Revision(Revision),
}

/// How far a watcher has come in each partition, and when he last knew all. As text `2f1c-41.7-1766553000123`: the table that it is of, the next
/// offsets, the time in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchPlace {
    /// Identifies the log that was read: it differs in a table that was created again, and after a loss of the records that were read.
    pub topic: u16,
    /// The next offset of each partition.
    pub offsets: Vec<i64>,
    /// When all was known, in milliseconds since 1970.
    pub at_ms: i64,
}

impl fmt::Display for WatchPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offsets: Vec<_> = self.offsets.iter().map(i64::to_string).collect();
        write!(f, "{:04x}-{}-{}", self.topic, offsets.join("."), self.at_ms)
    }
}

impl FromStr for WatchPlace {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let mut parts = text.split('-');
            let (topic, offsets, at_ms) = (parts.next()?, parts.next()?, parts.next()?);
            let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
            parts.next().is_none().then_some(())?;
            Some(WatchPlace {
                topic: u16::from_str_radix(topic, 16).ok()?,
                offsets: offsets.split('.').map(number).collect::<Option<_>>()?,
                at_ms: number(at_ms)?,
            })
        };
        parse().ok_or_else(|| {
            Error::invalid(format!(
                "invalid watch cursor '{text}': use a cursor that a watch returned"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_read_as_it_is_written() {
        let place = WatchPlace {
            topic: 0x2F,
            offsets: vec![41, 7],
            at_ms: 1_766_553_000_123,
        };
        assert_eq!(place.to_string(), "002f-41.7-1766553000123");
        assert_eq!(place.to_string().parse(), Ok(place));
        for text in ["", "0:41", "x-1-1", "1-1", "1-1-1-1", "1--1", "1-1.-1", "1-+-1"] {
            assert!(text.parse::<WatchPlace>().is_err(), "{text}");
        }
    }
}
