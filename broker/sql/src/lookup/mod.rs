//! Answers a query that reads a few rows by key or index with the interpreter, because planning it would cost far more.
//!
//! Invariant: a lookup returns what DataFusion would return, or declines. It declines if it finds too many rows or an expression
//! fails, and the query is then planned as usual.
//!
//! [`shape`] recognizes a lookup, [`generic`] makes one independent of its parameters, [`cache`] keeps it for a session, and
//! [`cost`] decides whether it may run on the connection's thread. There, [`point`] reads without a job, a timer or a plan.

mod cache;
mod cost;
mod generic;
mod point;
mod shape;

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, ident};
use values::Value;

use crate::bind::BoundQuery;
use crate::encode::{Encoder, RowFormat};
use crate::execute::{Interpreter, Lowering, OuterColumnValues, Runtime, arrays};
use crate::job::{ResultHeader, Rows};
use crate::statement::{Parameter, QueryMode};
use crate::tree::InterpretedPlan;
use crate::{Fault, Result};
pub(crate) use cache::{LookupCache, LookupSlot};
use generic::Variables;
use point::PointAccess;
use shape::TableRead;

/// Limits on what a lookup reads.
const MAX_ROWS: usize = 128;
const MAX_READ_BYTES: usize = 128 << 10;
/// The result is sent as one chunk.
const MAX_RESULT_BYTES: usize = 1 << 20;

/// A bound query that the interpreter can answer.
pub(crate) struct Lookup {
    pub(crate) header: Arc<ResultHeader>,
    plan: InterpretedPlan,
    /// `None` if the query selects only constants.
    read: Option<TableRead>,
    variables: Variables,
    is_cheap: bool,
    point: Option<PointAccess>,
}

impl Lookup {
    /// Returns a lookup for one execution, if the query has the shape of one.
    pub(crate) fn new(bound: &BoundQuery) -> Option<Self> {
        let (plan, read) = shape::recognize(&bound.relation)?;
        Some(Lookup {
            header: Arc::new(ResultHeader::new(bound, QueryMode::Rows)),
            plan,
            read,
            variables: Variables::default(),
            is_cheap: false,
            point: None,
        })
    }

    /// Returns a lookup for any parameter values. `generic` and `custom` are one query, bound without and with such values.
    pub(crate) fn reusable(mut generic: BoundQuery, custom: &BoundQuery) -> Option<Self> {
        let is_cheap = cost::is_cheap(&generic.relation);
        let variables = Variables::extract(&mut generic, custom)?;
        let lookup = Lookup::new(&generic)?;
        Some(Lookup {
            variables,
            is_cheap: is_cheap && lookup.read.iter().all(cost::is_cheap_to_decode),
            point: lookup.read.as_ref().and_then(PointAccess::choose),
            ..lookup
        })
    }

    /// Whether an execution with these parameters is too short to delay the other connections of a thread.
    pub(crate) fn is_cheap(&self, parameters: &[Parameter]) -> bool {
        self.is_cheap && cost::are_small(parameters)
    }

    /// Whether binding the query again would give the same lookup. Fails if the user may no longer read its table.
    pub(crate) async fn is_current(&self) -> Result<bool> {
        match &self.read {
            Some(read) => read.table.is_current().await,
            None => Ok(true),
        }
    }

    /// Returns the result, or `None` to decline.
    pub(crate) async fn run(
        &self,
        parameters: &[Parameter],
        runtime: &Arc<Runtime>,
        format: &RowFormat,
    ) -> Result<Option<Rows>> {
        let Ok(values) = self.variables.evaluate(parameters, runtime) else {
            return Ok(None);
        };
        let rows = match &self.read {
            Some(read) => read_rows(read, &values, runtime).await?,
            None => Some(Vec::new()),
        };
        // An error here need not be the query's: DataFusion reorders conditions.
        Ok(rows.and_then(|rows| self.interpret(&rows, &values, runtime, format).ok()))
    }

    /// Whether [`Self::run_at_once`] may answer, and may run on a connection's thread.
    pub(crate) fn is_point_read(&self, parameters: &[Parameter]) -> bool {
        self.point.is_some() && self.is_cheap(parameters)
    }

    /// Like [`Self::is_current`] and [`Self::run`], but also declines if it would have to wait.
    pub(crate) fn run_at_once(
        &self,
        parameters: &[Parameter],
        runtime: &Arc<Runtime>,
        format: &RowFormat,
    ) -> Result<Option<Rows>> {
        let (Some(read), Some(point)) = (&self.read, &self.point) else {
            return Ok(None);
        };
        read.table.source.may_read(&read.table.topic.name, true)?;
        let values = self.variables.evaluate(parameters, runtime).ok();
        Ok(values.and_then(|values| {
            self.interpret(&point.read(read, &values)?, &values, runtime, format)
                .ok()
        }))
    }

    fn interpret(
        &self,
        scanned: &[Vec<Value>],
        parameters: &OuterColumnValues,
        runtime: &Arc<Runtime>,
        format: &RowFormat,
    ) -> Result<Rows> {
        let encoder = Encoder {
            types: &self.header.types,
            format,
            session: &runtime.session,
        };
        let (mut rows, mut bytes) = (Rows::new(runtime.reservation()), 0);
        let interpreter = Interpreter {
            runtime,
            parameters,
            scanned,
        };
        interpreter.run(&self.plan, &mut |row| {
            assert_eq!(
                row.len(),
                encoder.types.len(),
                "a lookup's row does not match its header"
            );
            bytes += row.iter().map(Value::size).sum::<usize>();
            if bytes > MAX_RESULT_BYTES {
                return Err(Fault::TooLarge.because("the result is too large for a lookup"));
            }
            rows.push(&encoder, row.iter()).map(|()| true)
        })?;
        Ok(rows)
    }
}

/// Reads the rows that may meet the conditions, unless they are too many.
async fn read_rows(
    read: &TableRead,
    values: &OuterColumnValues,
    runtime: &Arc<Runtime>,
) -> Result<Option<Vec<Vec<Value>>>> {
    let filters = pushdown_filters(read, values, runtime)?;
    let fetched = read.table.fetch(&read.decoder, &filters, (MAX_ROWS, MAX_READ_BYTES));
    let Some(batches) = fetched.await? else {
        return Ok(None);
    };
    let mut rows = Vec::new();
    for batch in batches {
        for row in 0..batch.num_rows() {
            let cells = batch.columns().iter().zip(&read.columns);
            rows.push(
                cells
                    .map(|(array, it)| arrays::get(array, it.of, row))
                    .collect::<Result<_>>()?,
            );
        }
    }
    Ok(Some(rows))
}

/// Returns the conditions as DataFusion would pass them to the table.
fn pushdown_filters(read: &TableRead, values: &OuterColumnValues, runtime: &Arc<Runtime>) -> Result<Vec<Expr>> {
    let lowering = Lowering {
        runtime,
        parameters: values.clone(),
    };
    let mut filters = Vec::new();
    for (condition, at) in &read.conditions {
        let name = &read.table.columns[read.projection[*at]].name;
        let renamed = lowering.lower_scalar(condition)?.transform_up(|part| match &part {
            Expr::Column(_) => Ok(Transformed::yes(ident(name))),
            _ => Ok(Transformed::no(part)),
        });
        filters.push(renamed?.data);
    }
    Ok(filters)
}
