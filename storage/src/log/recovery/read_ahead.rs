//! Verifies a long tail with large reads. Uncached reads get no read-ahead from the kernel, and with a write-ahead ring the
//! tails can hold hundreds of megabytes of small batches.

use super::super::segment::Segment;
use crate::disk::read_exact_with;
use crate::record_batch::{BatchHeader, verify_crc};

const WINDOW_BYTES: u64 = 1 << 20;
/// A shorter tail is read batch by batch.
const MIN_TAIL_BYTES: u64 = 64 << 10;

/// A window onto a segment's bytes on the device, which only moves forward.
pub(super) struct ReadAhead<'a> {
    segment: &'a Segment,
    start: u64,
    window: Vec<u8>,
}

impl<'a> ReadAhead<'a> {
    pub(super) fn for_long_tail(segment: &'a Segment, start: u64) -> Option<Self> {
        let window = Vec::new();
        (segment.size() >= start + MIN_TAIL_BYTES).then_some(ReadAhead { segment, start, window })
    }

    /// Returns `None` if the batch is invalid, unreadable or crosses the end of the window. The caller then reads that batch
    /// alone, so a fault in later bytes is never attributed to it.
    pub(super) fn valid_batch_at(&mut self, position: u64) -> Option<BatchHeader> {
        if position >= self.start + self.window.len() as u64 {
            let (file, len) = (self.segment.file(), (self.segment.size() - position).min(WINDOW_BYTES));
            self.start = position;
            self.window.resize(len as usize, 0);
            if read_exact_with(|buf, at| file.read_uncached_at(buf, at), &mut self.window, position).is_err() {
                // Keep a zeroed window, so that the failed read is not repeated for each batch in it. Zeroes never
                // parse as a batch.
                self.window.fill(0);
            }
        }
        let bytes = &self.window[(position - self.start) as usize..];
        let header = BatchHeader::parse(bytes).ok()?;
        verify_crc(bytes.get(..header.size())?, &header).ok()?;
        Some(header)
    }
}
