//! Pushes `ORDER BY ... LIMIT` down to the relations of a plan.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort};

use crate::Result;
use crate::read::Relation;

/// For more rows an index is not gone through in its order.
const MAX_ROWS: usize = 10_000;

/// The first rows in a sort order.
#[derive(Debug, Clone)]
pub(crate) struct TopN {
    /// What the order begins with.
    pub(super) column: String,
    pub(super) descending: bool,
    pub(super) nulls_first: bool,
    /// No other column decides between rows that are equal in it.
    pub(super) is_all: bool,
    pub(super) rows: usize,
}

/// Does that in an optimized plan.
pub(crate) fn mark_tops(plan: LogicalPlan) -> Result<LogicalPlan> {
    let marked = plan.transform_down_with_subqueries(|plan| {
        let marked = match &plan {
            LogicalPlan::Sort(sort) => mark(sort),
            _ => None,
        };
        Ok(marked.map_or_else(|| Transformed::no(plan), Transformed::yes))
    });
    Ok(marked?.data)
}

fn mark(sort: &Sort) -> Option<LogicalPlan> {
    let first = sort.expr.first()?;
    let top = TopN {
        column: String::new(),
        descending: !first.asc,
        nulls_first: first.nulls_first,
        is_all: sort.expr.len() == 1,
        rows: sort.fetch.filter(|rows| (1..=MAX_ROWS).contains(rows))?,
    };
    let mut sort = sort.clone();
    sort.input = below(&sort.input, place(&first.expr, &sort.input)?, top)?;
    Some(LogicalPlan::Sort(sort))
}

/// The plan with its relation marked, if its column at this place is one of that, and it drops no rows that the relation does not know of.
fn below(plan: &LogicalPlan, at: usize, top: TopN) -> Option<Arc<LogicalPlan>> {
    let mut plan = plan.clone();
    match &mut plan {
        LogicalPlan::Projection(step) => step.input = below(&step.input, place(&step.expr[at], &step.input)?, top)?,
        LogicalPlan::SubqueryAlias(step) => step.input = below(&step.input, at, top)?,
        LogicalPlan::Filter(step) => {
            let LogicalPlan::TableScan(scan) = &*step.input else {
                return None;
            };
            if !split_conjunction(&step.predicate)
                .into_iter()
                .all(|it| scan.filters.contains(it))
            {
                return None;
            }
            step.input = below(&step.input, at, top)?;
        }
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
            let provider = source_as_provider(&scan.source).ok()?;
            let mut relation = provider.downcast_ref::<Relation>()?.clone();
            let column = scan.projected_schema.field(at).name().clone();
            relation.top = Some(TopN { column, ..top });
            scan.source = provider_as_source(Arc::new(relation));
        }
        _ => return None,
    }
    Some(Arc::new(plan))
}

/// Which column of a plan an expression is.
fn place(expression: &Expr, of: &LogicalPlan) -> Option<usize> {
    match expression {
        Expr::Alias(alias) => place(&alias.expr, of),
        Expr::Column(column) => of.schema().maybe_index_of_column(column),
        _ => None,
    }
}
