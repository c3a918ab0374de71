//! Interprets an [`InterpretedPlan`] for one outer row of a subquery, or for a lookup.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use datafusion::execution::memory_pool::MemoryReservation;
use values::{Type, Value};

use super::aggregate::{RowwiseAgg, append_sort_key, row_bytes};
use super::evaluate::{Evaluator, zip_row_sets};
use super::program::OuterColumnValues;
use super::subquery::get_or_try_init;
use super::{Runtime, generic_aggregates};
use crate::tree::{AggregateImpl, ColumnId, InterpretedPlan, Kind, Op, PlanStep, Relation, Scalar};
use crate::{Fault, Result};

type Rows = Vec<Vec<Value>>;
/// Receives each row, and returns `false` to stop.
type Sink<'a> = &'a mut dyn FnMut(&[Value]) -> Result<bool>;

#[derive(Default)]
pub(crate) struct MaterializedRows(OnceLock<(HashMap<Vec<u8>, Rows>, MemoryReservation)>);

pub(crate) struct Interpreter<'a> {
    pub(crate) runtime: &'a Arc<Runtime>,
    pub(crate) parameters: &'a OuterColumnValues,
    /// The rows of the plan's scan. Only a lookup has one.
    pub(crate) scanned: &'a [Vec<Value>],
}

