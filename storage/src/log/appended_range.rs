//! Batches at the end of the active segment that the write-ahead ring can make durable in place of a sync.

use std::io;
use std::sync::Arc;

use super::Log;
use super::flush_state::Shared;
use super::reader::LogPosition;
use crate::disk::{DiskFile, read_exact_at};

/// The last pages of a segment are left out of an early writeback: the next append changes them, and on some devices would wait for it.
const WRITEBACK_UNIT: u64 = 64 << 10;

/// Whole batches in one segment. It outlives its log.
#[derive(Debug, Clone)]
pub struct AppendedRange {
    file: Arc<dyn DiskFile>,
    shared: Arc<Shared>,
    position: u64,
    bytes: u64,
}

impl AppendedRange {
    /// Bytes of the batches.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Copies the batches into `out`, which has [`Self::bytes`]. If the log is truncated meanwhile, that may fail or copy others.
    pub fn read(&self, out: &mut [u8]) -> io::Result<()> {
        read_exact_at(&*self.file, out, self.position)
    }

    /// Starts writing the segment to the device, up to these batches. See [`DiskFile::start_writeback`].
    pub fn start_writeback(&self) {
        self.start_writeback_leaving(0);
    }

    /// The same without the last `bytes`.
    #[doc(hidden)]
    pub fn start_writeback_leaving(&self, bytes: u64) {
        let end = (self.position + self.bytes).saturating_sub(bytes);
        self.file.start_writeback(end - end % WRITEBACK_UNIT);
    }

    /// Syncs the segment of a log that gets no more flushes; whether the batches are durable there now. They never are after any
    /// sync of the log has failed. No flush of the log may be in flight, because only one of two syncs is told of an error.
    pub fn sync_segment(&self) -> bool {
        if self.shared.has_failed_sync() {
            return false;
        }
        match self.file.sync_data() {
            Ok(()) => true,
            // The file was deleted.
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            Err(error) => {
                tracing::error!(%error, "cannot sync the segment of a partition that is out of service");
                self.shared.note_failed_sync();
                false
            }
        }
    }
}

impl Log {
    /// Whether nothing but appends to the active segment waits for a flush: no new file, and no truncation.
    pub fn has_only_appends(&self) -> bool {
        let dirty = &self.dirty;
        !dirty.directory && !dirty.has_cut && dirty.files.len() == usize::from(dirty.active)
    }

    /// The batches after `durable`, if copying them is all that it takes to make the log durable. Recovery puts them back behind
    /// `durable`, so that has to be in the same segment.
    pub fn appended_since(&self, durable: LogPosition) -> Option<AppendedRange> {
        let end = self.end();
        let is_plain = self.has_only_appends() && self.uncut.is_none();
        let has_new = durable.segment_base == end.segment_base && durable.position < end.position;
        (is_plain && has_new).then(|| AppendedRange {
            file: self.active.segment.file().clone(),
            shared: self.shared.clone(),
            position: durable.position,
            bytes: end.position - durable.position,
        })
    }
}
