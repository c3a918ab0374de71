//! One query, on the engine's threads.
//!
//! Its first rows are held back. Until they are sent, it can restart unnoticed: with a wider column,
//! smaller batches or 64-bit literals.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;
use values::Type;

use crate::bind::{Bound, Dialect, is_overflow};
use crate::cancellation::Cancellation;
use crate::encode::{Encoder, RowFormat};
use crate::engine::Shared;
use crate::execute::Runtime;
use crate::plan::prepare;
use crate::settings::Settings;
use crate::statement::{Query, QueryMode};
use crate::{Error, Fault, Result, Source};

/// Bytes of the first rows, and of each further piece.
const HELD_BYTES: usize = 4 << 20;
const PIECE_BYTES: usize = 256 << 10;
/// So often a query begins at most.
const MAX_TRIES: usize = 16;

/// A query, and all that it needs.
pub(crate) struct Job {
    pub(crate) shared: Arc<Shared>,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) settings: Settings,
    pub(crate) query: Query,
    /// Without one it is not run, and only its head is told.
    pub(crate) form: Option<RowFormat>,
    pub(crate) cancellation: Cancellation,
    /// The batch size of operators that copy values. Wide rows lower it.
    pub(crate) copy_batch_rows: Arc<AtomicUsize>,
}

/// What a job sends, in this order.
pub(crate) enum JobOutput {
    ResultHeader(ResultHeader),
    Rows(Rows),
    End(Result<()>),
}

/// The columns of a result.
#[derive(Debug, Default)]
pub(crate) struct ResultHeader {
    pub(crate) names: Vec<String>,
    pub(crate) types: Vec<Type>,
    /// The types of the parameters.
    pub(crate) parameters: Vec<Type>,
}

/// Rows as they are sent. They count as the engine's memory.
pub(crate) struct Rows {
    pub(crate) bytes: Vec<u8>,
    /// Where each ends.
    pub(crate) ends: Vec<usize>,
    memory: MemoryReservation,
}

impl Job {
    pub(crate) async fn run(&self, pieces: &mpsc::Sender<JobOutput>) -> Result<()> {
        let Some(form) = &self.form else {
            let header = ResultHeader::of(&prepare(self, Dialect::Postgres).await?.0, self.query.wants);
            return send(pieces, JobOutput::ResultHeader(header)).await;
        };
        let (mut tries, mut has_told, mut dialect) = (1, false, Dialect::Postgres);
        loop {
            let batch_rows = self.copy_batch_rows.load(Ordering::Relaxed);
            match self.answer(form, dialect, pieces, &mut has_told).await {
                ended if has_told || tries == MAX_TRIES => return ended,
                Err(error) if error.fault == Fault::Changed => {}
                Err(error)
                    if error.fault == Fault::Memory && self.copy_batch_rows.load(Ordering::Relaxed) < batch_rows => {}
                Err(error) if is_overflow(&error) && dialect == Dialect::Postgres => dialect = Dialect::DataFusion,
                ended => return ended,
            }
            tries += 1;
        }
    }

    async fn answer(
        &self,
        form: &RowFormat,
        dialect: Dialect,
        pieces: &mpsc::Sender<JobOutput>,
        has_told: &mut bool,
    ) -> Result<()> {
        let (bound, runtime) = prepare(self, dialect).await?;
        let mut head = ResultHeader::of(&bound, self.query.wants);
        let (types, mut batches) = (head.types.clone(), self.begin(&bound, &runtime).await?);
        let encoder = Encoder {
            types: &types,
            format: form,
            session: &runtime.session,
        };
        let mut rows = self.no_rows();
        while let Some(batch) = batches.try_next().await? {
            for row in 0..batch.num_rows() {
                self.cancellation.check()?;
                encoder.write(&batch, row, &mut rows.bytes, &rows.memory)?;
                rows.ends.push(rows.bytes.len());
                if rows.bytes.len() >= if *has_told { PIECE_BYTES } else { HELD_BYTES } {
                    if !mem::replace(has_told, true) {
                        send(pieces, JobOutput::ResultHeader(mem::take(&mut head))).await?;
                    }
                    send(pieces, JobOutput::Rows(mem::replace(&mut rows, self.no_rows()))).await?;
                }
            }
        }
        if !mem::replace(has_told, true) {
            send(pieces, JobOutput::ResultHeader(head)).await?;
        }
        send(pieces, JobOutput::Rows(rows)).await
    }

