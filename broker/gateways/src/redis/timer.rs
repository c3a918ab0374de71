//! The timeout of a connection's commands, without a timer registration for each of them.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use model::{Error, Result};
use tokio::time::{Instant, Sleep, sleep_until};

/// One timer for all waits of a connection. It is reset only after it has fired. Deadlines only increase, so it can
/// fire before the current deadline, but never after it.
pub(super) struct Timer {
    timeout: Duration,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl Timer {
    pub(super) fn new(timeout: Duration) -> Self {
        Timer { timeout, sleep: None }
    }

    /// Fails with [`Error::Timeout`] if `work` takes too long. The caller pins `work`, so that it is not copied.
    pub(super) fn with_timeout<T>(
        &mut self,
        mut work: Pin<&mut impl Future<Output = Result<T>>>,
    ) -> impl Future<Output = Result<T>> {
        let mut deadline = None;
        poll_fn(move |cx| {
            if let Poll::Ready(result) = work.as_mut().poll(cx) {
                return Poll::Ready(result);
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.timeout);
            let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
            while sleep.as_mut().poll(cx).is_ready() {
                if sleep.deadline() >= deadline {
                    return Poll::Ready(Err(Error::Timeout));
                }
                sleep.as_mut().reset(deadline);
            }
            Poll::Pending
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn each_wait_gets_the_full_timeout() {
        let timeout = Duration::from_millis(30);
        let mut timer = Timer::new(timeout);
        for _ in 0..3 {
            let short = async {
                tables::yield_now().await;
                Ok(())
            };
            assert_eq!(timer.with_timeout(pin!(short)).await, Ok(()));
            tokio::time::sleep(timeout / 2).await;
            let began = Instant::now();
            assert_eq!(timer.with_timeout::<()>(pin!(pending())).await, Err(Error::Timeout));
            assert!(began.elapsed() >= timeout);
        }
    }
}
