//! Reuses buffers while large frames arrive: allocating one costs more than filling it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

/// The allocator already caches smaller buffers.
const MIN_POOLED_BYTES: usize = 64 << 10;
/// Also the maximum preallocation: a larger buffer grows as bytes arrive.
const MAX_POOLED_BYTES: usize = 2 << 20;
const MAX_BUFFERS: usize = 16;
/// The pool is emptied after this long without a large frame.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

type Buffers = Arc<Mutex<Vec<Vec<u8>>>>;

/// The reusable buffers of one connection.
#[derive(Debug, Default)]
pub(super) struct BufferPool {
    buffers: Buffers,
    /// `None` if no pooled buffer was requested since the last reset.
    last_used: Option<Instant>,
}

/// Returns its buffer to the pool on drop.
struct PooledBuffer(Vec<u8>, Buffers);

impl BufferPool {
    /// An empty buffer for a frame of this length, at most twice as large.
    pub(super) fn take(&mut self, len: usize) -> Vec<u8> {
        if !(MIN_POOLED_BYTES..=MAX_POOLED_BYTES).contains(&len) {
            if self
                .last_used
                .is_some_and(|last_used| last_used.elapsed() > IDLE_TIMEOUT)
            {
                *self = BufferPool::default();
            }
            return Vec::with_capacity(len.min(MAX_POOLED_BYTES));
        }
        self.last_used = Some(Instant::now());
        let (mut buffers, capacity) = (self.buffers.lock(), len.next_power_of_two());
        match buffers.iter().rposition(|buffer| buffer.capacity() == capacity) {
            Some(index) => buffers.remove(index),
            None => Vec::with_capacity(capacity),
        }
    }

    /// Converts a filled buffer into `Bytes` that return it to the pool when dropped.
    pub(super) fn freeze(&self, buffer: Vec<u8>) -> Bytes {
        match (MIN_POOLED_BYTES..=MAX_POOLED_BYTES).contains(&buffer.len()) {
            true => Bytes::from_owner(PooledBuffer(buffer, self.buffers.clone())),
            false => buffer.into(),
        }
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        self.0.clear();
        let mut buffers = self.1.lock();
        if buffers.len() == MAX_BUFFERS {
            buffers.remove(0);
        }
        buffers.push(std::mem::take(&mut self.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reuses_buffer_after_last_reference_is_dropped() {
        let mut pool = BufferPool::default();
        let mut frame = |len: usize| {
            let mut buffer = pool.take(len);
            assert!(buffer.is_empty() && buffer.capacity() <= 2 * len);
            buffer.resize(len, 7);
            pool.freeze(buffer)
        };
        let first = frame(1_000_000);
        let (address, batch) = (first.as_ptr(), first.slice(10..));
        drop(first);
        let second = frame(1_000_000);
        assert_ne!(second.as_ptr(), address);
        drop(batch);
        assert_ne!(frame(100_000).as_ptr(), address);
        assert_eq!(frame(900_000).as_ptr(), address);
        drop(Vec::from_iter((0..2 * MAX_BUFFERS).map(|_| frame(MIN_POOLED_BYTES))));
        assert_eq!(pool.buffers.lock().len(), MAX_BUFFERS);
    }
}
