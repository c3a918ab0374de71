//! Reuses large buffers. The allocator returns freed memory to the system at once, and the page faults of a new buffer cost more CPU
//! than filling it.

use std::sync::Arc;

use parking_lot::Mutex;

#[derive(Debug)]
pub(crate) struct BufferPool {
    max_spare: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    spare: Vec<Vec<u8>>,
    /// Whether a buffer was returned since the last [`BufferPool::free_idle_buffers`].
    was_used: bool,
}

/// Returns to its pool, if it has one, when it is dropped.
#[derive(Default)]
pub(crate) struct Buffer {
    pub(crate) bytes: Vec<u8>,
    pool: Option<Arc<BufferPool>>,
}

impl BufferPool {
    pub(crate) fn new(max_spare: usize) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(BufferPool { max_spare, state })
    }

    /// An empty buffer with at least this capacity.
    pub(crate) fn take(self: &Arc<Self>, capacity: usize) -> Buffer {
        let spare = self.state.lock().spare.pop();
        let spare = spare.filter(|it| it.capacity() >= capacity);
        Buffer {
            bytes: spare.unwrap_or_else(|| Vec::with_capacity(capacity)),
            pool: Some(self.clone()),
        }
    }

    /// Frees the spare buffers, unless one was returned since the last call.
    pub(crate) fn free_idle_buffers(&self) {
        let mut state = self.state.lock();
        if !std::mem::take(&mut state.was_used) {
            let _spare = std::mem::take(&mut state.spare);
            drop(state);
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let Some(pool) = &self.pool else { return };
        let mut state = pool.state.lock();
        state.was_used = true;
        if state.spare.len() < pool.max_spare {
            self.bytes.clear();
            state.spare.push(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pool_reuses_cleared_buffers_and_frees_them_when_idle() {
        let pool = BufferPool::new(1);
        let (mut first, second) = (pool.take(100), pool.take(200));
        first.bytes.extend(b"records");
        drop((first, second));
        pool.free_idle_buffers();
        let taken = [pool.take(10), pool.take(10)];
        assert_eq!(
            taken.map(|it| (it.bytes.len(), it.bytes.capacity())),
            [(0, 100), (0, 10)]
        );
        pool.free_idle_buffers();
        pool.free_idle_buffers();
        assert_eq!(pool.take(1).bytes.capacity(), 1);
    }
}
