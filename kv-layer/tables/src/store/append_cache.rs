//! Batches that the table has just appended, cached so that applying them needs no read from the log.
//!
//! Invariant: a batch is taken only after the high watermark has passed it, and in log order.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::log::{Appended, LogReader, Segment};

/// Above this size, reading the log is cheaper per record.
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
    /// Caches a batch that was just appended. The caller must hold the gate.
    pub(crate) fn push(&self, appended: Appended, bytes: Bytes) {
        let mut batches = self.0.lock();
        if batches.iter().map(|cached| cached.bytes.len()).sum::<usize>() + bytes.len() > MAX_BYTES {
            // The batch is too large, or applying has fallen behind. The batches are then read from the log.
            batches.clear();
            return;
        }
        batches.push_back(CachedBatch { appended, bytes });
    }

    /// Drops all batches, because another leader may have overwritten them.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Removes and returns the batch at `offset`, if it is entirely below `end`. Drops earlier batches.
    pub(crate) fn take(&self, offset: i64, end: i64) -> Option<CachedBatch> {
        let mut batches = self.0.lock();
        while batches.front()?.appended.start.offset < offset {
            batches.pop_front();
        }
        batches.pop_front_if(|cached| cached.appended.start.offset == offset && cached.appended.end.offset <= end)
    }
}

impl CachedBatch {
    /// Whether the log has this batch at its offset, and not another leader's.
    pub(crate) fn is_in_log(&self, reader: &LogReader) -> bool {
        let epoch = reader.epoch_of(self.appended.start.offset);
        epoch.is_none_or(|epoch| epoch == self.appended.header.leader_epoch)
    }

    /// The segment that contains the batch, unless compaction has replaced it.
    pub(crate) fn segment(&self, reader: &LogReader) -> Option<Arc<Segment>> {
        let segments = reader.segments();
        let has_batch = |segment: &&Arc<Segment>| segment.base_offset() == self.appended.start.segment_base;
        let found = segments.iter().rev().find(has_batch)?;
        found.cleaned().is_none().then(|| found.clone())
    }
}
