//! Runs one query on the engine's threads, or a kept lookup on any thread.
//!
//! The first rows are buffered. Until they are sent, the query can restart transparently with a wider column type,
//! smaller batches, spilling or 64-bit literals.

use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;
use values::Type;

use crate::bind::BoundQuery;
use crate::cancellation::Cancellation;
use crate::encode::{Cell, Encoder, RowFormat};
use crate::engine::EngineState;
use crate::execute::{INITIAL_COPY_BATCH_ROWS, Runtime, SpillSpace};
use crate::lookup::{Lookup, LookupSlot};
use crate::plan::{new_runtime, prepare};
use crate::settings::Settings;
use crate::statement::{Query, QueryMode};
use crate::{Error, Fault, Result, Source};

/// The query can restart until it has produced this much output.
const FIRST_CHUNK_BYTES: usize = 4 << 20;
const CHUNK_BYTES: usize = 256 << 10;
/// Saves a small result from growing its buffer several times.
const INITIAL_CHUNK_BYTES: usize = 256;
/// Each column that has to be widened can take one.
const MAX_ATTEMPTS: usize = 256;

/// A query and the context that it runs in.
#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) shared: Arc<EngineState>,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) query: Query,
    /// If `None`, the query is only described: the job sends just the result header.
    pub(crate) format: Option<RowFormat>,
    /// Set when the query restarts to spill.
    pub(crate) spill_space: OnceLock<Arc<SpillSpace>>,
    pub(crate) cancellation: Cancellation,
    /// The batch size of operators that copy values. Wide rows lower it.
    pub(crate) copy_batch_rows: Arc<AtomicUsize>,
    /// Where the session keeps the query between executions, if it turns out to be a lookup.
    pub(crate) slot: Option<LookupSlot>,
    /// Whether binding must leave parameters and constant expressions unevaluated, so that its result can be kept.
    pub(crate) is_generic: bool,
}

/// The messages that a job sends, in this order.
pub(crate) enum JobOutput {
    ResultHeader(Arc<ResultHeader>),
    Rows(Rows),
    End(Result<()>),
}

/// The columns of a result.
#[derive(Debug)]
pub(crate) struct ResultHeader {
    pub(crate) names: Vec<String>,
    pub(crate) types: Vec<Type>,
    /// The types of the parameters.
    pub(crate) parameters: Vec<Type>,
    pub(crate) warnings: Vec<String>,
}

/// A chunk of encoded rows, which counts against the query memory budget.
pub(crate) struct Rows {
    pub(crate) bytes: Vec<u8>,
    /// The end offset of each row in `bytes`.
    pub(crate) ends: Vec<usize>,
    memory: MemoryReservation,
}

impl Job {
    /// A job that only describes its query.
    pub(crate) fn new(
        shared: Arc<EngineState>,
        source: Arc<dyn Source>,
        settings: Arc<Settings>,
        query: Query,
    ) -> Self {
        Job {
            shared,
            source,
            settings,
            query,
            format: None,
            spill_space: OnceLock::new(),
            cancellation: Cancellation::default(),
            copy_batch_rows: Arc::new(INITIAL_COPY_BATCH_ROWS.into()),
            slot: None,
            is_generic: false,
        }
    }

    pub(crate) async fn run(&self, outputs: &mpsc::Sender<JobOutput>) -> Result<()> {
        let Some(format) = &self.format else {
            let header = ResultHeader::new(&prepare(self).await?.0, self.query.mode);
            return send(outputs, JobOutput::ResultHeader(header.into())).await;
        };
        if let Some((header, rows)) = self.run_kept_lookup().await? {
            send(outputs, JobOutput::ResultHeader(header)).await?;
            return send(outputs, JobOutput::Rows(rows)).await;
        }
        let (mut attempt, mut header_sent) = (1, false);
        loop {
            let batch_rows = self.copy_batch_rows.load(Ordering::Relaxed);
            match self.run_attempt(format, outputs, &mut header_sent).await {
                result if header_sent || attempt == MAX_ATTEMPTS => return result,
                Err(error) if error.fault == Fault::Changed => {}
                Err(error)
                    if error.fault == Fault::Memory && self.copy_batch_rows.load(Ordering::Relaxed) < batch_rows => {}
                Err(error) if error.fault == Fault::Memory && self.start_spilling() => {}
                result => return result,
            }
            attempt += 1;
        }
    }

