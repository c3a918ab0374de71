//! Reads of many keys. All locations are looked up first and all records read second, so that the cache misses overlap.

use std::sync::Arc;

use bytes::Bytes;
use model::Result;
use storage::disk::DiskFile;

use super::Table;
use crate::store::{FileLocation, KeyHash, Location, Row, read_row};

/// Keys whose shards are held at the same time.
pub(crate) const AT_ONCE: usize = 64;

/// One version of a row, which can be read after the row has changed.
pub(crate) struct PinnedRow {
    offset: i64,
    ends_ms: Option<i64>,
    /// The value, if the record is not in the keydir yet.
    pending: Option<Bytes>,
    file: Option<(Arc<dyn DiskFile>, FileLocation)>,
}

impl Table {
    /// The versions that these keys have at one instant: the committed ones, or with `sees_all` the [newest](Table::newest).
    pub(crate) fn pin_rows(&self, keys: &[Bytes], sees_all: bool) -> Result<Vec<Option<PinnedRow>>> {
        let hashes: Vec<KeyHash> = keys.iter().map(|key| self.keydir.hash(key)).collect();
        let mut rows: Vec<Option<PinnedRow>> = if sees_all {
            if !self.has_all_unwatched() {
                self.apply_to(self.reader.committed())?;
            }
            // The gate keeps new records out, and a record leaves the window only after it is in the keydir.
            let _gate = self.gate.lock();
            if self.has_company() {
                self.lead_for_checks().map_err(|_| self.led_elsewhere())?;
            }
            hashes.iter().map(|hash| self.pin_newest(*hash)).collect()
        } else {
            self.settle(&hashes)?;
            // A batch enters the keydir key by key. The lock is needed unless there was nothing to apply during the lookups.
            let applied = self.applied();
            let is_idle = || applied >= self.reader.high_watermark().offset;
            let pin_all = || hashes.iter().map(|hash| self.pin_applied(*hash)).collect::<Vec<_>>();
            is_idle().then(pin_all).filter(|_| is_idle()).unwrap_or_else(|| {
                let _nothing_is_applied = self.applying.lock();
                pin_all()
            })
        };
        if let Some(until_ms) = self.hidden_until_ms() {
            for row in &mut rows {
                row.take_if(|row| row.ends_ms.is_some_and(|ends_ms| ends_ms <= until_ms));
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
            ends_ms: pending.ends_ms,
            pending: Some(pending.value?),
            file: None,
        })
    }

    fn pin_applied(&self, hash: KeyHash) -> Option<PinnedRow> {
        let files = self.files.load();
        let place = self.keydir.find(hash)?;
        let bytes = place.bytes.filter(|_| self.files.is_same(&files));
        Some(PinnedRow {
            offset: place.offset,
            ends_ms: self.ends.of(hash, place.offset),
            pending: None,
            file: bytes.and_then(|bytes| Some((files.get(usize::from(bytes.file))?.clone()?, bytes))),
        })
    }

    /// Reads a pinned version of this key's row; `None` if compaction has removed it.
    pub(crate) fn read_pinned(&self, key: &Bytes, pinned: &PinnedRow) -> Result<Option<Row>> {
        let row_of = |value: Bytes, ends_ms: Option<i64>| Row {
            key: key.clone(),
            value,
            offset: pinned.offset,
            ends_ms,
        };
        let mut row = match &pinned.file {
            Some((file, bytes)) => read_row(&**file, *bytes, pinned.offset, |found| found == &key[..]),
            None => pinned.pending.clone().map(|value| row_of(value, pinned.ends_ms)),
        };
        if row.is_none() {
            row = self.row_at(pinned.offset)?;
        }
        self.decoded(row)
    }

    /// The rows of several keys, in their order; each as [`Table::get`] gives it.
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Row>>> {
        let mut rows = Vec::with_capacity(keys.len());
        for keys in keys.chunks(AT_ONCE) {
            self.get_some(keys, &mut rows)?;
        }
        Ok(rows)
    }

    /// Has the processor fetch the rows of these keys, [`AT_ONCE`] at most, which are read next.
    pub(crate) fn prefetch(&self, hashes: &[KeyHash]) {
        self.prefetch_at(&self.files.load(), &self.keydir.find_many(hashes));
    }

    fn prefetch_at(&self, files: &[Option<Arc<dyn DiskFile>>], places: &[Option<Location>]) {
        for bytes in places.iter().flatten().filter_map(|place| place.bytes) {
            if let Some(Some(file)) = files.get(usize::from(bytes.file)) {
                file.prefetch(u64::from(bytes.position), bytes.len);
            }
        }
    }

    fn get_some<K: AsRef<[u8]>>(&self, keys: &[K], rows: &mut Vec<Option<Row>>) -> Result<()> {
        let hashes: Vec<KeyHash> = keys.iter().map(|key| self.keydir.hash(key.as_ref())).collect();
        self.settle(&hashes)?;
        let files = self.files.load();
        let places = self.keydir.find_many(&hashes);
        let file_of = |number: u16| files.get(usize::from(number)).and_then(Option::as_ref);
        self.prefetch_at(&files, &places);
        let begin = rows.len();
        for (key, place) in keys.iter().zip(&places) {
            let key = key.as_ref();
            let found = place.and_then(|place| {
                let bytes = place.bytes?;
                read_row(&**file_of(bytes.file)?, bytes, place.offset, |found| found == key)
            });
            rows.push(found);
        }
        // A number may have become another file's: then nothing of it counts.
        let is_same = self.files.is_same(&files);
        drop(files);
        for ((row, place), (hash, key)) in rows[begin..].iter_mut().zip(&places).zip(hashes.iter().zip(keys)) {
            *row = match row.take().filter(|_| is_same) {
                Some(row) => self.decoded(self.unless_over(*hash, Some(row))?)?,
                None if place.is_some() => self.latest_of(*hash, Some(key.as_ref()))?,
                None => None,
            };
        }
        Ok(())
    }
}
