//! A partition of the durable floor: a file, and a tail of chunks in memory. A chunk leaves the tail only after it has
//! been written, so everything before the tail is in the file.

use std::cell::{Cell, Ref, RefCell};
use std::collections::VecDeque;
use std::io;
use std::mem::replace;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::writer::{Segment, Writer};
use crate::floor::index::{Index, LogSlice, Mark};
use crate::floor::ring::BLOCK;
use crate::floor::topics::Log;

/// Memory for the tails of a topic. They exceed it while the writer lags.
const TOPIC_TAIL_BYTES: usize = 96 << 20;
const CHUNKS_PER_TAIL: usize = 4;
const MAX_CHUNK_BYTES: usize = 1 << 20;

pub(super) struct Partition {
    pub(super) segment: Arc<Segment>,
    /// Whether it has batches in the next frame.
    pub(super) is_changed: Cell<bool>,
    /// Whether it has changed since the last checkpoint.
    pub(super) is_unsynced: Cell<bool>,
    index: RefCell<Index>,
    tail: RefCell<Tail>,
}

pub(super) struct Tail {
    chunk_bytes: usize,
    /// The position in the log of the first chunk.
    start: u64,
    /// Full chunks. The writer shares each until it has written it.
    sealed: VecDeque<Arc<Vec<u8>>>,
    open: Vec<u8>,
    /// Bytes of the open chunk that a checkpoint has passed to the writer.
    queued: usize,
}

impl Log for Partition {
    fn create(path: &Path, partitions: usize) -> io::Result<Self> {
        let share = TOPIC_TAIL_BYTES / partitions / CHUNKS_PER_TAIL;
        Ok(Self {
            segment: Arc::new(Segment::create(path)?),
            is_changed: Cell::new(false),
            is_unsynced: Cell::new(false),
            index: RefCell::default(),
            tail: RefCell::new(Tail {
                chunk_bytes: share.clamp(BLOCK, MAX_CHUNK_BYTES) / BLOCK * BLOCK,
                start: 0,
                sealed: VecDeque::new(),
                open: Vec::new(),
                queued: 0,
            }),
        })
    }

    fn end_offset(&self) -> i64 {
        self.index.borrow().visible.offset
    }

    fn find_batches(&self, offset: i64, limit: usize, at_least_one: bool) -> LogSlice {
        self.index.borrow().find_batches(offset, limit, at_least_one)
    }
}

impl Partition {
    /// Stamps valid batches with their offsets and copies them into the tail. Returns the first offset.
    pub(super) fn append(&self, records: &mut [u8], writer: &Writer) -> io::Result<i64> {
        let start = self.index.borrow_mut().append(records);
        let (mut tail, mut rest) = (self.tail.borrow_mut(), &*records);
        while !rest.is_empty() {
            let free = tail.chunk_bytes - tail.open.len();
            let (piece, later) = rest.split_at(free.min(rest.len()));
            tail.open.reserve_exact(free);
            tail.open.extend_from_slice(piece);
            if piece.len() == free {
                tail.seal(&self.segment, writer)?;
            }
            rest = later;
        }
        Ok(start.offset)
    }

    /// The end of the log, including batches that are not committed.
    pub(super) fn end(&self) -> Mark {
        self.index.borrow().end
    }

    /// Moves the high watermark.
    pub(super) fn show_up_to(&self, committed: Mark) {
        self.index.borrow_mut().visible = committed;
    }

    /// Passes a copy of the open chunk's new bytes to the writer.
    pub(super) fn write_partial_chunk(&self, writer: &Writer) -> io::Result<()> {
        let mut tail = self.tail.borrow_mut();
        let length = tail.open.len();
        let from = replace(&mut tail.queued, length);
        let bytes = Arc::new(tail.open[from..].to_vec());
        writer.write(&self.segment, tail.open_start() + from as u64, bytes, 0)
    }

    pub(super) fn tail(&self) -> Ref<'_, Tail> {
        self.tail.borrow()
    }
}

impl Tail {
    /// Splits a range of the log into the part that is only in the file, and the pieces that follow it in memory.
    pub(super) fn locate(&self, range: Range<u64>) -> (Range<u64>, impl Iterator<Item = &[u8]>) {
        let in_file = range.start..range.end.min(self.start);
        let [from, to] = [range.start, range.end].map(|position| position.saturating_sub(self.start) as usize);
        let pieces = (from / self.chunk_bytes..to.div_ceil(self.chunk_bytes)).map(move |index| {
            let chunk = self.sealed.get(index).map_or(&self.open, |chunk| chunk);
            let base = index * self.chunk_bytes;
            &chunk[from.saturating_sub(base)..self.chunk_bytes.min(to - base)]
        });
        (in_file, pieces)
    }

    fn open_start(&self) -> u64 {
        self.start + (self.sealed.len() * self.chunk_bytes) as u64
    }

    /// Passes the full open chunk to the writer, and reuses the memory of an old one that has been written.
    fn seal(&mut self, segment: &Arc<Segment>, writer: &Writer) -> io::Result<()> {
        let (position, skipped) = (self.open_start(), std::mem::take(&mut self.queued));
        let chunk = Arc::new(std::mem::take(&mut self.open));
        self.sealed.push_back(Arc::clone(&chunk));
        writer.write(segment, position + skipped as u64, chunk, skipped)?;
        while self.sealed.len() >= CHUNKS_PER_TAIL
            && let Some(written) = Arc::get_mut(&mut self.sealed[0])
        {
            self.open = std::mem::take(written);
            self.open.clear();
            self.sealed.pop_front();
            self.start += self.chunk_bytes as u64;
        }
        Ok(())
    }
}
