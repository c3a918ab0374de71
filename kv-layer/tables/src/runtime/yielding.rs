//! Cooperative scheduling: long work yields to the executor's other tasks.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::Poll;

const CALLS_PER_YIELD: u32 = 64;

thread_local! {
    /// Counts the calls of [`yield_sometimes`]. A simulation resets it, so that it does not depend on earlier runs.
    pub(crate) static CALLS: Cell<u32> = const { Cell::new(0) };
}

/// Yields once to the executor's other tasks.
pub async fn yield_now() {
    let mut yielded = false;
    poll_fn(|context| {
        if yielded {
            return Poll::Ready(());
        }
        yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Yields on some calls. For operations that usually complete immediately, and would otherwise starve other tasks.
pub(crate) async fn yield_sometimes() {
    let calls = CALLS.with(|calls| calls.replace(calls.get().wrapping_add(1)));
    if calls.is_multiple_of(CALLS_PER_YIELD) {
        yield_now().await;
    }
}
