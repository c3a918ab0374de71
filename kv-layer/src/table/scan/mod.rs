//! All rows of a table, one after the other.

use std::sync::Arc;

use model::Result;

use super::Table;
use crate::store::{KeyHash, Location, Row};

/// How many rows ahead a scan prefetches. The records of one shard are scattered over the log, so each is a cache miss.
const PREFETCH_DISTANCE: usize = 2;

/// Reads a table row by row while others write: a key that stays is seen exactly once, in no particular order.
pub struct Scan {
    table: Arc<Table>,
    shard: usize,
    rows: std::vec::IntoIter<(KeyHash, Location)>,
    with_ended: bool,
}

impl Scan {
    /// The same with rows that have ended and still stand there.
    pub(crate) fn with_ended(mut self) -> Self {
        self.with_ended = true;
        self
    }

    /// Only a hint to the processor: the row is looked up again when it is read, so a stale position is harmless.
    fn prefetch(&self) {
        if let Some((_, place)) = self.rows.as_slice().get(PREFETCH_DISTANCE)
            && let Some(bytes) = place.bytes
            && let Some(Some(file)) = self.table.files.load().get(usize::from(bytes.file))
        {
            file.prefetch(u64::from(bytes.position), bytes.len);
        }
    }
}

impl Table {
    /// All rows, from the moment on at which each part of the table is reached; all that is committed by now among them.
    pub fn scan(self: &Arc<Self>) -> Result<Scan> {
        self.apply_to(self.reader.high_watermark().offset)?;
        Ok(Scan {
            table: self.clone(),
            shard: 0,
            rows: Vec::new().into_iter(),
            with_ended: false,
        })
    }
}

impl Iterator for Scan {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let Some((hash, _)) = self.rows.next() else {
                self.rows = self.table.keydir.shard_rows(self.shard)?.into_iter();
                self.shard += 1;
                continue;
            };
            self.prefetch();
            // It may have been deleted since.
            let row = match self.with_ended {
                true => self.table.stored(hash),
                false => self.table.latest(hash),
            };
            if let Some(row) = row.transpose() {
                return Some(row);
            }
        }
    }
}
