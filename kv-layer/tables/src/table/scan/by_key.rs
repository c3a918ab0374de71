//! Scans a table by looking up each key. For logs that consist mostly of old versions or of large rows, and for samples.

use model::Result;

use crate::store::{KeyHash, Location, RowBlock, SHARDS};
use crate::table::Table;

/// How many rows ahead a scan prefetches. The records are scattered over the log, so each is a cache miss.
const PREFETCH_DISTANCE: usize = 2;
/// A block ends with the row that reaches either limit.
const BLOCK_ROWS: usize = 64;
const BLOCK_BYTES: usize = 64 << 10;

pub(super) struct KeyReader {
    /// The rows of this many keydir shards are sorted by offset together, so that they share one decompression of each
    /// batch.
    shards_per_step: usize,
    next_shard: usize,
    rows: std::vec::IntoIter<(KeyHash, Location)>,
}

impl KeyReader {
    pub(super) fn new(shards_per_step: usize) -> Self {
        KeyReader {
            shards_per_step,
            next_shard: 0,
            rows: Vec::new().into_iter(),
        }
    }

    pub(super) fn next_block(&mut self, table: &Table, with_expired: bool) -> Result<Option<RowBlock>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < BLOCK_ROWS
            && bytes < BLOCK_BYTES
            && let Some(hash) = self.next_key(table)
        {
            self.prefetch(table);
            // The row may have been deleted meanwhile.
            let mut row = table.stored_row(hash)?;
            if !with_expired {
                row = table.unless_expired(hash, row)?;
            }
            bytes += row.as_ref().map_or(0, |row| row.key.len() + row.value.len());
            rows.extend(row);
        }
        Ok((!rows.is_empty()).then(|| RowBlock::from_rows(&rows)))
    }

    fn next_key(&mut self, table: &Table) -> Option<KeyHash> {
        while self.rows.len() == 0 && self.next_shard < SHARDS {
            let shards = self.next_shard..self.next_shard + self.shards_per_step;
            self.next_shard = shards.end;
            self.rows = table.keydir.shard_rows(shards).into_iter();
        }
        self.rows.next().map(|(hash, _)| hash)
    }

    /// Only a hint to the processor: the row is looked up again when it is read, so a stale position is harmless.
    fn prefetch(&self, table: &Table) {
        if let Some((_, location)) = self.rows.as_slice().get(PREFETCH_DISTANCE)
            && let Some(bytes) = location.bytes
            && let Some(Some(file)) = table.files.load().get(usize::from(bytes.file))
        {
            file.prefetch(u64::from(bytes.position), bytes.len);
        }
    }
}
