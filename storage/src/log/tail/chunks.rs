//! A range of a file's bytes, held in chunks. No I/O.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Buf;

use super::memory::{CHUNK_BYTES, Chunk, TailMemory};

const CHUNK: u64 = CHUNK_BYTES as u64;

/// Chunks begin at multiples of their size in the file. A clone shares them, and does not see later appends.
#[derive(Clone, Default)]
pub(super) struct Chunks {
    chunks: VecDeque<Arc<Chunk>>,
    range: Range<u64>,
}

impl Chunks {
    /// The file positions of the bytes; `None` if there are none.
    pub(super) fn range(&self) -> Option<Range<u64>> {
        (!self.range.is_empty()).then(|| self.range.clone())
    }

    /// Adds `parts` at `position`, which must be the end of the range if there is one.
    pub(super) fn append(&mut self, parts: [&[u8]; 2], position: u64, memory: &Arc<TailMemory>) {
        if self.range.is_empty() {
            self.range = position..position;
        }
        assert_eq!(self.range.end, position, "a tail would have a gap");
        let (mut left, mut bytes) = (parts[0].len() + parts[1].len(), parts[0].chain(parts[1]));
        while left > 0 {
            let at = (self.range.end % CHUNK) as usize;
            if at == 0 || self.chunks.is_empty() {
                self.chunks.push_back(Arc::new(Chunk::new(memory)));
            }
            let (last, len) = (
                self.chunks.back_mut().expect("a chunk was added"),
                left.min(CHUNK_BYTES - at),
            );
            bytes.copy_to_slice(&mut Arc::make_mut(last)[at..at + len]);
            self.range.end += len as u64;
            left -= len;
        }
    }

    /// The bytes at these positions, which must be within the range.
    pub(super) fn pieces(&self, wanted: Range<u64>) -> impl Iterator<Item = &[u8]> {
        debug_assert!(self.range.start <= wanted.start && wanted.end <= self.range.end);
        (wanted.start / CHUNK..wanted.end.div_ceil(CHUNK)).map(move |number| {
            let (chunk, base) = (
                &self.chunks[(number - self.range.start / CHUNK) as usize],
                number * CHUNK,
            );
            &chunk[wanted.start.saturating_sub(base) as usize..CHUNK.min(wanted.end - base) as usize]
        })
    }

    /// Keeps only the bytes that are also in `kept`.
    pub(super) fn retain(&mut self, kept: Range<u64>) {
        let range = self.range.start.max(kept.start)..self.range.end.min(kept.end);
        if range.is_empty() {
            return *self = Chunks::default();
        }
        self.chunks
            .drain(..(range.start / CHUNK - self.range.start / CHUNK) as usize);
        self.chunks
            .truncate((range.end.div_ceil(CHUNK) - range.start / CHUNK) as usize);
        self.range = range;
    }
}

impl std::fmt::Debug for Chunks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.range.fmt(f)
    }
}
