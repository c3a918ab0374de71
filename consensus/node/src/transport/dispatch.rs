//! When queued frames are sent. Waking a thread costs more than sending a message, and sending many costs little more
//! than one. So a thread that produces many messages sends them itself when it is done.

use std::cell::Cell;

use super::Peers;

thread_local! {
    /// Whether this thread is batching messages. Thread-local, so that a hung thread does not delay the others.
    static IS_BATCHING: Cell<bool> = const { Cell::new(false) };
}

impl Peers {
    /// Sends the queued frames now, unless this thread is batching.
    pub(crate) fn dispatch(&self) {
        if !IS_BATCHING.get() {
            self.for_each(|outbox| outbox.dispatch());
        }
    }

    /// Runs `action`, and then sends all the messages that it queued.
    pub(crate) fn with_batched_dispatch<T>(&self, action: impl FnOnce() -> T) -> T {
        let result = defer_dispatch(action);
        self.dispatch();
        result
    }

    /// Runs `append` without sending, since more batches may follow. If `is_awaited`, the messages are sent when the
    /// commit is awaited. Otherwise the sender threads are woken, and send whatever has accumulated by then.
    pub(crate) fn batch_append<T>(&self, is_awaited: bool, append: impl FnOnce() -> T) -> T {
        let appended = defer_dispatch(append);
        if !is_awaited {
            self.for_each(|outbox| outbox.wake_if_not_empty());
        }
        appended
    }
}

fn defer_dispatch<T>(action: impl FnOnce() -> T) -> T {
    /// Restores the flag even on a panic.
    struct BatchingFlagGuard(bool);
    impl Drop for BatchingFlagGuard {
        fn drop(&mut self) {
            IS_BATCHING.set(self.0);
        }
    }
    let _before = BatchingFlagGuard(IS_BATCHING.replace(true));
    action()
}
