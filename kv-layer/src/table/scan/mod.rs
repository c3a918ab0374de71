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

/// Reads a table row by row while others write: a key that stays is seen exactly once, in no particular order.
pub struct Scan {
    table: Arc<Table>,
    reader: Reader,
    with_ended: bool,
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
    /// All rows, from the moment on at which each part of the table is reached; all that is committed by now among them.
    pub fn scan(self: &Arc<Self>) -> Result<Scan> {
        self.apply_to(self.reader.high_watermark().offset)?;
        Ok(Scan {
            table: self.clone(),
            reader: Reader::NotStarted,
            with_ended: false,
            block: RowBlock::default(),
            next_row: 0,
        })
    }
}

impl Scan {
    /// The same with rows that have ended and still stand there.
    pub(crate) fn with_ended(mut self) -> Self {
        self.with_ended = true;
        self
    }

    /// For a caller that needs only the first few rows: the scan starts sooner, and they are spread over more of the log.
    pub(crate) fn for_sample(mut self) -> Self {
        self.reader = Reader::ByKey(KeyReader::new(1));
        self
    }

    /// The next rows, with keys and values as they are stored. A block may be empty. Do not mix this with [`Scan::next`].
    pub(crate) fn next_block(&mut self) -> Result<Option<RowBlock>> {
        let (table, with_ended) = (&self.table, self.with_ended);
        let block = match &mut self.reader {
            Reader::NotStarted => Reader::choose(table).map(|reader| {
                self.reader = reader;
                Some(RowBlock::default())
            }),
            Reader::ByKey(reader) => reader.next_block(table, with_ended),
            Reader::LogOrder(reader) => reader.next_block(table, with_ended),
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
                return match self.with_ended {
                    true => Some(Ok(row.to_row())),
                    false => self.table.decoded(Some(row.to_row())).transpose(),
                };
            }
            match self.next_block().transpose()? {
                Ok(block) => (self.block, self.next_row) = (block, 0),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
