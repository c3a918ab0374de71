//! Replaces the hash tables of joins and groups with sorts.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use datafusion::arrow::array::Int64Array;
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result as Planned;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExprRef, PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};

use crate::execute::aggregate::RowwiseAgg;
use crate::tree::ByAddress;

type PlanRef = Arc<dyn ExecutionPlan>;

const ROW_NUMBER: &str = "row_number";

#[derive(Debug)]
pub(in crate::execute) enum SpillRule {
    /// Runs before DataFusion's rules, which add the sorts.
    MergeJoins,
    /// Runs after DataFusion's rules, which would remove the sorts.
    SortGroups,
}

impl PhysicalOptimizerRule for SpillRule {
    fn optimize(&self, plan: PlanRef, _: &ConfigOptions) -> Planned<PlanRef> {
        let rewritten = match self {
            SpillRule::MergeJoins => plan.transform_down(merge_join),
            SpillRule::SortGroups => plan.transform_down(sort_groups),
        };
        Ok(rewritten?.data)
    }

    fn name(&self) -> &str {
        "spill"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn merge_join(node: PlanRef) -> Planned<Transformed<PlanRef>> {
    let Some(join) = node.downcast_ref::<HashJoinExec>() else {
        return Ok(Transformed::no(node));
    };
    Ok(Transformed::yes(Arc::new(SortMergeJoinExec::try_new(
        join.left().clone(),
        join.right().clone(),
        join.on().to_vec(),
        join.filter().cloned(),
        *join.join_type(),
        vec![SortOptions::default(); join.on().len()],
        join.null_equality(),
    )?)))
}

/// DataFusion spills the states of its own aggregates. Ours get sorted input, so that only the current groups are in memory.
fn sort_groups(node: PlanRef) -> Planned<Transformed<PlanRef>> {
    let needs_sort = |aggregate: &&AggregateExec| {
        let mut calls = aggregate.aggr_expr().iter();
        calls.any(|call| call.fun().inner().is::<ByAddress<RowwiseAgg>>()) && !aggregate.group_expr().is_empty()
    };
    let Some(aggregate) = node.downcast_ref::<AggregateExec>().filter(needs_sort) else {
        return Ok(Transformed::no(node));
    };
    let (groups, schema) = (aggregate.group_expr().input_exprs(), aggregate.input().schema());
    // Operators above may rely on the order that the groups already have.
    let existing = aggregate.input().output_ordering().into_iter().flatten();
    let mut keys: Vec<_> = existing.take_while(|key| groups.contains(&key.expr)).cloned().collect();
    if keys.len() < node.output_ordering().map_or(0, |order| order.len()) {
        return Ok(Transformed::no(node));
    }
    // The rows of a group keep their order, which `string_agg` and sums of floats depend on.
    let number = Arc::new(Column::new(ROW_NUMBER, schema.fields().len())) as PhysicalExprRef;
    keys.extend(groups.into_iter().chain([number]).map(PhysicalSortExpr::new_default));
    let keys = LexOrdering::new(keys).expect("the row number is a key");
    node.map_children(|input| {
        Ok(Transformed::yes(
            Arc::new(SortExec::new(keys.clone(), number_rows(input)?)) as PlanRef,
        ))
    })
}

/// Appends a column with ascending numbers.
fn number_rows(input: PlanRef) -> Planned<PlanRef> {
    let function = ScalarUDF::from(ByAddress(Arc::new(RowNumber {
        next: AtomicI64::new(0),
        signature: Signature::nullary(Volatility::Volatile),
    })));
    let schema = input.schema();
    let number = ScalarFunctionExpr::try_new(Arc::new(function), Vec::new(), &schema, Arc::default())?;
    let names = schema.fields().iter().map(|field| field.name().clone()).enumerate();
    let mut columns: Vec<_> = names
        .map(|(at, name)| (Arc::new(Column::new(&name, at)) as PhysicalExprRef, name))
        .collect();
    columns.push((Arc::new(number), ROW_NUMBER.to_owned()));
    Ok(Arc::new(ProjectionExec::try_new(columns, input)?))
}

struct RowNumber {
    next: AtomicI64,
    signature: Signature,
}

impl ScalarUDFImpl for ByAddress<RowNumber> {
    fn name(&self) -> &str {
        ROW_NUMBER
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Planned<DataType> {
        Ok(DataType::Int64)
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        let rows = called.number_rows as i64;
        let first = self.next.fetch_add(rows, Ordering::Relaxed);
        Ok(ColumnarValue::Array(Arc::new(Int64Array::from_iter_values(
            first..first + rows,
        ))))
    }
}
