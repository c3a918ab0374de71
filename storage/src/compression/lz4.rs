//! The LZ4 frame format as Kafka's clients use it: version 1, independent blocks of at most 4 MiB, no dictionary.
//!
//! ```text
//! 04 22 4D 18             magic
//! FLG, BD                 version, flags; largest block
//! u64 content size        if FLG says so; not needed to read
//! header checksum         second byte of the xxHash32 of FLG to here
//! blocks                  u32 length, highest bit set if stored as is; bytes; u32 xxHash32 if FLG says so
//! 00 00 00 00             end mark
//! u32 content checksum    if FLG says so; not verified, as in Kafka: the batch has a CRC
//! ```
//!
//! All numbers are little endian. As in Java, a frame without an end mark is rejected and trailing bytes are ignored.
//! The library's frame reader is not used because it accepts frames truncated between blocks, and linked blocks, both
//! of which Java consumers reject.

use std::io;

use twox_hash::XxHash32;

use super::framing_error;

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4D, 0x18];
/// The frame header: magic, FLG (version 1, independent blocks, no checksums), BD (64 KiB blocks), and the checksum of
/// FLG and BD.
const HEADER: [u8; 7] = [0x04, 0x22, 0x4D, 0x18, FLG_VERSION | FLG_INDEPENDENT, 0x40, 0x82];
const BLOCK_BYTES: usize = 64 * 1024;

const FLG_VERSION: u8 = 0b0100_0000;
const FLG_VERSION_MASK: u8 = 0b1100_0000;
const FLG_INDEPENDENT: u8 = 0b0010_0000;
const FLG_BLOCK_CHECKSUM: u8 = 0b0001_0000;
const FLG_CONTENT_SIZE: u8 = 0b0000_1000;
const FLG_RESERVED_OR_DICTIONARY: u8 = 0b0000_0011;
const BD_RESERVED: u8 = 0b1000_1111;
const UNCOMPRESSED_BLOCK_FLAG: u32 = 1 << 31;
/// An LZ4 length byte stands for at most 255 bytes.
const MAX_RATIO: usize = 255;

/// Compresses into one frame.
pub(super) fn compress(input: &[u8]) -> Vec<u8> {
    let mut output = Vec::with_capacity(HEADER.len() + input.len() / 2);
    output.extend_from_slice(&HEADER);
    let mut block = vec![0; lz4_flex::block::get_maximum_output_size(BLOCK_BYTES.min(input.len()))];
    for chunk in input.chunks(BLOCK_BYTES) {
        match lz4_flex::block::compress_into(chunk, &mut block) {
            Ok(len) if len < chunk.len() => push_block(&mut output, 0, &block[..len]),
            // Not compressible: stored as it is.
            _ => push_block(&mut output, UNCOMPRESSED_BLOCK_FLAG, chunk),
        }
    }
    output.extend_from_slice(&[0; 4]);
    output
}

/// Appends a block of at most [`BLOCK_BYTES`] bytes.
fn push_block(output: &mut Vec<u8>, flag: u32, bytes: &[u8]) {
    output.extend_from_slice(&(bytes.len() as u32 | flag).to_le_bytes());
    output.extend_from_slice(bytes);
}

/// Reads one frame, one block at a time.
pub(super) struct Reader<'a> {
    rest: &'a [u8],
    largest_block: usize,
    block_checksums: bool,
    finished: bool,
    /// Decompressed bytes are `block[position..end]`. The buffer never shrinks, to avoid zeroing it for each block.
    block: Vec<u8>,
    position: usize,
    end: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(input: &'a [u8]) -> io::Result<Self> {
        let ends_early = || framing_error("the frame ends within its header");
        let (magic, descriptor) = input.split_first_chunk::<4>().ok_or_else(ends_early)?;
        if *magic != MAGIC {
            return Err(framing_error("the frame has an invalid magic number"));
        }
        let [flg, bd, ..] = *descriptor else {
            return Err(ends_early());
        };
        if flg & FLG_VERSION_MASK != FLG_VERSION || flg & FLG_RESERVED_OR_DICTIONARY != 0 || bd & BD_RESERVED != 0 {
            return Err(framing_error("the frame has unknown flags"));
        }
        if flg & FLG_INDEPENDENT == 0 {
            return Err(framing_error("the frame's blocks depend on each other"));
        }
        let largest_block = match bd >> 4 {
            size @ 4..=7 => 1 << (2 * size + 8),
            _ => return Err(framing_error("the frame has an unknown block size")),
        };
        let hashed = if flg & FLG_CONTENT_SIZE == 0 { 2 } else { 10 };
        let (descriptor, rest) = descriptor.split_at_checked(hashed).ok_or_else(ends_early)?;
        let (checksum, rest) = rest.split_first().ok_or_else(ends_early)?;
        if XxHash32::oneshot(0, descriptor).to_le_bytes()[1] != *checksum {
            return Err(framing_error("the frame header checksum does not match"));
        }
        let block_checksums = flg & FLG_BLOCK_CHECKSUM != 0;
        Ok(Self {
            rest,
            largest_block,
            block_checksums,
            finished: false,
            block: Vec::new(),
            position: 0,
            end: 0,
        })
    }

    pub(super) fn fill_buf(&mut self) -> io::Result<&[u8]> {
        // Skip empty blocks. Each iteration consumes input, so the loop terminates.
        while self.position == self.end && !self.finished {
            self.read_block()?;
        }
        Ok(&self.block[self.position..self.end])
    }

    pub(super) fn consume(&mut self, len: usize) {
        self.position += len;
    }

    fn read_block(&mut self) -> io::Result<()> {
        let ends_early = || framing_error("the frame ends before its end mark");
        let (length, rest) = self.rest.split_first_chunk().ok_or_else(ends_early)?;
        let length = u32::from_le_bytes(*length);
        let size = (length & !UNCOMPRESSED_BLOCK_FLAG) as usize;
        (self.position, self.end) = (0, 0);
        if size == 0 {
            self.finished = true;
            return Ok(());
        }
        if size > self.largest_block {
            return Err(framing_error("a block is larger than its frame allows"));
        }
        let (compressed, mut rest) = rest.split_at_checked(size).ok_or_else(ends_early)?;
        if self.block_checksums {
            let (checksum, after) = rest.split_first_chunk().ok_or_else(ends_early)?;
            if XxHash32::oneshot(0, compressed) != u32::from_le_bytes(*checksum) {
                return Err(framing_error("a block checksum does not match"));
            }
            rest = after;
        }
        self.rest = rest;
        let max_len = if length & UNCOMPRESSED_BLOCK_FLAG == 0 {
            self.largest_block.min(size.saturating_mul(MAX_RATIO))
        } else {
            size
        };
        if self.block.len() < max_len {
            self.block.resize(max_len, 0);
        }
        self.end = if length & UNCOMPRESSED_BLOCK_FLAG == 0 {
            lz4_flex::block::decompress_into(compressed, &mut self.block[..max_len])
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?
        } else {
            self.block[..size].copy_from_slice(compressed);
            size
        };
        Ok(())
    }
}
