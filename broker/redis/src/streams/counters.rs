//! How many entries a stream has ever had, and how many of them a consumer group has read. Deletions can make the latter unknown.

use bytes::{Buf, Bytes};

use super::first_id;
use super::groups::Group;
use super::id::Id;
use crate::collection::{CORRUPT, Collection};
use crate::rows::{Done, Halt, Rows};

/// A stream's counters of removed entries. A missing record means that none were removed, so `XADD` need not write it.
#[derive(Default)]
pub(super) struct RemovedEntries {
    pub(super) count: u64,
    /// The highest id that `XDEL` has deleted, or 0.
    pub(super) max_deleted: Id,
}

impl RemovedEntries {
    pub(super) fn read(rows: &mut dyn Rows, stream: &Collection) -> Result<Self, Halt> {
        let Some(mut record) = stream.counters_record(rows)? else {
            return Ok(RemovedEntries::default());
        };
        let count = record.try_get_u64().map_err(|_| CORRUPT)?;
        let max_deleted = record.try_get_u128().map_err(|_| CORRUPT)?;
        Ok(RemovedEntries { count, max_deleted })
    }

    pub(super) fn write(&self, rows: &mut dyn Rows, stream: &mut Collection) -> Done {
        let record = [&self.count.to_be_bytes()[..], &self.max_deleted.to_be_bytes()].concat();
        stream.set_counters_record(rows, Bytes::from(record))
    }

    /// Records the removal of `count` more entries.
    pub(super) fn add(rows: &mut dyn Rows, stream: &mut Collection, count: u64, max_deleted: Id) -> Done {
        if count == 0 {
            return Ok(());
        }
        let mut removed = RemovedEntries::read(rows, stream)?;
        removed.count = removed.count.saturating_add(count);
        removed.max_deleted = removed.max_deleted.max(max_deleted);
        removed.write(rows, stream)
    }
}

/// What `XINFO STREAM` reports.
pub(super) struct Counters {
    pub(super) len: i64,
    pub(super) added: i64,
    /// 0 if the stream is empty.
    pub(super) first: Id,
    pub(super) last: Id,
    pub(super) max_deleted: Id,
}

impl Counters {
    pub(super) fn read(rows: &mut dyn Rows, stream: &Collection) -> Result<Self, Halt> {
        let removed = RemovedEntries::read(rows, stream)?;
        Ok(Counters {
            len: stream.len() as i64,
            added: i64::try_from(removed.count.saturating_add(stream.len())).unwrap_or(i64::MAX),
            first: first_id(rows, stream)?.unwrap_or(0),
            last: stream.last_id,
            max_deleted: removed.max_deleted,
        })
    }

    /// Moves a group past an entry that is delivered to it.
    pub(super) fn advance_group(&self, group: &mut Group, id: Id) {
        group.entries_read = match group.entries_read {
            Some(read) if !self.has_gaps_from(id) => Some(read.saturating_add(1)),
            _ => self.entries_added_up_to(id),
        };
        group.last_delivered = id;
    }

    /// The number of entries that a group has yet to read, if known.
    pub(super) fn lag(&self, group: &Group) -> Option<i64> {
        match group.entries_read {
            _ if self.added == 0 => Some(0),
            Some(read) if !self.has_gaps_from(group.last_delivered) => Some(self.added - read),
            _ => self
                .entries_added_up_to(group.last_delivered)
                .map(|read| self.added - read),
        }
    }

    fn has_gaps_from(&self, id: Id) -> bool {
        self.len > 0 && self.max_deleted != 0 && self.max_deleted >= self.first.max(id)
    }

    /// The number of entries ever added with ids up to `id`. Known only at either end of the stream.
    fn entries_added_up_to(&self, id: Id) -> Option<i64> {
        if self.added == 0 || id == self.last || self.len == 0 && id < self.last {
            return Some(self.added);
        }
        let is_known = id < self.last && id <= self.first && !self.has_gaps_from(0);
        is_known.then(|| self.added - self.len + i64::from(id == self.first))
    }
}
