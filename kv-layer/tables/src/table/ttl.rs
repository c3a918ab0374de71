//! `kv.ttl.ms`: a row without an `expires` header expires this long after its record's timestamp.
//!
//! Nothing is added to the record: every replica, and every restart, derives the same expiry from the log and the
//! setting. The table tracks write times, so a new TTL takes effect immediately.
//!
//! Invariant: the TTL applies only while the write time of every row is known. If it is set on an open table, the table
//! starts tracking new records, and first reads the timestamps of older ones from the log.

use bytes::Bytes;
use model::{Result, Values};
use storage::record_batch::{BatchHeader, Record};

use super::Table;
use crate::store::TTL_SETTING;
use crate::store::{KeyHash, RecordKind, Row, expiry_of, for_each_batch, read_log, unavailable};

/// The key prefixes of the elements and markers of Redis collections. They are exempt, because a collection expires as
/// a whole, with its head row.
const COLLECTION_PREFIXES: [&[u8]; 2] = [b"\0c:weir:", b"\0m:weir:"];

/// The offset and write time of a batch's records. Empty if the table does not track write times.
pub(crate) struct WriteTimes(Vec<(i64, i64)>);

impl WriteTimes {
    /// Adds the write time to a row that has no explicit expiry time.
    pub(crate) fn attach_write_time(&self, kind: RecordKind, offset: i64) -> RecordKind {
        match (kind, self.0.binary_search_by_key(&offset, |(offset, _)| *offset)) {
            (RecordKind::Row(None), Ok(index)) => RecordKind::RowWithTtl(self.0[index].1),
            _ => kind,
        }
    }
}

impl Table {
    /// Enables tracking of write times if a TTL is set. Call it before loading the table.
    pub(crate) fn init_ttl(&self) {
        if self.reload_ttl() {
            self.expiries.set_write_time_tracking(true);
            self.expiries.set_offsets_missing_write_times(0..0);
        }
    }

    /// Reloads `kv.ttl.ms`, and returns whether it is set.
    pub(crate) fn reload_ttl(&self) -> bool {
        self.expiries.set_ttl(|| self.partition.settings().ttl_ms)
    }

    /// After a TTL was set or removed, loads more write times or drops them all. Returns whether there is more to do.
    pub(crate) fn sync_write_times_step(&self) -> bool {
        let is_wanted = self.reload_ttl();
        if is_wanted == self.expiries.tracks_write_times() && self.expiries.offsets_missing_write_times().is_none() {
            return false;
        }
        let _applying = self.applying.lock();
        if is_wanted != self.expiries.tracks_write_times() {
            // A key list must not mix entries with and without write times.
            let mut lists = self.key_lists.lock();
            lists.invalidate();
            self.expiries.set_write_time_tracking(is_wanted);
            self.expiries.set_offsets_missing_write_times(0..self.applied_offset());
        }
        let more = self.load_next_write_times().inspect_err(|error| {
            tracing::warn!(partition = %self.partition, %error, "cannot read the log; {TTL_SETTING} does not apply yet");
        });
        more.unwrap_or(false)
    }

    /// Loads the next chunk's write times, and returns whether there is more. The caller must hold `applying`.
    fn load_next_write_times(&self) -> Result<bool> {
        let Some(mut rest) = self.expiries.offsets_missing_write_times() else {
            self.update_memory_reservation();
            return Ok(false);
        };
        let (from, limit) = (rest.start.max(self.reader.start_offset()), self.reader.high_watermark());
        match read_log(&self.reader, from, limit)? {
            None => rest.start = rest.end,
            Some(bytes) => for_each_batch(&bytes, |_, header, batch| {
                rest.start = header.next_offset();
                self.for_each_timestamp(header, batch, |record, written_ms| {
                    let hash = self.keydir.hash(record.key.as_deref().unwrap_or_default());
                    if self.keydir.is_latest(hash, record.offset) && expiry_of(record).is_none() {
                        self.expiries.set_write_time(hash, record.offset, written_ms);
                    }
                })
            })?,
        }
        self.expiries.set_offsets_missing_write_times(rest);
        self.update_memory_reservation();
        Ok(self.expiries.offsets_missing_write_times().is_some())
    }

