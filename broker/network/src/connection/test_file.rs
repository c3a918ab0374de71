//! A temporary file for tests that can simulate a missing descriptor, a cold page cache, read errors and a log's tail.

use std::fs::File;
use std::io::{self, IoSlice, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};

use storage::disk::DiskFile;

#[derive(Debug)]
pub(crate) struct TestFile {
    file: File,
    pub(crate) has_descriptor: bool,
    pub(crate) cold: AtomicBool,
    pub(crate) broken: AtomicBool,
    pub(crate) reads: AtomicUsize,
    tail: Vec<u8>,
    /// `u64::MAX` if the file has all bytes.
    tail_start: AtomicU64,
}

impl TestFile {
    pub(crate) fn new(content: &[u8]) -> Self {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        let (cold, broken) = (AtomicBool::new(false), AtomicBool::new(false));
        Self {
            file,
            has_descriptor: true,
            cold,
            broken,
            reads: AtomicUsize::new(0),
            tail: Vec::new(),
            tail_start: AtomicU64::new(u64::MAX),
        }
    }

    /// The bytes from `tail_start` on are only in memory.
    pub(crate) fn with_tail(content: &[u8], tail_start: usize) -> Self {
        Self {
            tail: content[tail_start..].to_vec(),
            tail_start: AtomicU64::new(tail_start as u64),
            ..Self::new(&content[..tail_start])
        }
    }

    pub(crate) fn write_tail(&self) {
        self.file.write_all_at(&self.tail, self.buffered_from()).unwrap();
        self.tail_start.store(u64::MAX, SeqCst);
    }
}

impl DiskFile for TestFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.reads.fetch_add(1, SeqCst);
        if self.broken.load(SeqCst) {
            return Err(io::Error::from_raw_os_error(5));
        }
        match position.checked_sub(self.buffered_from()) {
            Some(at) => io::Read::read(&mut &self.tail[at as usize..], buf),
            None => self.file.read_at(buf, position),
        }
    }

    fn buffered_from(&self) -> u64 {
        self.tail_start.load(SeqCst)
    }

    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(buf, position)
    }

    fn write_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn is_resident(&self, _: u64, _: usize) -> io::Result<bool> {
        Ok(!self.cold.load(SeqCst))
    }

    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>> {
        if !self.has_descriptor {
            return Ok(None);
        }
        if self.broken.load(SeqCst) {
            // Reading from the write end of a pipe fails, which makes `sendfile` fail too.
            return Ok(Some(Arc::new(io::pipe()?.1.into())));
        }
        Ok(Some(Arc::new(self.file.try_clone()?.into())))
    }
}
