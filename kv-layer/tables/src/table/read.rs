//! Reads by key, which stay correct while compaction moves records.

use std::sync::Arc;

use bytes::Bytes;
use model::{Error, KvRow, Result};
use storage::compression::Codec;
use storage::log::Slice;
use storage::planted::Bug;
use storage::record_batch::{BatchHeader, HEADER_LEN, KeyedRecords, Record, Records};

use super::Table;
use crate::store::{DecompressedBatch, KeyHash, Row, copy_row, read_row, read_up_to, unavailable};

/// The maximum number of lookups in one read of a row whose record keeps moving.
const MAX_ATTEMPTS: usize = 16;

impl Table {
    /// The number of rows.
    pub fn len(&self) -> Result<usize> {
        self.apply_committed()?;
        // Exclude expired rows that are not deleted yet.
        let cutoff_ms = self
            .expiries
            .can_any_row_expire()
            .then(|| self.expiry_cutoff_ms())
            .flatten();
        let expired = cutoff_ms.map_or(0, |until_ms| self.expiries.expired(until_ms, usize::MAX).len());
        Ok(self.keydir.len().saturating_sub(expired))
    }

    pub fn is_empty(&self) -> Result<bool> {
        self.len().map(|len| len == 0)
    }

    /// Returns the row of this key. May block the caller's thread on a disk read.
    pub fn get(&self, key: &[u8]) -> Result<Option<Row>> {
        let hash = self.keydir.hash(key);
        self.apply_for_keys(&[hash])?;
        self.latest_row_with_key(hash, Some(key))
    }

    /// Whether this key has a row.
    pub fn has(&self, key: &[u8]) -> Result<bool> {
        let hash = self.keydir.hash(key);
        self.apply_for_keys(&[hash])?;
        while let Some(location) = self.keydir.find(hash) {
            let expiry_ms = self.expiries.get(hash, location.offset);
            // Recheck: the expiry time is invalid if the row was deleted or overwritten meanwhile.
            if self.keydir.is_latest(hash, location.offset) {
                return Ok(!self.is_expired(expiry_ms));
            }
        }
        Ok(false)
    }

    /// Returns the whole record of this key's row, including its timestamp. Slower than [`Table::get`].
    pub fn record(&self, key: &[u8]) -> Result<Option<Record>> {
        let hash = self.keydir.hash(key);
        self.apply_for_keys(&[hash])?;
        for _ in 0..MAX_ATTEMPTS {
            let Some(location) = self.keydir.find(hash) else {
                return Ok(None);
            };
            let record = self.record_at(location.offset)?;
            if let Some(mut record) = record {
                if self.is_record_expired(&record) {
                    return Ok(None);
                }
                let shown = self.layout.keys.shown(record.key.clone().unwrap_or_default());
                record.value = record
                    .value
                    .map(|value| self.decode_to_json(&shown, &value))
                    .transpose()?;
                return Ok(Some(record));
            }
            self.resolve_compacted(hash, location.offset)?;
        }
        Err(self.moved_too_often_error())
    }

    /// The batch that has this offset or, after compaction, a later one. It is verified.
    fn batch_at(&self, offset: i64) -> Result<Option<(Slice, BatchHeader, Bytes)>> {
        let limit = self.reader.high_watermark();
        let Some((slice, batch)) = read_up_to(&self.reader, offset, limit, 1)? else {
            return self.check_log_intact().map(|()| None);
        };
        Ok(Some((slice, BatchHeader::parse(&batch).map_err(unavailable)?, batch)))
    }

    /// Fails if the log is quarantined. It then ends at the corruption, and the rows after that must not count as absent.
    pub(crate) fn check_log_intact(&self) -> Result<()> {
        self.reader.check_damage(i64::MAX).map_err(unavailable)
    }

    /// The cached batch that has this offset.
    pub(super) fn cached_batch(&self, offset: i64) -> Option<Arc<DecompressedBatch>> {
        if offset < self.reader.start_offset() {
            return None;
        }
        let segments = self.reader.segments();
        let number = segments.partition_point(|segment| segment.base_offset() <= offset);
        let file = segments[number.checked_sub(1)?].file();
        self.memory().batch_cache().get(self.cache_owner, file, offset)
    }

    /// The row at an offset, as it is stored, unless the cleaner has removed it. A compressed batch is cached for its other rows.
    pub(crate) fn row_at(&self, offset: i64) -> Result<Option<Row>> {
        if let Some(batch) = self.cached_batch(offset) {
            return Ok(batch.record(offset).and_then(|record| copy_row(record, offset)));
        }
        let Some((slice, header, batch)) = self.batch_at(offset)? else {
            return Ok(None);
        };
        if header.attributes.codec().map_err(unavailable)? != Codec::None {
            let batch = Arc::new(DecompressedBatch::new(
                &slice.file,
                &header,
                &batch,
                self.max_decompressed,
            )?);
            let memory = self.memory();
            memory
                .batch_cache()
                .insert(self.cache_owner, batch.clone(), memory.batch_cache_capacity());
            return Ok(batch.record(offset).and_then(|record| copy_row(record, offset)));
        }
        let records = &batch[HEADER_LEN..];
        for record in KeyedRecords::new(&header, records) {
            let record = record.map_err(unavailable)?;
            if header.base_offset + i64::from(record.offset_delta) == offset {
                return Ok(copy_row(&records[record.start..record.end], offset));
            }
        }
        Ok(None)
    }

