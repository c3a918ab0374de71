//! The file `<base>.keys` next to a segment: the key hash and location of each of its records.
//!
//! ```text
//! blocks   each has the entries of shard 0, shard 1, …, in log order within a shard
//! index    for each block and shard: u32 entries, u32 checksum of them
//! footer   `KeyListFingerprint` │ `SegmentCoverage` │ u32 blocks │ u64 checksum of index and footer │ magic
//! ```
//!
//! An entry has 28 bytes ([`crate::store::encode_key_entry`]); numbers are little-endian. Invariant: a list is used only if
//! the segment is the one that it was built from, and each section only if its checksum matches.

use std::sync::Arc;

use bytes::{Buf, BufMut};
use storage::disk::{DiskFile, read_exact_at};
use storage::log::{KEYS, LogFiles, Segment};
use storage::record_batch::{BatchHeader, HEADER_LEN};
use storage::txn_index::Aborted;

use crate::store::{KEY_ENTRY_LEN, LastBatch, SECRET_LEN, SHARDS, checksum};
use crate::table::Table;

const MAGIC: &[u8; 8] = b"weirkey3";
const FOOTER_LEN: usize = FINGERPRINT_LEN + COVERAGE_ENCODED_LEN + 4 + 8 + MAGIC.len();
const FINGERPRINT_LEN: usize = SECRET_LEN + 8;
const COVERAGE_ENCODED_LEN: usize = 64;
/// The size of the index entry for one shard in one block.
pub(super) const SECTION_LEN: usize = 8;

/// Everything besides the segment on which the entries depend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct KeyListFingerprint([u8; FINGERPRINT_LEN]);

impl KeyListFingerprint {
    /// Covers the hash secret, the layout, and the aborted transactions among the listed batches. A power cut can lose
    /// an unsynced marker, and a different marker may replace it.
    pub(super) fn of(table: &Table, aborted: &[Aborted]) -> Self {
        let mut bytes = [0; FINGERPRINT_LEN];
        let (secret, layout) = bytes.split_at_mut(SECRET_LEN);
        secret.copy_from_slice(table.keydir.secret());
        let mut input = table.layout.to_string().into_bytes();
        if table.expiries.tracks_write_times() {
            input.extend_from_slice(b" with times");
        }
        input.extend(aborted.iter().flat_map(|aborted| aborted.last_offset.to_le_bytes()));
        layout.copy_from_slice(&checksum(&input).to_le_bytes());
        KeyListFingerprint(bytes)
    }
}

/// The prefix of a segment that a list covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentCoverage {
    pub(super) base: i64,
    /// The length of the prefix in bytes.
    pub(super) size: u64,
    /// The first offset after the prefix.
    pub(super) next_offset: i64,
    /// The segment's fingerprint from the compaction journal, or `None` if the segment is not compacted.
    pub(super) compaction_fingerprint: Option<u32>,
    pub(super) last: LastBatch,
}

impl SegmentCoverage {
    fn encode(&self, out: &mut Vec<u8>) {
        let end = out.len() + COVERAGE_ENCODED_LEN;
        out.put_i64_le(self.base);
        out.put_u64_le(self.size);
        out.put_i64_le(self.next_offset);
        out.put_u64_le(
            self.compaction_fingerprint
                .map_or(0, |stamps| 1 << 32 | u64::from(stamps)),
        );
        self.last.encode(out);
        out.resize(end, 0);
    }

    fn decode(bytes: &[u8; COVERAGE_ENCODED_LEN]) -> Self {
        let mut bytes = &bytes[..];
        SegmentCoverage {
            base: bytes.get_i64_le(),
            size: bytes.get_u64_le(),
            next_offset: bytes.get_i64_le(),
            compaction_fingerprint: Some(bytes.get_u64_le()).filter(|it| it >> 32 != 0).map(|it| it as u32),
            last: LastBatch::decode(bytes),
        }
    }

    /// Whether a segment still starts with this prefix.
    fn matches(&self, segment: &Segment) -> bool {
        let size = segment.size();
        let cleaned = segment.cleaned().map(|cleaned| cleaned.stamps);
        if self.base != segment.base_offset() || self.compaction_fingerprint != cleaned || self.size > size {
            return false;
        }
        if cleaned.is_some() && self.size != size {
            return false;
        }
        if self.size == 0 {
            return true;
        }
        let mut header = [0; HEADER_LEN];
        let position = self.last.position;
        read_exact_at(&**segment.file(), &mut header, position).is_ok()
            && BatchHeader::parse(&header).is_ok_and(|header| {
                LastBatch::new(position, &header) == self.last
                    && position + header.size() as u64 == self.size
                    && header.next_offset() == self.next_offset
            })
    }
}

