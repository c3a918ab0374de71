//! The memory for the chunks of watches and row streams that clients have not read yet.
//!
//! Invariant: a stream holds one chunk at a time, and keeps a large one only if the budget was not exhausted when it took its
//! slot. Memory is thus bounded by the budget, plus one chunk per slot, plus one small chunk per stream. While the budget is
//! exhausted, the gateways end the streams whose clients do not read, so the others never wait long.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use storage::memory::Budget;
use tokio::sync::{Mutex, Notify};

/// A chunk up to this size never waits for memory, so that stalled streams of large rows do not delay ordinary watches.
pub(super) const SMALL_CHUNK_BYTES: usize = 64 << 10;

static USED: AtomicUsize = AtomicUsize::new(0);
/// Held by the first of the streams that wait for memory.
static QUEUE: Mutex<()> = Mutex::const_new(());
static RELEASED: Notify = Notify::const_new();

/// One stream's use of the budget; released on drop.
#[derive(Debug, Default)]
pub(crate) struct StreamCharge {
    /// `None` for SQL and the console, which have budgets of their own.
    bytes: Option<usize>,
}

impl StreamCharge {
    pub(super) fn new(is_charged: bool) -> Self {
        StreamCharge {
            bytes: is_charged.then_some(0),
        }
    }

    /// Sets the size of the current chunk, even beyond the budget.
    pub(crate) fn set(&mut self, bytes: usize) {
        let Some(before) = self.bytes.as_mut().map(|it| std::mem::replace(it, bytes)) else {
            return;
        };
        if bytes > before {
            USED.fetch_add(bytes - before, SeqCst);
        } else if bytes < before && USED.fetch_sub(before - bytes, SeqCst) >= Budget::Streams.bytes() {
            RELEASED.notify_one();
        }
    }

    /// Moves the charged bytes to the result.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, StreamCharge::new(self.bytes.is_some()))
    }

    /// Whether this stream must wait before it reads a large chunk.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.bytes.is_some() && USED.load(SeqCst) >= Budget::Streams.bytes()
    }

    /// Acquires a slot at a time when memory is available too. The slot is not held while waiting for memory, which depends on
    /// clients.
    pub(super) async fn admit<F: Future>(&self, acquire_slot: impl Fn() -> F) -> F::Output {
        let mut turn = None;
        loop {
            let slot = acquire_slot().await;
            if !self.is_exhausted() {
                return slot;
            }
            drop(slot);
            if turn.is_none() {
                Budget::Streams.record_exhaustion();
                turn = Some(QUEUE.lock().await);
            }
            while self.is_exhausted() {
                RELEASED.notified().await;
            }
        }
    }
}

impl Drop for StreamCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}
