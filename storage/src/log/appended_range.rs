//! Batches at the end of the active segment that the write-ahead ring can make durable in place of a sync.

use std::io;
use std::sync::Arc;

use super::Log;
use super::flush_state::FlushState;
use super::reader::LogPosition;
use super::tail::SegmentFile;
use crate::disk::{DiskFile, read_exact_at};

/// A range of whole batches in one segment. It remains usable after its log is dropped.
#[derive(Debug, Clone)]
pub struct AppendedRange {
    file: Arc<SegmentFile>,
    shared: Arc<FlushState>,
    position: u64,
    bytes: u64,
}

impl AppendedRange {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn is_in_segment_of(&self, other: &AppendedRange) -> bool {
        Arc::ptr_eq(&self.file, &other.file)
    }

    /// Copies the batches into `out`, of length [`Self::bytes`]. After a concurrent truncation, this may fail or copy
    /// different batches.
    pub fn read(&self, out: &mut [u8]) -> io::Result<()> {
        read_exact_at(&*self.file, out, self.position)
    }

    /// Moves the tail up to these batches to the file. They stay, because consumers and followers may not have read them yet. A
    /// failure is left to the next append or flush.
    pub fn write_earlier_batches(&self) {
        _ = self.file.write_tail_below(self.position);
    }

    /// Like [`Self::write_earlier_batches`], up to a multiple of `alignment`, and [starts the writeback](DiskFile::start_writeback).
    /// The page cache stores an aligned range in few large pages, and no later append changes those.
    pub fn write_back_earlier_batches(&self, alignment: u64) {
        let end = self.position - self.position % alignment;
        _ = self.file.write_tail_below(end);
        self.file.start_writeback(end);
    }

    /// Syncs the segment of a log that gets no more flushes, and returns whether the batches are durable. Always false
    /// after any failed sync of the log. No flush may be in flight, because an error is reported to only one of two
    /// concurrent syncs.
    pub fn sync_segment(&self) -> bool {
        if self.shared.has_failed_sync() {
            return false;
        }
        if let Err(error) = self.file.write_tail() {
            return error.kind() == io::ErrorKind::NotFound;
        }
        match self.file.stored().sync_data() {
            Ok(()) => true,
            // The file was deleted.
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            Err(error) => {
                tracing::error!(%error, "cannot sync the segment of a partition that is out of service");
                self.shared.mark_sync_failed();
                false
            }
        }
    }
}

impl Log {
    /// Whether the only unsynced changes are appends to the active segment: no new file and no truncation.
    pub fn has_only_appends(&self) -> bool {
        let dirty = &self.dirty;
        !dirty.directory && !dirty.truncated && dirty.files.len() == usize::from(dirty.active)
    }

    /// Returns the batches after `durable`, if copying them to the write-ahead ring suffices to make the log durable.
    /// Recovery re-appends them at `durable`, which must therefore be in the same segment.
    pub fn appended_since(&self, durable: LogPosition) -> Option<AppendedRange> {
        let end = self.end();
        let is_plain = self.has_only_appends() && self.failed_write.is_none();
        let has_new = durable.segment_base == end.segment_base && durable.position < end.position;
        (is_plain && has_new).then(|| AppendedRange {
            file: self.active.segment.tail().clone(),
            shared: self.shared.clone(),
            position: durable.position,
            bytes: end.position - durable.position,
        })
    }
}
