//! The file `<base>.keys` next to a segment: the key hash and location of each of its records.
//!
//! ```text
//! blocks   each has the entries of shard 0, shard 1, …, in log order within a shard
//! index    for each block and shard: u32 entries, u32 checksum of them
//! footer   `Identity` │ `Coverage` │ u32 blocks │ u64 checksum of index and footer │ magic
//! ```
//!
//! An entry has 28 bytes ([`crate::store::KeyListEntry`]); numbers are little-endian. Invariant: a list is used only if
//! the segment is the one that it was built from, and each section only if its checksum matches.

use std::sync::Arc;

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
        input.extend_from_slice(if table.expiries.tracks_write_times() {
            b" with times"
        } else {
            b""
        });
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
    /// The journal's fingerprint of a compacted segment.
    pub(super) stamps: Option<u32>,
    pub(super) last: LastBatch,
}

impl SegmentCoverage {
    fn encode(&self) -> [u8; COVERAGE_ENCODED_LEN] {
        let mut bytes = Vec::with_capacity(COVERAGE_ENCODED_LEN);
        bytes.extend(self.base.to_le_bytes());
        bytes.extend(self.size.to_le_bytes());
        bytes.extend(self.next_offset.to_le_bytes());
        bytes.extend(
            self.stamps
                .map_or(0, |stamps| 1 << 32 | u64::from(stamps))
                .to_le_bytes(),
        );
        bytes.extend(self.last.encode());
        bytes.resize(COVERAGE_ENCODED_LEN, 0);
        bytes.try_into().expect("it was given that length")
    }

    fn decode(bytes: &[u8; COVERAGE_ENCODED_LEN]) -> Self {
        let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        SegmentCoverage {
            base: number(0) as i64,
            size: number(8),
            next_offset: number(16) as i64,
            stamps: (number(24) >> 32 != 0).then_some(number(24) as u32),
            last: LastBatch::decode(bytes[32..32 + LastBatch::LEN].try_into().expect("of that length")),
        }
    }

    /// Whether a segment still starts with this prefix.
    fn matches(&self, segment: &Segment) -> bool {
        let size = segment.size();
        let cleaned = segment.cleaned().map(|cleaned| cleaned.stamps);
        if self.base != segment.base_offset() || self.stamps != cleaned || self.size > size {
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
        for block in index[..index_len as usize].chunks_exact(SHARDS * SECTION_LEN) {
            let section = |bytes: &[u8]| ShardSection {
                entries: u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]),
                checksum: u32::from_le_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]),
            };
            let sections: Vec<ShardSection> = block.chunks_exact(SECTION_LEN).map(section).collect();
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
pub(super) fn encode_section(entries: &[u8]) -> [u8; SECTION_LEN] {
    let count = (entries.len() / KEY_ENTRY_LEN) as u32;
    let mut section = [0; SECTION_LEN];
    section[..4].copy_from_slice(&count.to_le_bytes());
    section[4..].copy_from_slice(&(checksum(entries) as u32).to_le_bytes());
    section
}

/// Encodes the index and footer, which follow the blocks.
pub(super) fn encode_trailer(mut index: Vec<u8>, identity: &KeyListFingerprint, covered: &SegmentCoverage) -> Vec<u8> {
    let blocks = (index.len() / (SHARDS * SECTION_LEN)) as u32;
    index.extend(identity.0);
    index.extend(covered.encode());
    index.extend(blocks.to_le_bytes());
    let checksum = checksum(&index);
    index.extend(checksum.to_le_bytes());
    index.extend(MAGIC);
    index
}
