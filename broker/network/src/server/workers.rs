//! Worker threads, each with its own reactor. A connection is pinned to one worker.
//!
//! A work-stealing runtime wakes a second thread for most events, although the work is done before that thread runs.
//! Pinning saves this CPU cost, but a busy worker's connections cannot move to an idle one.
//!
//! A broker in a cluster, or with several log directories, must survive a hung disk. Its workers use an [`Executor`],
//! whose thread can be replaced.

mod executor;

use std::cell::{Cell, RefCell};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

use node::WakeRelay;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

use executor::{Executor, supervise};

/// Size limit of each worker's blocking pool.
const MAX_BLOCKING_THREADS: usize = 128;
/// How long shutdown waits for blocking calls.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    static IS_WORKER: Cell<bool> = const { Cell::new(false) };
    static EXECUTOR: RefCell<Option<Arc<Executor>>> = const { RefCell::new(None) };
}

/// Call this at the start of a worker's thread.
fn mark_as_worker(executor: Option<Arc<Executor>>) {
    IS_WORKER.set(true);
    EXECUTOR.set(executor);
}

struct Worker {
    handle: Handle,
    relay: Arc<WakeRelay>,
    /// If set, runs the connections instead of the tokio runtime.
    executor: Option<Arc<Executor>>,
}

impl Worker {
    fn new(handle: Handle, executor: Option<Arc<Executor>>) -> Self {
        let relay = Arc::<WakeRelay>::default();
        let worker = Worker {
            handle,
            relay: relay.clone(),
            executor,
        };
        worker.spawn(async move { relay.run().await });
        worker
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match &self.executor {
            Some(executor) => executor.spawn(task),
            None => drop(self.handle.spawn(task)),
        }
    }
}

fn new_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .thread_keep_alive(storage::host::THREAD_KEEP_ALIVE)
        .max_blocking_threads(MAX_BLOCKING_THREADS)
        .thread_name("weir-blocking")
        .build()
}

/// The worker threads. Connections are assigned round-robin.
pub struct Workers {
    handles: Vec<Worker>,
    next: AtomicUsize,
    stop: watch::Sender<bool>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Workers {
    fn empty() -> Self {
        Workers {
            handles: Vec::new(),
            next: AtomicUsize::new(0),
            stop: watch::Sender::new(false),
            threads: Mutex::default(),
        }
    }

    /// Starts `count` worker threads.
    pub fn start(count: usize) -> io::Result<Self> {
        let mut workers = Workers::empty();
        for number in 0..count {
            let runtime = new_runtime()?;
            workers.handles.push(Worker::new(runtime.handle().clone(), None));
            let mut end = workers.stop.subscribe();
            let thread = std::thread::Builder::new().name(format!("weir-worker-{number}"));
            let spawned = thread.spawn(move || {
                mark_as_worker(None);
                // An error means that the sender was dropped, which also stops the worker.
                let _ = runtime.block_on(end.wait_for(|end| *end));
                runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
            })?;
            workers.threads.get_mut().push(spawned);
        }
        Ok(workers)
    }

    /// Like [`Self::start`], but a blocked thread is replaced, so it stalls only the connection that it was serving.
    pub fn start_replaceable(count: usize) -> io::Result<Self> {
        let (mut workers, mut executors) = (Workers::empty(), Vec::new());
        for number in 0..count {
            let runtime = new_runtime()?;
            let handle = runtime.handle().clone();
            let executor = Executor::start(format!("weir-worker-{number}"), runtime)?;
            workers.handles.push(Worker::new(handle, Some(executor.clone())));
            executors.push(executor);
        }
        let end = workers.stop.subscribe();
        let thread = std::thread::Builder::new().name("weir-workers".to_owned());
        let supervisor = thread.spawn(move || supervise(&executors, || *end.borrow()))?;
        workers.threads.get_mut().push(supervisor);
        Ok(workers)
    }

    /// Like `tokio::spawn`, but uses the replaceable executor, for tasks that may block on log I/O.
    pub fn spawn_here(task: impl Future<Output = ()> + Send + 'static) {
        match EXECUTOR.with_borrow(Clone::clone) {
            Some(executor) => executor.spawn(task),
            None => drop(tokio::spawn(task)),
        }
    }

    /// Whether the current thread is a worker, which could deadlock by blocking on a response from this broker.
    pub fn is_this_thread() -> bool {
        IS_WORKER.get()
    }

    /// Runs a connection on the [next](Workers::next) worker.
    pub fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) {
        let worker = self.next_worker();
        worker.spawn(worker.relay.clone().wrap(connection));
    }

    /// Runs one task on every worker.
    pub fn spawn_on_each<F: Future<Output = ()> + Send + 'static>(&self, task: impl Fn() -> F) {
        self.handles.iter().for_each(|worker| worker.spawn(task()));
    }

    /// Picks the next worker. The order is shuffled each round, because clients open connections in a fixed pattern,
    /// which would put all busy ones on the same workers.
    pub fn next(&self) -> &Handle {
        &self.next_worker().handle
    }

    fn next_worker(&self) -> &Worker {
        let count = self.next.fetch_add(1, Relaxed);
        let (round, index) = (count / self.handles.len(), count % self.handles.len());
        let mut order: Vec<_> = self.handles.iter().collect();
        order.shuffle(&mut StdRng::seed_from_u64(round as u64));
        order[index]
    }

    pub(super) fn idle_ratio(&self) -> f64 {
        let is_parked = |worker: &&Worker| worker.handle.metrics().worker_park_unpark_count(0) % 2 == 1;
        self.handles.iter().filter(is_parked).count() as f64 / self.handles.len() as f64
    }

    /// Stops the threads and drops their tasks. Blocking calls that exceed [`SHUTDOWN_TIMEOUT`] keep running.
    pub fn end(&self) {
        self.stop.send_replace(true);
        for thread in self.threads.lock().drain(..) {
            // A task on a worker may drop the last reference, and a thread cannot join itself.
            if thread.thread().id() != std::thread::current().id() {
                let _ = thread.join();
            }
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.end();
    }
}

#[cfg(test)]
mod tests;
