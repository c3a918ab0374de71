//! `kv.ttl.ms`: a row without an end of its own ends so long after the timestamp of its record.
//!
//! Nothing is added to a record for that: each replica, and each start, comes to the same end by the log and the setting alone. What is
//! kept is when rows were written, so another value holds at once.
//!
//! Invariant: the setting is in force only while the time of every row is known. An open table that gets it notes the times of new
//! records from then on, and reads those of the others from its log first.

use bytes::Bytes;
use model::{Result, Values};
use storage::record_batch::{BatchHeader, Record, Records};

use super::Table;
use crate::store::TTL;
use crate::store::{KeyHash, RecordKind, Row, expiry_of, for_each_batch, read_log, unavailable};

const LOG_TARGET: &str = "tables::ttl";

/// What the keys of those records begin with that are parts of Redis' collections, or tell that there are any. A collection ends as a
/// whole, with its head.
const OF_COLLECTIONS: [&[u8]; 2] = [b"\0c:weir:", b"\0m:weir:"];

/// The offsets of a batch's records, each with the time from which its row's life counts. None where the table keeps no times.
pub(crate) struct Times(Vec<(i64, i64)>);

impl Times {
    /// The same with the time of writing, where that is what ends the row.
    pub(crate) fn add_to(&self, says: RecordKind, offset: i64) -> RecordKind {
        match (says, self.0.binary_search_by_key(&offset, |(offset, _)| *offset)) {
            (RecordKind::Row(None), Ok(place)) => RecordKind::Written(self.0[place].1),
            _ => says,
        }
    }
}

impl Table {
    /// Has a table that is about to be made of its log keep the times, if it needs them.
    pub(crate) fn begin_ttl(&self) {
        if self.follow_ttl() {
            self.ends.keep_times(true);
            self.ends.lacks_times(0..0);
        }
    }

    /// Goes by the setting as it is now; whether there is one.
    pub(crate) fn follow_ttl(&self) -> bool {
        self.ends.set_ttl(|| self.partition.settings().ttl_ms)
    }

    /// Takes the next step to have the times of all rows, or of none, as the setting needs it; whether there is more to do.
    pub(crate) fn time_some(&self) -> bool {
        let is_wanted = self.follow_ttl();
        if is_wanted == self.ends.keeps_times() && self.ends.untimed().is_none() {
            return false;
        }
        let _nothing_is_applied = self.applying.lock();
        if is_wanted != self.ends.keeps_times() {
            // No list has some entries with times and some without.
            let mut lists = self.lists.lock();
            lists.forget();
            self.ends.keep_times(is_wanted);
            self.ends.lacks_times(0..self.applied());
        }
        let more = self.read_times().inspect_err(|error| {
            tracing::warn!(target: LOG_TARGET, partition = %self.partition, %error, "cannot read the log; {TTL} does not apply yet");
        });
        more.unwrap_or(false)
    }

    /// Notes the times of the rows in the next piece of the log; whether there is more. Only under the lock `applying`.
    fn read_times(&self) -> Result<bool> {
        let Some(mut rest) = self.ends.untimed() else {
            self.count_memory();
            return Ok(false);
        };
        let (from, limit) = (rest.start.max(self.reader.start_offset()), self.reader.high_watermark());
        match read_log(&self.reader, from, limit)? {
            None => rest.start = rest.end,
            Some(bytes) => for_each_batch(&bytes, |_, header, batch| {
                rest.start = header.next_offset();
                self.each_time(header, batch, |record, written_ms| {
                    let hash = self.keydir.hash(record.key.as_deref().unwrap_or_default());
                    if self.keydir.is_latest(hash, record.offset) && expiry_of(record).is_none() {
                        self.ends.note_written(hash, record.offset, written_ms);
                    }
                })
            })?,
        }
        self.ends.lacks_times(rest);
        self.count_memory();
        Ok(self.ends.untimed().is_some())
    }

    /// Those of a batch.
    pub(crate) fn times(&self, header: &BatchHeader, batch: &Bytes) -> Result<Times> {
        let mut times = Vec::new();
        if self.ends.keeps_times() {
            // The bytes of a batch that was kept from its writing do not say where it lies.
            let shift = header.base_offset - BatchHeader::parse(batch).map_err(unavailable)?.base_offset;
            self.each_time(header, batch, |record, written_ms| {
                times.push((record.offset + shift, written_ms))
            })?;
        }
        Ok(Times(times))
    }

    fn each_time(&self, header: &BatchHeader, batch: &Bytes, mut tell: impl FnMut(&Record, i64)) -> Result<()> {
        if header.attributes.is_control() {
            return Ok(());
        }
        for record in Records::new(batch, self.max_decompressed).map_err(unavailable)? {
            let record = record.map_err(unavailable)?;
            if let Some(written_ms) = self.written_ms(&record) {
                tell(&record, written_ms);
            }
        }
        Ok(())
    }

    /// From when the life of a record's row counts. A producer may have sent no time.
    fn written_ms(&self, record: &Record) -> Option<i64> {
        let key = record.key.as_deref()?;
        (record.timestamp >= 0 && !self.is_of_collection(key)).then_some(record.timestamp)
    }

    fn is_of_collection(&self, key: &[u8]) -> bool {
        self.layout.values == Values::Bytes && OF_COLLECTIONS.iter().any(|begin| key.starts_with(begin))
    }

    /// Whether the row of a record is none any more, by its own end or by the setting.
    pub(crate) fn is_record_over(&self, record: &Record) -> bool {
        let by_ttl = || Some(self.written_ms(record)?.saturating_add(self.ends.ttl_ms()?));
        self.has_ended(expiry_of(record).or_else(by_ttl))
    }

    /// The same of a row that the keydir has, or had just now.
    pub(crate) fn is_over(&self, hash: KeyHash, row: &Row) -> Result<bool> {
        if row.ends_ms.is_some() || self.ends.ttl_ms().is_none() || self.hidden_until_ms().is_none() {
            return Ok(self.has_ended(row.ends_ms));
        }
        Ok(match self.ends.of(hash, row.offset) {
            None if self.is_of_collection(&row.key) => false,
            // It may have been written anew, or deleted, since it was read.
            None => self
                .record_at(row.offset)?
                .is_some_and(|record| self.is_record_over(&record)),
            ends_ms => self.has_ended(ends_ms),
        })
    }

    /// A row, unless it is none any more.
    pub(crate) fn unless_over(&self, hash: KeyHash, row: Option<Row>) -> Result<Option<Row>> {
        Ok(match row {
            Some(row) if self.is_over(hash, &row)? => None,
            row => row,
        })
    }

    /// Whether the committed row of a key, or any, is to be deleted if this node's clock is right.
    pub(crate) fn is_overdue(&self, key: Option<&[u8]>) -> model::Result<bool> {
        let Some(hash) = key.map(|key| self.keydir.hash(key)) else {
            self.apply_to(self.reader.high_watermark().offset)?;
            return Ok(self.ends.are_there() && !self.ends.ended(self.now_ms(), 1).is_empty());
        };
        self.settle(&[hash])?;
        Ok(self.expiry_of_key(hash).is_some_and(|ends_ms| ends_ms <= self.now_ms()))
    }

    pub(super) fn expiry_of_key(&self, hash: KeyHash) -> Option<i64> {
        self.ends.of(hash, self.keydir.find(hash)?.offset)
    }
}
