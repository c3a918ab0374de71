//! Builds the object of a remote segment from batches.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use storage::record_batch::BatchHeader;
use storage::txn_index::Aborted;

use crate::bucket::{INDEX_PART, encode_index};
use crate::buffers::Buffer;
use crate::{Block, Cipher, Extent, Footer, Kind, ObjectId, Segment, Writer};

pub struct SegmentBuilder {
    id: ObjectId,
    name: String,
    cipher: Option<Arc<dyn Cipher>>,
    max_bytes: usize,
    block_bytes: usize,
    object: Buffer,
    blocks: Vec<Block>,
    /// The block that batches are added to.
    open: Option<Block>,
    extent: Extent,
}

impl SegmentBuilder {
    /// Starts a segment at offset `start`. `expected_bytes` is only a capacity hint.
    pub fn new(writer: &Writer, start: i64, expected_bytes: u64) -> Self {
        let id = writer.new_id(Kind::Segment, start);
        let expected = expected_bytes.min(writer.segment_bytes as u64) as usize;
        SegmentBuilder {
            id,
            name: id.name(writer.group),
            cipher: writer.bucket.cipher.clone(),
            max_bytes: writer.segment_bytes,
            block_bytes: writer.block_bytes,
            object: writer.slots.buffers.take(expected + expected / 512 + 1_024),
            blocks: Vec::new(),
            open: None,
            extent: Extent::empty_at(start),
        }
    }

    /// Whether `bytes` more bytes fit. An empty segment accepts a batch of any size.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.extent.bytes == 0 || self.extent.bytes as usize + bytes <= self.max_bytes
    }

    /// The offset after the last batch, or the start offset if the segment is empty.
    pub fn end(&self) -> i64 {
        self.extent.end
    }

    /// Adds the next batch.
    pub fn push(&mut self, header: &BatchHeader, batch: &[u8]) {
        assert!(header.next_offset() > self.extent.end, "batches come in order");
        let block = self.open.get_or_insert(Block {
            end: 0,
            position: self.object.bytes.len() as u64,
            len: 0,
            max_timestamp: -1,
            crc: 0,
        });
        self.object.bytes.extend_from_slice(batch);
        block.end = header.next_offset();
        block.len += batch.len() as u32;
        // A batch emptied by compaction keeps its old timestamp, which must be ignored.
        if header.record_count > 0 {
            block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
        }
        self.extent.end = block.end;
        self.extent.bytes += batch.len() as u64;
        self.extent.max_timestamp = self.extent.max_timestamp.max(block.max_timestamp);
        if block.len as usize >= self.block_bytes {
            self.close_block();
        }
    }

    /// Ends the segment at offset `end`, and returns its manifest entry and bytes. Retention uses `fallback_ms` if no
    /// record has a timestamp.
    pub fn finish(mut self, end: i64, aborted: Vec<Aborted>, is_dirty: bool, fallback_ms: i64) -> (Segment, Bytes) {
        assert!(
            end >= self.extent.end && end > self.extent.start,
            "a segment must cover its batches and at least one offset"
        );
        self.close_block();
        let mut extent = Extent { end, ..self.extent };
        extent.newest_ms = Some(extent.max_timestamp).filter(|it| *it >= 0).unwrap_or(fallback_ms);
        if is_dirty {
            (extent.dirty_bytes, extent.dirty_since_ms) = (extent.bytes, extent.newest_ms);
        }
        let footer = Footer {
            extent,
            blocks: self.blocks,
            aborted,
        };
        let footer = encode_index(self.cipher.as_deref(), &self.name, &footer);
        let segment = Segment {
            id: self.id,
            extent,
            footer_position: self.object.bytes.len() as u64,
            footer_len: footer.len() as u32,
        };
        self.object.bytes.reserve_exact(footer.len() + 4);
        self.object.bytes.extend(footer);
        self.object.bytes.put_u32(segment.footer_len);
        (segment, Bytes::from_owner(self.object))
    }

    fn close_block(&mut self) {
        let Some(mut block) = self.open.take() else { return };
        let batches = &mut self.object.bytes[block.position as usize..];
        block.crc = crc32c::crc32c(batches);
        if let Some(cipher) = &self.cipher {
            let part = self.blocks.len() as u32;
            assert!(part != INDEX_PART, "a nonce is used once");
            let tag = cipher.seal(&self.name, part, batches);
            self.object.bytes.extend(tag);
        }
        self.blocks.push(block);
    }
}