    /// Whether [`Self::run_kept_lookup`] may run on a connection's thread.
    pub(crate) fn has_cheap_lookup(&self) -> bool {
        let kept = self.slot.as_ref().and_then(|slot| slot.lock().clone());
        kept.is_some_and(|lookup| lookup.is_cheap(&self.query.parameters))
    }

    /// Runs the lookup that an earlier execution has kept. It stays in its slot only if it answers the query.
    pub(crate) async fn run_kept_lookup(&self) -> Result<Option<(Arc<ResultHeader>, Rows)>> {
        let (Some(slot), Some(format)) = (&self.slot, &self.format) else {
            return Ok(None);
        };
        let Some(lookup) = slot.lock().take() else {
            return Ok(None);
        };
        if !lookup.is_current().await? {
            return Ok(None);
        }
        let (runtime, _) = new_runtime(self);
        let rows = match lookup.run(&self.query.parameters, &runtime, format).await {
            Ok(Some(rows)) => rows,
            Err(error) if error.fault != Fault::Changed => return Err(error),
            Ok(None) | Err(_) => return Ok(None),
        };
        let header = lookup.header.clone();
        *slot.lock() = Some(lookup);
        Ok(Some((header, rows)))
    }

    /// Answers the query if it is a lookup, and keeps it for the next execution.
    async fn run_lookup(&self, bound: &BoundQuery, runtime: &Arc<Runtime>, format: &RowFormat) -> Result<Option<Rows>> {
        let Some(lookup) = Lookup::new(bound) else {
            return Ok(None);
        };
        let rows = lookup.run(&[], runtime, format).await?;
        // `has_column_privilege` needs what `prepare` loads.
        if let (Some(_), Some(slot)) = (&rows, &self.slot)
            && !self.query.has_word("has_column_privilege")
        {
            let job = Job {
                is_generic: true,
                ..self.clone()
            };
            let generic = Box::pin(prepare(&job)).await.ok();
            *slot.lock() = generic
                .and_then(|(generic, _)| Lookup::reusable(generic, bound))
                .map(Arc::new);
        }
        Ok(rows)
    }

    async fn run_attempt(
        &self,
        format: &RowFormat,
        outputs: &mpsc::Sender<JobOutput>,
        header_sent: &mut bool,
    ) -> Result<()> {
        let (bound, runtime) = prepare(self).await?;
        let header = Arc::new(ResultHeader::new(&bound, self.query.mode));
        if self.query.mode == QueryMode::Rows
            && let Some(rows) = self.run_lookup(&bound, &runtime, format).await?
        {
            send(outputs, JobOutput::ResultHeader(header)).await?;
            return send(outputs, JobOutput::Rows(rows)).await;
        }
        let mut batches = self.execute(&bound, &runtime).await?;
        let encoder = Encoder {
            types: &header.types,
            format,
            session: &runtime.session,
        };
        let mut rows = self.new_chunk();
        while let Some(batch) = batches.try_next().await? {
            for row in 0..batch.num_rows() {
                self.cancellation.check()?;
                rows.push(&encoder, batch.columns().iter().map(|array| (array, row)))?;
                if rows.bytes.len() >= if *header_sent { CHUNK_BYTES } else { FIRST_CHUNK_BYTES } {
                    if !mem::replace(header_sent, true) {
                        send(outputs, JobOutput::ResultHeader(header.clone())).await?;
                    }
                    send(outputs, JobOutput::Rows(mem::replace(&mut rows, self.new_chunk()))).await?;
                }
            }
        }
        if !mem::replace(header_sent, true) {
            send(outputs, JobOutput::ResultHeader(header)).await?;
        }
        send(outputs, JobOutput::Rows(rows)).await
    }

