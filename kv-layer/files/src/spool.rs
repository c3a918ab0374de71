//! Buffers records on disk, and yields the latest record of each key, in any number of passes.
//!
//! Format of the temporary file:
//! `key length u32 | value length u32 | expiry i64, 0 for none | details length u32 | key | value | details`.

use std::path::Path;

use crate::Result;
use crate::dedup::{Deduplicator, RowSet};
use crate::import::KeyPart;
use crate::scratch::{Block, Scratch};

/// Buffered records are spilled to disk at this size, which fits in the CPU cache.
const BLOCK_BYTES: usize = 256 << 10;
/// The expiry value that marks a tombstone.
const TOMBSTONE_EXPIRY: i64 = -1;

/// A row's key and number, and the number of the row that has that key now.
type Replaced = (Vec<u8>, u64, Option<u64>);

/// A row of a table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Row<'a> {
    /// The key in its user-visible form.
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// The expiry time, in milliseconds since 1970.
    pub expires: Option<i64>,
    /// The [`crate::Details`] as JSON, or empty.
    pub details: &'a [u8],
}

impl<'a> Row<'a> {
    /// A row without an expiry time or details.
    pub fn new(key: &'a [u8], value: &'a [u8]) -> Self {
        Row {
            key,
            value,
            ..Row::default()
        }
    }

    /// Whether this is a tombstone. Only a spool created with [`Spool::of_changes`] yields tombstones.
    pub fn is_deletion(&self) -> bool {
        self.expires == Some(TOMBSTONE_EXPIRY)
    }
}

/// Collects records in a temporary file.
#[derive(Debug)]
pub struct Spool {
    scratch: Scratch,
    blocks: Vec<Block>,
    buffer: Vec<u8>,
    latest: Deduplicator,
    now_ms: i64,
    keeps_deletions: bool,
    pushed: u64,
    has_details: bool,
    missing: u64,
    /// The fields that an import has built the keys from.
    pub(crate) key_parts: Vec<KeyPart>,
}

/// The latest row of each key in a finished [`Spool`].
#[derive(Debug)]
pub struct Rows {
    scratch: Scratch,
    blocks: Vec<Block>,
    live: RowSet,
    /// The number of rows, including those that were replaced.
    pushed: u64,
    has_details: bool,
    /// See [`Spool::set_missing`].
    pub(crate) missing: u64,
    pub(crate) key_parts: Vec<KeyPart>,
}

impl Spool {
    /// Creates an empty spool in `folder`. Rows that have expired at `now_ms` count as deleted.
    pub fn new(folder: &Path, now_ms: i64) -> Result<Self> {
        Ok(Spool {
            scratch: Scratch::new(folder)?,
            blocks: Vec::new(),
            buffer: Vec::new(),
            latest: Deduplicator::new(folder)?,
            now_ms: now_ms.max(0),
            keeps_deletions: false,
            pushed: 0,
            has_details: false,
            missing: 0,
            key_parts: Vec::new(),
        })
    }

    /// Like [`Spool::new`], but also yields tombstones, for consumers that may have an earlier version of the row.
    pub fn of_changes(folder: &Path, now_ms: i64) -> Result<Self> {
        let mut spool = Spool::new(folder, now_ms)?;
        spool.keeps_deletions = true;
        Ok(spool)
    }

    /// Inserts or replaces a row. If it has expired, deletes the key instead and returns false.
    pub fn put(&mut self, row: Row<'_>) -> Result<bool> {
        if row.expires.is_some_and(|expiry| expiry <= self.now_ms) {
            return self.delete(row.key).map(|()| false);
        }
        self.push(row).map(|()| true)
    }

    fn push(&mut self, row: Row<'_>) -> Result<()> {
        self.latest.push(row.key, true)?;
        // No source produces keys or values of 4 GiB, so each length fits in 32 bits.
        let lengths = (row.value.len() as u64) << 32 | row.key.len() as u64;
        self.buffer.extend_from_slice(&lengths.to_le_bytes());
        self.buffer.extend_from_slice(&row.expires.unwrap_or(0).to_le_bytes());
        self.buffer.extend_from_slice(&(row.details.len() as u32).to_le_bytes());
        self.buffer.extend_from_slice(row.key);
        self.buffer.extend_from_slice(row.value);
        self.buffer.extend_from_slice(row.details);
        self.pushed += 1;
        self.has_details |= !row.details.is_empty();
        if self.buffer.len() >= BLOCK_BYTES {
            self.blocks.push(self.scratch.spill(&mut self.buffer)?);
        }
        Ok(())
    }

