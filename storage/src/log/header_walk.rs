//! Iterates over the batch headers of a segment.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::disk::{DiskFile, read_exact_at, read_into_cache};
use crate::record_batch::{BatchHeader, HEADER_LEN};

/// Bytes read at once: several headers of small batches, one page.
const CHUNK: usize = 4096;
/// The same if all headers of a range are needed.
const LARGE_CHUNK: usize = 64 << 10;
/// Bytes of an uncached range that are loaded at once.
const LOADED_AHEAD: u64 = 1 << 20;

/// A cursor over the batches of `file` from `position` to `end`.
pub struct HeaderWalk {
    file: Arc<dyn DiskFile>,
    position: u64,
    end: u64,
    /// A batch that crosses `end` and stays below this ends the walk, and is not corrupt.
    data_end: u64,
    chunk: Vec<u8>,
    chunk_start: u64,
    /// Behind a batch longer than a chunk only the header is read: the next would not be in the chunk either.
    is_sparse: bool,
    /// From here on the range is not cached. It is loaded ahead of the walk, because skipping would defeat read-ahead.
    cold_from: Option<u64>,
    chunk_len: usize,
}

/// One step of a walk.
#[derive(Debug)]
pub enum Step {
    /// A whole batch, as far as its header tells.
    Batch {
        /// Its first byte.
        position: u64,
        /// Its header; the bytes after it are not verified.
        header: BatchHeader,
    },
    /// The end of the walked range.
    End,
    /// What stands here is no whole batch.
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
            is_sparse: false,
            cold_from: None,
            chunk_len: CHUNK,
        }
    }

    /// A walk for a caller that reads all headers of a range.
    pub(super) fn whole(file: Arc<dyn DiskFile>, bytes: Range<u64>) -> Self {
        let is_long = bytes.end > bytes.start + LARGE_CHUNK as u64;
        let is_cold = is_long && !file.is_resident(bytes.start.midpoint(bytes.end), 1).unwrap_or(false);
        HeaderWalk {
            is_sparse: true,
            cold_from: is_cold.then_some(bytes.start),
            chunk_len: LARGE_CHUNK,
            ..HeaderWalk::new(file, bytes.start, bytes.end)
        }
    }

    /// The same walk to another end.
    pub(super) fn until(self, end: u64) -> Self {
        HeaderWalk { end, ..self }.within(end)
    }

    /// The same walk, whose end may lie inside a batch. The batches go on to `data_end`.
    pub(super) fn within(self, data_end: u64) -> Self {
        HeaderWalk { data_end, ..self }
    }

    /// The same walk from the batch at this position, unless it has passed that.
    pub(super) fn skip_to(self, position: u64) -> Self {
        let position = position.max(self.position);
        HeaderWalk { position, ..self }
    }

    /// Where the next step reads.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// What the next step answers.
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
        if left < HEADER_LEN as u64 {
            return Ok(Step::Bad {
                position,
                reason: format!("only {left} bytes are left, but a batch header needs {HEADER_LEN}"),
            });
        }
        if position + HEADER_LEN as u64 > self.end {
            return Ok(Step::End);
        }
        let header = match BatchHeader::parse(self.header_bytes(position)?) {
            Ok(header) => header,
            Err(error) => {
                return Ok(Step::Bad {
                    position,
                    reason: error.to_string(),
                });
            }
        };
        if header.size() as u64 > left {
            let reason = format!("a batch of {} bytes starts with only {left} bytes left", header.size());
            return Ok(Step::Bad { position, reason });
        }
        if position + header.size() as u64 > self.end {
            return Ok(Step::End);
        }
        self.position += header.size() as u64;
        self.is_sparse = header.size() >= CHUNK;
        Ok(Step::Batch { position, header })
    }

    fn header_bytes(&mut self, position: u64) -> io::Result<&[u8]> {
        let inside =
            position >= self.chunk_start && position + HEADER_LEN as u64 <= self.chunk_start + self.chunk.len() as u64;
        if !inside {
            if let Some(from) = self.cold_from.filter(|from| *from <= position) {
                let to = self.end.min(position + LOADED_AHEAD);
                // An error counts only if it affects a header.
                self.cold_from = read_into_cache(&*self.file, from..to).ok().map(|()| to);
            }
            let wanted = if self.is_sparse { HEADER_LEN } else { self.chunk_len };
            let len = (self.end - position).min(wanted as u64) as usize;
            self.chunk.resize(len, 0);
            self.chunk_start = position;
            read_exact_at(&*self.file, &mut self.chunk, position)?;
        }
        let from = (position - self.chunk_start) as usize;
        Ok(&self.chunk[from..from + HEADER_LEN])
    }
}
