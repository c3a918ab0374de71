//! Where and when a change event happened. A truncate has no key and goes to any one partition, so offsets alone cannot order it.
//!
//! ```text
//! origin  int flags | int log position, with flag 1 | int time | int source partition | int offset
//!         | int table, with flag 2 | int delay until it was sent, with flag 4
//! ```

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::FormatError;
use crate::varint::{get_int, put_int};

const HAS_LOG: u8 = 1;
const HAS_TABLE: u8 = 2;
const HAS_SENT_TIME: u8 = 4;
/// Times that are further apart are in order, whichever clocks they come from.
pub(crate) const MAX_CLOCK_ERROR_MS: i64 = 600_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The position in the database's log. A truncate locks its table, so no transaction on it spans that position.
    pub(crate) log: Option<u64>,
    /// The database's time, or else the record's timestamp.
    pub(crate) time_ms: i64,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// A hash of the table's full name. Several tables can be routed to one topic.
    pub(crate) table: Option<u64>,
    /// When the connector sent the event. Set only if `time_ms` is the database's.
    pub(crate) sent_ms: Option<i64>,
}

impl Origin {
    pub(crate) fn is_of_other_table(self, other: Origin) -> bool {
        self.table.zip(other.table).is_some_and(|(one, two)| one != two)
    }

    pub(crate) fn is_removed_by(self, truncate: Origin) -> bool {
        !self.is_of_other_table(truncate) && self.precedes(truncate)
    }

    /// Log positions start again after a failover, and a statement that waits for a lock has an early time. If the two
    /// disagree, the order in which the connector sent the events decides.
    pub(crate) fn precedes(self, other: Origin) -> bool {
        let by_log = self.log.zip(other.log).map(|(one, two)| one.cmp(&two));
        let by_sending = self.sent_ms.zip(other.sent_ms).map(|(one, two)| one.cmp(&two));
        let by_time = self.time_ms.cmp(&other.time_ms);
        let by_offset = (self.partition, self.offset).cmp(&(other.partition, other.offset));
        let are_close = self.time_ms.abs_diff(other.time_ms) <= MAX_CLOCK_ERROR_MS.unsigned_abs();
        let order = match (by_log.filter(|it| it.is_ne()), by_sending) {
            (Some(by_log), _) if by_log == by_time => by_log,
            _ if self.partition == other.partition => by_offset,
            (Some(by_log), Some(by_sending)) if by_time.is_ne() => by_sending.then(by_log),
            (Some(by_log), _) if are_close => by_log,
            _ => by_time.then(by_sending.unwrap_or(Ordering::Equal)).then(by_offset),
        };
        order.is_lt()
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let flags = flag(self.log.is_some(), HAS_LOG)
            | flag(self.table.is_some(), HAS_TABLE)
            | flag(self.sent_ms.is_some(), HAS_SENT_TIME);
        put_int(out, flags);
        if let Some(log) = self.log {
            put_int(out, log);
        }
        put_int(out, self.time_ms);
        put_int(out, self.partition);
        put_int(out, self.offset);
        if let Some(table) = self.table {
            put_int(out, table);
        }
        if let Some(sent_ms) = self.sent_ms {
            put_int(out, sent_ms.wrapping_sub(self.time_ms));
        }
    }

    pub(crate) fn decode(bytes: &mut &[u8]) -> Result<Self, FormatError> {
        let flags: u8 = get_int(bytes)?;
        let mut origin = Origin {
            log: (flags & HAS_LOG != 0).then(|| get_int(bytes)).transpose()?,
            time_ms: get_int(bytes)?,
            partition: get_int(bytes)?,
            offset: get_int(bytes)?,
            table: (flags & HAS_TABLE != 0).then(|| get_int(bytes)).transpose()?,
            sent_ms: None,
        };
        if flags & HAS_SENT_TIME != 0 {
            origin.sent_ms = Some(origin.time_ms.wrapping_add(get_int(bytes)?));
        }
        Ok(origin)
    }
}