    pub(crate) fn write_times(&self, header: &BatchHeader, batch: &Bytes) -> Result<WriteTimes> {
        let mut write_times = Vec::new();
        if self.expiries.tracks_write_times() {
            // The bytes of a batch from the append cache do not have its real base offset.
            let shift = header.base_offset - BatchHeader::parse(batch).map_err(unavailable)?.base_offset;
            self.for_each_timestamp(header, batch, |record, written_ms| {
                write_times.push((record.offset + shift, written_ms))
            })?;
        }
        Ok(WriteTimes(write_times))
    }

    fn for_each_timestamp(
        &self,
        header: &BatchHeader,
        batch: &Bytes,
        mut visit: impl FnMut(&Record, i64),
    ) -> Result<()> {
        if header.attributes.is_control() {
            return Ok(());
        }
        for record in self.records(batch)? {
            let record = record?;
            if let Some(written_ms) = self.written_ms(&record) {
                visit(&record, written_ms);
            }
        }
        Ok(())
    }

    /// The time from which a record's TTL counts. `None` if it has no timestamp or belongs to a collection.
    fn written_ms(&self, record: &Record) -> Option<i64> {
        let key = record.key.as_deref()?;
        (record.timestamp >= 0 && !self.is_collection_key(key)).then_some(record.timestamp)
    }

    fn is_collection_key(&self, key: &[u8]) -> bool {
        self.layout.values == Values::Bytes && COLLECTION_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Whether a record has expired, by its header or by `kv.ttl.ms`.
    pub(crate) fn is_record_expired(&self, record: &Record) -> bool {
        let by_ttl = || Some(self.written_ms(record)?.saturating_add(self.expiries.ttl_ms()?));
        self.is_expired(expiry_of(record).or_else(by_ttl))
    }

    /// Whether a row that was just read through the keydir has expired.
    pub(crate) fn is_row_expired(&self, hash: KeyHash, row: &Row) -> Result<bool> {
        if row.ends_ms.is_some() || self.expiries.ttl_ms().is_none() || self.expiry_cutoff_ms().is_none() {
            return Ok(self.is_expired(row.ends_ms));
        }
        Ok(match self.expiries.get(hash, row.offset) {
            None if self.is_collection_key(&row.key) => false,
            // The row may have been overwritten or deleted since it was read.
            None => self
                .record_at(row.offset)?
                .is_some_and(|record| self.is_record_expired(&record)),
            expiry_ms => self.is_expired(expiry_ms),
        })
    }

    pub(crate) fn unless_expired(&self, hash: KeyHash, row: Option<Row>) -> Result<Option<Row>> {
        Ok(match row {
            Some(row) if self.is_row_expired(hash, &row)? => None,
            row => row,
        })
    }

    /// Whether the committed row of a key, or any row, is due for deletion by this node's clock.
    pub(crate) fn is_due_for_expiry(&self, key: Option<&[u8]>) -> model::Result<bool> {
        let Some(hash) = key.map(|key| self.keydir.hash(key)) else {
            self.apply_committed()?;
            return Ok(self.expiries.can_any_row_expire() && !self.expiries.expired(self.now_ms(), 1).is_empty());
        };
        self.apply_for_keys(&[hash])?;
        Ok(self
            .expiry_of_key(hash)
            .is_some_and(|expiry_ms| expiry_ms <= self.now_ms()))
    }

    pub(super) fn expiry_of_key(&self, hash: KeyHash) -> Option<i64> {
        self.expiries.get(hash, self.keydir.find(hash)?.offset)
    }
}