    async fn begin(&self, bound: &Bound, runtime: &Arc<Runtime>) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let steps = runtime.plan(&bound.relation).await?;
        let texts = match self.query.wants {
            QueryMode::Rows => return Ok(runtime.execute(steps)?.map_err(Error::from).boxed()),
            QueryMode::Columns => vec![
                bound.names.clone(),
                bound.relation.columns.iter().map(|it| it.of.to_string()).collect(),
            ],
            QueryMode::Plan => vec![
                [
                    lines(&DisplayableExecutionPlan::new(&*steps)),
                    subquery_lines(bound, runtime).await?,
                ]
                .concat(),
            ],
            QueryMode::Analysis => {
                let mut batches = runtime.execute(steps.clone())?;
                while batches.try_next().await?.is_some() {}
                vec![
                    [
                        lines(&DisplayableExecutionPlan::with_metrics(&*steps)),
                        subquery_lines(bound, runtime).await?,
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

    fn no_rows(&self) -> Rows {
        Rows {
            bytes: Vec::new(),
            ends: Vec::new(),
            memory: MemoryConsumer::new("Answer").register(&self.shared.environment.memory_pool),
        }
    }
}

impl ResultHeader {
    fn of(bound: &Bound, wants: QueryMode) -> Self {
        let texts = |names: &[&str]| names.iter().map(|name| ((*name).to_owned(), Type::Text)).unzip();
        let (names, types) = match wants {
            QueryMode::Rows => (
                bound.names.clone(),
                bound.relation.columns.iter().map(|column| column.of).collect(),
            ),
            QueryMode::Columns => texts(&["name", "type"]),
            QueryMode::Plan | QueryMode::Analysis => texts(&["QUERY PLAN"]),
        };
        ResultHeader {
            names,
            types,
            parameters: bound.parameter_types.clone(),
        }
    }
}

fn lines(steps: &DisplayableExecutionPlan<'_>) -> Vec<String> {
    steps.indent(true).to_string().lines().map(str::to_owned).collect()
}

/// Describes the subqueries that did not become joins.
async fn subquery_lines(bound: &Bound, runtime: &Arc<Runtime>) -> Result<Vec<String>> {
    let (mut pending, mut all) = (bound.relation.subqueries(), Vec::new());
    while let Some(subquery) = pending.pop() {
        let (title, relations) = match (&subquery.keyed, &subquery.inline) {
            (Some(keyed), _) => ("run once for all keys", vec![&keyed.relation]),
            (_, Some(inline)) => ("evaluated for each row", inline.stored_relations()),
            _ if subquery.parameters.is_empty() => ("run once", vec![&subquery.relation]),
            _ => ("planned and run for each distinct set of outer values", Vec::new()),
        };
        all.push(format!("Subquery, {title}"));
        pending.extend(subquery.relation.subqueries());
        for relation in relations {
            let steps = runtime.plan(relation).await?;
            all.extend(
                lines(&DisplayableExecutionPlan::new(&*steps))
                    .iter()
                    .map(|line| format!("  {line}")),
            );
        }
    }
    Ok(all)
}

async fn send(pieces: &mpsc::Sender<JobOutput>, piece: JobOutput) -> Result<()> {
    let sent = pieces.send(piece).await;
    sent.map_err(|_| Fault::Cancelled.because("the query was canceled"))
}
