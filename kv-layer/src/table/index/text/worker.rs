//! The one thread that all text indexes of a process share. It is there only while one of them has work.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::Builder;

use model::Error;
use parking_lot::Mutex;

use super::TextIndex;

/// Who waits for his turn: each index once at most.
struct Queue {
    waiting: VecDeque<Arc<TextIndex>>,
    has_thread: bool,
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    waiting: VecDeque::new(),
    has_thread: false,
});

/// Has an index brought to the end of its log, a step each time that its turn comes. Where no thread can be started it is tried again
/// with the next call.
pub(super) fn ask(text: &Arc<TextIndex>) {
    let _ = try_to_ask(text);
}

/// The same for who is going to wait.
pub(super) fn try_to_ask(text: &Arc<TextIndex>) -> Result<(), Error> {
    let mut queue = QUEUE.lock();
    if !queue.has_thread {
        let started = Builder::new().name("weir-text".to_owned()).spawn(work);
        started.map_err(|error| Error::Unavailable(format!("cannot start a thread: {error}")))?;
        queue.has_thread = true;
    }
    if !text.is_asked.swap(true, Ordering::Relaxed) {
        queue.waiting.push_back(text.clone());
    }
    Ok(())
}

fn next() -> Option<Arc<TextIndex>> {
    let mut queue = QUEUE.lock();
    let text = queue.waiting.pop_front();
    queue.has_thread = text.is_some();
    text.inspect(|text| text.is_asked.store(false, Ordering::Relaxed))
}

fn work() {
    while let Some(text) = next() {
        // Who waits for an index has its table.
        let Some(table) = text.table.upgrade() else { continue };
        let stepped = catch_unwind(AssertUnwindSafe(|| text.step(&table)));
        let broke = |_| Err(Error::Unavailable(format!("cannot build index {}", text.index)));
        match stepped.unwrap_or_else(broke) {
            Ok(true) => ask(&text),
            Ok(false) => {}
            // The next search begins anew.
            Err(error) => table.indexes.texts.end(&text, error),
        }
        table.count_memory();
    }
}
