//! Reading rows: each by its key, whether its record is in memory, on the disk, or moves meanwhile.

use std::sync::Arc;

use bytes::Bytes;
use model::{Error, Result};
use storage::compression::Codec;
use storage::log::Slice;
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchHeader, HEADER_LEN, KeyedRecords, Record, Records};

use super::Table;
use crate::store::{DecompressedBatch, KeyHash, Row, copy_row, read_row, read_up_to, unavailable};

/// How often a row is looked up again whose record went elsewhere meanwhile.
const TRIES: usize = 16;

impl Table {
    /// How many rows there are.
    pub fn len(&self) -> Result<usize> {
        self.apply_to(self.reader.high_watermark().offset)?;
        // Those that have ended go soon.
        let ended = match self.ends.are_there().then(|| self.hidden_until_ms()).flatten() {
            Some(until_ms) => self.ends.ended(until_ms, usize::MAX).len(),
            None => 0,
        };
        Ok(self.keydir.len().saturating_sub(ended))
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> Result<bool> {
        self.len().map(|len| len == 0)
    }

    /// The row of this key. It is read on the caller's thread, which may have to wait for the disk.
    pub fn get(&self, key: &[u8]) -> Result<Option<Row>> {
        let hash = self.keydir.hash(key);
        self.settle(&[hash])?;
        self.latest_of(hash, Some(key))
    }

    /// Whether there is a row of this key.
    pub fn has(&self, key: &[u8]) -> Result<bool> {
        let hash = self.keydir.hash(key);
        self.settle(&[hash])?;
        while let Some(place) = self.keydir.find(hash) {
            let ends_ms = self.ends.of(hash, place.offset);
            // Its end may have gone with it, or been that of another record.
            if self.keydir.is_latest(hash, place.offset) {
                return Ok(!self.has_ended(ends_ms));
            }
        }
        Ok(false)
    }

    /// The row of this key as its whole record, which says when it was written. It costs more than [`Table::get`].
    pub fn record(&self, key: &[u8]) -> Result<Option<Record>> {
        let hash = self.keydir.hash(key);
        self.settle(&[hash])?;
        for _ in 0..TRIES {
            let Some(place) = self.keydir.find(hash) else {
                return Ok(None);
            };
            let record = self.record_at(place.offset)?;
            if let Some(mut record) = record {
                if self.is_record_over(&record) {
                    return Ok(None);
                }
                let shown = self.layout.keys.shown(record.key.clone().unwrap_or_default());
                record.value = record.value.map(|value| self.json_of(&shown, &value)).transpose()?;
                return Ok(Some(record));
            }
            self.go_after(hash, place.offset)?;
        }
        Err(self.changes_too_fast())
    }

    /// The batch that has this offset or, after compaction, a later one. It is verified.
    fn batch_at(&self, offset: i64) -> Result<Option<(Slice, BatchHeader, Bytes)>> {
        let limit = self.reader.high_watermark();
        let Some((slice, batch)) = read_up_to(&self.reader, offset, limit, 1)? else {
            return self.check_intact().map(|()| None);
        };
        Ok(Some((slice, BatchHeader::parse(&batch).map_err(unavailable)?, batch)))
    }

    /// Fails if the log is quarantined. It then ends at the corruption, and the rows after that must not count as absent.
    pub(crate) fn check_intact(&self) -> Result<()> {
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
        self.memory().batches().get(self.cache_owner, file, offset)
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
                .batches()
                .insert(self.cache_owner, batch.clone(), memory.batch_capacity());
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
        for record in Records::new(&batch, self.max_decompressed).map_err(unavailable)? {
            let record = record.map_err(unavailable)?;
            if record.offset == offset {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// What the key's row is, or will be once all that is appended is committed.
    pub fn newest(&self, key: &[u8]) -> Result<Option<Row>> {
        let hash = self.keydir.hash(key);
        if !self.has_all_unwatched() {
            self.apply_to(self.reader.committed())?;
        }
        // Under the gate nothing is in the window that may not be written after all.
        let gate = self.gate.lock();
        if self.has_company() {
            self.lead_for_checks().map_err(|_| self.led_elsewhere())?;
        }
        let pending = self.pending.lock().newest(hash).cloned();
        drop(gate);
        let Some(pending) = pending else {
            return self.latest_of(hash, Some(key));
        };
        let row = pending.value.map(|value| Row {
            key: Bytes::copy_from_slice(key),
            value,
            offset: pending.offset,
            ends_ms: pending.ends_ms,
        });
        self.decoded(row.filter(|row| !self.has_ended(row.ends_ms)))
    }

    /// Brings the table so far that it has what is committed of these keys.
    pub(crate) fn settle(&self, hashes: &[KeyHash]) -> Result<()> {
        let end = self.reader.committed();
        let applied = self.applied();
        if applied >= end || is_planted(Bug::TableWithoutWindow) {
            return self.check_intact();
        }
        let is_there = || {
            let pending = self.pending.lock();
            hashes.iter().any(|hash| pending.newest(*hash).is_some())
        };
        if !self.knows_pending() || !self.has_all_unwatched() || is_there() {
            self.apply_to(end)?;
        }
        Ok(())
    }

    /// The row that the keydir has, unless it has ended.
    pub(crate) fn latest(&self, hash: KeyHash) -> Result<Option<Row>> {
        self.latest_of(hash, None)
    }

    /// The same for who may know the key: that is told from others at less cost than its hash.
    pub(crate) fn latest_of(&self, hash: KeyHash, key: Option<&[u8]>) -> Result<Option<Row>> {
        self.decoded(self.unless_over(hash, self.stored_of(hash, key)?)?)
    }

    /// The row that the keydir has, with its value as it stands in the log.
    pub(crate) fn stored(&self, hash: KeyHash) -> Result<Option<Row>> {
        self.stored_of(hash, None)
    }

    fn stored_of(&self, hash: KeyHash, key: Option<&[u8]>) -> Result<Option<Row>> {
        let is_meant = |found: &[u8]| key.map_or_else(|| self.keydir.hash(found) == hash, |key| key == found);
        for _ in 0..TRIES {
            let files = self.files.load();
            let Some(place) = self.keydir.find(hash) else {
                return Ok(None);
            };
            if let Some(bytes) = place.bytes
                && let Some(Some(file)) = files.get(usize::from(bytes.file))
                && let Some(row) = read_row(&**file, bytes, place.offset, is_meant)
                && self.files.is_same(&files)
            {
                return Ok(Some(row));
            }
            if let Some(row) = self.row_at(place.offset)? {
                return Ok(Some(row));
            }
            self.go_after(hash, place.offset)?;
        }
        Err(self.changes_too_fast())
    }

    /// The cleaner has removed a key's record, so there was a later one: that comes into the table. If the later one is gone,
    /// too, it was a deletion.
    fn go_after(&self, hash: KeyHash, offset: i64) -> Result<()> {
        self.apply_to(self.reader.high_watermark().offset)?;
        let _nothing_is_applied = self.applying.lock();
        if self.keydir.is_latest(hash, offset) && self.record_at(offset)?.is_none() {
            self.keydir.remove(hash);
            self.ends.note(hash, offset, None);
        }
        Ok(())
    }

    fn changes_too_fast(&self) -> Error {
        Error::Unavailable(format!(
            "a row of {} moved too often during the read: retry",
            self.partition
        ))
    }

    /// A row with its key as everybody sees it.
    pub(crate) fn shown(&self, row: Row) -> Row {
        Row {
            key: self.layout.keys.shown(row.key),
            ..row
        }
    }

    /// The same of many.
    pub(crate) fn all_shown<I>(self: &Arc<Self>, rows: I) -> impl Iterator<Item = Result<Row>> + use<I>
    where
        I: Iterator<Item = Result<Row>>,
    {
        let table = self.clone();
        rows.map(move |row| row.map(|row| table.shown(row)))
    }
}
