//! Bounds the memory for the pages of a file. The library decompresses a whole page and decodes a whole batch of rows before the size
//! of any row is known, so an oversized row has to be recognised by its pages.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use parquet::errors::Result;
use parquet::file::reader::{ChunkReader, Length};

use crate::split::RecordLimit;

/// A page may be this many times the limit for a record: DuckDB writes pages of 100 MiB, and pyarrow of at least 1,024 values.
const PAGE_TO_RECORD_LIMIT_RATIO: usize = 16;
/// The page limit is at least a quarter of the process's memory limit or this size, whichever is less. This size is
/// about 1,024 values of the default `max.message.bytes`.
const MAX_MEMORY_SHARE_BYTES: usize = 1 << 30;

/// The limit for pages, shared by the readers of one file.
#[derive(Debug)]
pub(super) struct PageMemoryLimit {
    page_bytes: AtomicUsize,
    is_exceeded: AtomicBool,
}

impl PageMemoryLimit {
    /// Starts unlimited, because the limit depends on the file's metadata.
    pub(super) fn new() -> Arc<Self> {
        Arc::new(PageMemoryLimit {
            page_bytes: AtomicUsize::new(usize::MAX),
            is_exceeded: AtomicBool::new(false),
        })
    }

    pub(super) fn set(&self, limit: RecordLimit) {
        let affordable = (storage::memory::process_limit() / 4).min(MAX_MEMORY_SHARE_BYTES);
        self.page_bytes
            .store(affordable.max(limit.bytes() * PAGE_TO_RECORD_LIMIT_RATIO), Relaxed);
    }

    /// Fails if a page needs more than the limit.
    pub(super) fn check(&self, bytes: usize) -> io::Result<()> {
        if bytes <= self.page_bytes.load(Relaxed) {
            return Ok(());
        }
        self.is_exceeded.store(true, Relaxed);
        Err(io::ErrorKind::OutOfMemory.into())
    }

    /// The error message if a check has failed.
    pub(super) fn exceeded_message(&self) -> Option<String> {
        self.is_exceeded.load(Relaxed).then(|| {
            format!(
                "a page at or shortly after this row exceeds the limit of {} bytes: remove the oversized row, or write the file with \
                 smaller pages or row groups; for larger records, raise the topic's max.message.bytes",
                self.page_bytes.load(Relaxed)
            )
        })
    }
}

/// A file whose page headers are checked before the library allocates the sizes that they declare.
pub(super) struct CheckedFile(pub(super) File, pub(super) Arc<PageMemoryLimit>);

/// Reads a page header. The library also opens readers at other positions, but does not read from those, so the check waits for the
/// first read.
pub(super) struct HeaderReader {
    reader: BufReader<File>,
    unchecked: Option<Arc<PageMemoryLimit>>,
}

impl Length for CheckedFile {
    fn len(&self) -> u64 {
        self.0.len()
    }
}

impl ChunkReader for CheckedFile {
    type T = HeaderReader;

    fn get_read(&self, start: u64) -> Result<HeaderReader> {
        Ok(HeaderReader {
            reader: self.0.get_read(start)?,
            unchecked: Some(self.1.clone()),
        })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        self.1.check(length)?;
        self.0.get_bytes(start, length)
    }
}

impl Read for HeaderReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        // In Thrift's compact form a header begins with the page's type and its uncompressed size, a zigzag varint.
        if let Some(budget) = self.unchecked.take()
            && let [0x15, _, 0x15, size @ ..] = self.reader.fill_buf()?
            && let Some(size) = varint(size)
        {
            budget.check((size >> 1) as usize)?;
        }
        self.reader.read(into)
    }
}

/// Decodes the 32-bit varint at the start of `bytes`.
pub(super) fn varint(bytes: &[u8]) -> Option<u64> {
    let last = bytes.iter().take(5).position(|byte| *byte < 0x80)?;
    let groups = bytes[..=last].iter().rev();
    Some(groups.fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
