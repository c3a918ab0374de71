//! The query thread pool, and the limits that all queries share.
//!
//! Invariant: a query stops when it times out or its handle is dropped, and a panic fails only that query. Until then
//! it holds its concurrency permit, and owns all memory that grows with the data.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::GreedyMemoryPool;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use futures_util::FutureExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::cancellation::Cancellation;
use crate::encode::RowFormat;
use crate::execute::{self, SpillSpace};
use crate::job::{Job, JobOutput, ResultHeader, Rows};
use crate::lookup::{Lookup, LookupSlot};
use crate::plan::new_runtime;
use crate::postgres::Sessions;
use crate::read::SchemaCache;
use crate::settings::Settings;
use crate::statement::{Parameter, Query, Statement};
use crate::{Error, Fault, Result, Source};

/// The stack size of a query thread. It is only virtual memory: even the deepest accepted query touches just a part.
const STACK_BYTES: usize = 128 << 20;
/// The maximum size of a JSON response.
const MAX_JSON_BYTES: usize = 64 << 20;

/// Resource limits for queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of concurrent queries.
    pub queries: usize,
    /// The memory budget that all queries share.
    pub memory_bytes: usize,
    /// The timeout of each query, including time spent queued.
    pub time: Duration,
}

/// Runs queries. Its threads start with the first query.
pub struct Engine {
    limits: Limits,
    spill_space: Option<Arc<SpillSpace>>,
    runtime: Mutex<Option<(Runtime, Arc<EngineState>)>>,
    pub(crate) sessions: Sessions,
}

pub(crate) struct EngineState {
    pub(crate) environment: Arc<RuntimeEnv>,
    pub(crate) spill_space: Option<Arc<SpillSpace>>,
    pub(crate) schemas: Arc<SchemaCache>,
    pub(crate) max_value_bytes: usize,
    permits: Semaphore,
}

impl Engine {
    pub fn new(limits: Limits) -> Self {
        Engine {
            limits,
            spill_space: None,
            runtime: Mutex::default(),
            sessions: Sessions::default(),
        }
    }

    /// Lets queries that exceed the memory budget spill to disk. Must be called before the first query.
    pub fn with_spill_space(mut self, space: SpillSpace) -> Self {
        self.spill_space = Some(Arc::new(space));
        self
    }

    /// Runs one query and returns `{"columns":[{"name","type"},…],"rows":[[…],…]}`, with `"warnings":[…]` if there are any.
    pub async fn json(&self, source: Arc<dyn Source>, text: &str) -> Result<Vec<u8>> {
        self.json_prefix(source, text, usize::MAX).await
    }

    /// Like [`Self::json`], but stops the query after its rows exceed `enough_bytes`.
    pub async fn json_prefix(&self, source: Arc<dyn Source>, text: &str, enough_bytes: usize) -> Result<Vec<u8>> {
        let Ok([Statement::Query(query)]) = <[_; 1]>::try_from(Statement::split(text)?) else {
            return Err(Fault::Invalid
                .because("send exactly one query; SET, BEGIN and sessions require the PostgreSQL protocol"));
        };
        source.admit().await?;
        let mut running = self
            .start(source, Settings::default(), query, Some(RowFormat::Json), None)
            .await?;
        let header = running.header().await?;
        let (mut chunks, mut bytes) = (Vec::new(), 0);
        while bytes <= enough_bytes
            && let Some(rows) = running.rows().await?
        {
            bytes += rows.bytes.len();
            if bytes > MAX_JSON_BYTES {
                return Err(Fault::TooLarge.because(format!(
                    "the result exceeds the HTTP limit of {MAX_JSON_BYTES} bytes; add a LIMIT or use the PostgreSQL protocol"
                )));
            }
            chunks.push(rows);
        }
        let columns = header.names.iter().zip(&header.types);
        let columns: Value = columns
            .map(|(name, of)| json!({"name": name, "type": of.to_string()}))
            .collect();
        let mut response = format!("{{\"columns\":{columns},\"rows\":[").into_bytes();
        response.reserve(bytes + 3);
        for (index, rows) in chunks.iter().enumerate() {
            // Skip the comma before the first row.
            response.extend_from_slice(rows.bytes.get(usize::from(index == 0)..).unwrap_or_default());
        }
        response.push(b']');
        if !header.warnings.is_empty() {
            response.extend_from_slice(format!(",\"warnings\":{}", json!(header.warnings)).as_bytes());
        }
        response.extend_from_slice(b"}\n");
        Ok(response)
    }

