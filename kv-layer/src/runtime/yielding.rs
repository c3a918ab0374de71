//! Cooperative scheduling: long work yields to the executor's other tasks.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::Poll;

/// So many calls are answered before other tasks get their turn.
const CALLS_AT_ONCE: u32 = 64;

thread_local! {
    /// How often [`yield_sometimes`] was called. A simulation begins with 0, or its run would depend on those before it.
    pub(crate) static CALLS: Cell<u32> = const { Cell::new(0) };
}

/// Lets the executor's other tasks run, and goes on at once.
pub async fn yield_now() {
    let mut breathed = false;
    poll_fn(|context| {
        if breathed {
            return Poll::Ready(());
        }
        breathed = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The same once in a while: for what is done at once most often, and so would never let others have their turn.
pub(crate) async fn yield_sometimes() {
    let calls = CALLS.with(|calls| calls.replace(calls.get().wrapping_add(1)));
    if calls.is_multiple_of(CALLS_AT_ONCE) {
        yield_now().await;
    }
}
