//! Checks a segment's offset and time indexes against its batches during verification.

use super::super::files::{INDEX, LogFiles, TIME_INDEX};
use super::Verified;
use crate::disk::read_file;
use crate::offset_index::{OffsetEntry, OffsetIndexView};
use crate::record_batch::BatchHeader;
use crate::time_index::{TimeEntry, TimeIndexView};

/// The index entries of one segment that are not yet matched to a batch, in reverse order.
pub(super) struct IndexChecker {
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
    /// The last timestamp in the time index: −1 if it is empty, `None` if it is missing.
    last_time: Option<i64>,
    newest: i64,
}

impl IndexChecker {
    /// A missing file is not reported, since it is rebuilt on demand.
    pub(super) fn read(
        files: &LogFiles,
        base: i64,
        size: u64,
        trusted_end: i64,
        staged: &str,
        report: &mut Verified,
    ) -> IndexChecker {
        let mut indexes = IndexChecker {
            offsets: Vec::new(),
            times: Vec::new(),
            last_time: None,
            newest: -1,
        };
        let path = files.path(base, &format!("{INDEX}{staged}"));
        if let Ok(bytes) = read_file(&*files.disk, &path) {
            match OffsetIndexView::new(base, &bytes).and_then(|view| view.sanity_check(size).map(|()| view)) {
                Ok(view) => indexes.offsets = view.iter().take_while(|entry| entry.offset < trusted_end).collect(),
                Err(error) if trusted_end == i64::MAX => report.add_finding(&path, error.to_string()),
                Err(_) => {}
            }
        }
        let path = files.path(base, &format!("{TIME_INDEX}{staged}"));
        if let Ok(bytes) = read_file(&*files.disk, &path) {
            match TimeIndexView::new(base, &bytes).and_then(|view| view.sanity_check(i64::MAX).map(|()| view)) {
                Ok(view) => {
                    indexes.times = view.iter().take_while(|entry| entry.offset < trusted_end).collect();
                    indexes.last_time = Some(view.last().map_or(-1, |last| last.timestamp));
                }
                Err(error) if trusted_end == i64::MAX => report.add_finding(&path, error.to_string()),
                Err(_) => {}
            }
        }
        indexes.offsets.reverse();
        indexes.times.reverse();
        indexes
    }

    pub(super) fn check_batch(
        &mut self,
        files: &LogFiles,
        base: i64,
        header: &BatchHeader,
        position: u64,
        report: &mut Verified,
    ) {
        self.newest = self.newest.max(header.max_timestamp);
        while let Some(entry) = self.offsets.pop_if(|e| u64::from(e.position) <= position) {
            if u64::from(entry.position) != position || entry.offset != header.last_offset() {
                let reason = format!(
                    "it maps offset {} to the batch at byte {}, which does not match the segment",
                    entry.offset, entry.position
                );
                report.add_finding(&files.path(base, INDEX), reason);
            }
        }
        while let Some(entry) = self.times.pop_if(|e| e.offset <= header.last_offset()) {
            if entry.offset < header.base_offset || entry.timestamp != self.newest {
                let TimeEntry { timestamp, offset } = entry;
                let reason = format!(
                    "it has {timestamp} as the largest timestamp up to offset {offset}, which does not match the segment"
                );
                report.add_finding(&files.path(base, TIME_INDEX), reason);
            }
        }
    }

    /// Reports unmatched entries, and checks that a sealed segment's time index ends with its largest timestamp.
    pub(super) fn finish_segment(self, files: &LogFiles, base: i64, is_sealed: bool, report: &mut Verified) {
        if let Some(entry) = self.offsets.last() {
            let reason = format!("offset {} is not in the segment", entry.offset);
            report.add_finding(&files.path(base, INDEX), reason);
        }
        if let Some(entry) = self.times.last() {
            let reason = format!("offset {} is not in the segment", entry.offset);
            report.add_finding(&files.path(base, TIME_INDEX), reason);
        }
        if is_sealed && self.last_time.is_some_and(|last| last != self.newest) {
            let reason = format!("it does not end with the largest timestamp, {}", self.newest);
            report.add_finding(&files.path(base, TIME_INDEX), reason);
        }
    }
}