    /// Starts a query. If `row_format` is `None`, the query is only described. A cheap lookup in `slot` runs to its end
    /// on the caller's thread, unless it would have to queue.
    pub(crate) async fn start(
        &self,
        source: Arc<dyn Source>,
        settings: Settings,
        query: Query,
        row_format: Option<RowFormat>,
        slot: Option<LookupSlot>,
    ) -> Result<RunningQuery> {
        let (runtime, shared) = self.started()?;
        let (timeout, limit) = match settings
            .statement_timeout()
            .filter(|requested| *requested < self.limits.time)
        {
            Some(requested) => (requested, "statement_timeout"),
            None => (self.limits.time, "weir.sql.timeout.ms"),
        };
        let deadline = Instant::now() + timeout;
        // The header, one chunk and the end marker fit, so a small query releases its permit without waiting for the
        // client.
        let (sender, outputs) = mpsc::channel(3);
        let job = Job {
            format: row_format,
            slot,
            ..Job::new(shared, source, Arc::new(settings), query)
        };
        let cancellation = job.cancellation.clone();
        let mut running = RunningQuery {
            outputs,
            tasks: Vec::new(),
            deadline,
            timeout: (timeout, limit),
            cancellation: cancellation.clone(),
        };
        if job.has_cheap_lookup()
            && let Ok(_permit) = job.shared.permits.try_acquire()
        {
            let result = timeout_at(deadline, AssertUnwindSafe(job.run_kept_lookup()).catch_unwind()).await;
            let result = result.map_err(|_| running.timeout_error())?;
            if let Some((header, rows)) = result.map_err(|_| internal_error())?? {
                for output in [
                    JobOutput::ResultHeader(header),
                    JobOutput::Rows(rows),
                    JobOutput::End(Ok(())),
                ] {
                    sender.try_send(output).map_err(|_| internal_error())?;
                }
                return Ok(running);
            }
        }
        let work = async move {
            let _permit = job.shared.permits.acquire().await;
            let result = job.run(&sender).await;
            let _ = sender.send(JobOutput::End(result)).await;
        };
        let task = runtime
            .spawn(async move { timeout_at(deadline, work).await })
            .abort_handle();
        // The timer runs on the caller's runtime, because all query threads may be busy.
        let timer = tokio::spawn(async move {
            sleep_until(deadline).await;
            cancellation.cancel();
        });
        running.tasks = vec![task, timer.abort_handle()];
        Ok(running)
    }

    fn started(&self) -> Result<(Handle, Arc<EngineState>)> {
        let mut started = self.runtime.lock();
        let (runtime, shared) = match &mut *started {
            Some(started) => started,
            None => started.insert(self.build_runtime()?),
        };
        Ok((runtime.handle().clone(), shared.clone()))
    }

