//! Booleans, integers, floats, `numeric` and OIDs.

mod arithmetic;
mod convert;
mod float;
mod float_format;
mod integer;
mod numeric;
mod numeric_functions;
mod percentiles;
mod powers;
mod series;
mod statistics;
mod sums;
mod template;
mod to_char;
mod to_number;

pub(crate) use convert::{apply_modifiers, cast, from_binary, from_text, to_binary, to_text};
pub use numeric::Numeric;
pub(crate) use to_char::ordinal_suffix;

use crate::{Aggregate, Error, Function, Result, Type};

pub(crate) static FUNCTIONS: &[&[Function]] = &[
    integer::ADD,
    integer::SUBTRACT,
    integer::MULTIPLY,
    integer::DIVIDE,
    integer::OPERATORS,
    integer::FUNCTIONS,
    float::OPERATORS,
    float::UNARY,
    float::FUNCTIONS,
    numeric_functions::FUNCTIONS,
    powers::FUNCTIONS,
    series::FUNCTIONS,
    to_char::FUNCTIONS,
    to_number::FUNCTIONS,
];
pub(crate) static AGGREGATES: &[&[Aggregate]] = &[sums::AGGREGATES, statistics::AGGREGATES, percentiles::AGGREGATES];

/// Removes the white space that input functions allow around a value.
fn trim(text: &str) -> &str {
    text.trim_matches([' ', '\t', '\n', '\r', '\x0b', '\x0c'])
}

fn require_sortable(of: Type) -> Result<()> {
    match crate::is_ordered(of) {
        true => Ok(()),
        false => Err(Error::new(
            "42883",
            format!("could not identify an ordering operator for type {of}"),
        )),
    }
}

fn division_by_zero() -> Error {
    Error::new("22012", "division by zero")
}

fn negative_root() -> Error {
    Error::new("2201F", "cannot take square root of a negative number")
}

fn invalid_logarithm(is_zero: bool) -> Error {
    let what = if is_zero { "zero" } else { "a negative number" };
    Error::new("2201E", format!("cannot take logarithm of {what}"))
}

fn invalid_power(is_zero: bool) -> Error {
    let message = match is_zero {
        true => "zero raised to a negative power is undefined",
        false => "a negative number raised to a non-integer power yields a complex result",
    };
    Error::new("2201F", message)
}
