//! The memory of tails: chunks of one size, which are reused, because fresh pages cost more than the copy into them.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

/// Small enough for thousands of active partitions. Tests cross chunk boundaries with small batches.
pub(super) const CHUNK_BYTES: usize = if cfg!(test) { 64 } else { 16 << 10 };

/// The budget that the tails of several logs share. It is 0 until [`TailMemory::set_limit`].
#[derive(Debug, Default)]
pub struct TailMemory {
    limit: AtomicUsize,
    used: AtomicUsize,
    spare: Mutex<Spare>,
}

#[derive(Debug, Default)]
struct Spare {
    chunks: Vec<Box<[u8]>>,
    /// The fewest that there were since the last [`TailMemory::shrink`].
    fewest: usize,
}

impl TailMemory {
    /// Sets the budget in bytes. A tail may exceed it by one batch.
    pub fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
    }

    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// The bytes that tails occupy.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// The bytes that are left.
    pub fn room(&self) -> usize {
        self.limit().saturating_sub(self.used())
    }

    /// Frees half of the chunks that were not needed since the last call, or all unused ones if the logs are idle.
    pub fn shrink(&self, is_idle: bool) {
        let spare = &mut *self.spare.lock();
        let kept = if is_idle {
            0
        } else {
            spare.chunks.len() - spare.fewest.div_ceil(2)
        };
        spare.chunks.truncate(kept);
        spare.fewest = kept;
    }
}

/// [`CHUNK_BYTES`] bytes with any content, which count against a budget until they are dropped.
pub(super) struct Chunk {
    bytes: Box<[u8]>,
    memory: Arc<TailMemory>,
}

impl Chunk {
    pub(super) fn new(memory: &Arc<TailMemory>) -> Self {
        memory.used.fetch_add(CHUNK_BYTES, Relaxed);
        let mut spare = memory.spare.lock();
        let reused = spare.chunks.pop();
        spare.fewest = spare.fewest.min(spare.chunks.len());
        drop(spare);
        Chunk {
            bytes: reused.unwrap_or_else(|| vec![0; CHUNK_BYTES].into()),
            memory: memory.clone(),
        }
    }
}

impl Clone for Chunk {
    fn clone(&self) -> Self {
        let mut copy = Chunk::new(&self.memory);
        copy.copy_from_slice(self);
        copy
    }
}

impl Deref for Chunk {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl DerefMut for Chunk {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.bytes
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(CHUNK_BYTES, Relaxed);
        self.memory.spare.lock().chunks.push(std::mem::take(&mut self.bytes));
    }
}
