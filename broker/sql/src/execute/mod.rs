//! Runs a bound query.
//!
//! DataFusion scans, filters, joins, groups and sorts: [`lower`] builds its plan. It evaluates only comparisons of types that it
//! orders as PostgreSQL does. Every other expression is a [`program`], which [`batch`] computes with [`kernels`] where
//! they exist. [`evaluate`] interprets the rest row by row, and defines the results and errors of both.

mod aggregate;
pub(crate) mod arrays;
mod batch;
mod cancellable;
mod evaluate;
mod generic_aggregates;
mod guard;
mod in_order;
mod inline;
mod instants;
mod kernels;
mod lower;
mod lower_scalar;
mod program;
mod runtime;
mod spill;
mod subquery;
mod typed_aggregates;
mod window_guard;

pub(crate) use generic_aggregates::{FIRST, MAX, MIN};
pub(crate) use guard::INITIAL_COPY_BATCH_ROWS;
pub(crate) use inline::{Interpreter, MaterializedRows};
pub(crate) use instants::{EARLIEST, LATEST, SORT_TEXT};
pub(crate) use lower_scalar::{Lowering, operator};
pub(crate) use program::{OuterColumnValues, Program};
pub(crate) use runtime::Runtime;
pub use spill::SpillSpace;
pub(crate) use subquery::SubqueryResults;
