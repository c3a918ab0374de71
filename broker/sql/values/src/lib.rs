//! PostgreSQL 15's types, casts, operators and functions, for a UTF-8 database with the locale `C.UTF-8`.
//!
//! Invariant: everything here returns PostgreSQL's result or an error. `tests/differential` compares every registered signature
//! with a PostgreSQL server. There is no I/O.

#![forbid(unsafe_code)]

mod array;
mod cast;
mod error;
mod format;
mod function;
mod json;
mod number;
mod order;
mod resolve;
mod session;
mod text;
mod time;
mod types;
mod value;

pub use cast::{Coercion, apply_modifiers, cast, coercion};
pub use error::{Error, Result};
pub use format::{from_binary, from_text, to_binary, to_text};
pub use function::{Accumulator, Aggregate, Body, Call, Function, aggregates, functions};
pub use number::Numeric;
pub use order::{compare, is_canonical, is_ordered, key, row_key, sort_key};
pub use resolve::{Resolved, Signature, common_type, resolve};
pub use session::{Objects, Options, Session};
pub use text::quote_identifier;
pub use time::{Interval, Zone, interval_with_fields, to_iso, zone_names};
pub use types::Type;
pub use value::{Field, Value};
