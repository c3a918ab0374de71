//! Dates, times, timestamps, intervals and time zones, with `DateStyle` `ISO, MDY` and `IntervalStyle` `postgres`.

mod abbreviations;
mod calendar;
mod construct;
mod convert;
mod extract;
mod from_char;
mod functions;
mod input;
mod interval;
mod interval_input;
mod operators;
mod output;
mod parsed_fields;
mod pattern;
mod to_char;
mod tokens;
mod truncate;
mod unit;
mod zone;

pub(crate) use convert::{apply_modifiers, cast, from_binary, to_binary};
pub(crate) use input::from_text;
pub use interval::Interval;
pub use interval_input::interval_with_fields;
pub use output::to_iso;
pub(crate) use output::to_text;
pub use zone::{Zone, zone_names};

use crate::{Aggregate, Error, Function};

pub(crate) static FUNCTIONS: &[&[Function]] = &[
    operators::FUNCTIONS,
    functions::FUNCTIONS,
    construct::FUNCTIONS,
    extract::FUNCTIONS,
    truncate::FUNCTIONS,
    to_char::FUNCTIONS,
    from_char::FUNCTIONS,
];
pub(crate) static AGGREGATES: &[Aggregate] = interval::AGGREGATES;

/// The error for an overflow that PostgreSQL 15 does not detect, and for which it returns a wrong result.
fn wraparound_error() -> Error {
    Error::unsupported("date and time arithmetic that overflows")
}

/// PostgreSQL's `datetime_field_overflow`.
fn overflow(message: impl Into<String>) -> Error {
    Error::new("22008", message)
}
