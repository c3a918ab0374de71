//! Where the console works: threads, places and connections of its own.
//!
//! Invariant: the runtime of the admin listener only waits for it. Work ends when nobody waits for it any more.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{ClientError, Cluster};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use super::refusal::Refusal;
use super::{Console, history, lag};

/// Requests that read records or rows at the same time.
const READERS: usize = 2;
/// Other requests at the same time.
const LOOKERS: usize = 4;
/// Requests that are worked on or wait.
const MAX_REQUESTS: usize = 128;
/// Bytes of answers that browsers have not taken yet.
const MAX_UNSENT: usize = 128 << 20;
/// How long a request may take, with its wait.
const TIME_ALLOWED: Duration = Duration::from_secs(30);
/// How long one question to a node may take.
const PATIENCE: Duration = Duration::from_secs(5);
/// So long after the last visit lag is still noted.
const ATTENTIVE: Duration = Duration::from_millis(history::SPAN_MS as u64);
/// Noting lag takes at most one of so many parts of the time.
const REST: u32 = 10;

/// The console's means.
pub(super) struct Desk {
    /// From the first visit on: the runtime, and when the last one was.
    open: Mutex<Option<(Handle, Instant)>>,
    visited: Notify,
    requests: Semaphore,
    readers: Arc<Semaphore>,
    lookers: Arc<Semaphore>,
    unsent: Arc<Semaphore>,
    /// Clients that nobody uses. Each request has its own, so that a node that hangs holds up only those who need it.
    clients: Mutex<Vec<Arc<Cluster>>>,
}

impl Default for Desk {
    fn default() -> Self {
        Desk {
            open: Mutex::default(),
            visited: Notify::new(),
            requests: Semaphore::new(MAX_REQUESTS),
            readers: Arc::new(Semaphore::new(READERS)),
            lookers: Arc::new(Semaphore::new(LOOKERS)),
            unsent: Arc::new(Semaphore::new(MAX_UNSENT)),
            clients: Mutex::default(),
        }
    }
}

/// An answer, counted until it is sent.
struct Unsent {
    text: String,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Desk {
    /// Has the text of an answer made, once there is a place; `reads`: of records or rows.
    pub(super) async fn run(
        &self,
        console: &Arc<Console>,
        reads: bool,
        work: impl AsyncFnOnce(Arc<Console>) -> Result<String, Refusal> + Send + 'static,
    ) -> Result<Bytes, Refusal> {
        let busy = || Refusal::unavailable("the console has too much to do: try again in a moment");
        let _request = self.requests.try_acquire().map_err(|_| busy())?;
        let (runtime, console) = (self.opened(console)?, console.clone());
        let places = if reads { &self.readers } else { &self.lookers }.clone();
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
            let failed = |_| Refusal::unavailable("the request could not be handled: see the broker's log");
            answered.await.map_err(failed)?
        };
        let late = |_| Refusal::unavailable(format!("there is no answer after {} s", TIME_ALLOWED.as_secs()));
        let text: String = timeout(TIME_ALLOWED, done).await.map_err(late)??;
        let bytes = u32::try_from(text.len()).unwrap_or(u32::MAX);
        let _room = self.unsent.clone().try_acquire_many_owned(bytes).map_err(|_| busy())?;
        Ok(Bytes::from_owner(Unsent { text, _room }))
    }

    /// Notes a visit. The first one starts the thread.
    fn opened(&self, console: &Arc<Console>) -> Result<Handle, Refusal> {
        let mut open = self.open.lock();
        let runtime = match open.take() {
            Some((runtime, _)) => runtime,
            None => start(console.clone())
                .map_err(|error| Refusal::unavailable(format!("the console gets no thread: {error}")))?,
        };
        *open = Some((runtime.clone(), Instant::now()));
        self.visited.notify_waiters();
        Ok(runtime)
    }

    fn is_attended(&self) -> bool {
        self.open
            .lock()
            .as_ref()
            .is_some_and(|(_, last)| last.elapsed() < ATTENTIVE)
    }
}

impl Console {
    /// A client of the cluster, with a node's rights.
    pub(super) async fn client(&self) -> Result<Arc<Cluster>, ClientError> {
        let kept = self.desk.clients.lock().pop();
        match kept {
            Some(client) => Ok(client),
            None => self.inside.kafka("weir-console", PATIENCE).await,
        }
    }

    /// Keeps one that has had all its answers.
    pub(super) fn keep(&self, client: Arc<Cluster>) {
        self.desk.clients.lock().push(client);
    }
}

fn start(console: Arc<Console>) -> std::io::Result<Handle> {
    const NAME: &str = "weir-console";
    let (tell, told) = std::sync::mpsc::channel();
    // A runtime must not be dropped within another, as it would be where there is no thread for it.
    let run = move || match Builder::new_current_thread().enable_all().thread_name(NAME).build() {
        Ok(runtime) => {
            let _ = tell.send(Ok(runtime.handle().clone()));
            runtime.block_on(attend(&console));
        }
        Err(error) => drop(tell.send(Err(error))),
    };
    std::thread::Builder::new().name(NAME.to_owned()).spawn(run)?;
    told.recv().map_err(std::io::Error::other)?
}

/// Notes the groups' lag while somebody may come back for it; then gives up all that the console holds, until the next visit.
async fn attend(console: &Console) {
    let each = Duration::from_millis(history::STEP_MS as u64);
    let mut pause = each;
    loop {
        sleep(pause).await;
        let visited = console.desk.visited.notified();
        if !console.desk.is_attended() {
            console.desk.clients.lock().clear();
            *console.history.lock() = history::History::default();
            console.survey.forget().await;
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
