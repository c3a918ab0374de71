//! Rewrites rows of older schema versions in the background.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use model::{Error, Result};

use super::{Collection, Row};
use crate::background::{BackgroundTask, lock};

/// A running [`Collection::upgrade`]. Await it to get the number of upgraded rows. Dropping it stops the work; a later upgrade does the
/// rest.
#[must_use = "it stops when it is dropped: keep it, or await it"]
#[derive(Debug)]
pub struct Upgrade {
    outcome: Arc<Mutex<Outcome>>,
    _work: Option<BackgroundTask>,
}

#[derive(Debug, Default)]
struct Outcome {
    result: Option<Result<u64>>,
    waker: Option<Waker>,
}

/// Publishes the result when it is dropped, even if a conversion panics.
struct CompletionGuard {
    outcome: Arc<Mutex<Outcome>>,
    result: Option<Result<u64>>,
}

impl<T: Row> Collection<T> {
    /// Starts to rewrite the rows of older versions in the current one, on a background thread, while the table stays in use. Current rows
    /// are not touched. Call it only after all programs that know only an older version have stopped.
    ///
    /// If the result is [`Error::Decode`], all rows that can be converted have been written.
    pub fn upgrade(&self) -> Upgrade {
        let (rows, outcome) = (self.clone(), Arc::<Mutex<Outcome>>::default());
        let guard = CompletionGuard {
            outcome: outcome.clone(),
            result: None,
        };
        let work = BackgroundTask::start("weir-upgrade", async move {
            guard.complete(rows.rewrite_older_versions().await)
        });
        if let Err(error) = &work {
            lock(&outcome).result = Some(Err(error.clone()));
        }
        Upgrade {
            outcome,
            _work: work.ok(),
        }
    }
}

impl Future for Upgrade {
    type Output = Result<u64>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<u64>> {
        let mut outcome = lock(&self.outcome);
        outcome.waker = Some(context.waker().clone());
        outcome.result.clone().map_or(Poll::Pending, Poll::Ready)
    }
}

impl CompletionGuard {
    fn complete(mut self, result: Result<u64>) {
        self.result = Some(result);
    }
}

impl Drop for CompletionGuard {
    fn drop(&mut self) {
        let panicked = || Err(Error::invalid("a row's conversion or before_write panicked"));
        let mut outcome = lock(&self.outcome);
        outcome.result = Some(self.result.take().unwrap_or_else(panicked));
        let waker = outcome.waker.take();
        drop(outcome);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}
