//! Runs a worker's connections so that another thread can take them over if its own blocks, for example in a write to a hung disk.
//!
//! A system call cannot be cancelled, and handing every write to another thread would cost more than the write. A tokio runtime of
//! one thread keeps its reactor while it polls a task. So the tasks are queued here, and are polled outside of the runtime, which is
//! entered only to wait for events. [`supervise`] starts a new thread if one poll takes too long. The old thread keeps that one task,
//! and ends when the poll returns.
//!
//! Invariant: one thread at a time takes tasks from the queue, and a task is polled by one thread at a time.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering::*};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Handle, Runtime};

use super::{SHUTDOWN_TIMEOUT, mark_as_worker};

/// A thread that is in the same poll at two successive checks is replaced.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Per worker. In practice fewer threads block, because requests for a hung disk are rejected after a few seconds.
const MAX_BLOCKED_THREADS: usize = 128;
/// Polls between two checks for events, as in tokio. A task that yields ends the round early.
const POLLS_PER_ROUND: usize = 61;

/// Bits of [`Task::state`]. A finished task stays `RUNNING`.
const SCHEDULED: u8 = 1;
const RUNNING: u8 = 2;

type BoxedFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The tasks and the reactor of one worker.
pub(super) struct Executor {
    name: String,
    /// `None` after shutdown.
    runtime: Mutex<Option<Runtime>>,
    handle: Handle,
    queue: Mutex<Queue>,
    /// Odd during a poll. The thread that makes it even again, the poller or its replacement, continues with the queue.
    poll_seq: AtomicU64,
    blocked_threads: AtomicUsize,
    has_stopped: AtomicBool,
}

#[derive(Default)]
struct Queue {
    ready: VecDeque<Arc<Task>>,
    /// All unfinished tasks, so that shutdown can drop them.
    tasks: HashMap<u64, Arc<Task>>,
    next_id: u64,
    /// Set while the thread waits for events.
    reactor: Option<Waker>,
    is_stopping: bool,
}

struct Task {
    id: u64,
    state: AtomicU8,
    future: Mutex<Option<BoxedFuture>>,
    executor: Weak<Executor>,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(SCHEDULED, AcqRel) == 0
            && let Some(executor) = self.executor.upgrade()
        {
            executor.change_queue(|queue| queue.ready.push_back(self.clone()));
        }
    }
}

impl Executor {
    /// Starts the first thread. Replacement threads get the same name.
    pub(super) fn start(name: String, runtime: Runtime) -> io::Result<Arc<Self>> {
        let executor = Arc::new(Executor {
            name,
            handle: runtime.handle().clone(),
            runtime: Mutex::new(Some(runtime)),
            queue: Mutex::default(),
            poll_seq: AtomicU64::new(0),
            blocked_threads: AtomicUsize::new(0),
            has_stopped: AtomicBool::new(false),
        });
        executor.start_thread(None)?;
        Ok(executor)
    }

    /// Runs a task, or drops it if the executor is stopping.
    pub(super) fn spawn(self: &Arc<Self>, future: impl Future<Output = ()> + Send + 'static) {
        let mut future = Some(Box::pin(future) as BoxedFuture);
        self.change_queue(|queue| {
            if queue.is_stopping {
                return;
            }
            queue.next_id += 1;
            let task = Arc::new(Task {
                id: queue.next_id,
                state: AtomicU8::new(SCHEDULED),
                future: Mutex::new(future.take()),
                executor: Arc::downgrade(self),
            });
            queue.tasks.insert(task.id, task.clone());
            queue.ready.push_back(task);
        });
    }

    fn change_queue(&self, change: impl FnOnce(&mut Queue)) {
        let mut queue = self.queue.lock();
        change(&mut queue);
        let reactor = queue.reactor.take();
        drop(queue);
        if let Some(reactor) = reactor {
            reactor.wake();
        }
    }

    /// Starts a polling thread. For a replacement, `blocked_seq` is the `poll_seq` of the blocked poll. The new thread
    /// takes over the queue only once it runs, so a failed spawn changes nothing.
    fn start_thread(self: &Arc<Self>, blocked_seq: Option<u64>) -> io::Result<()> {
        let executor = self.clone();
        let run = move || {
            if let Some(poll_seq) = blocked_seq {
                executor.blocked_threads.fetch_add(1, Relaxed);
                if !executor.try_finish_poll(poll_seq) {
                    executor.blocked_threads.fetch_sub(1, Relaxed);
                    return;
                }
                tracing::debug!(thread = executor.name, "replaced a blocked connection thread");
            }
            mark_as_worker(Some(executor.clone()));
            executor.run();
        };
        std::thread::Builder::new().name(self.name.clone()).spawn(run).map(drop)
    }

