//! Turns relational operators into DataFusion's logical plan. Each plan has exactly its operator's columns, named by their ids.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use datafusion::catalog::TableProvider;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::{NullHandling, UnnestOptions};
use datafusion::datasource::provider_as_source;
use datafusion::functions_table::generate_series::{GenSeriesArgs, GenerateSeriesTable};
use datafusion::logical_expr::WindowFrameBound::{Following, Preceding};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, WindowFunction};
use datafusion::logical_expr::{
    Expr, ExprSchemable, JoinType, LogicalPlan, LogicalPlanBuilder, WindowFunctionDefinition, cast, ident, lit,
};
use values::{Type, Value};

use super::aggregate::RowwiseAgg;
use super::generic_aggregates::GROUP_KEY;
use super::lower_scalar::{Lowering, column, column_name};
use super::{Program, arrays, window_guard};
use crate::Result;
use crate::tree::{AggregateCall, AggregateImpl, Column, Kind, Op, Relation, Scalar, SortDirection, compares_natively};

/// The operands of aggregates and window functions, which a projection computes before them.
#[derive(Default)]
struct ProjectedOperands {
    named: Vec<(Scalar, String)>,
    computed: Vec<Expr>,
}

impl Lowering<'_> {
    pub(super) fn lower_relation(&self, relation: &Relation) -> Result<LogicalPlan> {
        let input = |at: usize| self.lower_relation(&relation.inputs[at]).map(LogicalPlanBuilder::new);
        let (scalars, columns) = (&relation.scalars[..], &relation.columns[..]);
        let plan = match &relation.op {
            Op::Scan(table) => rename_columns(scan("t", table.clone())?, columns)?,
            Op::Values(rows) => self.lower_values(*rows, scalars, columns)?,
            Op::Project => {
                let computed = scalars.iter().zip(columns).map(|(it, to)| {
                    Ok(alias_as_column(
                        self.lower_projection_expr(it, &relation.inputs[0])?,
                        to,
                    ))
                });
                input(0)?.project(computed.collect::<Result<Vec<_>>>()?)?
            }
            // DataFusion would copy the subquery to the inputs of the join, but it moves no filter through a pinned program.
            Op::Filter
                if scalars[0]
                    .clone()
                    .conjuncts()
                    .first()
                    .is_some_and(Scalar::has_correlated_subquery)
                    && matches!(relation.inputs[0].op, Op::Join(kind) if !kind.is_outer()) =>
            {
                let kept = columns.iter().map(|it| column(it.id));
                let passes = Program::wrap_in_udf(&scalars[0], true, &self.parameters, self.runtime).alias("passes");
                let tested = input(0)?.project(kept.clone().chain([passes]))?;
                tested.filter(ident("passes"))?.project(kept)?
            }
            Op::Filter => input(0)?.filter(self.lower_condition(&scalars[0])?.unwrap_or(lit(true)))?,
            Op::Join(kind) => match (input(0)?, input(1)?.build()?, self.lower_condition(&scalars[0])?) {
                (left, right, None) if *kind == JoinType::Inner => left.cross_join(right)?,
                (left, right, on) => left.join_on(right, *kind, [on.unwrap_or(lit(true))])?,
            },
            Op::Aggregate => self.lower_aggregate(input(0)?, relation)?,
            Op::Window => self.lower_window(input(0)?, relation)?,
            Op::Unnest { is_outer } => match self.lower_generate_series(relation).filter(|_| !is_outer) {
                Some(series) => series?,
                None => self.lower_unnest(input(0)?, relation, *is_outer)?,
            },
            Op::Sort(directions) => {
                let keys = scalars.iter().zip(directions);
                let keys = keys.map(|(key, it)| {
                    Ok(self
                        .lower_scalar(&relation.inputs[0].sort_key(key))?
                        .sort(!it.is_descending, it.nulls_first))
                });
                input(0)?.sort(keys.collect::<Result<Vec<_>>>()?)?
            }
            Op::Limit => input(0)?.limit(
                self.runtime
                    .eval_limit_or_offset(&scalars[0], &self.parameters, "OFFSET")?
                    .unwrap_or(0),
                self.runtime
                    .eval_limit_or_offset(&scalars[1], &self.parameters, "LIMIT")?,
            )?,
            Op::Union => rename_columns(input(0)?, columns)?.union(rename_columns(input(1)?, columns)?.build()?)?,
            Op::Recursive { table, is_distinct } => {
                let step = rename_columns(input(1)?, columns)?.build()?;
                rename_columns(input(0)?, columns)?.to_recursive_query(column_name(*table), step, *is_distinct)?
            }
            Op::WorkTable(table) => {
                let fields = columns
                    .iter()
                    .map(|it| Field::new(column_name(it.id), arrays::storage_type(it.of), true));
                let work_table =
                    CteWorkTable::new(&column_name(*table), Arc::new(Schema::new(fields.collect::<Vec<_>>())));
                rename_columns(scan(&column_name(*table), Arc::new(work_table))?, columns)?
            }
        };
        self.runtime.cancellation.check()?;
        Ok(plan.build()?)
    }

    fn lower_values(&self, rows: usize, scalars: &[Scalar], columns: &[Column]) -> Result<LogicalPlanBuilder> {
        if columns.is_empty() {
            return Ok(LogicalPlanBuilder::empty(rows > 0));
        }
        let memory = self.runtime.reservation();
        let value = |scalar: &Scalar| {
            let value = self.runtime.eval_with_parameters(scalar, &self.parameters)?;
            memory.try_grow(value.size())?;
            Ok(value)
        };
        let rows = scalars.chunks(columns.len()).map(|row| row.iter().map(value).collect());
        let names: Vec<_> = columns
            .iter()
            .map(|column| (column_name(column.id), column.of))
            .collect();
        rename_columns(
            scan("t", arrays::memory_table(&names, &rows.collect::<Result<Vec<_>>>()?)?)?,
            columns,
        )
    }

    fn lower_aggregate(&self, input: LogicalPlanBuilder, relation: &Relation) -> Result<LogicalPlanBuilder> {
        let (scalars, columns) = (&relation.scalars, &relation.columns);
        let (mut operands, mut keys, mut calls) = (ProjectedOperands::default(), Vec::new(), Vec::new());
        for (scalar, output) in scalars.iter().zip(columns) {
            let first = AggregateCall {
                reducer: AggregateImpl::Rowwise(&GROUP_KEY),
                is_distinct: false,
                order: Vec::new(),
            };
            let (call, arguments) = match &scalar.kind {
                Kind::Aggregate(call) => (call, scalar.operands.clone()),
                _ if compares_natively(scalar.of) => {
                    operands.computed.push(alias_as_column(
                        self.lower_projection_expr(scalar, &relation.inputs[0])?,
                        output,
                    ));
                    keys.push(column(output.id));
                    continue;
                }
                // Equal values can have different representations, such as 1.0 and 1.00. A group keeps its first value.
                _ => {
                    operands.computed.push(
                        self.lower_scalar(&scalar.clone().into_sort_key())?
                            .alias(format!("key{}", output.id)),
                    );
                    keys.push(ident(format!("key{}", output.id)));
                    (&first, vec![scalar.clone(), Scalar::boolean(true)])
                }
            };
            let (function, arguments, is_distinct) =
                self.lower_aggregate_call(call, &arguments, scalar.of, output, &mut operands)?;
            let WindowFunctionDefinition::AggregateUDF(function) = function else {
                unreachable!("the binder requires OVER for a window function")
            };
            let call = AggregateFunction::new_udf(function, arguments, is_distinct, None, Vec::new(), None);
            calls.push(alias_as_column(Expr::AggregateFunction(call), output));
        }
        if scalars.is_empty() {
            return Ok(LogicalPlanBuilder::empty(true));
        }
        cast_columns(input.project(operands.computed)?.aggregate(keys, calls)?, columns)
    }

    fn lower_window(&self, input: LogicalPlanBuilder, relation: &Relation) -> Result<LogicalPlanBuilder> {
        let kept = &relation.inputs[0].columns;
        let mut operands = ProjectedOperands {
            named: Vec::new(),
            computed: kept.iter().map(|it| column(it.id)).collect(),
        };
        let mut calls = Vec::new();
        for (scalar, output) in relation.scalars.iter().zip(&relation.columns[kept.len()..]) {
            let Kind::Window(window) = &scalar.kind else {
                unreachable!("a window operator has only window calls")
            };
            let (arguments, keys) = scalar
                .operands
                .split_at(scalar.operands.len() - window.partitions - window.order.len());
            let (function, arguments, is_distinct) =
                self.lower_aggregate_call(&window.function, arguments, scalar.of, output, &mut operands)?;
            let keys = keys
                .iter()
                .map(|key| self.project_operand(relation.inputs[0].sort_key(key), output, &mut operands));
            let mut keys = keys.collect::<Result<Vec<_>>>()?;
            for bound in [&window.frame.start_bound, &window.frame.end_bound] {
                let (Preceding(offset) | Following(offset)) = bound else {
                    continue;
                };
                let layout = match offset.data_type() {
                    DataType::Interval(_) => DataType::Timestamp(TimeUnit::Microsecond, None),
                    wide @ (DataType::Decimal128(..) | DataType::Decimal256(..)) => wide,
                    _ => continue,
                };
                let key = keys.pop().expect("an offset of RANGE has a key");
                keys.push(cast(key, layout));
            }
            let order = keys.split_off(window.partitions).into_iter().zip(&window.order);
            let mut call = WindowFunction::new(
                window_guard::with_resource_guard(function, window, self.runtime),
                arguments,
            );
            call.params.order_by = order
                .map(|(key, it): (_, &SortDirection)| key.sort(!it.is_descending, it.nulls_first))
                .collect();
            call.params.partition_by = keys;
            call.params.window_frame = window.frame.clone();
            call.params.distinct = is_distinct;
            call.params.null_treatment = window.ignores_nulls.then_some(NullTreatment::IgnoreNulls);
            calls.push(alias_as_column(Expr::from(call), output));
        }
        let plan = calls
            .into_iter()
            .try_fold(input.project(operands.computed)?, |plan, call| {
                self.runtime.cancellation.check()?;
                plan.window([call])
            })?;
        cast_columns(plan, &relation.columns)
    }

    /// DataFusion's function for a call, its arguments, and whether DataFusion applies `DISTINCT`.
    fn lower_aggregate_call(
        &self,
        call: &AggregateCall,
        scalars: &[Scalar],
        returns: Type,
        output: &Column,
        operands: &mut ProjectedOperands,
    ) -> Result<(WindowFunctionDefinition, Vec<Expr>, bool)> {
        let (filter, arguments) = scalars.split_last().expect("the last operand is the filter");
        // Arguments are evaluated only for rows that pass the filter.
        let filtered = |argument: &Scalar| argument.clone().null_unless(filter.clone());
        let (function, arguments, is_distinct): (_, Vec<_>, _) = match &call.reducer {
            AggregateImpl::Rowwise(aggregate) => {
                let function = RowwiseAgg::new(aggregate, call, scalars, returns, self.runtime).into_udaf();
                (
                    function.into(),
                    arguments.iter().map(filtered).chain([filter.clone()]).collect(),
                    false,
                )
            }
            AggregateImpl::Native(function) => {
                let arguments = [filtered(&arguments[0])]
                    .into_iter()
                    .chain(arguments[1..].iter().cloned());
                (function.clone().into(), arguments.collect(), call.is_distinct)
            }
            AggregateImpl::Window(function) => (function.clone().into(), arguments.to_vec(), false),
        };
        let arguments = arguments
            .into_iter()
            .map(|argument| self.project_operand(argument, output, operands));
        Ok((function, arguments.collect::<Result<_>>()?, is_distinct))
    }

    fn project_operand(&self, scalar: Scalar, output: &Column, operands: &mut ProjectedOperands) -> Result<Expr> {
        if let Some((_, name)) = operands
            .named
            .iter()
            .find(|(known, _)| *known == scalar && !scalar.is_volatile())
        {
            return Ok(ident(name));
        }
        let (lowered, name) = (
            self.lower_column_value(&scalar)?,
            format!("operand{}_{}", output.id, operands.named.len()),
        );
        if lowered.as_literal().is_some() {
            return Ok(lowered);
        }
        operands.computed.push(lowered.alias(&name));
        operands.named.push((scalar, name.clone()));
        Ok(ident(name))
    }

    fn lower_unnest(
        &self,
        input: LogicalPlanBuilder,
        relation: &Relation,
        is_outer: bool,
    ) -> Result<LogicalPlanBuilder> {
        let (kept, added) = relation.columns.split_at(relation.inputs[0].columns.len());
        let kept = kept.iter().map(|it| column(it.id));
        // The temporary column with the list to unnest uses the ordinality column's id until the final projection.
        let rows = Column {
            id: added[added.len() - 1].id,
            of: Type::Record,
        };
        let sets = alias_as_column(
            self.lower_scalar(&Scalar::new(Type::Record, Kind::Zip, relation.scalars.clone()))?,
            &rows,
        );
        let nulls = if is_outer {
            NullHandling::PreserveAndExpandEmpty
        } else {
            NullHandling::Drop
        };
        let plan = input.project(kept.clone().chain([sets]))?;
        let list = datafusion::common::Column::new_unqualified(column_name(rows.id));
        let plan = plan.unnest_columns_with_options(vec![list], UnnestOptions::new().with_null_handling(nulls))?;
        let fields = added.iter().enumerate();
        let fields = fields.map(|(at, it)| {
            Ok(alias_as_column(
                self.lower_scalar(&Scalar::new(it.of, Kind::Field(at), [rows.to_scalar()]))?,
                it,
            ))
        });
        Ok(plan.project(kept.chain(fields.collect::<Result<Vec<_>>>()?))?)
    }

    /// Streams an integer `generate_series` instead of materializing it.
    fn lower_generate_series(&self, relation: &Relation) -> Option<Result<LogicalPlanBuilder>> {
        let ([set], [value, number]) = (&relation.scalars[..], &relation.columns[..]) else {
            return None;
        };
        let is_series = matches!(&set.kind, Kind::Function(call) if call.function.name == "generate_series");
        if !is_series || !set.of.is_integer() || !relation.inputs[0].is_single_empty_row() {
            return None;
        }
        let bounds = set
            .operands
            .iter()
            .map(|bound| self.runtime.eval_with_parameters(bound, &self.parameters).ok());
        let (start, end, step) = match bounds.collect::<Option<Vec<_>>>()?[..] {
            [Value::Int(start), Value::Int(end)] => (start, end, 1),
            [Value::Int(start), Value::Int(end), Value::Int(step)] => (start, end, step),
            _ => return None,
        };
        let series = GenSeriesArgs::Int64Args {
            start,
            end,
            step,
            include_end: true,
            name: "generate_series",
        };
        let schema = Arc::new(Schema::new(vec![Field::new("value", DataType::Int64, false)]));
        let columns = [
            alias_as_column(ident("value"), value),
            alias_as_column((ident("value") - lit(start)) / lit(step) + lit(1_i64), number),
        ];
        (step != 0
            && end.cmp(&start) == step.cmp(&0)
            && end.checked_add(step).is_some()
            && (step == 1 || end.checked_sub(start).is_some()))
        .then(|| Ok(scan("t", Arc::new(GenerateSeriesTable::new(schema, series)))?.project(columns)?))
    }
}

fn scan(name: &str, table: Arc<dyn TableProvider>) -> Result<LogicalPlanBuilder> {
    Ok(LogicalPlanBuilder::scan(name, provider_as_source(table), None)?)
}

fn alias_as_column(expression: Expr, output: &Column) -> Expr {
    if expression == column(output.id) {
        expression
    } else {
        expression.alias(column_name(output.id))
    }
}

/// Renames a plan's columns by position.
fn rename_columns(plan: LogicalPlanBuilder, columns: &[Column]) -> Result<LogicalPlanBuilder> {
    let present = plan.schema().columns().into_iter().map(Expr::Column);
    Ok(plan.project(present.zip(columns).map(|(it, output)| alias_as_column(it, output)))?)
}

/// Casts `columns` to their Arrow storage types, because DataFusion may return others, such as unsigned integers.
fn cast_columns(plan: LogicalPlanBuilder, columns: &[Column]) -> Result<LogicalPlanBuilder> {
    let each = columns.iter().map(|it| {
        Ok(alias_as_column(
            column(it.id).cast_to(&arrays::storage_type(it.of), plan.schema())?,
            it,
        ))
    });
    let each = each.collect::<Result<Vec<_>>>()?;
    Ok(plan.project(each)?)
}
