//! Transient I/O failures. A failed write or read is remembered with its cause until the same operation succeeds, so that it can be
//! reported, and retried even if no client does.

use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use arc_swap::ArcSwapOption;

use super::error::LogError;
use super::header_walk::{HeaderWalk, Step};
use super::reader::LogReader;
use super::{FailedWrite, Log};
use crate::disk::{DiskFile, is_out_of_descriptors, read_exact_at, write_all_at};
use crate::record_batch::{BatchHeader, HEADER_LEN, MAGIC, PREFIX_LEN, prefix};

/// Cap on the exponential backoff of read retries, in calls of `retry_read`.
const MAX_BACKOFF_TICKS: u32 = 8;

/// The transient I/O failures of one log.
#[derive(Debug, Default)]
pub(super) struct IoFailures {
    write: ArcSwapOption<String>,
    read: ArcSwapOption<FailedRead>,
}

#[derive(Debug)]
struct FailedRead {
    reason: String,
    file: Arc<dyn DiskFile>,
    target: ReadTarget,
    /// Calls of `retry_read` since the failure.
    ticks: AtomicU32,
}

/// Which bytes could not be read.
#[derive(Debug, Clone, Copy)]
enum ReadTarget {
    Range {
        position: u64,
        len: u64,
    },
    /// One of the batch headers before this byte position.
    HeadersBelow(u64),
}

impl LogReader {
    /// Describes the current write or read failure, or returns `None` if I/O is healthy.
    pub fn refused(&self) -> Option<String> {
        let write = self.io_failures.write.load();
        if let Some(reason) = &*write {
            return Some(format!("writes are failing: {reason}"));
        }
        let read = self.io_failures.read.load();
        read.as_ref().map(|read| format!("reads are failing: {}", read.reason))
    }

    /// Wraps a segment file for code that sends its bytes, so that read errors are recorded for this log.
    pub fn watched(self: &Arc<Self>, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let reader = self.clone();
        Arc::new(ErrorTrackingFile { file, reader })
    }

    /// Whether the most recent write failed.
    pub fn refuses_writes(&self) -> bool {
        self.io_failures.write.load().is_some()
    }

    /// Retries the failed read, if any, and clears the failure on success.
    pub fn retry_read(&self) {
        let Some(failed) = self.io_failures.read.load_full() else {
            return;
        };
        // Back off: reads on a failing disk can be slow and delay other readers.
        let tick = failed.ticks.fetch_add(1, Ordering::Relaxed) + 1;
        if !tick.is_power_of_two() && !tick.is_multiple_of(MAX_BACKOFF_TICKS) {
            return;
        }
        if self.is_live_file(&failed.file) && failed.retry().is_err() {
            return;
        }
        self.io_failures.read.store(None);
        tracing::info!(dir = %self.files.dir.display(), "reads have recovered");
    }

    /// Whether `file` belongs to a current segment. Errors on removed segments are not recorded.
    fn is_live_file(&self, file: &Arc<dyn DiskFile>) -> bool {
        let segments = self.segments();
        !self.files.is_released() && segments.iter().any(|segment| Arc::ptr_eq(segment.file(), file))
    }

    fn record_read_error(&self, file: &Arc<dyn DiskFile>, what: ReadTarget, reason: String) {
        if self.io_failures.read.load().is_some() || !self.is_live_file(file) {
            return;
        }
        tracing::error!(dir = %self.files.dir.display(), reason, "a read failed; retrying every few seconds");
        let file = file.clone();
        self.io_failures.read.store(Some(Arc::new(FailedRead {
            reason,
            file,
            target: what,
            ticks: AtomicU32::new(0),
        })));
    }

    pub(super) fn record_batch_error(&self, file: &Arc<dyn DiskFile>, position: u64, len: u64, error: &LogError) {
        self.record_read_error(file, ReadTarget::Range { position, len }, error.to_string());
    }

    pub(super) fn record_header_error(&self, file: &Arc<dyn DiskFile>, len: u64, error: &LogError) {
        self.record_read_error(file, ReadTarget::HeadersBelow(len), error.to_string());
    }

