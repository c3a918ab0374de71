//! A thread that brings work to its end, whoever waits for it.

use std::panic::AssertUnwindSafe;
use std::task::Poll;
use std::thread::Builder;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use model::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::Task;
use super::block_on;

const LOG_TARGET: &str = "tables::worker";

/// The thread, from its first work on.
#[derive(Default)]
pub(crate) struct Worker(Mutex<Option<UnboundedSender<Task>>>);

impl Worker {
    /// Does some work there, beside other work, and answers what came of it.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (tell, told) = oneshot::channel();
        let work = async move {
            // Who has asked may be gone.
            let _ = tell.send(work.await);
        };
        let work = AssertUnwindSafe(work).catch_unwind().map(|done| {
            if done.is_err() {
                tracing::error!(target: LOG_TARGET,
                    "a transaction panicked; if it was committed, the next start completes it"
                );
            }
        });
        self.begin(Box::pin(work))?;
        let broken =
            Error::Unavailable("internal error; the transaction may have been done: check before you retry".to_owned());
        told.await.unwrap_or(Err(broken))
    }

    /// Begins work there that nobody waits for.
    pub(crate) fn begin(&self, work: Task) -> Result<()> {
        let mut queue = self.0.lock();
        let Some(work) = (match &*queue {
            Some(queue) => queue.send(work).err().map(|refused| refused.0),
            None => Some(work),
        }) else {
            return Ok(());
        };
        let (to_do, works) = unbounded_channel();
        let thread = Builder::new().name("weir-commit".to_owned());
        let started = thread.spawn(move || block_on(do_all(works)));
        started.map_err(|error| Error::Unavailable(format!("cannot start a thread: {error}")))?;
        let sent = to_do.send(work);
        *queue = Some(to_do);
        sent.map_err(|_| Error::Unavailable("the transaction thread has stopped".to_owned()))
    }
}

/// Does all that comes, at the same time, until nobody can send more.
async fn do_all(mut works: UnboundedReceiver<Task>) {
    let (mut under_way, mut is_open) = (FuturesUnordered::new(), true);
    std::future::poll_fn(move |context| {
        while is_open && let Poll::Ready(work) = works.poll_recv(context) {
            match work {
                Some(work) => under_way.push(work),
                None => is_open = false,
            }
        }
        while let Poll::Ready(Some(())) = under_way.poll_next_unpin(context) {}
        match is_open || !under_way.is_empty() {
            true => Poll::Pending,
            false => Poll::Ready(()),
        }
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;
    use crate::runtime::yield_now;

    #[test]
    fn work_comes_to_its_end_when_nobody_waits() {
        let (worker, (tell, told)) = (Worker::default(), std::sync::mpsc::channel());
        {
            let work = worker.run(async move {
                yield_now().await;
                tell.send("done").unwrap();
                Ok(())
            });
            let _ = pin!(work).poll(&mut Context::from_waker(Waker::noop()));
        }
        assert_eq!(told.recv(), Ok("done"));
        let broken = block_on(worker.run::<()>(async { panic!("a fault") }));
        assert!(matches!(broken, Err(Error::Unavailable(_))));
        assert_eq!(block_on(worker.run(async { Ok(7) })), Ok(7));
    }
}
