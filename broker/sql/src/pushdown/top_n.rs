//! Pushes `ORDER BY ... LIMIT` down to the relations of a plan.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort};

use crate::Result;
use crate::execute::Program;
use crate::read::TopicTable;
use crate::tree::Kind;

/// A larger limit is not pushed down to an ordered index scan.
const MAX_ROWS: usize = 10_000;

/// An `ORDER BY ... LIMIT` that is pushed down to a scan.
#[derive(Debug, Clone)]
pub(crate) struct TopN {
    /// The first sort key.
    pub(super) column: String,
    pub(super) descending: bool,
    pub(super) nulls_first: bool,
    /// No further sort key breaks ties.
    pub(super) is_only_key: bool,
    /// Times sort as instants, as in the table engine.
    pub(super) sorts_instants: bool,
    pub(super) rows: usize,
}

/// Attaches a [`TopN`] to each eligible scan of an optimized plan.
pub(crate) fn push_down_top_n(plan: LogicalPlan) -> Result<LogicalPlan> {
    let marked = plan.transform_down_with_subqueries(|plan| {
        let marked = match &plan {
            LogicalPlan::Sort(sort) => push_down_sort(sort),
            _ => None,
        };
        Ok(marked.map_or_else(|| Transformed::no(plan), Transformed::yes))
    });
    Ok(marked?.data)
}

fn push_down_sort(sort: &Sort) -> Option<LogicalPlan> {
    let first = sort.expr.first()?;
    let top = TopN {
        column: String::new(),
        descending: !first.asc,
        nulls_first: first.nulls_first,
        is_only_key: sort.expr.len() == 1,
        sorts_instants: Program::called_by(&first.expr).is_some_and(|it| it.scalar.as_sort_text().is_some()),
        rows: sort.fetch.filter(|rows| (1..=MAX_ROWS).contains(rows))?,
    };
    let mut sort = sort.clone();
    sort.input = push_to_scan(&sort.input, column_index(&first.expr, &sort.input)?, top)?;
    Some(LogicalPlan::Sort(sort))
}

/// Attaches `top` to the scan below `plan`, if column `at` comes directly from that scan and all filters in between
/// were pushed down too.
fn push_to_scan(plan: &LogicalPlan, at: usize, top: TopN) -> Option<Arc<LogicalPlan>> {
    let mut plan = plan.clone();
    match &mut plan {
        LogicalPlan::Projection(node) => {
            node.input = push_to_scan(&node.input, column_index(&node.expr[at], &node.input)?, top)?
        }
        LogicalPlan::SubqueryAlias(node) => node.input = push_to_scan(&node.input, at, top)?,
        LogicalPlan::Filter(node) => {
            let LogicalPlan::TableScan(scan) = &*node.input else {
                return None;
            };
            if !split_conjunction(&node.predicate)
                .into_iter()
                .all(|it| scan.filters.contains(it))
            {
                return None;
            }
            node.input = push_to_scan(&node.input, at, top)?;
        }
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
            let provider = source_as_provider(&scan.source).ok()?;
            let mut relation = provider.downcast_ref::<TopicTable>()?.clone();
            let column = scan.projected_schema.field(at).name().clone();
            relation.top = Some(TopN { column, ..top });
            scan.source = provider_as_source(Arc::new(relation));
        }
        _ => return None,
    }
    Some(Arc::new(plan))
}

/// Returns the index of `expression` among the columns of `plan`, if it is a plain column or its sort key.
fn column_index(expression: &Expr, plan: &LogicalPlan) -> Option<usize> {
    match expression {
        Expr::Alias(alias) => column_index(&alias.expr, plan),
        Expr::Column(column) => plan.schema().maybe_index_of_column(column),
        Expr::ScalarFunction(call) => {
            let key = &Program::called_by(expression)?.scalar;
            let value = key.operands.first().filter(|it| matches!(it.kind, Kind::Column(_)))?;
            let is_plain =
                key.kind == Kind::SortKey || key.as_sort_text().is_some() || *key == value.clone().into_sort_key();
            column_index(call.args.first().filter(|_| is_plain)?, plan)
        }
        _ => None,
    }
}
