//! Takes out what asks the catalogs for things that there are none of: policies, triggers, constraints.
//!
//! Tools ask for them with all of PostgreSQL's SQL. But a join with an empty table has no rows, whatever else it says.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, JoinOperator, Query, Select, SelectItem, SetExpr, TableFactor, Value, Visit, Visitor, VisitorMut,
};

use super::names::name_of;
use super::{GO_ON, Visited, last, null, quoted, string};
use crate::{Error, catalog};

/// Functions that make a row of none.
const AGGREGATES: [&str; 9] = [
    "array_agg",
    "avg",
    "bool_and",
    "bool_or",
    "count",
    "max",
    "min",
    "string_agg",
    "sum",
];

pub(super) struct Prune;

impl VisitorMut for Prune {
    type Break = Error;

    fn post_visit_select(&mut self, select: &mut Select) -> Visited {
        let joined = select.from.iter().any(|from| {
            let is_kept = |it: &JoinOperator| matches!(it, JoinOperator::Left(_) | JoinOperator::LeftOuter(_));
            let is_inner = |it: &JoinOperator| matches!(it, JoinOperator::Join(_) | JoinOperator::Inner(_));
            let mut joins = from.joins.iter();
            joins
                .clone()
                .all(|it| is_kept(&it.join_operator) || is_inner(&it.join_operator))
                && (is_empty(&from.relation) || joins.any(|it| is_inner(&it.join_operator) && is_empty(&it.relation)))
        });
        if !joined || select.projection.visit(&mut Aggregates(0)).is_break() {
            return GO_ON;
        }
        let names = select.projection.iter().map(|item| match item {
            SelectItem::UnnamedExpr(expr) => Some(quoted(name_of(expr))),
            SelectItem::ExprWithAlias { alias, .. } => Some(alias.clone()),
            _ => None,
        });
        if let Some(names) = names.collect::<Option<Vec<_>>>() {
            let items = names
                .into_iter()
                .map(|alias| SelectItem::ExprWithAlias { expr: null(), alias });
            select.projection = items.collect();
            (select.from, select.distinct, select.having) = (Vec::new(), None, None);
            select.selection = Some(never());
            select.group_by = GroupByExpr::Expressions(Vec::new(), Vec::new());
        }
        GO_ON
    }

    fn post_visit_query(&mut self, query: &mut Query) -> Visited {
        if has_no_rows(query) {
            query.order_by = None;
        }
        GO_ON
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> Visited {
        match expression {
            Expr::Subquery(query) if has_no_rows(query) => *expression = null(),
            // psql lists the options of a table's storage, which has none.
            Expr::Function(it) if last(&it.name) == "array" && it.to_string().contains("(tc.reloptions)") => {
                *expression = null();
            }
            // Grafana takes the search path apart, and there is one schema.
            Expr::InSubquery {
                expr,
                subquery,
                negated,
            } if subquery
                .to_string()
                .contains("string_to_array(current_setting('search_path')") =>
            {
                *expression = Expr::InList {
                    expr: expr.clone(),
                    list: vec![string("public")],
                    negated: *negated,
                };
            }
            _ => {}
        }
        GO_ON
    }
}

fn never() -> Expr {
    Expr::value(Value::Boolean(false))
}

fn is_empty(relation: &TableFactor) -> bool {
    match relation {
        TableFactor::Table { name, .. } => name.0.len() == 1 && catalog::is_empty(&last(name)),
        TableFactor::Derived { subquery, .. } => has_no_rows(subquery),
        _ => false,
    }
}

/// Whether it is what is left of a query that was taken out.
fn has_no_rows(query: &Query) -> bool {
    let is_null = |item: &SelectItem| matches!(item, SelectItem::ExprWithAlias { expr, .. } if *expr == null());
    matches!(&*query.body, SetExpr::Select(it) if it.selection == Some(never()) && it.projection.iter().all(is_null))
}

/// Stops at an aggregate outside of subqueries, of which it counts how many it is in.
struct Aggregates(usize);

impl Visitor for Aggregates {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.0 += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.0 -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<()> {
        match expression {
            Expr::Function(it) if self.0 == 0 && AGGREGATES.contains(&last(&it.name).as_str()) => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }
}
