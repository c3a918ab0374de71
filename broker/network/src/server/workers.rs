//! The threads that connections live on: each connection stays on one, with a reactor of its own.
//!
//! A runtime that shares its tasks among threads wakes a second thread for most of the events that one brings, to help with
//! work that is done before it is there. Pinned, a produce of one record on each of 64 connections cost 7.0 µs of CPU in place
//! of 9.1, and twice as many came through (two cores, beside other work); what is lost is that one busy thread's connections
//! cannot move to an idle one.
//!
//! A broker in a cluster, or with several log directories, must outlast a disk that hangs. Its workers have an [`Executor`],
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

/// Threads for blocking calls that one worker starts at most.
const MAX_BLOCKING_THREADS: usize = 128;
/// How long the end waits for blocking calls.
const END_TIMEOUT: Duration = Duration::from_secs(1);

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
    /// Runs the connections in place of the runtime, if there is one.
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
        .max_blocking_threads(MAX_BLOCKING_THREADS)
        .thread_name("weir-blocking")
        .build()
}

/// Threads for connections, in turns.
pub struct Workers {
    handles: Vec<Worker>,
    next: AtomicUsize,
    end: watch::Sender<bool>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Workers {
    fn none() -> Self {
        Workers {
            handles: Vec::new(),
            next: AtomicUsize::new(0),
            end: watch::Sender::new(false),
            threads: Mutex::default(),
        }
    }

    /// Starts so many threads.
    pub fn start(count: usize) -> io::Result<Self> {
        let mut workers = Workers::none();
        for number in 0..count {
            let runtime = new_runtime()?;
            workers.handles.push(Worker::new(runtime.handle().clone(), None));
            let mut end = workers.end.subscribe();
            let thread = std::thread::Builder::new().name(format!("weir-worker-{number}"));
            let spawned = thread.spawn(move || {
                mark_as_worker(None);
                // An error means that the sender is gone, which ends it as well.
                let _ = runtime.block_on(end.wait_for(|end| *end));
                runtime.shutdown_timeout(END_TIMEOUT);
            })?;
            workers.threads.get_mut().push(spawned);
        }
        Ok(workers)
    }

    /// The same, but a thread that blocks is replaced, so that it holds up only the connection that it was serving.
    pub fn start_replaceable(count: usize) -> io::Result<Self> {
        let (mut workers, mut executors) = (Workers::none(), Vec::new());
        for number in 0..count {
            let runtime = new_runtime()?;
            let handle = runtime.handle().clone();
            let executor = Executor::start(format!("weir-worker-{number}"), runtime)?;
            workers.handles.push(Worker::new(handle, Some(executor.clone())));
            executors.push(executor);
        }
        let end = workers.end.subscribe();
        let thread = std::thread::Builder::new().name("weir-workers".to_owned());
        let supervisor = thread.spawn(move || supervise(&executors, || *end.borrow()))?;
        workers.threads.get_mut().push(supervisor);
        Ok(workers)
    }

    /// As `tokio::spawn`, for a task that may touch a log: if it blocks a replaceable thread, that is replaced.
    pub fn spawn_here(task: impl Future<Output = ()> + Send + 'static) {
        match EXECUTOR.with_borrow(Clone::clone) {
            Some(executor) => executor.spawn(task),
            None => drop(tokio::spawn(task)),
        }
    }

    /// Whether the caller's thread is one of them. It must not block for an answer of this broker, which it may have to give itself.
    pub fn is_this_thread() -> bool {
        IS_WORKER.get()
    }

    /// Runs a connection on the [next](Workers::next) worker.
    pub fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) {
        let worker = self.next_worker();
        worker.spawn(worker.relay.clone().wrap(connection));
    }

    /// The worker whose turn it is. Each round has another order: clients open several connections after each other, of which
    /// always the same ones have all the work.
    pub fn next(&self) -> &Handle {
        &self.next_worker().handle
    }

    fn next_worker(&self) -> &Worker {
        let turn = self.next.fetch_add(1, Relaxed);
        let (round, place) = (turn / self.handles.len(), turn % self.handles.len());
        let mut order: Vec<_> = self.handles.iter().collect();
        order.shuffle(&mut StdRng::seed_from_u64(round as u64));
        order[place]
    }
}

impl Workers {
    /// Ends the threads, and what is left on them: but for blocking calls that take longer than [`END_TIMEOUT`], nothing
    /// runs there afterwards.
    pub fn end(&self) {
        self.end.send_replace(true);
        for thread in self.threads.lock().drain(..) {
            // The last to hold it may be a task on one of them.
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
