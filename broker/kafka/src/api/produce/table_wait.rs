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

/// How long a batch waits before it gets a retriable error.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// How often to retry. A batch can be unblocked without a notification: by a timeout, by a new leader's fence, or when
/// a unique value is freed.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Retries `append` whenever the table releases a lock or the high watermark advances. Blocks, so call it in the pool.
pub(super) fn retry_while_blocked(
    context: &Context,
    partition: &Partition,
    mut append: impl FnMut() -> Result<Append, AppendError>,
) -> Result<Append, AppendError> {
    let begun = Instant::now();
    let tables = context.tables.get().and_then(Weak::upgrade);
    let releases = tables.and_then(|tables| tables.releases(partition)).unwrap_or_default();
    loop {
        // Register for both notifications before the attempt, so that neither is lost.
        let (released, moved) = (releases.notified(), Arc::new(Notify::new()));
        partition.watch(moved.clone());
        match append() {
            Err(AppendError::Held) if begun.elapsed() < MAX_WAIT => {
                park_until(select(pin!(released), pin!(moved.notified())), POLL_INTERVAL);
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
    fn notification_before_or_during_wait_unparks() {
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
