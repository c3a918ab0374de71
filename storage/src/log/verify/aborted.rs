//! Compares the `.txnindex` of each segment with its batches, as a walk meets them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::super::files::{LogFiles, TXN_INDEX};
use super::Verified;
use crate::disk::read_file;
use crate::record_batch::{BatchHeader, Marker};
use crate::txn_index::{self, Aborted, Finder};

/// What the batches have told so far, and what the file of the segment says that is being read.
#[derive(Default)]
pub(super) struct AbortedFiles {
    finder: Finder,
    /// The entries that no marker has met yet, by their markers' offsets.
    file: Option<(PathBuf, BTreeMap<i64, Aborted>)>,
    /// Files are written with the snapshot of the producers: the newest is of this offset.
    vouched: i64,
}

impl AbortedFiles {
    /// The next segment begins. A missing file is no finding: it is made when it is asked for.
    pub(super) fn begin(&mut self, files: &LogFiles, base: i64, vouched: i64, aside: &str) {
        let path = files.path(base, &format!("{TXN_INDEX}{aside}"));
        self.vouched = vouched;
        self.file = read_file(&*files.disk, &path).ok().map(|bytes| {
            let entries = txn_index::decode(&bytes).map(|entry| (entry.last_offset, entry));
            (path, entries.filter(|(offset, _)| *offset < vouched).collect())
        });
    }

    pub(super) fn see(&mut self, header: &BatchHeader, batch: &[u8], seen: &mut Verified) {
        let (marker, offset) = (Marker::read(header, batch), header.last_offset());
        let found = self.finder.see(header, marker);
        let Some((path, entries)) = &mut self.file else { return };
        if offset >= self.vouched || marker.is_none_or(|marker| marker.commits) {
            return;
        }
        // Its first batches may be gone, or all of them.
        let entry = entries
            .remove(&offset)
            .filter(|it| it.producer_id == header.producer_id);
        if let Some(found) = found.filter(|found| entry.is_none_or(|it| it.first_offset > found.first_offset)) {
            let (producer, first) = (found.producer_id, found.first_offset);
            let reason =
                format!("it lacks the aborted transaction of producer {producer} from offset {first} to {offset}");
            seen.found(path, reason);
        }
    }

    /// Behind the segment's last batch: nothing may be left.
    pub(super) fn end(&mut self, seen: &mut Verified) {
        if let Some((path, entries)) = self.file.take()
            && let Some(offset) = entries.keys().next()
        {
            seen.found(&path, format!("no transaction is aborted at offset {offset}"));
        }
    }
}
