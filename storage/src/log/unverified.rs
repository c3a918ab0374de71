//! Segments that were adopted from Kafka without being read.
//!
//! Invariant: such a segment is fully verified, by the scrubber or by the first fetch, before any of it is returned.
//! Partial checks are not enough, because a wrong offset shows only against neighbouring batches.
//!
//! The file `verified-offset` holds the decimal offset below which all adopted segments are verified. It needs no sync
//! ordering: if it is lost or stale, segments are verified again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::batch_reader::BatchReader;
use super::error::{Corruption, LogError};
use super::files::VERIFIED_OFFSET_FILE;
use super::reader::LogReader;
use super::segment::Segment;

const READ_CHUNK_BYTES: u64 = 1 << 20;

impl Segment {
    pub(super) fn is_unverified(&self) -> bool {
        self.unverified.load(Ordering::Acquire)
    }
}

impl LogReader {
    /// The base offset of the first segment that was adopted without being read and has not been verified yet. May read a small file.
    pub fn first_unverified(&self) -> Option<i64> {
        let segments = self.segments();
        let first = || segments.iter().find(|s| s.is_unverified()).map(|s| s.base_offset());
        first()?;
        self.load_verified_offset(&mut self.verified_below.lock());
        first()
    }

    /// Verifies an adopted segment, unless it already is. Corruption is reported as [suspected](Self::suspected).
    pub(super) fn verify_adopted(&self, segment: &Arc<Segment>) -> Result<(), LogError> {
        let _guard = segment.verifying.lock();
        self.load_verified_offset(&mut self.verified_below.lock());
        let Some(cleaned) = segment.cleaned().filter(|_| segment.is_unverified()) else {
            return Ok(());
        };
        if let Some(damage) = self.corruption_in(segment) {
            return Err(LogError::Damaged(Corruption::clone(&damage)));
        }
        let chunk = READ_CHUNK_BYTES.min(segment.size()) as usize;
        let mut batches = BatchReader::from_start(segment.clone(), cleaned.end_offset, chunk);
        while batches.next(self)?.or_report_corruption(self, segment)?.is_some() {}
        self.mark_verified(segment);
        Ok(())
    }

    /// Marks an adopted segment as verified, and advances `verified-offset` if possible.
    pub(super) fn mark_verified(&self, segment: &Segment) {
        segment.unverified.store(false, Ordering::Release);
        let mut stored = self.verified_below.lock();
        let before = self.load_verified_offset(&mut stored);
        let segments = self.segments();
        let first = segments.iter().find(|s| s.is_unverified() || s.cleaned().is_none());
        let Some(below) = first.map(|s| s.base_offset()).filter(|below| *below > before) else {
            return;
        };
        let path = self.files.dir.join(VERIFIED_OFFSET_FILE);
        match self.files.put_in_place(&path, format!("{below}\n").as_bytes()) {
            Ok(()) => *stored = Some(below),
            Err(error) => tracing::debug!(path = %path.display(), %error, "cannot record which segments are verified"),
        }
    }

    /// Returns the value of `verified-offset`. The first call reads the file and marks the segments below it as
    /// verified.
    fn load_verified_offset(&self, stored: &mut Option<i64>) -> i64 {
        *stored.get_or_insert_with(|| {
            let content = self
                .files
                .read_rebuildable_file(&self.files.dir.join(VERIFIED_OFFSET_FILE))
                .ok()
                .flatten();
            let parse = |content: Vec<u8>| String::from_utf8(content).ok()?.strip_suffix('\n')?.parse().ok();
            let below: i64 = content.and_then(parse).unwrap_or(0);
            for segment in self.segments().iter().filter(|s| s.base_offset() < below) {
                segment.unverified.store(false, Ordering::Release);
            }
            below
        })
    }
}
