//! Detects a time that does not divide the log into earlier and later records.
//!
//! A read by time ends before the first record with a later timestamp. If a producer has dated that record ahead, the records after it
//! may be older than the requested time too, and the read would lack them. The log cannot tell this from old events that arrived late.

use std::ops::Range;

use model::{AsOf, Result};

use super::{MAX_CLOCK_SKEW_MS, TableAsOf};
use crate::store::{for_each_batch, read_log};
use crate::table::Table;

/// The out-of-order records of a batch share an entry while they are at most this much later than the first.
const RESOLUTION_MS: i64 = 1_000;

/// The out-of-order records in a part of the log.
#[derive(Default)]
pub(super) struct TimestampOrder {
    /// The offsets that were read.
    offsets: Range<i64>,
    /// The highest timestamp among them.
    max_ms: i64,
    /// The offset and timestamp of the records that are more than [`MAX_CLOCK_SKEW_MS`] older than an earlier one.
    behind: Vec<(i64, i64)>,
}

impl TimestampOrder {
    /// Reads the next chunk of the log. Returns `false` if it already covers `wanted`.
    pub(super) fn read_next(&mut self, table: &Table, wanted: &Range<i64>) -> Result<bool> {
        if self.offsets.is_empty() || wanted.start < self.offsets.start {
            *self = TimestampOrder {
                offsets: wanted.start..wanted.start,
                ..TimestampOrder::default()
            };
        }
        if self.offsets.end >= wanted.end {
            return Ok(false);
        }
        let from = self.offsets.end.max(table.reader.start_offset());
        let Some(bytes) = read_log(&table.reader, from, table.reader.high_watermark())? else {
            self.offsets.end = wanted.end;
            return table.check_log_intact().map(|()| false);
        };
        for_each_batch(&bytes, |_, header, batch| {
            let mut previous: Option<i64> = None;
            for record in table.records(batch)? {
                let record = record?;
                let ms = record.timestamp;
                if record.offset < from || ms < 0 {
                    continue;
                }
                if ms > self.max_ms {
                    (self.max_ms, previous) = (ms, None);
                } else if self.max_ms - ms > MAX_CLOCK_SKEW_MS
                    && previous.is_none_or(|previous| !(0..=RESOLUTION_MS).contains(&(ms - previous)))
                {
                    self.behind.push((record.offset, ms));
                    previous = Some(ms);
                }
            }
            self.offsets.end = header.next_offset();
            Ok(())
        })?;
        Ok(true)
    }

    /// The memory usage in bytes.
    pub(super) fn size(&self) -> usize {
        self.behind.capacity() * size_of::<(i64, i64)>()
    }

    /// Rejects a snapshot that ends before a record with the timestamp `next_ms`, if that record may be dated ahead.
    pub(super) fn check(&self, snapshot: &TableAsOf, next_ms: i64) -> Result<()> {
        let table = &snapshot.table;
        // The broker rejects a record that is dated further ahead, so an even older one was sent late.
        let max_ahead_ms = table.partition.settings().rules.after_max_ms;
        let after = &self.behind[self.behind.partition_point(|(offset, _)| *offset < snapshot.until)..];
        let is_missed =
            |ms: i64| ms <= snapshot.at_ms && (MAX_CLOCK_SKEW_MS + 1..=max_ahead_ms).contains(&(next_ms - ms));
        let ahead_ms = next_ms.saturating_sub(table.node.clock().wall_ms());
        let cause = match after.iter().find(|(_, ms)| is_missed(*ms)) {
            Some((offset, ms)) => format!("{} s after the later record at offset {offset}", (next_ms - ms) / 1000),
            None if ahead_ms > MAX_CLOCK_SKEW_MS => format!("{} s in the future", ahead_ms / 1000),
            None => return Ok(()),
        };
        Err(AsOf::refusal(format!(
            "the record at offset {} of {} is dated {cause}, so the state at that time is unknown: read as of a revision, and correct \
             the producer's clock or set message.timestamp.type=LogAppendTime",
            snapshot.until, table.partition
        )))
    }
}
