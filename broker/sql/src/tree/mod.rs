//! A query after binding: every name is a column id, and every expression has a PostgreSQL type.
//!
//! Ids are unique within a query. A subquery is correlated if it uses an id that it does not produce.

mod inline;
mod relation;
mod scalar;
mod subquery;

pub(crate) use inline::{Inline, Step};
pub(crate) use relation::{Column, Op, Relation};
pub(crate) use scalar::{
    AggregateCall, Cache, Comparison, Direction, Id, Kind, Overload, Reducer, RowIndex, Scalar, Shared, WindowCall,
    is_native,
};
pub(crate) use subquery::{Decorrelated, Mode, Subquery};
