//! Checks each segment's `.txnindex` against its batches during verification.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::super::files::{LogFiles, TXN_INDEX};
use super::Verified;
use crate::disk::read_file;
use crate::record_batch::{BatchHeader, Marker};
use crate::txn_index::{self, Aborted, Finder};

/// The transactions seen so far, and the current segment's `.txnindex`.
#[derive(Default)]
pub(super) struct TxnIndexChecker {
    finder: Finder,
    /// Entries not yet matched to an abort marker, by marker offset.
    file: Option<(PathBuf, BTreeMap<i64, Aborted>)>,
    /// Offset of the newest producer snapshot. The files are written with it, so later entries are not checked.
    trusted_end: i64,
}

impl TxnIndexChecker {
    /// Loads the next segment's index. A missing file is not reported, since it is rebuilt on demand.
    pub(super) fn begin_segment(&mut self, files: &LogFiles, base: i64, trusted_end: i64, staged: &str) {
        let path = files.path(base, &format!("{TXN_INDEX}{staged}"));
        self.trusted_end = trusted_end;
        self.file = read_file(&*files.disk, &path).ok().map(|bytes| {
            let entries = txn_index::decode(&bytes).map(|entry| (entry.last_offset, entry));
            (path, entries.filter(|(offset, _)| *offset < trusted_end).collect())
        });
    }

    pub(super) fn check_batch(&mut self, header: &BatchHeader, batch: &[u8], report: &mut Verified) {
        let (marker, offset) = (Marker::read(header, batch), header.last_offset());
        let found = self.finder.see(header, marker);
        let Some((path, entries)) = &mut self.file else { return };
        if offset >= self.trusted_end || marker.is_none_or(|marker| marker.commits) {
            return;
        }
        // Some or all of the transaction's batches may have been deleted.
        let entry = entries.remove(&offset).filter(|e| e.producer_id == header.producer_id);
        if let Some(found) = found.filter(|found| entry.is_none_or(|e| e.first_offset > found.first_offset)) {
            let (producer, first) = (found.producer_id, found.first_offset);
            let reason =
                format!("it lacks the aborted transaction of producer {producer} from offset {first} to {offset}");
            report.add_finding(path, reason);
        }
    }

    /// Reports any unmatched entry at the end of the segment.
    pub(super) fn finish_segment(&mut self, report: &mut Verified) {
        if let Some((path, entries)) = self.file.take()
            && let Some(offset) = entries.keys().next()
        {
            report.add_finding(&path, format!("no transaction is aborted at offset {offset}"));
        }
    }
}
