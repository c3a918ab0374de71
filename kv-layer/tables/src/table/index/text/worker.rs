//! The thread that updates all text indexes of a process. It runs only while there is work.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::Builder;

use model::Error;
use parking_lot::Mutex;

use super::TextIndex;
use crate::runtime::spawn_error;

/// The indexes that wait for the worker, each at most once.
struct Queue {
    waiting: VecDeque<Arc<TextIndex>>,
    has_thread: bool,
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    waiting: VecDeque::new(),
    has_thread: false,
});

/// Queues an index to catch up with its log in round-robin steps. If no thread can start, the next call retries.
pub(super) fn schedule(text: &Arc<TextIndex>) {
    let _ = try_schedule(text);
}

/// Like [`schedule`], but returns the error. For callers that will wait for the index.
pub(super) fn try_schedule(text: &Arc<TextIndex>) -> Result<(), Error> {
    let mut queue = QUEUE.lock();
    if !queue.has_thread {
        let started = Builder::new().name("weir-text".to_owned()).spawn(run_worker);
        started.map_err(spawn_error)?;
        queue.has_thread = true;
    }
    if !text.is_queued.swap(true, Ordering::Relaxed) {
        queue.waiting.push_back(text.clone());
    }
    Ok(())
}

fn pop_queued_index() -> Option<Arc<TextIndex>> {
    let mut queue = QUEUE.lock();
    let text = queue.waiting.pop_front();
    queue.has_thread = text.is_some();
    text.inspect(|text| text.is_queued.store(false, Ordering::Relaxed))
}

fn run_worker() {
    while let Some(text) = pop_queued_index() {
        // If the table is gone, there is no waiter to notify: a waiter would have kept it alive.
        let Some(table) = text.table.upgrade() else { continue };
        let stepped = catch_unwind(AssertUnwindSafe(|| text.index_next_records(&table)));
        let panicked = |_| Err(Error::Unavailable(format!("cannot build index {}", text.index)));
        match stepped.unwrap_or_else(panicked) {
            Ok(true) => schedule(&text),
            Ok(false) => {}
            // The next search restarts the build.
            Err(error) => table.indexes.texts.remove(&text, error),
        }
        table.update_memory_reservation();
    }
}
