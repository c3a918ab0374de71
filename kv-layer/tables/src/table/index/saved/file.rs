//! The file `<number>.entries` next to a log: a snapshot of an index.
//!
//! ```text
//! chunks   each: u32 length │ u64 checksum │ entries from `Blocks::encode_chunk`
//! footer   `Checkpoint` │ u64 length of all chunks │ u64 checksum of the footer │ magic
//! ```
//!
//! Numbers are little-endian. The magic changes with the file format, and with the way in which rows are indexed.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Buf;
use storage::disk::{DiskFile, read_exact_at};
use storage::log::{ENTRIES, LogFiles, NewFile};

use crate::store::{Blocks, LastBatch, MAX_CHUNK_OVERSHOOT_BYTES, checksum, unavailable};
use crate::table::Table;

const MAGIC: &[u8; 8] = b"weirent3";
const CHECKPOINT_LEN: usize = 16 + 8 + LastBatch::LEN;
const FOOTER_LEN: usize = CHECKPOINT_LEN + 8 + 8 + MAGIC.len();
const CHUNK_HEADER_LEN: usize = 4 + 8;
/// The bytes that are copied from an index under one lock, which blocks writes.
pub(super) const CHUNK_BYTES: usize = if cfg!(test) { 1 } else { 1 << 20 };

/// Identifies a file's index: a hash of everything besides the log on which its entries depend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct IndexFingerprint(pub(super) u128);

impl IndexFingerprint {
    /// The number in the file's name.
    pub(super) fn file_number(self) -> i64 {
        (self.0 as u64 >> 1) as i64
    }

    pub(super) fn path(self, files: &LogFiles) -> PathBuf {
        files.path(self.file_number(), ENTRIES)
    }
}

/// The index and the range of the log that a file was built from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) identity: IndexFingerprint,
    /// The file has the entries of all rows below this offset.
    pub(super) from: i64,
    /// The log's last committed batch when the file was finished. The file may lack the entries of rows that were
    /// overwritten up to this batch.
    pub(super) last: LastBatch,
}

impl Checkpoint {
    fn decode(footer: &[u8; FOOTER_LEN]) -> Self {
        let mut bytes = &footer[..];
        Checkpoint {
            identity: IndexFingerprint(bytes.get_u128_le()),
            from: bytes.get_i64_le(),
            last: LastBatch::decode(bytes),
        }
    }
}

/// The value for [`Checkpoint::last`]: the last committed batch, because an index reflects only committed records.
pub(super) fn last_batch(table: &Table) -> model::Result<LastBatch> {
    LastBatch::of(&table.reader).ok_or_else(|| unavailable("the log's last batch was removed"))
}

/// Appends a chunk, and returns its length in the file.
pub(super) fn write_chunk(file: &mut NewFile, entries: &[u8]) -> model::Result<u64> {
    file.write(&chunk_header(entries)).map_err(unavailable)?;
    file.write(entries).map_err(unavailable)?;
    Ok((CHUNK_HEADER_LEN + entries.len()) as u64)
}

fn chunk_header(entries: &[u8]) -> [u8; CHUNK_HEADER_LEN] {
    let mut header = [0; CHUNK_HEADER_LEN];
    header[..4].copy_from_slice(&(entries.len() as u32).to_le_bytes());
    header[4..].copy_from_slice(&checksum(entries).to_le_bytes());
    header
}

/// The footer that follows `len` bytes of chunks.
pub(super) fn encode_footer(checkpoint: &Checkpoint, len: u64) -> Vec<u8> {
    let mut footer = checkpoint.identity.0.to_le_bytes().to_vec();
    footer.extend(checkpoint.from.to_le_bytes());
    checkpoint.last.encode(&mut footer);
    footer.extend(len.to_le_bytes());
    footer.extend(checksum(&footer).to_le_bytes());
    footer.extend(MAGIC);
    footer
}

/// An index file with a valid footer.
pub(super) struct IndexFile {
    pub(super) checkpoint: Checkpoint,
    file: Arc<dyn DiskFile>,
    pub(super) len: u64,
}

impl IndexFile {
    /// Opens the file of an index. `Ok(None)` if there is none.
    pub(super) fn open(files: &LogFiles, identity: IndexFingerprint) -> Result<Option<IndexFile>, &'static str> {
        let Ok(file) = files.disk.open(&identity.path(files)) else {
            return Ok(None);
        };
        let len = file.len().map_err(|_| "cannot read the file")?;
        let len = len.checked_sub(FOOTER_LEN as u64).ok_or("the file is truncated")?;
        let mut bytes = [0; FOOTER_LEN];
        read_exact_at(&*file, &mut bytes, len).map_err(|_| "cannot read the file")?;
        let checkpoint = Checkpoint::decode(&bytes);
        if encode_footer(&checkpoint, len) != bytes {
            return Err("the footer is corrupt or from another version");
        }
        match checkpoint.identity == identity {
            true => Ok(Some(IndexFile { checkpoint, file, len })),
            false => Err("the file belongs to another index"),
        }
    }

    /// Reads the chunk at `position`, and advances the position. `has_room` gets the chunk's length and end.
    pub(super) fn read_chunk(
        &self,
        position: &mut u64,
        max_len: usize,
        has_room: impl Fn(usize, u64) -> bool,
        chunk: &mut Vec<u8>,
    ) -> Result<(), &'static str> {
        let (mut header, begin) = ([0; CHUNK_HEADER_LEN], *position + CHUNK_HEADER_LEN as u64);
        read_exact_at(&*self.file, &mut header, *position).map_err(|_| "cannot read the file")?;
        let len = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        *position = begin + len as u64;
        if len > max_len || *position > self.len {
            return Err("the file is corrupt");
        }
        if !has_room(len, *position) {
            return Err("weir.tables.memory.bytes is exhausted");
        }
        chunk.resize(len, 0);
        read_exact_at(&*self.file, chunk, begin).map_err(|_| "cannot read the file")?;
        (chunk_header(chunk) == header)
            .then_some(())
            .ok_or("the file is corrupt")
    }

    /// Reads all entries. Fails if `has_room` rejects the memory that they need.
    pub(super) fn read(&self, has_room: impl Fn(usize) -> bool) -> Result<Blocks, &'static str> {
        let (mut blocks, mut entries, mut position) = (Blocks::default(), Vec::new(), 0);
        while position < self.len {
            let has_room = |len, _| has_room(blocks.size() + len);
            self.read_chunk(
                &mut position,
                CHUNK_BYTES + MAX_CHUNK_OVERSHOOT_BYTES,
                has_room,
                &mut entries,
            )?;
            if !blocks.append_chunk(&entries) {
                return Err("the file is corrupt");
            }
        }
        Ok(blocks)
    }
}
