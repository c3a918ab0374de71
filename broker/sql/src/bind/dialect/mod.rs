//! DataFusion's SQL dialect, accepted for compatibility with earlier releases.
//!
//! Invariant: a query falls back to this dialect only if PostgreSQL's rules reject it or its 32-bit arithmetic
//! overflows. Both dialects build the same kind of tree, so ACLs, limits and the meaning of PostgreSQL's functions and
//! casts are the same in both.

mod aggregates;
mod conversions;
mod functions;
mod types;

pub(super) use aggregates::PERCENTILE_FUNCTIONS;
pub(super) use functions::with_positional_arguments;
pub(super) use types::unsigned_type;

use crate::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Postgres,
    /// Integer literals have 64 bits, more conversions are implicit, and there are more functions.
    DataFusion,
}

/// Whether this is an overflow of at most 32 bits, which 64-bit literals and columns may avoid.
pub(crate) fn is_int4_overflow(error: &Error) -> bool {
    error.code == "22003"
        && ["integer out of range", "smallint out of range"]
            .iter()
            .any(|it| error.message.starts_with(it))
}

impl super::Binder<'_> {
    pub(super) fn is_datafusion(&self) -> bool {
        self.dialect == Dialect::DataFusion
    }
}