    fn build_runtime(&self) -> Result<(Runtime, Arc<EngineState>)> {
        // DataFusion's own spill files would be unencrypted. A query that spills gets another environment.
        let environment = RuntimeEnvBuilder::new()
            .with_disk_manager_builder(DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled))
            .with_memory_pool(Arc::new(GreedyMemoryPool::new(self.limits.memory_bytes)))
            .build_arc()?;
        // Leave half of the cores to producers and consumers.
        let threads = std::thread::available_parallelism().map_or(2, |all| (all.get() / 2).max(2));
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name("sql")
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .thread_keep_alive(storage::host::THREAD_KEEP_ALIVE)
            .build();
        let runtime =
            runtime.map_err(|error| Fault::Unavailable.because(format!("cannot start the query threads: {error}")))?;
        let shared = EngineState {
            environment,
            spill_space: self.spill_space.clone(),
            schemas: Arc::default(),
            max_value_bytes: self.limits.memory_bytes / 8,
            permits: Semaphore::new(self.limits.queries),
        };
        Ok((runtime, Arc::new(shared)))
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if let Some((runtime, _)) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

/// Runs the point reads of one session, for as long as its settings stay the same. They never wait, so they need no timeout.
pub(crate) struct PointRunner {
    pub(crate) settings: Arc<Settings>,
    shared: Arc<EngineState>,
    runtime: Arc<execute::Runtime>,
}

impl PointRunner {
    /// A runtime is built from a job, but the interpreter does not use that job's `query`.
    pub(crate) fn new(engine: &Engine, source: Arc<dyn Source>, settings: Arc<Settings>, query: Query) -> Result<Self> {
        let job = Job::new(engine.started()?.1, source, settings, query);
        Ok(PointRunner {
            runtime: new_runtime(&job).0,
            settings: job.settings,
            shared: job.shared,
        })
    }

    /// Returns `None` if the query must be [started](Engine::start) instead. `now` is the start of the transaction.
    pub(crate) fn run(
        &mut self,
        lookup: &Lookup,
        parameters: &[Parameter],
        format: &RowFormat,
        now: i64,
    ) -> Result<Option<Rows>> {
        let (Ok(_permit), Some(runtime)) = (self.shared.permits.try_acquire(), Arc::get_mut(&mut self.runtime)) else {
            return Ok(None);
        };
        runtime.session.now = now;
        let run = AssertUnwindSafe(|| lookup.run_at_once(parameters, &self.runtime, format));
        catch_unwind(run).map_err(|_| internal_error())?
    }
}

/// The handle of a running query. Dropping it cancels the query.
pub(crate) struct RunningQuery {
    outputs: mpsc::Receiver<JobOutput>,
    tasks: Vec<AbortHandle>,
    deadline: Instant,
    /// The timeout, and the setting that it comes from.
    timeout: (Duration, &'static str),
    cancellation: Cancellation,
}

impl RunningQuery {
    /// Waits for the result's column descriptions. Must be called before [`Self::rows`].
    pub(crate) async fn header(&mut self) -> Result<Arc<ResultHeader>> {
        match self.next().await? {
            JobOutput::ResultHeader(header) => Ok(header),
            JobOutput::End(Err(error)) => Err(error),
            JobOutput::End(Ok(())) | JobOutput::Rows(_) => Err(internal_error()),
        }
    }

    /// Returns the next chunk of rows, or `None` at the end of the result.
    pub(crate) async fn rows(&mut self) -> Result<Option<Rows>> {
        match self.next().await? {
            JobOutput::Rows(rows) => Ok(Some(rows)),
            JobOutput::End(result) => result.map(|()| None),
            JobOutput::ResultHeader(_) => Err(internal_error()),
        }
    }

    /// Stops the query, which releases its permit.
    pub(crate) fn cancel(&self) {
        self.cancellation.cancel();
        self.tasks.iter().for_each(AbortHandle::abort);
    }

    fn timeout_error(&self) -> Error {
        let (timeout, limit) = self.timeout;
        Fault::Late.because(format!(
            "the query timed out after {} ms ({limit})",
            timeout.as_millis()
        ))
    }

    async fn next(&mut self) -> Result<JobOutput> {
        match timeout_at(self.deadline, self.outputs.recv()).await {
            Ok(Some(JobOutput::End(Err(error)))) if error.fault == Fault::Late || self.cancellation.is_requested() => {
                Err(self.timeout_error())
            }
            Ok(Some(output)) => Ok(output),
            Ok(None) if Instant::now() < self.deadline => Err(internal_error()),
            Ok(None) | Err(_) => Err(self.timeout_error()),
        }
    }
}

impl Drop for RunningQuery {
    fn drop(&mut self) {
        self.cancel();
    }
}

fn internal_error() -> Error {
    Fault::Internal.because("internal error in the query engine; see the broker log")
}
