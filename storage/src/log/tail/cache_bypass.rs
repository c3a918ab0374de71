//! Writes the tail of a log that nobody reads past the page cache. That saves most of the write's CPU time, and leaves the cache to
//! other logs.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use crate::disk::DiskFile;
use crate::log::reader::LogReader;

/// An uncached write ends at a multiple of the largest page size, usually inside a batch.
const ALIGNMENT: u64 = if cfg!(test) { 32 } else { 64 << 10 };
/// It waits for the device, so it must not be small.
const MIN_BYTES: u64 = 2 * ALIGNMENT;
/// How many calls of [`LogReader::age_reads`] it takes to forget a read.
const REMEMBERED_PERIODS: u8 = 2;

/// For how many more periods a log counts as being read.
#[derive(Debug, Default)]
pub(in crate::log) struct RecentReads(AtomicU8);

impl RecentReads {
    pub(in crate::log) fn record(&self) {
        if self.0.load(Relaxed) < REMEMBERED_PERIODS {
            self.0.store(REMEMBERED_PERIODS, Relaxed);
        }
    }
}

impl LogReader {
    /// Writes most of the tail's committed bytes past the page cache, unless they are few or the log was read lately. Returns whether
    /// it did. A failure is left to the next append or flush.
    pub fn write_unread_tail(&self) -> bool {
        let (segments, committed) = (self.segments(), self.high_watermark());
        let end = committed.position - committed.position % ALIGNMENT;
        self.recent_reads.0.load(Relaxed) == 0
            && segments.last().is_some_and(|active| {
                active.base_offset() == committed.segment_base
                    && end.saturating_sub(active.tail().buffered_from()) >= MIN_BYTES
                    && active.tail().write_tail_uncached(end).is_ok()
            })
    }

    /// Call periodically, to forget readers that are gone.
    pub fn age_reads(&self) {
        _ = self.recent_reads.0.try_update(Relaxed, Relaxed, |it| it.checked_sub(1));
    }
}
