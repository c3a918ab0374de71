//! A sealed segment's index file. A small index is held in memory; for a large one, only the first entry of each block
//! is, and blocks are read on demand.
//!
//! Index files are not memory-mapped: an unreadable sector would kill the process, and a large node has more segments
//! than the OS allows mappings.

use std::io;
use std::sync::Arc;

use super::segment::SealedIndex;
use crate::disk::{DiskFile, read_exact_at};
use crate::offset_index::{OffsetEntry, OffsetIndexView};
use crate::time_index::{TimeEntry, TimeIndexView};

/// About one page, and a multiple of both index entry sizes.
const BLOCK_BYTES: usize = 4080;
/// Indexes up to this size are held in memory.
const MAX_IN_MEMORY: usize = 4 * BLOCK_BYTES;

/// The content of one index file.
#[derive(Debug)]
pub(super) enum IndexFile {
    /// All entries.
    InMemory(Vec<u8>),
    /// A file of many blocks.
    Blocks {
        file: Arc<dyn DiskFile>,
        len: usize,
        /// The first entry of each block.
        first_entries: Vec<u8>,
    },
}

impl IndexFile {
    /// Wraps `file`, whose `content` has been read and validated.
    pub(super) fn new(file: Arc<dyn DiskFile>, content: Vec<u8>, entry_size: usize) -> Self {
        if content.len() <= MAX_IN_MEMORY {
            return IndexFile::InMemory(content);
        }
        let first = |block: &[u8]| block[..entry_size].to_vec();
        IndexFile::Blocks {
            file,
            len: content.len(),
            first_entries: content.chunks(BLOCK_BYTES).flat_map(first).collect(),
        }
    }

    /// The in-memory entries, where a lookup starts: all of them, or the first of each block.
    fn top_level_entries(&self) -> &[u8] {
        match self {
            IndexFile::InMemory(content) => content,
            IndexFile::Blocks { first_entries, .. } => first_entries,
        }
    }

    /// Reads block number `slot`. Returns `None` if the whole index is in memory.
    fn read_block(&self, slot: usize) -> io::Result<Option<Vec<u8>>> {
        let IndexFile::Blocks { file, len, .. } = self else {
            return Ok(None);
        };
        let from = slot * BLOCK_BYTES;
        let mut block = vec![0; BLOCK_BYTES.min(len - from)];
        read_exact_at(&**file, &mut block, from as u64)?;
        Ok(Some(block))
    }

    fn is_resident(&self, slot: usize) -> bool {
        match self {
            IndexFile::InMemory(_) => true,
            IndexFile::Blocks { file, .. } => file
                .is_resident((slot * BLOCK_BYTES) as u64, BLOCK_BYTES)
                .unwrap_or(false),
        }
    }
}

impl SealedIndex {
    /// Two-level lookup in the offset index. `select` must be a floor search: the last entry that satisfies a monotonic
    /// predicate.
    pub(super) fn offset_entry(
        &self,
        base_offset: i64,
        select: impl Fn(OffsetIndexView<'_>) -> Option<OffsetEntry>,
    ) -> io::Result<Option<OffsetEntry>> {
        let top = offset_view(base_offset, self.offsets.top_level_entries());
        let Some(entry) = select(top) else { return Ok(None) };
        let block = self.offsets.read_block(top.slot_of(entry))?;
        Ok(block.map_or(Some(entry), |block| select(offset_view(base_offset, &block))))
    }

    /// Like [`Self::offset_entry`], for the time index.
    pub(super) fn time_entry(
        &self,
        base_offset: i64,
        select: impl Fn(TimeIndexView<'_>) -> Option<TimeEntry>,
    ) -> io::Result<Option<TimeEntry>> {
        let top = time_view(base_offset, self.times.top_level_entries());
        let Some(entry) = select(top) else { return Ok(None) };
        let block = self.times.read_block(top.slot_of(entry))?;
        Ok(block.map_or(Some(entry), |block| select(time_view(base_offset, &block))))
    }

    /// The position from which to scan for `offset`, or `None` if the lookup would block on the disk.
    pub(super) fn position_in_memory(&self, base_offset: i64, offset: i64) -> Option<u64> {
        let top = offset_view(base_offset, self.offsets.top_level_entries());
        let Some(entry) = top.entry_at_or_before(offset) else {
            return Some(0);
        };
        if !self.offsets.is_resident(top.slot_of(entry)) {
            return None;
        }
        let entry = self.offset_entry(base_offset, |entries| entries.entry_at_or_before(offset));
        entry.ok()?.map(|entry| u64::from(entry.position))
    }
}

fn offset_view(base_offset: i64, entries: &[u8]) -> OffsetIndexView<'_> {
    OffsetIndexView::new(base_offset, entries).expect("the length was checked when the file was read")
}

fn time_view(base_offset: i64, entries: &[u8]) -> TimeIndexView<'_> {
    TimeIndexView::new(base_offset, entries).expect("the length was checked when the file was read")
}
