//! Reads of many keys. All locations are looked up first and all records read second, so that the cache misses overlap.

use std::sync::Arc;

use model::Result;
use storage::disk::DiskFile;

use super::Table;
use crate::store::{KeyHash, Location, Row, read_row};

/// Keys whose shards are held at the same time.
pub(crate) const AT_ONCE: usize = 64;

impl Table {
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
