//! Transient I/O failures. A failed write or read is remembered with its cause until the same operation succeeds, so that it can be
//! reported, and retried even if no client does.

use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use arc_swap::ArcSwapOption;

use super::error::LogError;
use super::files::LOG;
use super::header_walk::{HeaderWalk, Step};
use super::reader::LogReader;
use super::{Log, Uncut};
use crate::disk::{DiskFile, is_out_of_descriptors, read_exact_at, write_all_at};
use crate::record_batch::{BatchHeader, HEADER_LEN, MAGIC, PREFIX_LEN, prefix};

const LOG_TARGET: &str = "storage::log::refused";
/// A read is tried again at every so many turns at least.
const MAX_TURNS: u32 = 8;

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
    what: Bytes,
    /// How often it could have been tried again.
    turns: AtomicU32,
}

/// Which bytes could not be read.
#[derive(Debug, Clone, Copy)]
enum Bytes {
    Range {
        position: u64,
        len: u64,
    },
    /// Some headers of batches below this byte.
    HeadersBelow(u64),
}

impl LogReader {
    /// Why the last write failed, or a read that was not tried again with success; `None` where nothing is refused.
    pub fn refused(&self) -> Option<String> {
        let write = self.refused.write.load();
        if let Some(reason) = &*write {
            return Some(format!("writes are failing: {reason}"));
        }
        let read = self.refused.read.load();
        read.as_ref().map(|read| format!("reads are failing: {}", read.reason))
    }

    /// A segment's file, for who sends what is in it: an error that is met there is noted here.
    pub fn watched(self: &Arc<Self>, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let reader = self.clone();
        Arc::new(WatchedFile { file, reader })
    }

    /// Whether a write was refused, and no other has succeeded since.
    pub fn refuses_writes(&self) -> bool {
        self.refused.write.load().is_some()
    }

    /// Tries again what could not be read.
    pub fn retry_read(&self) {
        let Some(refused) = self.refused.read.load_full() else {
            return;
        };
        // A disk that fails may take long over it, and others read there as well.
        let turn = refused.turns.fetch_add(1, Ordering::Relaxed) + 1;
        if !turn.is_power_of_two() && !turn.is_multiple_of(MAX_TURNS) {
            return;
        }
        if self.has(&refused.file) && refused.retry().is_err() {
            return;
        }
        self.refused.read.store(None);
        tracing::info!(target: LOG_TARGET, dir = %self.files.dir.display(), "reads have recovered");
    }

    /// Whether a file is of a segment that is still there. Who reads one that was just removed is refused nothing.
    fn has(&self, file: &Arc<dyn DiskFile>) -> bool {
        let segments = self.segments();
        self.files.hold().is_some() && segments.iter().any(|segment| Arc::ptr_eq(segment.file(), file))
    }

    fn note_read(&self, file: &Arc<dyn DiskFile>, what: Bytes, reason: String) {
        if self.refused.read.load().is_some() || !self.has(file) {
            return;
        }
        tracing::error!(target: LOG_TARGET, dir = %self.files.dir.display(), reason, "a read failed; retrying every few seconds");
        let file = file.clone();
        self.refused.read.store(Some(Arc::new(FailedRead {
            reason,
            file,
            what,
            turns: AtomicU32::new(0),
        })));
    }

    /// A read of a whole batch failed.
    pub(super) fn note_batch(&self, file: &Arc<dyn DiskFile>, position: u64, len: u64, error: &LogError) {
        self.note_read(file, Bytes::Range { position, len }, error.to_string());
    }

    /// A read of a segment's headers failed.
    pub(super) fn note_headers(&self, file: &Arc<dyn DiskFile>, len: u64, error: &LogError) {
        self.note_read(file, Bytes::HeadersBelow(len), error.to_string());
    }

    /// Notes that the log takes writes, or why it does not.
    fn note_write(&self, refusal: Option<String>) {
        let dir = self.files.dir.display();
        let before = self.refused.write.load_full();
        match (&before, &refusal) {
            (None, None) => return,
            (None, Some(reason)) => {
                tracing::error!(target: LOG_TARGET, %dir, reason, "writes are failing; retrying every few seconds");
            }
            (Some(_), None) => tracing::info!(target: LOG_TARGET, %dir, "writes have resumed"),
            (Some(before), Some(reason)) if **before == *reason => return,
            (Some(_), Some(_)) => {}
        }
        self.refused.write.store(refusal.map(Arc::new));
    }
}

impl FailedRead {
    fn retry(&self) -> io::Result<()> {
        match self.what {
            Bytes::Range { position, len } => read_exact_at(&*self.file, &mut vec![0; len as usize], position),
            Bytes::HeadersBelow(end) => {
                let mut walk = HeaderWalk::new(self.file.clone(), 0, end);
                while let Step::Batch { .. } = walk.step()? {}
                Ok(())
            }
        }
    }
}

impl Log {
    /// An append has ended so.
    pub(super) fn note_append<T>(&mut self, header: &BatchHeader, result: &Result<T, LogError>) {
        match result {
            Ok(_) if self.refused.is_none() => {}
            Ok(_) => {
                self.refused = None;
                self.reader.note_write(None);
            }
            Err(error @ (LogError::Io { .. } | LogError::Full { .. })) if !self.is_poisoned() => {
                self.refused = Some(Box::new(*header));
                self.reader.note_write(Some(error.to_string()));
            }
            Err(_) => {}
        }
    }

    /// Tries again what the last refused append needs, without its records: a part of a batch as long, which is cut off again.
    /// Were the broker killed in between, a start would find a batch that the kill cut off.
    pub fn retry_write(&mut self, now_ms: i64) {
        if let Some(header) = self.refused.as_deref().copied() {
            let result = self.write_part(&header, now_ms);
            self.note_append(&header, &result);
        }
    }

    fn write_part(&mut self, header: &BatchHeader, now_ms: i64) -> Result<(), LogError> {
        self.check_sound()?;
        self.settle_cut()?;
        self.roll_if_due(header, now_ms)?;
        let segment = self.active.segment.clone();
        let mut part = vec![0; header.size().saturating_sub(1).max(HEADER_LEN)];
        part[..PREFIX_LEN].copy_from_slice(&prefix(self.end().offset, header.batch_length, header.leader_epoch));
        part[PREFIX_LEN] = MAGIC as u8;
        let written = write_all_at(&**segment.file(), &[&part], segment.size());
        if !written.as_ref().is_err_and(is_out_of_descriptors) {
            self.uncut = Some(Uncut::Part);
            self.mark_dirty(&segment, 0);
            self.settle_cut()?;
        }
        written.map_err(|error| LogError::io("write", self.files.path(segment.base_offset(), LOG), error))
    }
}

/// See [`LogReader::watched`].
#[derive(Debug)]
struct WatchedFile {
    file: Arc<dyn DiskFile>,
    reader: Arc<LogReader>,
}

impl DiskFile for WatchedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let read = self.file.read_at(buf, position);
        if let Err(error) = &read {
            let reason = format!("read {} at byte {position}: {error}", self.reader.files.dir.display());
            let len = buf.len() as u64;
            self.reader
                .note_read(&self.file, Bytes::Range { position, len }, reason);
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

    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool> {
        self.file.is_resident(position, len)
    }

    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>> {
        self.file.descriptor()
    }
}
