//! Full scans of one table.
//!
//! Invariant: a key that has a row throughout the scan is returned exactly once, in a version that is at least as new as the one that
//! was committed when the scan was created. The order is unspecified.

mod by_key;
mod log_order;

use std::sync::Arc;

use model::Result;

use super::Table;
use crate::store::{Row, RowBlock, SHARDS};
use by_key::KeyReader;
use log_order::LogOrderReader;

/// If the log has more bytes than this per row, looking up each row is faster than reading the log.
const MAX_LOG_BYTES_PER_ROW: u64 = 2 << 10;

/// Reads a table in unspecified order, concurrently with writes. A key that exists throughout is returned exactly once.
pub struct Scan {
    table: Arc<Table>,
    reader: Reader,
    with_expired: bool,
    /// The block that [`Scan::next`] is reading, and the number of its next row.
    block: RowBlock,
    next_row: usize,
}

enum Reader {
    /// The reader is chosen at the first read, so that only one partition of a topic holds memory and files at a time.
    NotStarted,
    ByKey(KeyReader),
    LogOrder(LogOrderReader),
    Finished,
}

impl Table {
    /// Scans all rows. The scan sees everything that is committed now, and possibly later writes.
    pub fn scan(self: &Arc<Self>) -> Result<Scan> {
        self.apply_committed()?;
        Ok(Scan {
            table: self.clone(),
            reader: Reader::NotStarted,
            with_expired: false,
            block: RowBlock::default(),
            next_row: 0,
        })
    }
}

impl Scan {
    /// Includes rows that have expired but are not deleted yet.
    pub(crate) fn with_expired(mut self) -> Self {
        self.with_expired = true;
        self
    }

    /// Scans by key lookups, for a caller that needs only a few rows: the scan starts sooner, and the first rows are
    /// spread over more of the log.
    pub(crate) fn for_sample(mut self) -> Self {
        self.reader = Reader::ByKey(KeyReader::new(1));
        self
    }

    /// The next rows, with keys and values as they are stored. A block may be empty. Do not mix this with [`Scan::next`].
    pub(crate) fn next_block(&mut self) -> Result<Option<RowBlock>> {
        let (table, with_expired) = (&self.table, self.with_expired);
        let block = match &mut self.reader {
            Reader::NotStarted => Reader::choose(table).map(|reader| {
                self.reader = reader;
                Some(RowBlock::default())
            }),
            Reader::ByKey(reader) => reader.next_block(table, with_expired),
            Reader::LogOrder(reader) => reader.next_block(table, with_expired),
            Reader::Finished => Ok(None),
        };
        if !matches!(block, Ok(Some(_))) {
            self.reader = Reader::Finished;
        }
        block
    }

    pub(crate) fn table(&self) -> &Table {
        &self.table
    }
}

impl Reader {
    fn choose(table: &Table) -> Result<Self> {
        Ok(
            match table.reader.size() > MAX_LOG_BYTES_PER_ROW * table.keydir.len() as u64 {
                true => Reader::ByKey(KeyReader::new(SHARDS)),
                false => Reader::LogOrder(LogOrderReader::new(table)?),
            },
        )
    }
}

impl Iterator for Scan {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.block.get(self.next_row) {
                self.next_row += 1;
                return match self.with_expired {
                    true => Some(Ok(row.to_row())),
                    false => self.table.decode_row(Some(row.to_row())).transpose(),
                };
            }
            match self.next_block().transpose()? {
                Ok(block) => (self.block, self.next_row) = (block, 0),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
