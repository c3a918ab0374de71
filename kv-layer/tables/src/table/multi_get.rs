//! Reads of many keys. All locations are looked up first and all records read second, so that the cache misses overlap.

use std::sync::Arc;

use bytes::Bytes;
use model::Result;
use storage::disk::DiskFile;

use super::Table;
use crate::store::{FileLocation, KeyHash, Location, Row, read_row};

/// The number of keys whose shards are locked together.
pub(crate) const LOOKUP_BATCH: usize = 64;

/// One version of a row, which can be read after the row has changed.
pub(crate) struct PinnedRow {
    offset: i64,
    expiry_ms: Option<i64>,
    /// The value, if the record is not in the keydir yet.
    pending: Option<Bytes>,
    file: Option<(Arc<dyn DiskFile>, FileLocation)>,
}

impl Table {
    /// Pins the versions that these keys have at one instant: the committed versions, or the [newest](Table::newest)
    /// ones if `uncommitted` is set.
    pub(crate) fn pin_rows(&self, keys: &[Bytes], uncommitted: bool) -> Result<Vec<Option<PinnedRow>>> {
        let hashes: Vec<KeyHash> = keys.iter().map(|key| self.keydir.hash(key)).collect();
        let mut rows: Vec<Option<PinnedRow>> = if uncommitted {
            if !self.has_applied_untracked() || self.transactions.has_any() {
                self.apply_to(self.reader.committed())?;
            }
            // The gate keeps new records out, and a record leaves the window only after it is in the keydir.
            let _gate = self.gate.lock();
            if self.is_replicated() {
                self.check_leader_ready().map_err(|_| self.not_leader())?;
            }
            hashes.iter().map(|hash| self.pin_newest(*hash)).collect()
        } else {
            self.apply_for_keys(&hashes)?;
            // A batch enters the keydir key by key. To avoid seeing part of one, lock `applying`, unless there was
            // nothing to apply throughout the lookups.
            let applied = self.applied_offset();
            let is_idle = || applied >= self.reader.high_watermark().offset;
            let pin_all = || hashes.iter().map(|hash| self.pin_applied(*hash)).collect::<Vec<_>>();
            is_idle().then(pin_all).filter(|_| is_idle()).unwrap_or_else(|| {
                let _applying = self.applying.lock();
                pin_all()
            })
        };
        if let Some(until_ms) = self.expiry_cutoff_ms() {
            for row in &mut rows {
                row.take_if(|row| row.expiry_ms.is_some_and(|expiry_ms| expiry_ms <= until_ms));
            }
        }
        Ok(rows)
    }

    fn pin_newest(&self, hash: KeyHash) -> Option<PinnedRow> {
        let pending = self.pending.lock().newest(hash).cloned();
        let Some(pending) = pending else {
            return self.pin_applied(hash);
        };
        Some(PinnedRow {
            offset: pending.offset,
            expiry_ms: pending.expiry_ms,
            pending: Some(pending.value?),
            file: None,
        })
    }

    fn pin_applied(&self, hash: KeyHash) -> Option<PinnedRow> {
        let files = self.files.load();
        let location = self.keydir.find(hash)?;
        let bytes = location.bytes.filter(|_| self.files.is_current_snapshot(&files));
        Some(PinnedRow {
            offset: location.offset,
            expiry_ms: self.expiries.get(hash, location.offset),
            pending: None,
            file: bytes.and_then(|bytes| Some((files.get(usize::from(bytes.file))?.clone()?, bytes))),
        })
    }

    /// Reads a pinned version of this key's row; `None` if compaction has removed it.
    pub(crate) fn read_pinned(&self, key: &Bytes, pinned: &PinnedRow) -> Result<Option<Row>> {
        let row_of = |value: Bytes, expiry_ms: Option<i64>| Row {
            key: key.clone(),
            value,
            offset: pinned.offset,
            ends_ms: expiry_ms,
        };
        let mut row = match &pinned.file {
            Some((file, bytes)) => read_row(&**file, *bytes, pinned.offset, |found| found == &key[..]),
            None => pinned.pending.clone().map(|value| row_of(value, pinned.expiry_ms)),
        };
        if row.is_none() {
            row = self.row_at(pinned.offset)?;
        }
        self.decode_row(row)
    }

    /// Like [`Table::get`] for several keys. The rows are in the order of `keys`.
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Row>>> {
        let mut rows = Vec::with_capacity(keys.len());
        for keys in keys.chunks(LOOKUP_BATCH) {
            self.get_batch(keys, &mut rows)?;
        }
        Ok(rows)
    }

    /// Prefetches the rows of up to [`LOOKUP_BATCH`] keys into the CPU cache.
    pub(crate) fn prefetch(&self, hashes: &[KeyHash]) {
        self.prefetch_at(&self.files.load(), &self.keydir.find_many(hashes));
    }

    fn prefetch_at(&self, files: &[Option<Arc<dyn DiskFile>>], locations: &[Option<Location>]) {
        for bytes in locations.iter().flatten().filter_map(|location| location.bytes) {
            if let Some(Some(file)) = files.get(usize::from(bytes.file)) {
                file.prefetch(u64::from(bytes.position), bytes.len);
            }
        }
    }

    fn get_batch<K: AsRef<[u8]>>(&self, keys: &[K], rows: &mut Vec<Option<Row>>) -> Result<()> {
        let hashes: Vec<KeyHash> = keys.iter().map(|key| self.keydir.hash(key.as_ref())).collect();
        self.apply_for_keys(&hashes)?;
        let files = self.files.load();
        let locations = self.keydir.find_many(&hashes);
        let file_of = |number: u16| files.get(usize::from(number)).and_then(Option::as_ref);
        self.prefetch_at(&files, &locations);
        let begin = rows.len();
        for (key, location) in keys.iter().zip(&locations) {
            let key = key.as_ref();
            let found = location.and_then(|location| {
                let bytes = location.bytes?;
                read_row(&**file_of(bytes.file)?, bytes, location.offset, |found| found == key)
            });
            rows.push(found);
        }
        // If a file number may have been reassigned, all of these reads are discarded.
        let is_same = self.files.is_current_snapshot(&files);
        drop(files);
        for ((row, location), (hash, key)) in rows[begin..].iter_mut().zip(&locations).zip(hashes.iter().zip(keys)) {
            *row = match row.take().filter(|_| is_same) {
                Some(row) => self.decode_row(self.unless_expired(*hash, Some(row))?)?,
                None if location.is_some() => self.latest_row_with_key(*hash, Some(key.as_ref()))?,
                None => None,
            };
        }
        Ok(())
    }
}
