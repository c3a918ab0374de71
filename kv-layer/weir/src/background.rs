//! Work that goes on while the program does other things, on a thread of its own: there need not be an executor.

use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::thread::{self, Builder, JoinHandle, Thread};

use model::{Error, Result};

/// It ends at its next pause when this is dropped, and the drop waits for that: so it keeps no database open.
#[derive(Debug)]
pub(crate) struct Background {
    thread: Option<JoinHandle<()>>,
    is_unwanted: Arc<AtomicBool>,
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl Background {
    pub(crate) fn start(name: &str, work: impl Future<Output = ()> + Send + 'static) -> Result<Self> {
        let is_unwanted = Arc::new(AtomicBool::new(false));
        let told = is_unwanted.clone();
        let run = move || {
            let (waker, mut work) = (Waker::from(Arc::new(Unpark(thread::current()))), pin!(work));
            while !told.load(SeqCst) && work.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                // The work may have parked, too, and so taken the wake-up that came with the end.
                if !told.load(SeqCst) {
                    thread::park();
                }
            }
        };
        let thread = Builder::new().name(name.to_owned()).spawn(run);
        let thread = thread.map_err(|error| Error::Unavailable(format!("cannot start a thread: {error}")))?;
        Ok(Background {
            thread: Some(thread),
            is_unwanted,
        })
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.is_unwanted.store(true, SeqCst);
        // The thread itself can come here, by waking a task that nobody else holds.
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
