//! A thread that runs tasks to completion, even if their callers are cancelled.

use std::panic::AssertUnwindSafe;
use std::task::Poll;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use model::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::{Task, spawn_error, spawn_thread};

/// A handle to the thread, which starts with the first task.
#[derive(Default)]
pub(crate) struct Worker(Mutex<Option<UnboundedSender<Task>>>);

impl Worker {
    /// Runs a task on the worker, concurrently with others, and returns its result.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (sender, receiver) = oneshot::channel();
        let work = async move {
            // The caller may have been cancelled.
            let _ = sender.send(work.await);
        };
        let work = AssertUnwindSafe(work).catch_unwind().map(|done| {
            if done.is_err() {
                tracing::error!("a transaction panicked; if it was committed, the next start completes it");
            }
        });
        self.spawn(Box::pin(work))?;
        let broken =
            Error::Unavailable("internal error; the transaction may have been done: check before you retry".to_owned());
        receiver.await.unwrap_or(Err(broken))
    }

    /// Starts a task on the worker without waiting for it.
    pub(crate) fn spawn(&self, work: Task) -> Result<()> {
        let mut queue = self.0.lock();
        let Some(work) = (match &*queue {
            Some(queue) => queue.send(work).err().map(|refused| refused.0),
            None => Some(work),
        }) else {
            return Ok(());
        };
        let (sender, tasks) = unbounded_channel();
        spawn_thread("weir-commit", Box::pin(run_tasks(tasks))).map_err(spawn_error)?;
        let sent = sender.send(work);
        *queue = Some(sender);
        sent.map_err(|_| Error::Unavailable("the transaction thread has stopped".to_owned()))
    }
}

/// Runs all received tasks concurrently, until the channel is closed and they have finished.
async fn run_tasks(mut tasks: UnboundedReceiver<Task>) {
    let (mut running, mut is_open) = (FuturesUnordered::new(), true);
    std::future::poll_fn(move |context| {
        while is_open && let Poll::Ready(work) = tasks.poll_recv(context) {
            match work {
                Some(work) => running.push(work),
                None => is_open = false,
            }
        }
        while let Poll::Ready(Some(())) = running.poll_next_unpin(context) {}
        match is_open || !running.is_empty() {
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
    use crate::block_on;
    use crate::runtime::yield_now;

    #[test]
    fn task_completes_after_caller_is_cancelled() {
        let (worker, (sender, receiver)) = (Worker::default(), std::sync::mpsc::channel());
        {
            let work = worker.run(async move {
                yield_now().await;
                sender.send("done").unwrap();
                Ok(())
            });
            let _ = pin!(work).poll(&mut Context::from_waker(Waker::noop()));
        }
        assert_eq!(receiver.recv(), Ok("done"));
        let broken = block_on(worker.run::<()>(async { panic!("a fault") }));
        assert!(matches!(broken, Err(Error::Unavailable(_))));
        assert_eq!(block_on(worker.run(async { Ok(7) })), Ok(7));
    }
}
