//! The file `<base>.keys` beside a segment: which keys its records have, and where these lie.
//!
//! ```text
//! blocks   of each the entries of shard 0, of shard 1, …; those of a shard in the order of the log
//! index    for each block and shard: u32 entries, u32 checksum of them
//! footer   whose keys they are ([`Identity`]) │ what it was made of ([`Covered`]) │ u32 blocks │ u64 checksum of index and
//!          footer │ the format's name
//! ```
//!
//! An entry has 28 bytes ([`crate::store::KeyListEntry`]); numbers are little-endian. Invariant: a list counts only if the segment
//! is what it was made of, and each part of it only if its checksum is right.

use std::sync::Arc;

use storage::disk::{DiskFile, read_exact_at};
use storage::log::{KEYS, LogFiles, Segment};
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchHeader, HEADER_LEN};
use storage::txn_index::Aborted;

use crate::store::{LISTED_LEN, LastBatch, SECRET_LEN, SHARDS, checksum};
use crate::table::Table;

const NAME: &[u8; 8] = b"weirkey3";
const FOOTER_LEN: usize = IDENTITY_LEN + COVERED_LEN + 4 + 8 + NAME.len();
const IDENTITY_LEN: usize = SECRET_LEN + 8;
const COVERED_LEN: usize = 64;
/// Of a shard in a block.
pub(super) const SECTION_LEN: usize = 8;

/// What the entries depend on beside the segment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Identity([u8; IDENTITY_LEN]);

impl Identity {
    /// That of a table: the secret of the hashes, which records are rows, and which transactions were aborted among the listed
    /// batches: a power cut may take a marker that was only cached, and another may come in its place.
    pub(super) fn of(table: &Table, aborted: &[Aborted]) -> Self {
        let mut bytes = [0; IDENTITY_LEN];
        let (secret, layout) = bytes.split_at_mut(SECRET_LEN);
        secret.copy_from_slice(table.keydir.secret());
        let mut said = table.layout.to_string().into_bytes();
        said.extend_from_slice(if table.ends.keeps_times() { b" with times" } else { b"" });
        said.extend(aborted.iter().flat_map(|aborted| aborted.last_offset.to_le_bytes()));
        layout.copy_from_slice(&checksum(&said).to_le_bytes());
        Identity(bytes)
    }
}

/// The part of a segment that a list is of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Covered {
    pub(super) base: i64,
    /// Bytes from the segment's beginning on.
    pub(super) size: u64,
    /// The offset behind them.
    pub(super) next_offset: i64,
    /// What the journal says of a segment that the cleaner wrote.
    pub(super) stamps: Option<u32>,
    pub(super) last: LastBatch,
}

impl Covered {
    fn encode(&self) -> [u8; COVERED_LEN] {
        let mut bytes = Vec::with_capacity(COVERED_LEN);
        bytes.extend(self.base.to_le_bytes());
        bytes.extend(self.size.to_le_bytes());
        bytes.extend(self.next_offset.to_le_bytes());
        bytes.extend(
            self.stamps
                .map_or(0, |stamps| 1 << 32 | u64::from(stamps))
                .to_le_bytes(),
        );
        bytes.extend(self.last.encode());
        bytes.resize(COVERED_LEN, 0);
        bytes.try_into().expect("it was given that length")
    }

    fn decode(bytes: &[u8; COVERED_LEN]) -> Self {
        let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        Covered {
            base: number(0) as i64,
            size: number(8),
            next_offset: number(16) as i64,
            stamps: (number(24) >> 32 != 0).then_some(number(24) as u32),
            last: LastBatch::decode(bytes[32..32 + LastBatch::LEN].try_into().expect("of that length")),
        }
    }

