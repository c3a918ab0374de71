//! A query after binding: every name is a column id, and every expression has a PostgreSQL type.
//!
//! Ids are unique within a query. A subquery is correlated if it uses an id that it does not produce.

mod inline;
mod optimize;
mod relation;
mod scalar;
mod subquery;

pub(crate) use inline::{InterpretedPlan, PlanStep};
pub(crate) use relation::{Column, Op, Relation};
pub(crate) use scalar::{
    AggregateCall, AggregateImpl, ByAddress, Cache, ColumnId, Comparison, Kind, Overload, Scalar, SortDirection,
    SubqueryRowSet, WindowCall, compares_natively, is_noop_cast,
};
pub(crate) use subquery::{Decorrelated, Mode, Subquery};
