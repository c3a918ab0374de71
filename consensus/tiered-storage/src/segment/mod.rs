//! A remote segment: complete batches in the log's format, and a footer that indexes them.
//!
//! ```text
//! block | block | … | footer | length of the footer u32
//! block:  batches of about 256 KiB, and a tag if the store is encrypted
//! footer: an index (see `bucket`) of the extent, the blocks and the aborted transactions
//! ```

use std::ops::Range;

use bytes::{BufMut, Bytes};
use storage::record_batch::BatchHeader;
use storage::txn_index::Aborted;

use crate::codec::{Encodable, Input, encode_fields};
use crate::{Extent, ObjectId};

/// A segment's entry in a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Segment {
    pub id: ObjectId,
    /// The offsets served from this segment. The object may also contain earlier batches.
    pub extent: Extent,
    /// The footer's byte position in the object.
    pub footer_position: u64,
    pub footer_len: u32,
}

/// The index of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Footer {
    /// Stored here too, so that a lost manifest can be rebuilt.
    pub extent: Extent,
    /// In offset order. May be empty after compaction.
    pub blocks: Vec<Block>,
    /// Every aborted transaction that overlaps the segment, wherever its marker lies, in the order of the markers.
    pub aborted: Vec<Aborted>,
}

/// The unit in which a segment is read and verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    /// The offset after its last batch.
    pub end: i64,
    /// The block's byte position in the object.
    pub position: u64,
    /// The size of the batches in bytes.
    pub len: u32,
    pub max_timestamp: i64,
    /// The CRC32C of the batches. Unlike a batch CRC, it covers base offsets and leader epochs.
    pub crc: u32,
}

impl Segment {
    /// The size of the segment's object.
    pub fn object_len(&self) -> u64 {
        self.footer_position + u64::from(self.footer_len) + 4
    }
}

impl Footer {
    /// The first block that ends after an offset; the number of blocks if there is none.
    pub fn block_from(&self, offset: i64) -> usize {
        self.blocks.partition_point(|block| block.end <= offset)
    }

    /// Bytes of the batches in these blocks.
    pub fn len_of(&self, blocks: Range<usize>) -> usize {
        self.blocks[blocks].iter().map(|block| block.len as usize).sum()
    }

    /// The batches in verified blocks, each with its position.
    pub fn batches(blocks: &Bytes) -> impl Iterator<Item = (BatchHeader, Range<usize>)> {
        let mut position = 0;
        std::iter::from_fn(move || {
            let header = BatchHeader::parse(&blocks[position..]).ok()?;
            let bytes = position..position + header.size();
            blocks.get(bytes.clone())?;
            position = bytes.end;
            Some((header, bytes))
        })
    }
}

encode_fields!(Segment: id, extent, footer_position, footer_len);
encode_fields!(Footer: extent, blocks, aborted);
encode_fields!(Block: end, position, len, max_timestamp, crc);

impl Encodable for Aborted {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_i64(self.producer_id);
        out.put_i64(self.first_offset);
        out.put_i64(self.last_offset);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        Some(Aborted {
            producer_id: i64::get(input)?,
            first_offset: i64::get(input)?,
            last_offset: i64::get(input)?,
            // Not stored: it only ends a search through later segments, and a footer lists all overlapping transactions
            // itself.
            last_stable_offset: 0,
        })
    }
}
