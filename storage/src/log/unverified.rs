//! Segments that were adopted from Kafka without being read.
//!
//! Invariant: no fetch returns a byte of such a segment before all of it has been verified, by the scrubber or by that fetch. The whole
//! segment counts, because a wrong offset shows only in the batches around it.
//!
//! The file `verified-offset` has one decimal number: every such segment below that offset has been verified. It needs no ordering. If
//! it is lost or old, segments are verified again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::batch_reader::{BatchReader, NextBatch};
use super::error::{Corruption, LogError};
use super::files::{LOG, VERIFIED, display_name};
use super::reader::LogReader;
use super::segment::Segment;
use crate::journal::CleanedSegment;

/// Bytes that are read at once.
const READ_AT_ONCE: u64 = 1 << 20;

impl Segment {
    pub(super) fn is_unverified(&self) -> bool {
        self.unverified.load(Ordering::Acquire)
    }

    pub(super) fn was_adopted_unread(&self) -> bool {
        self.cleaned()
            .is_some_and(|it| it.stamps == CleanedSegment::UNKNOWN_STAMPS)
    }
}

impl LogReader {
    /// The base offset of the first segment that was adopted without being read and has not been verified yet. May read a small file.
    pub fn first_unverified(&self) -> Option<i64> {
        let segments = self.segments();
        let first = || segments.iter().find(|it| it.is_unverified()).map(|it| it.base_offset());
        first()?;
        self.load_verified(&mut self.verified_below.lock());
        first()
    }

    /// Verifies all of such a segment, unless that was done. Corruption becomes [suspected](Self::suspected).
    pub(super) fn verify_adopted(&self, segment: &Arc<Segment>) -> Result<(), LogError> {
        let _one_at_a_time = segment.verifying.lock();
        self.load_verified(&mut self.verified_below.lock());
        let Some(cleaned) = segment.cleaned().filter(|_| segment.is_unverified()) else {
            return Ok(());
        };
        let name = display_name(&self.files.path(segment.base_offset(), LOG));
        if let Some(damage) = self.damage().filter(|damage| damage.file == name) {
            return Err(LogError::Damaged(Corruption::clone(&damage)));
        }
        let chunk = READ_AT_ONCE.min(segment.size()) as usize;
        let mut batches = BatchReader::whole(segment.clone(), cleaned.end_offset, chunk);
        loop {
            match batches.next(self)? {
                NextBatch::Batch { .. } => {}
                NextBatch::End => break,
                NextBatch::Damaged(Corruption { reason, .. }, at) => {
                    return Err(self.met_damage(segment, at.position, at.offset, reason));
                }
            }
        }
        self.note_verified(segment);
        Ok(())
    }

    /// Records that all batches of such a segment are good.
    pub(super) fn note_verified(&self, segment: &Segment) {
        segment.unverified.store(false, Ordering::Release);
        let mut stored = self.verified_below.lock();
        let before = self.load_verified(&mut stored);
        let segments = self.segments();
        let first = segments.iter().find(|it| it.is_unverified() || it.cleaned().is_none());
        let Some(below) = first.map(|it| it.base_offset()).filter(|below| *below > before) else {
            return;
        };
        let path = self.files.dir.join(VERIFIED);
        match self.files.put_in_place(&path, format!("{below}\n").as_bytes()) {
            Ok(()) => *stored = Some(below),
            Err(error) => tracing::debug!(path = %path.display(), %error, "cannot record which segments are verified"),
        }
    }

    /// Reads the file at the first call, and applies it to the segments. Returns its offset.
    fn load_verified(&self, stored: &mut Option<i64>) -> i64 {
        *stored.get_or_insert_with(|| {
            let content = self.files.read_derived(&self.files.dir.join(VERIFIED)).ok().flatten();
            let parse = |content: Vec<u8>| String::from_utf8(content).ok()?.strip_suffix('\n')?.parse().ok();
            let below: i64 = content.and_then(parse).unwrap_or(0);
            for segment in self.segments().iter().filter(|it| it.base_offset() < below) {
                segment.unverified.store(false, Ordering::Release);
            }
            below
        })
    }
}
