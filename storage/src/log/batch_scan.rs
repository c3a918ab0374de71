//! Reads and verifies the batches of a range of offsets, for copying them elsewhere.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use super::batch_reader::BatchReader;
use super::error::LogError;
use super::read_committed::segment_index;
use super::reader::LogReader;
use super::segment::Segment;
use crate::record_batch::BatchHeader;

const READ_BYTES: usize = 1 << 20;

impl LogReader {
    /// Visits, in order, each batch that has an offset in `offsets`, which must be committed. `segments` are [`Self::segments`] as of
    /// some moment after that commit.
    pub fn scan_batches(
        &self,
        segments: &[Arc<Segment>],
        offsets: Range<i64>,
        mut visit: impl FnMut(&BatchHeader, &[u8]) -> ControlFlow<()>,
    ) -> Result<(), LogError> {
        self.check_damage(offsets.end - 1)?;
        let (mut next, start) = (offsets.start, segments[0].base_offset());
        if next < start {
            let end = self.end_offset();
            return Err(LogError::OutOfRange {
                offset: next,
                start,
                end,
            });
        }
        for (index, segment) in segments.iter().enumerate().skip(segment_index(segments, next)) {
            if segment.base_offset() >= offsets.end {
                break;
            }
            let end = segments.get(index + 1).map_or(i64::MAX, |s| s.base_offset());
            let chunk = READ_BYTES.min(segment.size() as usize);
            let mut batches = BatchReader::from_offset(self, segment.clone(), next, end, chunk)?;
            let begin = batches.position();
            while next < offsets.end
                && let Some((header, bytes)) = batches.next(self)?.or_report_corruption(self, segment)?
            {
                if header.last_offset() < next {
                    continue;
                }
                if header.base_offset >= offsets.end || visit(&header, bytes).is_break() {
                    return self.verify_stamps(segment, begin..batches.position());
                }
                next = header.next_offset();
            }
            self.verify_stamps(segment, begin..batches.position())?;
        }
        Ok(())
    }
}
