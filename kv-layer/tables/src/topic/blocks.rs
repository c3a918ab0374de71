//! Full scans that return rows in blocks, for queries that look at many rows and keep few.

use std::collections::VecDeque;

use model::{Result, Values};

use super::rows::rows_of;
use super::{Rows, Topic};
use crate::store::RowBlock;
use crate::table::Scan;

/// A caller that needs at most this many rows gets them by key lookups, which start sooner than a pass over the log.
const MAX_SAMPLE_ROWS: usize = 10_000;

/// All rows of a topic, one partition after the other. Every value is a valid JSON object.
pub struct Blocks {
    scans: VecDeque<(i32, Scan)>,
}

impl Topic {
    /// All rows, in unspecified order. A key that exists throughout is returned exactly once.
    pub async fn scan(&self) -> Result<Rows> {
        self.scan_for(usize::MAX).await
    }

    /// Like [`Topic::scan`], for a caller that will read at most `rows` of them.
    pub async fn scan_for(&self, rows: usize) -> Result<Rows> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.walk_as_of(as_of, b"", None)).await;
        }
        let mut partitions = Vec::new();
        for table in self.readable_tables().await?.iter() {
            let scan = table.scan()?;
            let scan = if rows <= MAX_SAMPLE_ROWS {
                scan.for_sample()
            } else {
                scan
            };
            partitions.push(rows_of(table, scan));
        }
        Ok(Rows::new(partitions, false))
    }

    /// Like [`Topic::scan_for`]. Returns `None` for a sample, a read of the past, or values that are not stored as JSON.
    pub(crate) async fn scan_row_blocks(&self, rows: usize) -> Result<Option<Blocks>> {
        if self.past().is_some() || rows <= MAX_SAMPLE_ROWS {
            return Ok(None);
        }
        let mut scans = VecDeque::new();
        for table in self.readable_tables().await?.iter() {
            if table.layout.values == Values::Bytes || table.layout.by_schema {
                return Ok(None);
            }
            scans.push_back((table.partition_index(), table.scan()?));
        }
        Ok(Some(Blocks { scans }))
    }
}

impl Blocks {
    /// The next block and its partition, with keys in display form.
    pub fn next_block(&mut self) -> Result<Option<(i32, RowBlock)>> {
        while let Some((partition, scan)) = self.scans.front_mut() {
            let Some(mut block) = scan.next_block()? else {
                self.scans.pop_front();
                continue;
            };
            let keys = &scan.table().layout.keys;
            if keys.is_binary_number() {
                block.map_keys(|key| keys.shown(key));
            }
            return Ok(Some((*partition, block)));
        }
        Ok(None)
    }
}
