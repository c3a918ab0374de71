//! Group commit: a frame is all batches since the last commit, and a thread writes it to the ring with one synced write.
//!
//! A frame is overwritten only after a checkpoint has synced its batches in the partitions' files. A checkpoint starts
//! before 7/16 of the ring have been written since the last one, and only after that one has finished. The remaining
//! eighth, the size of the largest frame, may be skipped at the ring's end.

use std::io;
use std::mem::{replace, take};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, Weak};
use std::thread;

use rustix::event::{EventfdFlags, eventfd};

use super::partition::Partition;
use super::writer::Writer;
use crate::floor::index::{AppendError, Mark, validate_batches};
use crate::floor::ring::{BLOCK, Ring, alloc_aligned};

pub(super) struct Committer {
    ring_bytes: usize,
    next: Frame,
    /// The other buffer, unless it is being written.
    spare: Option<Frame>,
    to_ring: SyncSender<Frame>,
    from_ring: Receiver<io::Result<Frame>>,
    signal: Arc<OwnedFd>,
    /// The partitions that have batches in the next frame.
    changed: Vec<Arc<Partition>>,
    /// The partitions of the frame in flight, and where it ends in each.
    committing: Vec<(Arc<Partition>, Mark)>,
    /// The partitions that changed since the last checkpoint. Weak, so that deleting a topic frees its disk space.
    unsynced: Vec<Weak<Partition>>,
    since_checkpoint: usize,
    writer: Writer,
}

/// A buffer for direct I/O, of which `start..end` is filled.
struct Frame {
    memory: Vec<u8>,
    start: usize,
    end: usize,
}

impl Committer {
    /// Creates the ring and starts the threads, which end when this is dropped.
    pub(super) fn new(directory: &Path, ring_bytes: usize) -> io::Result<Self> {
        let ring = Ring::create(directory, ring_bytes)?;
        let signal = Arc::new(eventfd(0, EventfdFlags::CLOEXEC)?);
        let ((to_ring, frames), (written, from_ring)) = (sync_channel(1), sync_channel(1));
        let ring_signal = Arc::clone(&signal);
        thread::Builder::new()
            .name("ring".into())
            .spawn(move || write_frames(ring, &frames, &written, &ring_signal))?;
        Ok(Self {
            ring_bytes,
            next: Frame::new(ring_bytes / 8),
            spare: Some(Frame::new(ring_bytes / 8)),
            to_ring,
            from_ring,
            signal,
            changed: Vec::new(),
            committing: Vec::new(),
            unsynced: Vec::new(),
            since_checkpoint: 0,
            writer: Writer::start()?,
        })
    }

    /// An eventfd that is signalled after each write.
    pub(super) fn signal(&self) -> &OwnedFd {
        &self.signal
    }

    /// Half of the largest frame.
    pub(super) fn max_read(&self) -> usize {
        self.ring_bytes / 16
    }

    /// Whether the next frame can take [`Self::max_read`] more bytes.
    pub(super) fn has_room(&self) -> bool {
        self.next.memory.len() - self.next.end >= self.max_read()
    }

    /// Adds whole batches to their partition and to the next frame. Returns the first offset.
    pub(super) fn append(&mut self, partition: Arc<Partition>, records: &mut [u8]) -> Result<i64, AppendError> {
        validate_batches(records)?;
        let base_offset = partition.append(records, &self.writer)?;
        self.next.memory[self.next.end..][..records.len()].copy_from_slice(records);
        self.next.end += records.len();
        if !partition.is_unsynced.replace(true) {
            self.unsynced.push(Arc::downgrade(&partition));
        }
        if !partition.is_changed.replace(true) {
            self.changed.push(partition);
        }
        Ok(base_offset)
    }

    /// Starts writing the next frame. Returns `false` if a commit is still in flight.
    pub(super) fn try_start(&mut self) -> io::Result<bool> {
        let Some(spare) = self.spare.take() else {
            return Ok(false);
        };
        let frame = replace(&mut self.next, spare);
        if self.since_checkpoint + frame.blocks().len() > self.ring_bytes / 16 * 7 {
            self.checkpoint()?;
        }
        self.since_checkpoint += frame.blocks().len();
        self.to_ring.send(frame).map_err(|_| stopped())?;
        for partition in self.changed.drain(..) {
            partition.is_changed.set(false);
            let end = partition.end();
            self.committing.push((partition, end));
        }
        Ok(true)
    }

    /// Makes the batches of the frame in flight visible if it has been written, and returns whether it has.
    pub(super) fn try_finish(&mut self) -> io::Result<bool> {
        match self.from_ring.try_recv() {
            Ok(frame) => self.on_written(frame?),
            Err(TryRecvError::Empty) => return Ok(false),
            Err(TryRecvError::Disconnected) => return Err(stopped()),
        }
        Ok(true)
    }

    /// Like [`Self::try_finish`], but waits. A commit must be in flight.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        assert!(self.spare.is_none(), "no commit is in flight");
        let frame = self.from_ring.recv().map_err(|_| stopped())??;
        self.on_written(frame);
        Ok(())
    }

    fn on_written(&mut self, mut frame: Frame) {
        frame.end = frame.start;
        self.spare = Some(frame);
        for (partition, end) in self.committing.drain(..) {
            partition.show_up_to(end);
        }
    }

    fn checkpoint(&mut self) -> io::Result<()> {
        self.since_checkpoint = 0;
        let mut segments = Vec::new();
        for partition in take(&mut self.unsynced).iter().filter_map(Weak::upgrade) {
            partition.is_unsynced.set(false);
            partition.write_partial_chunk(&self.writer)?;
            segments.push(Arc::clone(&partition.segment));
        }
        self.writer.sync(segments)
    }
}

impl Frame {
    fn new(capacity: usize) -> Self {
        let (memory, start) = alloc_aligned(capacity);
        Self {
            memory,
            start,
            end: start,
        }
    }

    fn blocks(&self) -> &[u8] {
        &self.memory[self.start..][..(self.end - self.start).next_multiple_of(BLOCK)]
    }
}

fn write_frames(mut ring: Ring, frames: &Receiver<Frame>, written: &SyncSender<io::Result<Frame>>, signal: &OwnedFd) {
    for frame in frames {
        let outcome = ring.write(frame.blocks()).map(|()| frame);
        if written.send(outcome).is_err() || rustix::io::write(signal, &1_u64.to_ne_bytes()).is_err() {
            return;
        }
    }
}

fn stopped() -> io::Error {
    io::Error::other("the thread that writes the ring has stopped")
}