    /// The record at an offset, unless the cleaner has removed it.
    pub(crate) fn record_at(&self, offset: i64) -> Result<Option<Record>> {
        let Some((_, _, batch)) = self.batch_at(offset)? else {
            return Ok(None);
        };
        let is_other = |record: &Result<Record>| record.as_ref().is_ok_and(|record| record.offset != offset);
        self.records(&batch)?.find(|record| !is_other(record)).transpose()
    }

    /// Decodes the records of a batch.
    pub(crate) fn records(&self, batch: &Bytes) -> Result<impl Iterator<Item = Result<Record>> + use<>> {
        let records = Records::new(batch, self.max_decompressed).map_err(unavailable)?;
        Ok(records.map(|record| record.map_err(unavailable)))
    }

    /// Returns the newest version of the key's row, which may be uncommitted.
    pub fn newest(&self, key: &[u8]) -> Result<Option<Row>> {
        let hash = self.keydir.hash(key);
        if !self.has_applied_untracked() || self.transactions.holds(hash) {
            self.apply_to(self.reader.committed())?;
        }
        // While the gate is held, the pending window has no record whose append can still fail.
        let gate = self.gate.lock();
        if self.is_replicated() {
            self.check_leader_ready().map_err(|_| self.not_leader())?;
        }
        let pending = self.pending.lock().newest(hash).cloned();
        drop(gate);
        let Some(pending) = pending else {
            return self.latest_row_with_key(hash, Some(key));
        };
        let row = pending.value.map(|value| Row {
            key: Bytes::copy_from_slice(key),
            value,
            offset: pending.offset,
            ends_ms: pending.expiry_ms,
        });
        self.decode_row(row.filter(|row| !self.is_expired(row.ends_ms)))
    }

    /// Applies the log if it has committed but unapplied records for these keys.
    pub(crate) fn apply_for_keys(&self, hashes: &[KeyHash]) -> Result<()> {
        let end = self.reader.committed();
        let applied = self.applied_offset();
        if applied >= end || Bug::TableWithoutWindow.is_planted() {
            return self.check_log_intact();
        }
        let is_pending = || {
            let pending = self.pending.lock();
            hashes.iter().any(|hash| pending.newest(*hash).is_some())
        };
        // The marker of a held key's transaction may be among those records.
        let is_held = || hashes.iter().any(|hash| self.transactions.holds(*hash));
        if !self.tracks_all_pending() || !self.has_applied_untracked() || is_pending() || is_held() {
            self.apply_to(end)?;
        }
        Ok(())
    }

    /// The decoded row that the keydir points to, unless it has expired.
    pub(crate) fn latest_row(&self, hash: KeyHash) -> Result<Option<Row>> {
        self.latest_row_with_key(hash, None)
    }

    /// Like [`Table::latest_row`]. If `key` is given, it is compared directly, which is cheaper than hashing.
    pub(crate) fn latest_row_with_key(&self, hash: KeyHash, key: Option<&[u8]>) -> Result<Option<Row>> {
        self.decode_row(self.unless_expired(hash, self.stored_row_with_key(hash, key)?)?)
    }

    /// The row that the keydir points to, without decoding or an expiry check.
    pub(crate) fn stored_row(&self, hash: KeyHash) -> Result<Option<Row>> {
        self.stored_row_with_key(hash, None)
    }

    fn stored_row_with_key(&self, hash: KeyHash, key: Option<&[u8]>) -> Result<Option<Row>> {
        let is_match = |found: &[u8]| key.map_or_else(|| self.keydir.hash(found) == hash, |key| key == found);
        for _ in 0..MAX_ATTEMPTS {
            let files = self.files.load();
            let Some(location) = self.keydir.find(hash) else {
                return Ok(None);
            };
            if let Some(bytes) = location.bytes
                && let Some(Some(file)) = files.get(usize::from(bytes.file))
                && let Some(row) = read_row(&**file, bytes, location.offset, is_match)
                && self.files.is_current_snapshot(&files)
            {
                return Ok(Some(row));
            }
            if let Some(row) = self.row_at(location.offset)? {
                return Ok(Some(row));
            }
            self.resolve_compacted(hash, location.offset)?;
        }
        Err(self.moved_too_often_error())
    }

    /// Updates the keydir after compaction has removed the record that it points to, by applying the key's newer
    /// record. If that is gone too, it was a tombstone, so the key is removed.
    fn resolve_compacted(&self, hash: KeyHash, offset: i64) -> Result<()> {
        self.apply_committed()?;
        let _applying = self.applying.lock();
        if self.keydir.is_latest(hash, offset) && self.record_at(offset)?.is_none() {
            self.keydir.remove(hash);
            self.expiries.set(hash, offset, None);
        }
        Ok(())
    }

    fn moved_too_often_error(&self) -> Error {
        Error::Unavailable(format!(
            "a row of {} moved too often during the read: retry",
            self.partition
        ))
    }

    /// Converts a row's key from stored form to display form.
    pub(crate) fn with_display_key(&self, row: Row) -> Row {
        Row {
            key: self.layout.keys.shown(row.key),
            ..row
        }
    }

    /// Converts a row to the form that clients get: with its displayed key and its revision.
    pub(crate) fn to_kv(&self, row: Row) -> KvRow {
        self.with_display_key(row).into_kv(self.partition_index())
    }
}
