//! The file `<number>.entries` beside a log: an index as it was once.
//!
//! ```text
//! pieces   of each: u32 bytes │ u64 checksum of them │ entries as `Blocks::bytes` gives them
//! footer   what it was made of ([`Checkpoint`]) │ u64 bytes of the pieces │ u64 checksum of the footer │ the format's name
//! ```
//!
//! Numbers are little-endian. The name changes with the format, and with what the entries of a row are.

use std::path::PathBuf;
use std::sync::Arc;

use storage::disk::{DiskFile, read_exact_at};
use storage::log::{ENTRIES, LogFiles};

use crate::store::{LastBatch, checksum};
use crate::table::index::blocks::Blocks;
use crate::table::index::blocks::encoding::MAX_BEYOND;

const NAME: &[u8; 8] = b"weirent2";
const MADE_LEN: usize = 16 + 8 + LastBatch::LEN;
const FOOTER_LEN: usize = MADE_LEN + 8 + 8 + NAME.len();
const PIECE_HEAD: usize = 4 + 8;
/// Bytes of entries that are taken from an index at once: writes wait for it.
pub(super) const PIECE: usize = if cfg!(test) { 1 } else { 1 << 20 };

/// Which index a file is of: whatever its entries depend on, but for the log, in one number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Identity(pub(super) u128);

impl Identity {
    /// The number in the file's name.
    pub(super) fn number(self) -> i64 {
        (self.0 as u64 >> 1) as i64
    }

    pub(super) fn path(self, files: &LogFiles) -> PathBuf {
        files.path(self.number(), ENTRIES)
    }
}

/// The index and the range of the log that a file was built from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) identity: Identity,
    /// All rows whose records lie below had their entries.
    pub(super) from: i64,
    /// The last batch whose records may have taken entries away.
    pub(super) last: LastBatch,
}

impl Checkpoint {
    fn encode(&self) -> Vec<u8> {
        let identity = self.identity.0.to_le_bytes();
        [&identity[..], &self.from.to_le_bytes(), &self.last.encode()].concat()
    }

    fn decode(bytes: &[u8; MADE_LEN]) -> Option<Self> {
        let (identity, rest) = bytes.split_first_chunk::<16>()?;
        let (from, last) = rest.split_first_chunk::<8>()?;
        Some(Checkpoint {
            identity: Identity(u128::from_le_bytes(*identity)),
            from: i64::from_le_bytes(*from),
            last: LastBatch::decode(last.try_into().ok()?),
        })
    }
}

/// What stands before the entries of a piece.
pub(super) fn head(entries: &[u8]) -> [u8; PIECE_HEAD] {
    let mut head = [0; PIECE_HEAD];
    head[..4].copy_from_slice(&(entries.len() as u32).to_le_bytes());
    head[4..].copy_from_slice(&checksum(entries).to_le_bytes());
    head
}

/// What follows the pieces, which have so many bytes.
pub(super) fn footer(made: &Checkpoint, len: u64) -> Vec<u8> {
    let mut footer = made.encode();
    footer.extend(len.to_le_bytes());
    footer.extend(checksum(&footer).to_le_bytes());
    footer.extend(NAME);
    footer
}

/// An index file with a valid footer.
pub(super) struct IndexFile {
    pub(super) made: Checkpoint,
    file: Arc<dyn DiskFile>,
    pub(super) len: u64,
}

impl IndexFile {
    /// That of an index; `Ok(None)` where there is none, and an error says what is wrong with it.
    pub(super) fn open(files: &LogFiles, identity: Identity) -> Result<Option<IndexFile>, &'static str> {
        let Ok(file) = files.disk.open(&identity.path(files)) else {
            return Ok(None);
        };
        let len = file.len().map_err(|_| "cannot read the file")?;
        let len = len.checked_sub(FOOTER_LEN as u64).ok_or("the file is truncated")?;
        let mut bytes = [0; FOOTER_LEN];
        read_exact_at(&*file, &mut bytes, len).map_err(|_| "cannot read the file")?;
        let made = bytes
            .first_chunk()
            .and_then(Checkpoint::decode)
            .ok_or("the footer is missing")?;
        if footer(&made, len) != bytes {
            return Err("the footer is corrupt or from another version");
        }
        match made.identity == identity {
            true => Ok(Some(IndexFile { made, file, len })),
            false => Err("the file belongs to another index"),
        }
    }

    /// Reads the piece at `position` into `piece`, and advances the position. `has_room` is given the piece's length and its end.
    pub(super) fn piece(
        &self,
        position: &mut u64,
        max_len: usize,
        has_room: impl Fn(usize, u64) -> bool,
        piece: &mut Vec<u8>,
    ) -> Result<(), &'static str> {
        let (mut before, begin) = ([0; PIECE_HEAD], *position + PIECE_HEAD as u64);
        read_exact_at(&*self.file, &mut before, *position).map_err(|_| "cannot read the file")?;
        let len = u32::from_le_bytes([before[0], before[1], before[2], before[3]]) as usize;
        *position = begin + len as u64;
        if len > max_len || *position > self.len {
            return Err("the file is corrupt");
        }
        if !has_room(len, *position) {
            return Err("weir.tables.memory.bytes is exhausted");
        }
        piece.resize(len, 0);
        read_exact_at(&*self.file, piece, begin).map_err(|_| "cannot read the file")?;
        (head(piece) == before).then_some(()).ok_or("the file is corrupt")
    }

    /// Reads all entries, as long as `has_room` for so many bytes of memory.
    pub(super) fn read(&self, has_room: impl Fn(usize) -> bool) -> Result<Blocks, &'static str> {
        let (mut blocks, mut entries, mut position) = (Blocks::default(), Vec::new(), 0);
        while position < self.len {
            let has_room = |len, _| has_room(blocks.size() + len);
            self.piece(&mut position, PIECE + MAX_BEYOND, has_room, &mut entries)?;
            if !blocks.append(&entries) {
                return Err("the file is corrupt");
            }
        }
        Ok(blocks)
    }
}
