//! A segment's file together with its tail. Readers see one file.

use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard, RwLock};

use super::chunks::Chunks;
use super::memory::TailMemory;
use crate::disk::{DiskFile, write_all_with};
use crate::planted::Bug;

const NO_TAIL: u64 = u64::MAX;

/// One of the write methods of [`DiskFile`].
type Write = fn(&(dyn DiskFile + 'static), &[IoSlice<'_>], u64) -> io::Result<usize>;

/// Invariant: every byte below the tail is in the stored file. The tail's lock is never held during I/O.
#[derive(Debug)]
pub(in crate::log) struct SegmentFile {
    stored: Arc<dyn DiskFile>,
    tail: RwLock<Chunks>,
    /// A copy of the tail's first position, or [`NO_TAIL`].
    tail_start: AtomicU64,
    /// Whether the tail may no longer be written. Locked while it is written or truncated.
    is_closed: Mutex<bool>,
    /// The last write of the tail failed, and may have left a part of it in the stored file.
    has_failed: AtomicBool,
}

impl SegmentFile {
    pub(in crate::log) fn new(stored: Arc<dyn DiskFile>) -> Self {
        SegmentFile {
            stored,
            tail: RwLock::default(),
            tail_start: NO_TAIL.into(),
            is_closed: Mutex::new(false),
            has_failed: false.into(),
        }
    }

    /// The file without its tail.
    pub(in crate::log) fn stored(&self) -> &Arc<dyn DiskFile> {
        &self.stored
    }

    pub(in crate::log) fn has_tail(&self) -> bool {
        self.buffered_from() != NO_TAIL
    }

    pub(in crate::log) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Appends to the tail. `position` is the end of the file.
    pub(in crate::log) fn append_to_tail(&self, parts: [&[u8]; 2], position: u64, memory: &Arc<TailMemory>) {
        self.change_tail(|tail| tail.append(parts, position, memory));
    }

    /// Moves the tail's bytes below `end` to the stored file. After an error the tail still has them.
    pub(in crate::log) fn write_tail_below(&self, end: u64) -> io::Result<()> {
        match self.buffered_from() < end {
            true => self.write_locked(&self.is_closed.lock(), end, DiskFile::write_at),
            false => Ok(()),
        }
    }

    /// Like [`Self::write_tail_below`], past the page cache.
    pub(super) fn write_tail_uncached(&self, end: u64) -> io::Result<()> {
        self.write_locked(&self.is_closed.lock(), end, DiskFile::write_uncached_at)
    }

    pub(in crate::log) fn write_tail(&self) -> io::Result<()> {
        self.write_tail_below(NO_TAIL)
    }

    /// Writes the tail for the last time, because another log may take the file over.
    pub(in crate::log) fn close(&self) -> io::Result<()> {
        let mut is_closed = self.is_closed.lock();
        let written = self.write_locked(&is_closed, NO_TAIL, DiskFile::write_at);
        *is_closed = !Bug::TailWrittenAfterClose.is_planted();
        written
    }

    fn write_locked(&self, is_closed: &MutexGuard<'_, bool>, end: u64, write: Write) -> io::Result<()> {
        let chunks = self.tail.read().clone();
        let Some(mut range) = chunks.range().filter(|it| it.start < end) else {
            return Ok(());
        };
        if **is_closed {
            return Err(io::Error::other(
                "the log was closed before its last batches were written",
            ));
        }
        // An encrypted file refuses a write that ends within the remains of a failed one.
        if !self.has_failed() {
            range.end = range.end.min(end);
        }
        let pieces = Vec::from_iter(chunks.pieces(range.clone()));
        let written = write_all_with(&pieces, range.start, |parts, at| write(&*self.stored, parts, at));
        self.has_failed.store(written.is_err(), Ordering::Relaxed);
        if written.is_err() {
            // On a full disk, the journal and the metadata log need this space to delete data.
            _ = self.stored.set_len(range.start);
        }
        written.map(|()| self.change_tail(|tail| tail.retain(range.end..NO_TAIL)))
    }

    fn change_tail(&self, change: impl FnOnce(&mut Chunks)) {
        let mut tail = self.tail.write();
        change(&mut tail);
        let start = tail.range().map_or(NO_TAIL, |it| it.start);
        self.tail_start.store(start, Ordering::Release);
    }

    /// Reads either from the tail, or from the stored file up to the tail.
    fn read(
        &self,
        buf: &mut [u8],
        position: u64,
        read_stored: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        loop {
            if let stored @ 1.. = self.buffered_from().saturating_sub(position.min(NO_TAIL - 1)) {
                let len = stored.min(buf.len() as u64) as usize;
                return read_stored(&mut buf[..len]);
            }
            // The tail may have been written meanwhile.
            if let Some(copied) = self.read_tail(buf, position) {
                return Ok(copied);
            }
        }
    }

    /// Copies from the tail, and returns how many bytes. `None` if the tail begins after `position`.
    fn read_tail(&self, buf: &mut [u8], position: u64) -> Option<usize> {
        let tail = self.tail.read();
        let end = tail.range().filter(|it| it.start <= position)?.end;
        let mut copied = 0;
        for piece in tail.pieces(position.min(end)..end.min(position + buf.len() as u64)) {
            buf[copied..copied + piece.len()].copy_from_slice(piece);
            copied += piece.len();
        }
        Some(copied)
    }
}

impl DiskFile for SegmentFile {
    fn len(&self) -> io::Result<u64> {
        let range = self.tail.read().range();
        range.map_or_else(|| self.stored.len(), |it| Ok(it.end))
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.read(buf, position, |buf| self.stored.read_at(buf, position))
    }

    fn copy_resident(&self, buf: &mut [u8], position: u64) -> bool {
        match position + buf.len() as u64 <= self.buffered_from() {
            true => self.stored.copy_resident(buf, position),
            false => self.read_tail(buf, position) == Some(buf.len()),
        }
    }

    fn prefetch(&self, position: u64, len: usize) {
        self.stored.prefetch(position, len);
    }

    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.read(buf, position, |buf| self.stored.read_uncached_at(buf, position))
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.write_tail()?;
        self.stored.write_at(parts, position)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let _no_write = self.is_closed.lock();
        if !Bug::TailSurvivesTruncation.is_planted() {
            self.change_tail(|tail| tail.retain(0..len));
        }
        self.stored.set_len(len.min(self.buffered_from()))?;
        self.has_failed.store(false, Ordering::Relaxed);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.write_tail()?;
        self.stored.sync_data()
    }

    fn start_writeback(&self, end: u64) {
        self.stored.start_writeback(end);
    }

    fn keep_open(&self) {
        self.stored.keep_open();
    }

    fn buffered_from(&self) -> u64 {
        self.tail_start.load(Ordering::Acquire)
    }

    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool> {
        match self.buffered_from().saturating_sub(position) {
            0 => Ok(true),
            stored => self.stored.is_resident(position, stored.min(len as u64) as usize),
        }
    }

    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>> {
        self.stored.descriptor()
    }
}
