//! Iterates over the batch headers of a segment.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::disk::{DiskFile, read_exact_at, read_into_cache};
use crate::record_batch::{BatchHeader, HEADER_LEN};

/// Default read size: one page, which holds several headers if batches are small.
const READ_CHUNK_BYTES: usize = 4096;
/// Read size when all headers of a range are needed.
const FULL_SCAN_CHUNK_BYTES: usize = 64 << 10;
/// Bytes of an uncached range that are loaded at once.
const READ_AHEAD_BYTES: u64 = 1 << 20;

/// A cursor over the batches of `file` from `position` to `end`.
pub struct HeaderWalk {
    file: Arc<dyn DiskFile>,
    position: u64,
    end: u64,
    /// The end of the file's batches. A batch that crosses `end` but not `data_end` ends the walk, and is not corrupt.
    data_end: u64,
    chunk: Vec<u8>,
    chunk_start: u64,
    /// Read only the next header, because the previous batch was larger than a chunk and the next probably is too.
    reads_headers_only: bool,
    /// The byte position from which the range is not in the page cache. That part is loaded ahead of the walk, because
    /// skipping from header to header would defeat the kernel's read-ahead.
    uncached_from: Option<u64>,
    chunk_len: usize,
}

/// The result of [`HeaderWalk::step`].
#[derive(Debug)]
pub enum Step {
    /// A batch that lies within the range, according to its header.
    Batch {
        /// Byte position of the batch.
        position: u64,
        /// The records after the header are not verified.
        header: BatchHeader,
    },
    /// The end of the walked range.
    End,
    /// An invalid or truncated batch.
    Bad {
        /// The byte where a batch should begin.
        position: u64,
        /// What was expected and found.
        reason: String,
    },
}

impl HeaderWalk {
    /// A walk over `[position, end)`, which must begin at a batch.
    pub fn new(file: Arc<dyn DiskFile>, position: u64, end: u64) -> Self {
        HeaderWalk {
            file,
            position,
            end,
            data_end: end,
            chunk: Vec::new(),
            chunk_start: 0,
            reads_headers_only: false,
            uncached_from: None,
            chunk_len: READ_CHUNK_BYTES,
        }
    }

    /// A walk for a caller that reads all headers of a range.
    pub(super) fn full_scan(file: Arc<dyn DiskFile>, bytes: Range<u64>) -> Self {
        let is_long = bytes.end > bytes.start + FULL_SCAN_CHUNK_BYTES as u64;
        let is_cold = is_long && !file.is_resident(bytes.start.midpoint(bytes.end), 1).unwrap_or(false);
        HeaderWalk {
            reads_headers_only: true,
            uncached_from: is_cold.then_some(bytes.start),
            chunk_len: FULL_SCAN_CHUNK_BYTES,
            ..HeaderWalk::new(file, bytes.start, bytes.end)
        }
    }

    /// Changes the end of the walk.
    pub(super) fn with_end(self, end: u64) -> Self {
        HeaderWalk { end, ..self }.with_data_end(end)
    }

    /// Allows the walk's end to fall inside a batch, as long as the batch ends by `data_end`.
    pub(super) fn with_data_end(self, data_end: u64) -> Self {
        HeaderWalk { data_end, ..self }
    }

    /// Sizes the first read for batches like this one, which precedes the range.
    pub(super) fn with_batch_size_hint(self, header: &BatchHeader) -> Self {
        let reads_headers_only = header.size() >= READ_CHUNK_BYTES;
        HeaderWalk {
            reads_headers_only,
            ..self
        }
    }

    /// Skips forward to the batch at `position`. Never moves backwards.
    pub(super) fn skip_to(self, position: u64) -> Self {
        let position = position.max(self.position);
        HeaderWalk { position, ..self }
    }

    /// Where the next step reads.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next step without advancing.
    pub(super) fn peek(&mut self) -> io::Result<Step> {
        let position = self.position;
        let step = self.step();
        self.position = position;
        step
    }

    /// The next batch. After [`Step::Bad`] the walk does not move.
    pub fn step(&mut self) -> io::Result<Step> {
        let position = self.position;
        if position >= self.end {
            return Ok(Step::End);
        }
        let left = self.data_end - position;
        let bad = |reason| Ok(Step::Bad { position, reason });
        if left < HEADER_LEN as u64 {
            return bad(format!(
                "only {left} bytes are left, but a batch header needs {HEADER_LEN}"
            ));
        }
        if position + HEADER_LEN as u64 > self.end {
            return Ok(Step::End);
        }
        let header = match BatchHeader::parse(self.header_bytes(position)?) {
            Ok(header) => header,
            Err(error) => return bad(error.to_string()),
        };
        if header.size() as u64 > left {
            let reason = format!("a batch of {} bytes starts with only {left} bytes left", header.size());
            return bad(reason);
        }
        if position + header.size() as u64 > self.end {
            return Ok(Step::End);
        }
        self.position += header.size() as u64;
        self.reads_headers_only = header.size() >= READ_CHUNK_BYTES;
        Ok(Step::Batch { position, header })
    }

    /// Like [`Self::step`], and reads the whole batch into `bytes`.
    pub(super) fn step_and_read(&mut self, bytes: &mut Vec<u8>) -> io::Result<Step> {
        let step = self.step()?;
        if let Step::Batch { position, header } = &step {
            bytes.resize(header.size(), 0);
            read_exact_at(&*self.file, bytes, *position)?;
        }
        Ok(step)
    }

    fn header_bytes(&mut self, position: u64) -> io::Result<&[u8]> {
        let inside =
            position >= self.chunk_start && position + HEADER_LEN as u64 <= self.chunk_start + self.chunk.len() as u64;
        if !inside {
            if let Some(from) = self
                .uncached_from
                .filter(|from| self.reads_headers_only && *from <= position)
            {
                let from = from.max(self.chunk_start);
                let to = self.end.min(position + READ_AHEAD_BYTES);
                // Ignore errors here. If one affects a header, the read below reports it.
                self.uncached_from = read_into_cache(&*self.file, from..to).ok().map(|()| to);
            }
            let wanted = if self.reads_headers_only {
                HEADER_LEN
            } else {
                self.chunk_len
            };
            let len = (self.end - position).min(wanted as u64) as usize;
            self.chunk.resize(len, 0);
            self.chunk_start = position;
            read_exact_at(&*self.file, &mut self.chunk, position)?;
        }
        let from = (position - self.chunk_start) as usize;
        Ok(&self.chunk[from..from + HEADER_LEN])
    }
}