    /// Records a write failure, or clears it with `None`, and logs the transition.
    pub(super) fn set_write_failure(&self, failure: Option<String>) {
        let dir = self.files.dir.display();
        let before = self.io_failures.write.load_full();
        match (&before, &failure) {
            (None, None) => return,
            (None, Some(reason)) => {
                tracing::error!(%dir, reason, "writes are failing; retrying every few seconds");
            }
            (Some(_), None) => tracing::info!(%dir, "writes have resumed"),
            (Some(before), Some(reason)) if **before == *reason => return,
            (Some(_), Some(_)) => {}
        }
        self.io_failures.write.store(failure.map(Arc::new));
    }
}

impl FailedRead {
    fn retry(&self) -> io::Result<()> {
        match self.target {
            ReadTarget::Range { position, len } => read_exact_at(&*self.file, &mut vec![0; len as usize], position),
            ReadTarget::HeadersBelow(end) => {
                let mut walk = HeaderWalk::new(self.file.clone(), 0, end);
                while let Step::Batch { .. } = walk.step()? {}
                Ok(())
            }
        }
    }
}

impl Log {
    /// Records or clears the write failure after an append.
    pub(super) fn record_append_result<T>(&mut self, header: &BatchHeader, result: &Result<T, LogError>) {
        match result {
            Ok(_) if self.failed_append.is_none() => {}
            Ok(_) => {
                self.failed_append = None;
                self.reader.set_write_failure(None);
            }
            Err(error @ (LogError::Io { .. } | LogError::Full { .. })) if !self.is_poisoned() => {
                self.failed_append = Some(Box::new(*header));
                self.reader.set_write_failure(Some(error.to_string()));
            }
            Err(_) => {}
        }
    }

    /// Probes whether the last failed append would now succeed, by writing an incomplete dummy batch of about its size
    /// and truncating it. After a kill in between, recovery sees an ordinary torn write. Writes the tail first.
    pub fn retry_write(&mut self, now_ms: i64) {
        if self.write_tail().is_ok()
            && let Some(header) = self.failed_append.as_deref().copied()
        {
            let result = self.probe_write(&header, now_ms);
            self.record_append_result(&header, &result);
        }
    }

    fn probe_write(&mut self, header: &BatchHeader, now_ms: i64) -> Result<(), LogError> {
        self.check_poison()?;
        self.roll_back_failed_write()?;
        self.roll_if_due(header, now_ms)?;
        let segment = self.active.segment.clone();
        let mut part = vec![0; header.size().max(HEADER_LEN) - 1];
        part[..PREFIX_LEN].copy_from_slice(&prefix(self.end().offset, header.batch_length, header.leader_epoch));
        part[PREFIX_LEN] = MAGIC as u8;
        let written = write_all_at(&**segment.file(), &[&part], segment.size());
        if !written.as_ref().is_err_and(is_out_of_descriptors) {
            self.failed_write = Some(FailedWrite::Partial);
            self.mark_dirty(&segment, 0);
            self.roll_back_failed_write()?;
        }
        written.map_err(self.files.error("write", segment.base_offset()))
    }
}

/// See [`LogReader::watched`].
#[derive(Debug)]
struct ErrorTrackingFile {
    file: Arc<dyn DiskFile>,
    reader: Arc<LogReader>,
}

impl DiskFile for ErrorTrackingFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let read = self.file.read_at(buf, position);
        if let Err(error) = &read {
            let reason = format!("read {} at byte {position}: {error}", self.reader.files.dir.display());
            let len = buf.len() as u64;
            self.reader
                .record_read_error(&self.file, ReadTarget::Range { position, len }, reason);
        }
        read
    }

    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_uncached_at(buf, position)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.file.write_at(parts, position)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn buffered_from(&self) -> u64 {
        self.file.buffered_from()
    }

    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool> {
        self.file.is_resident(position, len)
    }

    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>> {
        self.file.descriptor()
    }
}
