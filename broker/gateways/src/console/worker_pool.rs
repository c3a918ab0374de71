//! The console's own threads, concurrency limits and connections.
//!
//! Invariant: the admin listener's runtime only waits for the console. Work is cancelled when its request is dropped.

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

/// Requests that read records or rows at the same time.
const READERS: usize = 2;
/// Other requests at the same time.
const OTHER_REQUESTS: usize = 4;
/// Requests that are worked on or wait.
const MAX_REQUESTS: usize = 128;
/// How long a request may take, with its wait.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long one question to a node may take.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// So long after the last visit lag is still noted.
const KEEP_SAMPLING: Duration = Duration::from_millis(history::SPAN_MS as u64);
/// Noting lag takes at most one of so many parts of the time.
const REST: u32 = 10;

/// Runs the console's requests.
pub(super) struct WorkerPool {
    /// From the first visit on: the runtime, and when the last one was.
    open: Mutex<Option<(Handle, Instant)>>,
    visited: Notify,
    requests: Semaphore,
    readers: Arc<Semaphore>,
    others: Arc<Semaphore>,
    unsent: Arc<Semaphore>,
    /// Clients that nobody uses. Each request has its own, so that a node that hangs holds up only those who need it.
    clients: Mutex<Vec<Arc<Cluster>>>,
}

impl Default for WorkerPool {
    fn default() -> Self {
        WorkerPool {
            open: Mutex::default(),
            visited: Notify::new(),
            requests: Semaphore::new(MAX_REQUESTS),
            readers: Arc::new(Semaphore::new(READERS)),
            others: Arc::new(Semaphore::new(OTHER_REQUESTS)),
            unsent: Arc::new(Semaphore::new(storage::memory::Budget::Console.bytes())),
            clients: Mutex::default(),
        }
    }
}

/// A response that is charged until it is sent.
struct PendingResponse {
    text: String,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for PendingResponse {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl WorkerPool {
    /// Has the text of an answer made, once there is a place; `reads`: of records or rows.
    pub(super) async fn run(
        &self,
        console: &Arc<Console>,
        reads: bool,
        work: impl AsyncFnOnce(Arc<Console>) -> Result<String, ConsoleError> + Send + 'static,
    ) -> Result<Bytes, ConsoleError> {
        let busy = || ConsoleError::unavailable("the console is busy: try again in a moment");
        let _request = self.requests.try_acquire().map_err(|_| busy())?;
        let (runtime, console) = (self.opened(console)?, console.clone());
        let places = if reads { &self.readers } else { &self.others }.clone();
        let done = async move {
            let place = places.acquire_owned().await.map_err(|_| busy())?;
            let (mut answer, answered) = oneshot::channel();
            runtime.clone().spawn_blocking(move || {
                let _place = place;
                let done = runtime.block_on(async {
                    tokio::select! {
                        done = work(console) => Some(done),
                        () = answer.closed() => None,
                    }
                });
                done.map(|done| answer.send(done))
            });
            let failed = |_| ConsoleError::unavailable("internal error: see the broker's log");
            answered.await.map_err(failed)?
        };
        let late =
            |_| ConsoleError::unavailable(format!("the request timed out after {} s", REQUEST_TIMEOUT.as_secs()));
        let text: String = timeout(REQUEST_TIMEOUT, done).await.map_err(late)??;
        let bytes = u32::try_from(text.len()).unwrap_or(u32::MAX);
        let _room = self.unsent.clone().try_acquire_many_owned(bytes).map_err(|_| busy())?;
        Ok(Bytes::from_owner(PendingResponse { text, _room }))
    }

    /// Notes a visit. The first one starts the thread.
    fn opened(&self, console: &Arc<Console>) -> Result<Handle, ConsoleError> {
        let mut open = self.open.lock();
        let runtime = match open.take() {
            Some((runtime, _)) => runtime,
            None => start(console.clone())
                .map_err(|error| ConsoleError::unavailable(format!("cannot start the console's thread: {error}")))?,
        };
        *open = Some((runtime.clone(), Instant::now()));
        self.visited.notify_waiters();
        Ok(runtime)
    }

    fn is_in_use(&self) -> bool {
        self.open
            .lock()
            .as_ref()
            .is_some_and(|(_, last)| last.elapsed() < KEEP_SAMPLING)
    }
}

impl Console {
    /// A client of the cluster, with a node's rights.
    pub(super) async fn client(&self) -> Result<Arc<Cluster>, ClientError> {
        let kept = self.worker_pool.clients.lock().pop();
        match kept {
            Some(client) => Ok(client),
            None => self.inside.kafka("weir-console", NODE_TIMEOUT).await,
        }
    }

    /// Keeps one that has had all its answers.
    pub(super) fn keep(&self, client: Arc<Cluster>) {
        self.worker_pool.clients.lock().push(client);
    }
}

fn start(console: Arc<Console>) -> std::io::Result<Handle> {
    const NAME: &str = "weir-console";
    let (tell, told) = std::sync::mpsc::channel();
    // A runtime must not be dropped within another, as it would be where there is no thread for it.
    let run = move || match Builder::new_current_thread().enable_all().thread_name(NAME).build() {
        Ok(runtime) => {
            let _ = tell.send(Ok(runtime.handle().clone()));
            runtime.block_on(sample_lag(&console));
        }
        Err(error) => drop(tell.send(Err(error))),
    };
    std::thread::Builder::new().name(NAME.to_owned()).spawn(run)?;
    told.recv().map_err(std::io::Error::other)?
}

/// Notes the groups' lag while somebody may come back for it; then gives up all that the console holds, until the next visit.
async fn sample_lag(console: &Console) {
    let each = Duration::from_millis(history::STEP_MS as u64);
    let mut pause = each;
    loop {
        sleep(pause).await;
        let visited = console.worker_pool.visited.notified();
        if !console.worker_pool.is_in_use() {
            console.worker_pool.clients.lock().clear();
            *console.history.lock() = history::History::default();
            console.snapshot.forget().await;
            console.lags.forget().await;
            visited.await;
            continue;
        }
        let begun = Instant::now();
        if let Ok(client) = console.client().await
            && lag::get(console, &client).await.is_ok()
        {
            console.keep(client);
        }
        pause = each.max(begun.elapsed() * REST);
    }
}
