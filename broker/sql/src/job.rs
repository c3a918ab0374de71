//! One query, on the engine's threads.
//!
//! Its first rows are held back. Until they leave, a value that makes a column wider has it begin anew, unnoticed.

use std::mem;
use std::sync::{Arc, Weak};

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::Schema;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::execute_stream;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use crate::dialect::{MAX_COLUMNS, told};
use crate::encode::{Encoder, RowFormat};
use crate::engine::Shared;
use crate::plan::Plan;
use crate::postgres::parameters;
use crate::settings::Settings;
use crate::statement::{Query, QueryMode};
use crate::types::Type;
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
    /// It is gone when nobody waits for the answer.
    pub(crate) awaited: Weak<()>,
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
    /// Those that were found for parameters without a value.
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
            return send(pieces, JobOutput::ResultHeader(self.describe().await?)).await;
        };
        let (mut tries, mut has_told) = (1, false);
        loop {
            match self.answer(form, pieces, &mut has_told).await {
                Err(error) if error.fault == Fault::Changed && !has_told && tries < MAX_TRIES => tries += 1,
                ended => return ended,
            }
        }
    }

    async fn answer(&self, form: &RowFormat, pieces: &mpsc::Sender<JobOutput>, has_told: &mut bool) -> Result<()> {
        let (mut head, mut batches) = self.begin().await?;
        let (types, zone) = (head.types.clone(), self.settings.zone().parse::<Tz>()?);
        let mut rows = self.no_rows();
        while let Some(batch) = batches.try_next().await? {
            let encoder = Encoder::new(&batch, &types, zone)?;
            for row in 0..batch.num_rows() {
                encoder.write(row, form, &mut rows.bytes)?;
                rows.ends.push(rows.bytes.len());
                if rows.bytes.len() > rows.memory.size() {
                    rows.memory.try_resize(rows.bytes.capacity())?;
                }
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

    async fn begin(&self) -> Result<(ResultHeader, BoxStream<'static, Result<RecordBatch>>)> {
        let plan = Plan::of(&self.query, self).await?;
        let steps = plan.steps(&self.awaited).await?;
        let head = ResultHeader::of(&steps.schema())?;
        let run = || execute_stream(steps.clone(), plan.state.task_ctx());
        let texts = match self.query.wants {
            QueryMode::Rows => return Ok((head, run()?.map_err(Error::from).boxed())),
            QueryMode::Columns => vec![
                head.names,
                head.types.iter().map(|it| it.facts().name.to_owned()).collect(),
            ],
            QueryMode::Plan => lines(&DisplayableExecutionPlan::new(&*steps)),
            QueryMode::Analysis => {
                let mut batches = run()?;
                while batches.try_next().await?.is_some() {}
                lines(&DisplayableExecutionPlan::with_metrics(&*steps))
            }
        };
        let head = ResultHeader::about(self.query.wants).unwrap_or_default();
        let columns = texts
            .into_iter()
            .map(|texts| Arc::new(StringArray::from(texts)) as ArrayRef);
        let batch = RecordBatch::try_from_iter(head.names.iter().zip(columns))?;
        Ok((head, stream::iter([Ok(batch)]).boxed()))
    }

    /// The types of parameters by where they stand, text where that does not say, and the columns that come of them.
    async fn describe(&self) -> Result<ResultHeader> {
        let mut parameters = vec![Type::Text; self.query.parameters()];
        if !parameters.is_empty()
            && let Ok(plan) = Plan::of(&self.query, self).await
        {
            let found = plan.logical.get_parameter_types().unwrap_or_default();
            for (place, parameter) in parameters.iter_mut().enumerate() {
                if let Some(Some(found)) = found.get(&format!("${}", place + 1)) {
                    *parameter = Type::of(found);
                }
            }
        }
        let nulls = parameters.iter().map(|it| Some(parameters::null(*it)));
        let query = self.query.bound(&nulls.collect::<Vec<_>>())?;
        let Plan { state, logical } = Plan::of(&query, self).await?;
        let typed = state
            .analyzer()
            .execute_and_check(logical, state.config_options(), |_, _| {})?;
        let head = ResultHeader::about(query.wants).map_or_else(|| ResultHeader::of(typed.schema().as_arrow()), Ok)?;
        Ok(ResultHeader { parameters, ..head })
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
    fn of(schema: &Schema) -> Result<Self> {
        let fields = schema.fields();
        if fields.len() > MAX_COLUMNS {
            return Err(Fault::TooLarge.because(format!("the query exceeds {MAX_COLUMNS} columns")));
        }
        Ok(ResultHeader {
            names: fields.iter().map(|field| told(field.name()).to_owned()).collect(),
            types: fields.iter().map(|field| Type::of(field.data_type())).collect(),
            parameters: Vec::new(),
        })
    }

    /// That of an answer about a query.
    fn about(wants: QueryMode) -> Option<Self> {
        let names: &[&str] = match wants {
            QueryMode::Rows => return None,
            QueryMode::Columns => &["name", "type"],
            QueryMode::Plan | QueryMode::Analysis => &["QUERY PLAN"],
        };
        Some(ResultHeader {
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            types: vec![Type::Text; names.len()],
            parameters: Vec::new(),
        })
    }
}

fn lines(steps: &DisplayableExecutionPlan<'_>) -> Vec<Vec<String>> {
    vec![steps.indent(true).to_string().lines().map(str::to_owned).collect()]
}

async fn send(pieces: &mpsc::Sender<JobOutput>, piece: JobOutput) -> Result<()> {
    let sent = pieces.send(piece).await;
    sent.map_err(|_| Fault::Cancelled.because("the query was canceled"))
}
