//! Records in, in their order; the latest of each key out, as often as they are needed.
//!
//! They lie in a temporary file: `key's length u32 | value's length u32 | end i64, 0 for none | key | value`.

use std::path::Path;

use crate::Result;
use crate::dedup::{Deduplicator, RowSet};
use crate::scratch::{Block, Scratch};

/// Records go to the disk when they have so many bytes: few enough to stay in a processor's cache.
const BLOCK_BYTES: usize = 256 << 10;
/// The end of a row that stands for a deletion.
const DELETED: i64 = -1;

/// A row of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row<'a> {
    /// Its key, as everybody sees it.
    pub key: &'a [u8],
    /// Its value.
    pub value: &'a [u8],
    /// When it ends, in milliseconds since 1970.
    pub expires: Option<i64>,
}

impl Row<'_> {
    /// Whether it says that its key has no row any more. Only a spool [of changes](Spool::of_changes) gives such.
    pub fn is_deletion(&self) -> bool {
        self.expires == Some(DELETED)
    }
}

/// Takes records.
#[derive(Debug)]
pub struct Spool {
    scratch: Scratch,
    blocks: Vec<Block>,
    newest: Vec<u8>,
    latest: Deduplicator,
    now_ms: i64,
    keeps_deletions: bool,
    missing: u64,
}

/// The rows that they have left.
#[derive(Debug)]
pub struct Rows {
    scratch: Scratch,
    blocks: Vec<Block>,
    chosen: RowSet,
    /// See [`Spool::set_missing`].
    pub(crate) missing: u64,
}

impl Spool {
    /// An empty one in this folder, for rows that have not ended at this time.
    pub fn new(folder: &Path, now_ms: i64) -> Result<Self> {
        Ok(Spool {
            scratch: Scratch::new(folder)?,
            blocks: Vec::new(),
            newest: Vec::new(),
            latest: Deduplicator::new(folder)?,
            now_ms: now_ms.max(0),
            keeps_deletions: false,
            missing: 0,
        })
    }

    /// The same, but a key that was deleted last is given, too: for who has its row from before.
    pub fn of_changes(folder: &Path, now_ms: i64) -> Result<Self> {
        let mut spool = Spool::new(folder, now_ms)?;
        spool.keeps_deletions = true;
        Ok(spool)
    }

    /// Its key has this row from now on; none, if it has ended. Says whether it has not.
    pub fn put(&mut self, row: Row<'_>) -> Result<bool> {
        if row.expires.is_some_and(|end| end <= self.now_ms) {
            return self.delete(row.key).map(|()| false);
        }
        self.push(row).map(|()| true)
    }

    fn push(&mut self, row: Row<'_>) -> Result<()> {
        self.latest.push(row.key, true)?;
        // Nothing that gives rows has any of 4 GiB.
        let lengths = (row.value.len() as u64) << 32 | row.key.len() as u64;
        self.newest.extend_from_slice(&lengths.to_le_bytes());
        self.newest.extend_from_slice(&row.expires.unwrap_or(0).to_le_bytes());
        self.newest.extend_from_slice(row.key);
        self.newest.extend_from_slice(row.value);
        if self.newest.len() >= BLOCK_BYTES {
            self.blocks.push(self.scratch.take(&mut self.newest)?);
        }
        Ok(())
    }

    /// This key has no row from now on.
    pub fn delete(&mut self, key: &[u8]) -> Result<()> {
        let (value, expires) = (&[][..], Some(DELETED));
        match self.keeps_deletions {
            true => self.push(Row { key, value, expires }),
            false => self.latest.push(key, false),
        }
    }

    /// Sets how many keys of the table were skipped instead of put. A Parquet file of the rows records the number.
    pub fn set_missing(&mut self, keys: u64) {
        self.missing = keys;
    }

    /// There are no more records.
    pub fn finish(mut self) -> Result<Rows> {
        self.blocks.push(self.scratch.take(&mut self.newest)?);
        Ok(Rows {
            scratch: self.scratch,
            blocks: self.blocks,
            chosen: self.latest.finish()?,
            missing: self.missing,
        })
    }
}

impl Rows {
    /// How many there are.
    pub fn count(&self) -> u64 {
        self.chosen.count()
    }

    /// Shows each, in the order in which they came.
    pub fn each(&mut self, mut take: impl FnMut(Row<'_>) -> Result<()>) -> Result<()> {
        self.retain(|row| take(row).map(|()| true))
    }

    /// The same; those that are not to stay are none from then on.
    pub(crate) fn retain(&mut self, mut stays: impl FnMut(Row<'_>) -> Result<bool>) -> Result<()> {
        let (mut number, mut room) = (0, Vec::new());
        for block in &self.blocks {
            let mut bytes = self.scratch.read(*block, &mut room)?;
            while let Some((row, rest)) = first(bytes) {
                if self.chosen.has(number) && !stays(row)? {
                    self.chosen.remove(number);
                }
                (bytes, number) = (rest, number + 1);
            }
        }
        Ok(())
    }
}

/// The first row of a block, and what is behind it.
fn first(bytes: &[u8]) -> Option<(Row<'_>, &[u8])> {
    let (lengths, bytes) = bytes.split_first_chunk()?;
    let (end, bytes) = bytes.split_first_chunk()?;
    let lengths = u64::from_le_bytes(*lengths);
    let (key, bytes) = bytes.split_at_checked(lengths as u32 as usize)?;
    let (value, rest) = bytes.split_at_checked((lengths >> 32) as usize)?;
    let expires = Some(i64::from_le_bytes(*end)).filter(|end| *end != 0);
    Some((Row { key, value, expires }, rest))
}