    async fn execute(
        &self,
        bound: &BoundQuery,
        runtime: &Arc<Runtime>,
    ) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let plan = runtime.plan(&bound.relation).await?;
        let texts = match self.query.mode {
            QueryMode::Rows => return Ok(runtime.execute(plan)?.map_err(Error::from).boxed()),
            QueryMode::Describe => vec![bound.names.clone(), bound.type_names.clone()],
            QueryMode::Explain => vec![
                [
                    plan_lines(&DisplayableExecutionPlan::new(&*plan)),
                    explain_subqueries(bound, runtime).await?,
                ]
                .concat(),
            ],
            QueryMode::ExplainAnalyze => {
                let mut batches = runtime.execute(plan.clone())?;
                while batches.try_next().await?.is_some() {}
                vec![
                    [
                        plan_lines(&DisplayableExecutionPlan::with_metrics(&*plan)),
                        explain_subqueries(bound, runtime).await?,
                    ]
                    .concat(),
                ]
            }
        };
        let columns = texts
            .into_iter()
            .map(|texts| ("text", Arc::new(StringArray::from(texts)) as ArrayRef));
        Ok(stream::iter([Ok(RecordBatch::try_from_iter(columns)?)]).boxed())
    }

    /// Returns false if spilling is disabled or has been tried.
    fn start_spilling(&self) -> bool {
        (self.shared.spill_space.clone()).is_some_and(|space| self.spill_space.set(space).is_ok())
    }

    fn new_chunk(&self) -> Rows {
        Rows::new(MemoryConsumer::new("Answer").register(&self.shared.environment.memory_pool))
    }
}

impl Rows {
    pub(crate) fn new(memory: MemoryReservation) -> Self {
        Rows {
            bytes: Vec::with_capacity(INITIAL_CHUNK_BYTES),
            ends: Vec::new(),
            memory,
        }
    }

    pub(crate) fn push(&mut self, encoder: &Encoder<'_>, row: impl Iterator<Item = impl Cell>) -> Result<()> {
        encoder.write(row, &mut self.bytes, &self.memory)?;
        self.ends.push(self.bytes.len());
        Ok(())
    }
}

impl ResultHeader {
    pub(crate) fn new(bound: &BoundQuery, mode: QueryMode) -> Self {
        let texts = |names: &[&str]| names.iter().map(|name| ((*name).to_owned(), Type::Text)).unzip();
        let (names, types) = match mode {
            QueryMode::Rows => (
                bound.names.clone(),
                bound.relation.columns.iter().map(|column| column.of).collect(),
            ),
            QueryMode::Describe => texts(&["name", "type"]),
            QueryMode::Explain | QueryMode::ExplainAnalyze => texts(&["QUERY PLAN"]),
        };
        ResultHeader {
            names,
            types,
            parameters: bound.parameter_types.clone(),
            warnings: bound.warnings.clone(),
        }
    }
}

fn plan_lines(plan: &DisplayableExecutionPlan<'_>) -> Vec<String> {
    plan.indent(true).to_string().lines().map(str::to_owned).collect()
}

/// Describes the subqueries that did not become joins.
async fn explain_subqueries(bound: &BoundQuery, runtime: &Arc<Runtime>) -> Result<Vec<String>> {
    let (mut pending, mut all) = (bound.relation.subqueries(), Vec::new());
    while let Some(subquery) = pending.pop() {
        let (title, relations) = match (&subquery.keyed, &subquery.inline) {
            (Some(keyed), _) => ("run once for all keys", vec![&keyed.relation]),
            (_, Some(inline)) => ("evaluated for each row", inline.materialized_relations()),
            _ if subquery.parameters.is_empty() => ("run once", vec![&subquery.relation]),
            _ => ("planned and run for each distinct set of outer values", Vec::new()),
        };
        all.push(format!("Subquery, {title}"));
        pending.extend(subquery.relation.subqueries());
        for relation in relations {
            let plan = runtime.plan(relation).await?;
            all.extend(
                plan_lines(&DisplayableExecutionPlan::new(&*plan))
                    .iter()
                    .map(|line| format!("  {line}")),
            );
        }
    }
    Ok(all)
}

async fn send(outputs: &mpsc::Sender<JobOutput>, output: JobOutput) -> Result<()> {
    let sent = outputs.send(output).await;
    sent.map_err(|_| Fault::Cancelled.because("the query was canceled"))
}
