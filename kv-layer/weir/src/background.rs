//! Runs a future on a dedicated thread, so that background work needs no executor.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::thread::{self, Builder, JoinHandle, Thread};

use model::{Error, Result};

/// Dropping this cancels the task at its next await point and joins the thread, so the task cannot keep the database
/// open.
#[derive(Debug)]
pub(crate) struct BackgroundTask {
    /// The thread returns the task's future, so that the joining thread drops it. If the future holds the last handle
    /// of a database, the database has then shut down by the time this `BackgroundTask` is dropped.
    thread: Option<JoinHandle<Box<dyn Send>>>,
    is_cancelled: Arc<AtomicBool>,
}

/// Wakes a task by unparking the thread that polls it.
pub(crate) struct Unpark(pub(crate) Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl BackgroundTask {
    pub(crate) fn start(name: &str, work: impl Future<Output = ()> + Send + 'static) -> Result<Self> {
        let is_cancelled = Arc::new(AtomicBool::new(false));
        let cancelled = is_cancelled.clone();
        let run = move || -> Box<dyn Send> {
            let (waker, mut work) = (Waker::from(Arc::new(Unpark(thread::current()))), Box::pin(work));
            while !cancelled.load(SeqCst) && work.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                // The task may itself have parked the thread, and so consumed the cancellation's wake-up.
                if !cancelled.load(SeqCst) {
                    thread::park();
                }
            }
            Box::new(work)
        };
        let thread = Builder::new().name(name.to_owned()).spawn(run);
        let thread = thread.map_err(|error| Error::Unavailable(format!("cannot start a thread: {error}")))?;
        Ok(BackgroundTask {
            thread: Some(thread),
            is_cancelled,
        })
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Drop for BackgroundTask {
    fn drop(&mut self) {
        self.is_cancelled.store(true, SeqCst);
        // Do not join the current thread: it can run this drop by waking a task to which it holds the last reference.
        if let Some(thread) = self
            .thread
            .take_if(|thread| thread.thread().id() != thread::current().id())
        {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

/// Locks a mutex even if a panic has poisoned it.
pub(crate) fn lock<V>(value: &Mutex<V>) -> MutexGuard<'_, V> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}