    /// Whether a segment still begins with that.
    fn is_of(&self, segment: &Segment) -> bool {
        if is_planted(Bug::KeyListOfAnotherState) {
            return self.base == segment.base_offset();
        }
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

/// A list that is good.
pub(super) struct KeyList {
    pub(super) covered: Covered,
    pub(super) segment: Arc<Segment>,
    pub(super) identity: Identity,
    file: Arc<dyn DiskFile>,
    /// For each block where it begins, and its part of the index.
    blocks: Vec<(u64, Vec<Section>)>,
}

#[derive(Clone, Copy)]
struct Section {
    entries: u32,
    checksum: u32,
}

impl KeyList {
    /// The list of a segment, if there is one and it is of what the segment is now.
    pub(super) fn open(files: &LogFiles, segment: &Arc<Segment>) -> Option<KeyList> {
        let file = files.disk.open(&files.path(segment.base_offset(), KEYS)).ok()?;
        let index_end = file.len().ok()?.checked_sub(FOOTER_LEN as u64)?;
        let mut footer = [0; FOOTER_LEN];
        read_exact_at(&*file, &mut footer, index_end).ok()?;
        let (identity, rest) = footer.split_first_chunk::<IDENTITY_LEN>()?;
        let (covered, rest) = rest.split_first_chunk::<COVERED_LEN>()?;
        let (blocks, rest) = rest.split_first_chunk::<4>()?;
        let covered = Covered::decode(covered);
        if !rest.ends_with(NAME) || !covered.is_of(segment) {
            return None;
        }
        let index_len = u64::from(u32::from_le_bytes(*blocks)) * (SHARDS * SECTION_LEN) as u64;
        let index_begin = index_end.checked_sub(index_len)?;
        let mut index = vec![0; index_len as usize];
        read_exact_at(&*file, &mut index, index_begin).ok()?;
        index.extend(&footer[..FOOTER_LEN - 8 - NAME.len()]);
        if !rest.starts_with(&checksum(&index).to_le_bytes()) {
            return None;
        }
        let (mut blocks, mut position) = (Vec::new(), 0);
        for block in index[..index_len as usize].chunks_exact(SHARDS * SECTION_LEN) {
            let section = |bytes: &[u8]| Section {
                entries: u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]),
                checksum: u32::from_le_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]),
            };
            let sections: Vec<Section> = block.chunks_exact(SECTION_LEN).map(section).collect();
            let entries: u64 = sections.iter().map(|section| u64::from(section.entries)).sum();
            blocks.push((position, sections));
            position += entries * LISTED_LEN as u64;
        }
        (position == index_begin).then_some(KeyList {
            covered,
            segment: segment.clone(),
            identity: Identity(*identity),
            file,
            blocks,
        })
    }

    /// How many entries it has of a shard.
    pub(super) fn entries(&self, shard: usize) -> usize {
        self.blocks
            .iter()
            .map(|(_, sections)| sections[shard].entries as usize)
            .sum()
    }

    /// Reads the entries of a shard, one block after the other; whether all are as they were written.
    pub(super) fn read(&self, shard: usize, bytes: &mut Vec<u8>, mut enter: impl FnMut(&[u8])) -> bool {
        self.blocks.iter().all(|(begin, sections)| {
            let before: u64 = sections[..shard].iter().map(|section| u64::from(section.entries)).sum();
            bytes.resize(sections[shard].entries as usize * LISTED_LEN, 0);
            let read = read_exact_at(&*self.file, bytes, begin + before * LISTED_LEN as u64);
            let is_good = read.is_ok() && checksum(bytes) as u32 == sections[shard].checksum;
            if is_good {
                enter(bytes);
            }
            is_good
        })
    }
}

/// What stands in the index of a shard's entries in one block.
pub(super) fn section(entries: &[u8]) -> [u8; SECTION_LEN] {
    let count = (entries.len() / LISTED_LEN) as u32;
    let mut section = [0; SECTION_LEN];
    section[..4].copy_from_slice(&count.to_le_bytes());
    section[4..].copy_from_slice(&(checksum(entries) as u32).to_le_bytes());
    section
}

/// What follows the blocks.
pub(super) fn ending(mut index: Vec<u8>, identity: &Identity, covered: &Covered) -> Vec<u8> {
    let blocks = (index.len() / (SHARDS * SECTION_LEN)) as u32;
    index.extend(identity.0);
    index.extend(covered.encode());
    index.extend(blocks.to_le_bytes());
    let checksum = checksum(&index);
    index.extend(checksum.to_le_bytes());
    index.extend(NAME);
    index
}
