//! The threads that queries run on, and the limits of all of them together.
//!
//! Invariant: a query ends when its time is over, or when who waits for it is dropped; a panic ends it alone. It keeps its place until
//! then, and has the only memory that grows with the data.

use std::sync::Arc;
use std::time::Duration;

use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::GreedyMemoryPool;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::cancellation::Cancellation;
use crate::encode::RowFormat;
use crate::execute::COPY_BATCH_ROWS;
use crate::job::{Job, JobOutput, ResultHeader, Rows};
use crate::postgres::Sessions;
use crate::read::SchemaCache;
use crate::settings::Settings;
use crate::statement::{Query, Statement};
use crate::{Error, Fault, Result, Source};

/// Address space, of which the deepest query that is taken touches a part.
const STACK_BYTES: usize = 128 << 20;
/// Of an answer in JSON.
const MAX_JSON_BYTES: usize = 64 << 20;

/// What queries may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// So many run at once.
    pub queries: usize,
    /// Of all together.
    pub memory_bytes: usize,
    /// Of each, with its wait for a place.
    pub time: Duration,
}

/// Answers queries. It has no threads before the first one.
pub struct Engine {
    limits: Limits,
    started: Mutex<Option<(Runtime, Arc<Shared>)>>,
    pub(crate) sessions: Sessions,
}

/// What all queries share.
pub(crate) struct Shared {
    pub(crate) environment: Arc<RuntimeEnv>,
    pub(crate) shapes: Arc<SchemaCache>,
    pub(crate) max_value_bytes: usize,
    places: Semaphore,
}

impl Engine {
    /// One with these limits.
    pub fn new(limits: Limits) -> Self {
        Engine {
            limits,
            started: Mutex::default(),
            sessions: Sessions::default(),
        }
    }

    /// Answers one query as `{"columns":[{"name","type"},…],"rows":[[…],…]}`.
    pub async fn json(&self, source: Arc<dyn Source>, text: &str) -> Result<Vec<u8>> {
        let Ok([Statement::Query(query)]) = <[_; 1]>::try_from(Statement::read(text)?) else {
            return Err(Fault::Invalid
                .because("send exactly one query; SET, BEGIN and sessions require the PostgreSQL protocol"));
        };
        source.admit().await?;
        let mut running = self.start(source, Settings::default(), query, Some(RowFormat::Json))?;
        let head = running.head().await?;
        let (mut all, mut bytes) = (Vec::new(), 0);
        while let Some(rows) = running.rows().await? {
            bytes += rows.bytes.len();
            if bytes > MAX_JSON_BYTES {
                return Err(Fault::TooLarge.because(format!(
                    "the result exceeds the HTTP limit of {MAX_JSON_BYTES} bytes; add a LIMIT or use the PostgreSQL protocol"
                )));
            }
            all.push(rows);
        }
        let columns = head.names.iter().zip(&head.types);
        let columns: Value = columns
            .map(|(name, of)| json!({"name": name, "type": of.to_string()}))
            .collect();
        let mut answer = format!("{{\"columns\":{columns},\"rows\":[").into_bytes();
        answer.reserve(bytes + 3);
        for (place, rows) in all.iter().enumerate() {
            // No comma stands before the first row.
            answer.extend_from_slice(rows.bytes.get(usize::from(place == 0)..).unwrap_or_default());
        }
        answer.extend_from_slice(b"]}\n");
        Ok(answer)
    }

    /// Has a query run; without a form, described.
    pub(crate) fn start(
        &self,
        source: Arc<dyn Source>,
        settings: Settings,
        query: Query,
        form: Option<RowFormat>,
    ) -> Result<Running> {
        let mut started = self.started.lock();
        let (runtime, shared) = match &mut *started {
            Some(started) => started,
            None => started.insert(self.set_up()?),
        };
        let (time, limit) = match settings.timeout().filter(|asked| *asked < self.limits.time) {
            Some(asked) => (asked, "statement_timeout"),
            None => (self.limits.time, "weir.sql.timeout.ms"),
        };
        let late = Fault::Late.because(format!("the query timed out after {} ms ({limit})", time.as_millis()));
        let end = Instant::now() + time;
        // An answer of one piece fits, so that its place is free whenever it is read.
        let (sender, pieces) = mpsc::channel(3);
        let cancellation = Cancellation::default();
        let job = Job {
            shared: shared.clone(),
            source,
            settings,
            query,
            form,
            cancellation: cancellation.clone(),
            copy_batch_rows: Arc::new(COPY_BATCH_ROWS.into()),
        };
        let work = async move {
            let _place = job.shared.places.acquire().await;
            let ended = job.run(&sender).await;
            let _ = sender.send(JobOutput::End(ended)).await;
        };
        let task = runtime.spawn(async move { timeout_at(end, work).await }).abort_handle();
        // On the caller's runtime, because all query threads can be busy.
        let timed = cancellation.clone();
        let timer = tokio::spawn(async move {
            sleep_until(end).await;
            timed.cancel();
        });
        Ok(Running {
            pieces,
            tasks: [task, timer.abort_handle()],
            end,
            late,
            cancellation,
        })
    }

    fn set_up(&self) -> Result<(Runtime, Arc<Shared>)> {
        // Nothing is written aside: it would lie outside of the data directory, and of its encryption.
        let environment = RuntimeEnvBuilder::new()
            .with_disk_manager_builder(DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled))
            .with_memory_pool(Arc::new(GreedyMemoryPool::new(self.limits.memory_bytes)))
            .build_arc()?;
        // The other half is for producers and consumers.
        let threads = std::thread::available_parallelism().map_or(2, |all| (all.get() / 2).max(2));
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name("sql")
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .build();
        let runtime =
            runtime.map_err(|error| Fault::Unavailable.because(format!("cannot start the query threads: {error}")))?;
        let shared = Shared {
            environment,
            shapes: Arc::default(),
            max_value_bytes: self.limits.memory_bytes / 8,
            places: Semaphore::new(self.limits.queries),
        };
        Ok((runtime, Arc::new(shared)))
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if let Some((runtime, _)) = self.started.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

/// A query that runs as long as this is kept.
pub(crate) struct Running {
    pieces: mpsc::Receiver<JobOutput>,
    tasks: [AbortHandle; 2],
    end: Instant,
    late: Error,
    cancellation: Cancellation,
}

impl Running {
    /// What its columns are. It is asked first.
    pub(crate) async fn head(&mut self) -> Result<ResultHeader> {
        match self.next().await? {
            JobOutput::ResultHeader(head) => Ok(head),
            JobOutput::End(Err(error)) => Err(error),
            JobOutput::End(Ok(())) | JobOutput::Rows(_) => Err(failed()),
        }
    }

    /// The next rows, until there are none.
    pub(crate) async fn rows(&mut self) -> Result<Option<Rows>> {
        match self.next().await? {
            JobOutput::Rows(rows) => Ok(Some(rows)),
            JobOutput::End(ended) => ended.map(|()| None),
            JobOutput::ResultHeader(_) => Err(failed()),
        }
    }

    async fn next(&mut self) -> Result<JobOutput> {
        match timeout_at(self.end, self.pieces.recv()).await {
            Ok(Some(JobOutput::End(Err(error)))) if error.fault == Fault::Late || self.cancellation.is_requested() => {
                Err(self.late.clone())
            }
            Ok(Some(piece)) => Ok(piece),
            Ok(None) if Instant::now() < self.end => Err(failed()),
            Ok(None) | Err(_) => Err(self.late.clone()),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.cancellation.cancel();
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

fn failed() -> Error {
    Fault::Internal.because("internal error in the query engine; see the broker log")
}
