//! Batches that the table has just appended, cached so that applying them needs no read from the log.
//!
//! Invariant: a batch is taken only after the high watermark has passed it, and in log order.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::log::{Appended, LogReader, Segment};

/// Beyond so many bytes the log is read: that costs less for each record.
const MAX_BYTES: usize = 64 << 10;

/// The most recently appended batches.
#[derive(Default)]
pub(crate) struct AppendCache(Mutex<VecDeque<CachedBatch>>);

/// A batch as it was passed to the log, and its position there.
pub(crate) struct CachedBatch {
    pub(crate) appended: Appended,
    pub(crate) bytes: Bytes,
}

impl AppendCache {
    /// This was appended. Only under the gate.
    pub(crate) fn note(&self, appended: Appended, bytes: Bytes) {
        let mut batches = self.0.lock();
        if batches.iter().map(|own| own.bytes.len()).sum::<usize>() + bytes.len() > MAX_BYTES {
            // Nobody applies them for now.
            batches.clear();
            return;
        }
        batches.push_back(CachedBatch { appended, bytes });
    }

    /// They may have been overruled.
    pub(crate) fn forget(&self) {
        self.0.lock().clear();
    }

    /// The batch that begins at this offset, if it is here and all of it is below `end`. Earlier ones go.
    pub(crate) fn take(&self, offset: i64, end: i64) -> Option<CachedBatch> {
        let mut batches = self.0.lock();
        while batches.front()?.appended.start.offset < offset {
            batches.pop_front();
        }
        batches.pop_front_if(|own| own.appended.start.offset == offset && own.appended.end.offset <= end)
    }
}

impl CachedBatch {
    /// Whether it is the one that was committed there, and not another leader's.
    pub(crate) fn is_in(&self, reader: &LogReader) -> bool {
        let epoch = reader.epoch_of(self.appended.start.offset);
        epoch.is_none_or(|epoch| epoch == self.appended.header.leader_epoch)
    }

    /// The file that has it, unless the cleaner has put another one in its place.
    pub(crate) fn segment(&self, reader: &LogReader) -> Option<Arc<Segment>> {
        let segments = reader.segments();
        let is_it = |segment: &&Arc<Segment>| segment.base_offset() == self.appended.start.segment_base;
        let found = segments.iter().rev().find(is_it)?;
        found.cleaned().is_none().then(|| found.clone())
    }
}
