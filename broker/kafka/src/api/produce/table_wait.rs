//! Waits while a table blocks a batch: it is loading, a transaction is about to write one of its rows, or its unique values are being
//! checked in the other partitions.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use consensus::{Append, AppendError};
use futures_util::future::select;
use node::Partition;
use tokio::sync::Notify;

use crate::api::Context;

/// How long a batch waits; then its producer is told to try again.
const HELD_FOR: Duration = Duration::from_secs(5);
/// Some holds end without a notification: by the clock, with a new leader's fence, or if another writer gives up a unique value.
const RECHECK: Duration = Duration::from_millis(10);

/// Repeats `append` whenever the table releases something or the high watermark moves. Blocks: call it in the pool.
pub(super) fn when_released(
    context: &Context,
    partition: &Partition,
    mut append: impl FnMut() -> Result<Append, AppendError>,
) -> Result<Append, AppendError> {
    let begun = Instant::now();
    let tables = context.tables.get().and_then(Weak::upgrade);
    let releases = tables.and_then(|tables| tables.releases(partition)).unwrap_or_default();
    loop {
        // Both are registered before the attempt, so that no notification is lost.
        let (released, moved) = (releases.notified(), Arc::new(Notify::new()));
        partition.watch(moved.clone());
        match append() {
            Err(AppendError::Held) if begun.elapsed() < HELD_FOR => {
                park_until(select(pin!(released), pin!(moved.notified())), RECHECK);
            }
            appended => return appended,
        }
    }
}

/// Parks the thread until `event` wakes it or the timeout is over. It can return earlier.
fn park_until(event: impl Future, timeout: Duration) {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut event = pin!(event);
    if event
        .as_mut()
        .poll(&mut std::task::Context::from_waker(&waker))
        .is_pending()
    {
        thread::park_timeout(timeout);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notification_before_or_during_the_wait_ends_it() {
        let (releases, begun, timeout) = (Notify::new(), Instant::now(), Duration::from_secs(60));
        let released = releases.notified();
        releases.notify_waiters();
        park_until(released, timeout);
        let released = releases.notified();
        thread::scope(|scope| {
            scope.spawn(|| releases.notify_waiters());
            park_until(released, timeout);
        });
        assert!(begun.elapsed() < timeout);
    }
}