    /// Marks a poll as finished. Returns whether the caller was first, and so owns the queue.
    fn try_finish_poll(&self, poll_seq: u64) -> bool {
        self.poll_seq
            .compare_exchange(poll_seq, poll_seq + 1, AcqRel, Acquire)
            .is_ok()
    }

    /// Returns at shutdown, or after this thread was replaced.
    fn run(&self) {
        while self.await_ready() {
            for task in std::iter::from_fn(|| self.queue.lock().ready.pop_front()).take(POLLS_PER_ROUND) {
                let poll_seq = self.poll_seq.fetch_add(1, AcqRel) + 1;
                let has_yielded = self.poll(task);
                if !self.try_finish_poll(poll_seq) {
                    self.blocked_threads.fetch_sub(1, Relaxed);
                    return;
                }
                if has_yielded {
                    break;
                }
            }
        }
        self.shut_down();
    }

    /// Drives the reactor and tokio's own tasks until a task is ready. Returns `false` at shutdown.
    fn await_ready(&self) -> bool {
        let runtime = self.runtime.lock();
        let runtime = runtime.as_ref().expect("only this thread takes the runtime");
        runtime.block_on(async {
            if !self.queue.lock().ready.is_empty() {
                // Busy tasks must not starve the reactor.
                tokio::task::yield_now().await;
            }
            poll_fn(|cx| {
                let mut queue = self.queue.lock();
                if queue.ready.is_empty() && !queue.is_stopping {
                    queue.reactor = Some(cx.waker().clone());
                    return Poll::Pending;
                }
                Poll::Ready(!queue.is_stopping)
            })
            .await
        })
    }

    /// Returns whether the task is ready again.
    fn poll(&self, task: Arc<Task>) -> bool {
        task.state.swap(RUNNING, AcqRel);
        let waker = Waker::from(task.clone());
        let mut slot = task.future.lock();
        let Some(future) = slot.as_mut() else { return false };
        // Unlike `Runtime::block_on`, `Handle::block_on` does not hold the reactor. It still provides tokio's context
        // and cooperative budget.
        let once = poll_fn(|_| Poll::Ready(future.as_mut().poll(&mut Context::from_waker(&waker))));
        let polled = catch_unwind(AssertUnwindSafe(|| self.handle.block_on(once)));
        if matches!(polled, Ok(Poll::Pending)) {
            drop(slot);
            if task.state.fetch_and(!RUNNING, AcqRel) & SCHEDULED != 0 {
                self.change_queue(|queue| queue.ready.push_back(task));
                return true;
            }
        } else {
            self.drop_future(slot.take());
            self.queue.lock().tasks.remove(&task.id);
        }
        false
    }

    fn drop_future(&self, future: Option<BoxedFuture>) {
        let _context = self.handle.enter();
        _ = catch_unwind(AssertUnwindSafe(|| drop(future)));
    }

    fn shut_down(&self) {
        let tasks = std::mem::take(&mut self.queue.lock().tasks);
        for task in tasks.into_values() {
            // A blocked thread keeps its task.
            self.drop_future(task.future.try_lock().and_then(|mut future| future.take()));
        }
        let runtime = self.runtime.lock().take();
        runtime.into_iter().for_each(|it| it.shutdown_timeout(SHUTDOWN_TIMEOUT));
        self.has_stopped.store(true, Release);
    }
}

/// Replaces the blocked threads of `executors`. Once `is_stopping`, stops the executors and waits up to
/// [`SHUTDOWN_TIMEOUT`] for them.
pub(super) fn supervise(executors: &[Arc<Executor>], is_stopping: impl Fn() -> bool) {
    let mut seen = vec![0; executors.len()];
    let mut stopping_for = Duration::ZERO;
    while stopping_for <= SHUTDOWN_TIMEOUT && !executors.iter().all(|it| it.has_stopped.load(Acquire)) {
        if is_stopping() {
            stopping_for += CHECK_INTERVAL;
            for executor in executors {
                executor.change_queue(|queue| queue.is_stopping = true);
            }
        }
        std::thread::sleep(CHECK_INTERVAL);
        for (executor, seen) in executors.iter().zip(&mut seen) {
            let poll_seq = executor.poll_seq.load(Acquire);
            let is_blocked = std::mem::replace(seen, poll_seq) == poll_seq && poll_seq % 2 == 1;
            if is_blocked
                && executor.blocked_threads.load(Relaxed) < MAX_BLOCKED_THREADS
                && let Err(error) = executor.start_thread(Some(poll_seq))
            {
                tracing::debug!(%error, "cannot replace a blocked connection thread");
            }
        }
    }
}
