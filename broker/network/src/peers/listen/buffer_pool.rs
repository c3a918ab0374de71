//! Reuses buffers while large frames arrive: allocating one costs more than filling it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

/// The allocator keeps memory for smaller frames by itself.
const LEAST: usize = 64 << 10;
/// Room that a frame gets before it has come: beyond, it grows with what arrives, and is not kept.
const MAX: usize = 2 << 20;
/// So many buffers are kept,
const KEPT: usize = 16;
/// until no large frame has come for so long.
const IDLE: Duration = Duration::from_secs(1);

type Buffers = Arc<Mutex<Vec<Vec<u8>>>>;

/// The reusable buffers of one connection.
#[derive(Debug, Default)]
pub(super) struct BufferPool {
    buffers: Buffers,
    /// When one was wanted last, while any may be kept.
    wanted: Option<Instant>,
}

/// A buffer that comes back when nobody has its bytes any more.
struct Lent(Vec<u8>, Buffers);

impl BufferPool {
    /// An empty buffer for a frame of this length, at most twice as large.
    pub(super) fn take(&mut self, len: usize) -> Vec<u8> {
        if !(LEAST..=MAX).contains(&len) {
            if self.wanted.is_some_and(|wanted| wanted.elapsed() > IDLE) {
                *self = BufferPool::default();
            }
            return Vec::with_capacity(len.min(MAX));
        }
        self.wanted = Some(Instant::now());
        let (mut buffers, room) = (self.buffers.lock(), len.next_power_of_two());
        match buffers.iter().rposition(|buffer| buffer.capacity() == room) {
            Some(place) => buffers.remove(place),
            None => Vec::with_capacity(room),
        }
    }

    /// The bytes of a buffer that was taken.
    pub(super) fn lend(&self, buffer: Vec<u8>) -> Bytes {
        match (LEAST..=MAX).contains(&buffer.len()) {
            true => Bytes::from_owner(Lent(buffer, self.buffers.clone())),
            false => buffer.into(),
        }
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.0.clear();
        let mut buffers = self.1.lock();
        if buffers.len() == KEPT {
            buffers.remove(0);
        }
        buffers.push(std::mem::take(&mut self.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_used_again_once_nobody_has_its_bytes() {
        let mut spares = BufferPool::default();
        let mut frame = |len: usize| {
            let mut buffer = spares.take(len);
            assert!(buffer.is_empty() && buffer.capacity() <= 2 * len);
            buffer.resize(len, 7);
            spares.lend(buffer)
        };
        let first = frame(1_000_000);
        let (place, batch) = (first.as_ptr(), first.slice(10..));
        drop(first);
        let second = frame(1_000_000);
        assert_ne!(second.as_ptr(), place);
        drop(batch);
        assert_ne!(frame(100_000).as_ptr(), place);
        assert_eq!(frame(900_000).as_ptr(), place);
        drop(Vec::from_iter((0..2 * KEPT).map(|_| frame(LEAST))));
        assert_eq!(spares.buffers.lock().len(), KEPT);
    }
}