/// A key list with a valid footer and index.
pub(super) struct KeyList {
    pub(super) covered: SegmentCoverage,
    pub(super) segment: Arc<Segment>,
    pub(super) identity: KeyListFingerprint,
    file: Arc<dyn DiskFile>,
    /// The file position and sections of each block.
    blocks: Vec<(u64, Vec<ShardSection>)>,
}

#[derive(Clone, Copy)]
struct ShardSection {
    entries: u32,
    checksum: u32,
}

impl KeyList {
    /// Opens a segment's key list, if it exists and matches the segment.
    pub(super) fn open(files: &LogFiles, segment: &Arc<Segment>) -> Option<KeyList> {
        let file = files.disk.open(&files.path(segment.base_offset(), KEYS)).ok()?;
        let index_end = file.len().ok()?.checked_sub(FOOTER_LEN as u64)?;
        let mut footer = [0; FOOTER_LEN];
        read_exact_at(&*file, &mut footer, index_end).ok()?;
        let (identity, rest) = footer.split_first_chunk::<FINGERPRINT_LEN>()?;
        let (covered, rest) = rest.split_first_chunk::<COVERAGE_ENCODED_LEN>()?;
        let (blocks, rest) = rest.split_first_chunk::<4>()?;
        let covered = SegmentCoverage::decode(covered);
        if !rest.ends_with(MAGIC) || !covered.matches(segment) {
            return None;
        }
        let index_len = u64::from(u32::from_le_bytes(*blocks)) * (SHARDS * SECTION_LEN) as u64;
        let index_begin = index_end.checked_sub(index_len)?;
        let mut index = vec![0; index_len as usize];
        read_exact_at(&*file, &mut index, index_begin).ok()?;
        index.extend(&footer[..FOOTER_LEN - 8 - MAGIC.len()]);
        if !rest.starts_with(&checksum(&index).to_le_bytes()) {
            return None;
        }
        let (mut blocks, mut position) = (Vec::new(), 0);
        for block in index[..index_len as usize].as_chunks::<{ SHARDS * SECTION_LEN }>().0 {
            let section = |mut bytes: &[u8]| ShardSection {
                entries: bytes.get_u32_le(),
                checksum: bytes.get_u32_le(),
            };
            let sections: Vec<ShardSection> = block
                .as_chunks::<SECTION_LEN>()
                .0
                .iter()
                .map(|it| section(it))
                .collect();
            let entries: u64 = sections.iter().map(|section| u64::from(section.entries)).sum();
            blocks.push((position, sections));
            position += entries * KEY_ENTRY_LEN as u64;
        }
        (position == index_begin).then_some(KeyList {
            covered,
            segment: segment.clone(),
            identity: KeyListFingerprint(*identity),
            file,
            blocks,
        })
    }

    /// The number of entries for a shard.
    pub(super) fn entry_count(&self, shard: usize) -> usize {
        self.blocks
            .iter()
            .map(|(_, sections)| sections[shard].entries as usize)
            .sum()
    }

    /// Passes a shard's entries to `load`, block by block. Returns `false` if any are unreadable or corrupt.
    pub(super) fn read(&self, shard: usize, bytes: &mut Vec<u8>, mut load: impl FnMut(&[u8])) -> bool {
        self.blocks.iter().all(|(begin, sections)| {
            let before: u64 = sections[..shard].iter().map(|section| u64::from(section.entries)).sum();
            bytes.resize(sections[shard].entries as usize * KEY_ENTRY_LEN, 0);
            let read = read_exact_at(&*self.file, bytes, begin + before * KEY_ENTRY_LEN as u64);
            let is_valid = read.is_ok() && checksum(bytes) as u32 == sections[shard].checksum;
            if is_valid {
                load(bytes);
            }
            is_valid
        })
    }
}

/// Encodes the count and checksum of a shard's entries in one block.
pub(super) fn encode_section(entries: &[u8], index: &mut Vec<u8>) {
    index.put_u32_le((entries.len() / KEY_ENTRY_LEN) as u32);
    index.put_u32_le(checksum(entries) as u32);
}

/// Encodes the index and footer, which follow the blocks.
pub(super) fn encode_trailer(mut index: Vec<u8>, identity: &KeyListFingerprint, covered: &SegmentCoverage) -> Vec<u8> {
    let blocks = (index.len() / (SHARDS * SECTION_LEN)) as u32;
    index.extend(identity.0);
    covered.encode(&mut index);
    index.extend(blocks.to_le_bytes());
    let checksum = checksum(&index);
    index.extend(checksum.to_le_bytes());
    index.extend(MAGIC);
    index
}