impl Interpreter<'_> {
    /// Passes the rows of `node` to `sink`. Returns `false` if the sink stopped early.
    pub(crate) fn run(&self, node: &InterpretedPlan, sink: Sink<'_>) -> Result<bool> {
        let scalars = &node.scalars[..];
        let op = match &node.step {
            PlanStep::Materialized(relation, rows) => return self.lookup_materialized_rows(node, relation, rows, sink),
            PlanStep::Run(op) => op,
        };
        match (op, &node.inputs[..]) {
            (Op::Values(rows), _) => {
                let width = node.columns.len();
                try_all((0..*rows).map(|row| sink(&self.eval_scalars(&scalars[row * width..][..width], &[], &[])?)))
            }
            (Op::Scan(_), _) => try_all(self.scanned.iter().map(|row| sink(row))),
            (Op::Union, inputs) => try_all(inputs.iter().map(|input| self.run(input, sink))),
            (Op::Project, [input]) => self.run(input, &mut |row| {
                sink(&self.eval_scalars(scalars, &input.columns, row)?)
            }),
            (Op::Filter, [input]) => self.run(input, &mut |row| match self.eval_scalar(
                &scalars[0],
                &input.columns,
                row,
            )? {
                Value::Bool(true) => sink(row),
                _ => Ok(true),
            }),
            (Op::Unnest { is_outer }, [input]) => {
                self.run(
                    input,
                    &mut |row| match zip_row_sets(self.eval_scalars(scalars, &input.columns, row)?).array() {
                        [] if *is_outer => sink(&[row, &vec![Value::Null; scalars.len() + 1]].concat()),
                        sets => try_all(sets.iter().map(|added| sink(&[row, added.array()].concat()))),
                    },
                )
            }
            (Op::Limit, [input]) => {
                let count =
                    |at: usize, clause| self.runtime.eval_limit_or_offset(&scalars[at], self.parameters, clause);
                let (offset, limit, mut seen, mut is_wanted) =
                    (count(0, "OFFSET")?.unwrap_or(0), count(1, "LIMIT")?, 0, true);
                if limit != Some(0) {
                    self.run(input, &mut |row| {
                        seen += 1;
                        is_wanted = seen <= offset || sink(row)?;
                        Ok(is_wanted && limit.is_none_or(|limit| seen < offset + limit))
                    })?;
                }
                Ok(is_wanted)
            }
            (Op::Sort(directions), [input]) => {
                let (mut rows, memory) = (Vec::new(), self.runtime.reservation());
                self.run(input, &mut |row| {
                    let (values, mut key) = (self.eval_scalars(scalars, &input.columns, row)?, Vec::new());
                    (0..values.len())
                        .for_each(|at| append_sort_key(scalars[at].of, &values[at], directions[at], &mut key));
                    memory.try_grow(key.len() + row_bytes(row))?;
                    rows.push((key, row.to_vec()));
                    Ok(true)
                })?;
                rows.sort_by(|one, other| one.0.cmp(&other.0));
                try_all(rows.iter().map(|(_, row)| sink(row)))
            }
            (Op::Aggregate, [input]) => self.aggregate(scalars, input, sink),
            _ => Err(Fault::Internal.because("an operator cannot be interpreted")),
        }
    }

    fn lookup_materialized_rows(
        &self,
        node: &InterpretedPlan,
        relation: &Relation,
        rows: &MaterializedRows,
        sink: Sink<'_>,
    ) -> Result<bool> {
        let (rows, _) = get_or_try_init(&rows.0, || {
            let (mut rows, memory) = (HashMap::<_, Rows>::new(), self.runtime.reservation());
            self.runtime.for_each_row(relation, Arc::default(), |mut row| {
                let values = row.split_off(node.columns.len());
                if !values.iter().any(Value::is_null) {
                    let key = hash_key(&node.scalars, &values);
                    memory.try_grow(key.len() + row_bytes(&row) + row_bytes(&values))?;
                    rows.entry(key).or_default().push(row);
                }
                Ok(true)
            })?;
            Ok((rows, memory))
        })?;
        self.runtime.cancellation.check()?;
        let found = rows.get(&hash_key(&node.scalars, &self.eval_scalars(&node.scalars, &[], &[])?));
        try_all(found.into_iter().flatten().map(|row| sink(row)))
    }

    fn aggregate(&self, scalars: &[Scalar], input: &InterpretedPlan, sink: Sink<'_>) -> Result<bool> {
        let (keys, calls) = scalars.split_at(scalars.partition_point(|scalar| !scalar.kind.is_aggregate()));
        let aggregates = calls.iter().map(|scalar| {
            let Kind::Aggregate(call) = &scalar.kind else {
                unreachable!("the keys come before the calls")
            };
            let aggregate = match (&call.reducer, call.reducer.name()) {
                (AggregateImpl::Rowwise(aggregate), _) => *aggregate,
                (_, "min") => &generic_aggregates::MIN,
                (_, "max") => &generic_aggregates::MAX,
                _ => &generic_aggregates::COUNT,
            };
            RowwiseAgg::new(aggregate, call, &scalar.operands, scalar.of, self.runtime)
        });
        let aggregates: Vec<_> = aggregates.collect();
        let start = |keys: Vec<Value>| (keys, aggregates.iter().map(RowwiseAgg::new_group).collect::<Vec<_>>());
        let mut groups: HashMap<_, _> = keys
            .is_empty()
            .then(|| (Vec::new(), start(Vec::new())))
            .into_iter()
            .collect();
        let (memory, mut bytes) = (self.runtime.reservation(), 0);
        self.run(input, &mut |row| {
            let values = self.eval_scalars(keys, &input.columns, row)?;
            let (_, states) = groups.entry(hash_key(keys, &values)).or_insert_with(|| {
                bytes += 2 * row_bytes(&values) + 256 * calls.len();
                start(values)
            });
            for ((aggregate, state), call) in aggregates.iter().zip(states).zip(calls) {
                let (filter, operands) = call.operands.split_last().expect("the last operand is the filter");
                if self.eval_scalar(filter, &input.columns, row)? == Value::Bool(true) {
                    let before = state.size();
                    aggregate.add_values(state, &self.eval_scalars(operands, &input.columns, row)?)?;
                    bytes += state.size().saturating_sub(before);
                }
            }
            if bytes > memory.size() {
                memory.try_resize(bytes + bytes / 8)?;
            }
            Ok(true)
        })?;
        try_all(groups.into_values().map(|(mut row, states)| {
            for (aggregate, state) in aggregates.iter().zip(&states) {
                row.push(aggregate.result(state)?);
            }
            sink(&row)
        }))
    }

    fn eval_scalar(&self, scalar: &Scalar, columns: &[ColumnId], row: &[Value]) -> Result<Value> {
        let column = |id: ColumnId, _: Type| {
            Ok(columns
                .iter()
                .position(|it| *it == id)
                .map_or_else(|| &self.parameters[&id], |at| &row[at])
                .clone())
        };
        Evaluator::new(self.runtime, &column).evaluate(scalar)
    }

    fn eval_scalars(&self, scalars: &[Scalar], columns: &[ColumnId], row: &[Value]) -> Result<Vec<Value>> {
        let mut bytes = 0;
        let each = scalars.iter().map(|scalar| {
            let value = self.eval_scalar(scalar, columns, row)?;
            bytes += value.size();
            self.runtime.session.check_size(bytes / 2)?;
            Ok(value)
        });
        each.collect()
    }
}

fn hash_key(scalars: &[Scalar], values: &[Value]) -> Vec<u8> {
    values::row_key(scalars.iter().map(|scalar| scalar.of), values)
}

/// Like `Iterator::all`, but also stops at the first error.
fn try_all(mut results: impl Iterator<Item = Result<bool>>) -> Result<bool> {
    results.find(|result| *result != Ok(true)).unwrap_or(Ok(true))
}