    /// Deletes the row with this key.
    pub fn delete(&mut self, key: &[u8]) -> Result<()> {
        let expires = Some(TOMBSTONE_EXPIRY);
        match self.keeps_deletions {
            true => self.push(Row {
                key,
                expires,
                ..Row::default()
            }),
            false => self.latest.push(key, false),
        }
    }

    /// Sets the number of the table's keys that the export skipped. A Parquet export stores it in its metadata.
    pub fn set_missing(&mut self, keys: u64) {
        self.missing = keys;
    }

    /// Ends the input and returns the deduplicated rows.
    pub fn finish(mut self) -> Result<Rows> {
        self.blocks.push(self.scratch.spill(&mut self.buffer)?);
        Ok(Rows {
            scratch: self.scratch,
            blocks: self.blocks,
            live: self.latest.finish()?,
            pushed: self.pushed,
            has_details: self.has_details,
            missing: self.missing,
            key_parts: self.key_parts,
        })
    }
}

impl Rows {
    pub fn count(&self) -> u64 {
        self.live.count()
    }

    /// See [`Spool::set_missing`].
    pub fn missing(&self) -> u64 {
        self.missing
    }

    /// Whether any row has details. Rows that were replaced count too.
    pub fn has_details(&self) -> bool {
        self.has_details
    }

    /// Visits each row in insertion order.
    pub fn each(&mut self, mut visit: impl FnMut(Row<'_>) -> Result<()>) -> Result<()> {
        self.retain(|row| visit(row).map(|()| true))
    }

    /// Like [`Rows::each`], but drops the rows for which `keep` returns false.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(Row<'_>) -> Result<bool>) -> Result<()> {
        self.scan(|row, number, live| {
            if live.contains(number) && !keep(row)? {
                live.remove(number);
            }
            Ok(())
        })
    }

    /// The first row that was replaced or deleted.
    pub(crate) fn first_replaced(&mut self) -> Result<Option<Replaced>> {
        let mut found: Option<Replaced> = None;
        if self.count() < self.pushed {
            self.scan(|row, number, live| {
                match (&mut found, live.contains(number)) {
                    (None, false) => found = Some((row.key.to_vec(), number, None)),
                    (Some((key, _, last)), true) if key.as_slice() == row.key => *last = Some(number),
                    _ => {}
                }
                Ok(())
            })?;
        }
        Ok(found)
    }

    /// Visits each row with its number, whether it is live or not.
    fn scan(&mut self, mut visit: impl FnMut(Row<'_>, u64, &mut RowSet) -> Result<()>) -> Result<()> {
        let (mut number, mut buffer) = (0, Vec::new());
        for block in &self.blocks {
            let mut bytes = self.scratch.read(*block, &mut buffer)?;
            while let Some((row, rest)) = decode_row(bytes) {
                visit(row, number, &mut self.live)?;
                (bytes, number) = (rest, number + 1);
            }
        }
        Ok(())
    }
}

/// Decodes the first row of `bytes`, and returns it with the remaining bytes.
fn decode_row(bytes: &[u8]) -> Option<(Row<'_>, &[u8])> {
    let (lengths, bytes) = bytes.split_first_chunk()?;
    let (expiry, bytes) = bytes.split_first_chunk()?;
    let (details_length, bytes) = bytes.split_first_chunk()?;
    let lengths = u64::from_le_bytes(*lengths);
    let (key, bytes) = bytes.split_at_checked(lengths as u32 as usize)?;
    let (value, bytes) = bytes.split_at_checked((lengths >> 32) as usize)?;
    let (details, rest) = bytes.split_at_checked(u32::from_le_bytes(*details_length) as usize)?;
    let expires = Some(i64::from_le_bytes(*expiry)).filter(|expiry| *expiry != 0);
    Some((
        Row {
            key,
            value,
            expires,
            details,
        },
        rest,
    ))
}
