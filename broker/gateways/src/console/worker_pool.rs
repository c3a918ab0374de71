//! The console's own threads, concurrency limits and connections.
//!
//! Invariant: a request's work runs on the console's threads, and the admin listener's runtime only awaits the result.
//! Work is cancelled when its request is dropped.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{ClientError, Cluster};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use super::error::ConsoleError;
use super::{Console, history, lag};

/// Maximum concurrent requests that read records or rows.
const MAX_READERS: usize = 2;
/// Maximum concurrent requests of all other kinds.
const MAX_NON_READER_REQUESTS: usize = 4;
/// Maximum requests running or queued.
const MAX_REQUESTS: usize = 128;
/// Includes the time spent queued.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for one Kafka request to a node.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// Lag sampling continues for this long after the last console request.
const LAG_SAMPLING_IDLE_TIMEOUT: Duration = Duration::from_millis(history::RETENTION_MS as u64);
/// The pause after a lag sample is at least this multiple of the time that the sample took.
const SAMPLE_BACKOFF_FACTOR: u32 = 10;

/// Runs the console's requests.
pub(super) struct WorkerPool {
    /// The runtime and the time of the last request. `None` until the first request.
    runtime: Mutex<Option<(Handle, Instant)>>,
    request_arrived: Notify,
    requests: Semaphore,
    reader_permits: Arc<Semaphore>,
    other_permits: Arc<Semaphore>,
    response_memory: Arc<Semaphore>,
    /// Idle Kafka clients. Each request uses its own, so a hung node delays only the requests that need it.
    idle_clients: Mutex<Vec<Arc<Cluster>>>,
}

impl Default for WorkerPool {
    fn default() -> Self {
        WorkerPool {
            runtime: Mutex::default(),
            request_arrived: Notify::new(),
            requests: Semaphore::new(MAX_REQUESTS),
            reader_permits: Arc::new(Semaphore::new(MAX_READERS)),
            other_permits: Arc::new(Semaphore::new(MAX_NON_READER_REQUESTS)),
            response_memory: Arc::new(Semaphore::new(storage::memory::Budget::Console.bytes())),
            idle_clients: Mutex::default(),
        }
    }
}

/// A response that counts against the console's memory budget until it is sent.
struct PendingResponse {
    text: String,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for PendingResponse {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl WorkerPool {
    /// Waits for a permit, runs `work` on a console thread, and returns the response body.
    pub(super) async fn run(
        &self,
        console: &Arc<Console>,
        reads_records: bool,
        work: impl AsyncFnOnce(Arc<Console>) -> Result<String, ConsoleError> + Send + 'static,
    ) -> Result<Bytes, ConsoleError> {
        let busy = || ConsoleError::unavailable("the console is busy: try again in a moment");
        let _request = self.requests.try_acquire().map_err(|_| busy())?;
        let (runtime, console) = (self.ensure_started(console)?, console.clone());
        let permits = if reads_records {
            &self.reader_permits
        } else {
            &self.other_permits
        }
        .clone();
        let done = async move {
            let permit = permits.acquire_owned().await.map_err(|_| busy())?;
            let (mut sender, receiver) = oneshot::channel();
            runtime.clone().spawn_blocking(move || {
                let _running = permit;
                let done = runtime.block_on(async {
                    tokio::select! {
                        done = work(console) => Some(done),
                        () = sender.closed() => None,
                    }
                });
                done.map(|done| sender.send(done))
            });
            let failed = |_| ConsoleError::unavailable("internal error: see the broker's log");
            receiver.await.map_err(failed)?
        };
        let timed_out =
            |_| ConsoleError::unavailable(format!("the request timed out after {} s", REQUEST_TIMEOUT.as_secs()));
        let text: String = timeout(REQUEST_TIMEOUT, done).await.map_err(timed_out)??;
        let bytes = u32::try_from(text.len()).unwrap_or(u32::MAX);
        let _permit = self
            .response_memory
            .clone()
            .try_acquire_many_owned(bytes)
            .inspect_err(|_| storage::memory::Budget::Console.record_exhaustion())
            .map_err(|_| busy())?;
        Ok(Bytes::from_owner(PendingResponse { text, _permit }))
    }

    /// Records the time of a request and returns the runtime, starting its thread on first use.
    fn ensure_started(&self, console: &Arc<Console>) -> Result<Handle, ConsoleError> {
        let mut state = self.runtime.lock();
        let runtime = match state.take() {
            Some((runtime, _)) => runtime,
            None => start_runtime(console.clone())
                .map_err(|error| ConsoleError::unavailable(format!("cannot start the console's thread: {error}")))?,
        };
        *state = Some((runtime.clone(), Instant::now()));
        self.request_arrived.notify_waiters();
        Ok(runtime)
    }

    fn is_in_use(&self) -> bool {
        self.runtime
            .lock()
            .as_ref()
            .is_some_and(|(_, last)| last.elapsed() < LAG_SAMPLING_IDLE_TIMEOUT)
    }
}

impl Console {
    /// Takes an idle Kafka client or connects a new one. It has a node's permissions.
    pub(super) async fn acquire_client(&self) -> Result<Arc<Cluster>, ClientError> {
        let kept = self.worker_pool.idle_clients.lock().pop();
        match kept {
            Some(client) => Ok(client),
            None => self.internal_client.kafka("weir-console", NODE_TIMEOUT).await,
        }
    }

    /// Returns a client to the pool. It must have no requests in flight.
    pub(super) fn release_client(&self, client: Arc<Cluster>) {
        self.worker_pool.idle_clients.lock().push(client);
    }
}

fn start_runtime(console: Arc<Console>) -> std::io::Result<Handle> {
    const THREAD_NAME: &str = "weir-console";
    let (sender, receiver) = std::sync::mpsc::channel();
    // The runtime is built on the new thread. Otherwise a failed spawn would drop it inside another runtime, which
    // panics.
    let run = move || match Builder::new_current_thread()
        .enable_all()
        .thread_keep_alive(storage::host::THREAD_KEEP_ALIVE)
        .thread_name(THREAD_NAME)
        .build()
    {
        Ok(runtime) => {
            let _ = sender.send(Ok(runtime.handle().clone()));
            runtime.block_on(sample_lag(&console));
        }
        Err(error) => drop(sender.send(Err(error))),
    };
    std::thread::Builder::new().name(THREAD_NAME.to_owned()).spawn(run)?;
    receiver.recv().map_err(std::io::Error::other)?
}

/// Samples group lag while the console is in use. Once it is idle, frees its clients and caches until the next request.
async fn sample_lag(console: &Console) {
    let interval = Duration::from_millis(history::SAMPLE_INTERVAL_MS as u64);
    let mut pause = interval;
    loop {
        sleep(pause).await;
        let next_request = console.worker_pool.request_arrived.notified();
        if !console.worker_pool.is_in_use() {
            console.worker_pool.idle_clients.lock().clear();
            *console.history.lock() = history::LagHistory::default();
            console.snapshot.clear().await;
            console.lags.clear().await;
            next_request.await;
            continue;
        }
        let started = Instant::now();
        if let Ok(client) = console.acquire_client().await
            && lag::get(console, &client).await.is_ok()
        {
            console.release_client(client);
        }
        pause = interval.max(started.elapsed() * SAMPLE_BACKOFF_FACTOR);
    }
}
