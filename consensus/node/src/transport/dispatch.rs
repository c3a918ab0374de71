//! When what waits in the outboxes leaves. To wake a thread costs more than to send a message, and to send many costs little more than
//! to send one: so who makes many sends them at his end.

use std::cell::Cell;

use super::Peers;

thread_local! {
    /// Whether this thread is gathering messages. It is the thread's own, so that one that hangs holds nobody back.
    static GATHERS: Cell<bool> = const { Cell::new(false) };
}

impl Peers {
    /// What waits leaves now, unless this thread is gathering more.
    pub(crate) fn dispatch(&self) {
        if !GATHERS.get() {
            self.each(|_, outbox| outbox.dispatch());
        }
    }

    /// Does something that makes many messages, which leave at its end.
    pub(crate) fn together(&self, act: impl FnOnce()) {
        gathering(act);
        self.dispatch();
    }

    /// Appends a batch, of which more may follow. It leaves when it is awaited, if it is to be flushed only then; else with those that
    /// come until the thread of its outbox is awake.
    pub(crate) fn appending<T>(&self, is_awaited: bool, append: impl FnOnce() -> T) -> T {
        let appended = gathering(append);
        if !is_awaited {
            self.each(|_, outbox| outbox.wake_if_filled());
        }
        appended
    }
}

fn gathering<T>(act: impl FnOnce() -> T) -> T {
    /// Also where it panics.
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            GATHERS.set(self.0);
        }
    }
    let _before = Restore(GATHERS.replace(true));
    act()
}
