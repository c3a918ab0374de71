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

/// The starting position of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum From {
    /// Report only future changes.
    Now,
    /// First report all existing rows, in no particular order.
    Current,
    /// Resume after the cursor of an earlier watch.
    Place(WatchPlace),
    /// Resume after this revision.
    Revision(Revision),
}

/// A watch cursor. Its string form, `2f1c-41.7-1766553000123`, holds the log's id, each partition's next offset, and
/// the time when the watcher was last caught up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchPlace {
    /// Identifies the log. It changes if the table is recreated, or if records that were read have been lost.
    pub topic: u16,
    /// The next offset of each partition.
    pub offsets: Vec<i64>,
    /// When the watcher was last caught up, in milliseconds since the Unix epoch.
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
    fn watch_cursor_round_trips_through_text() {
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
