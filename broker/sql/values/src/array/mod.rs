//! Arrays and records.
//!
//! Invariant: an array has one dimension and a lower bound of 1. Whatever would produce another shape is unsupported.

mod binary;
mod functions;
mod search;
mod text;

pub(crate) use binary::{from_binary, to_binary};
pub(crate) use functions::AGGREGATES;
pub(crate) use text::{from_text, to_text};

use crate::{Error, Function, Result, Session, Value};

pub(crate) static FUNCTIONS: &[&[Function]] = &[functions::FUNCTIONS, search::FUNCTIONS];

/// Builds an array, or the rows of a set-returning function, within the size limit.
pub(crate) fn collect(elements: impl Iterator<Item = Result<Value>>, session: &Session) -> Result<Value> {
    let mut size = 0;
    let checked = elements.map(|element| {
        size += element.as_ref().map_or(0, Value::size);
        session.check_size(size).and(element)
    });
    checked.collect::<Result<_>>().map(Value::Array)
}

fn multidimensional_error() -> Error {
    Error::unsupported("an array with more than one dimension")
}

fn lower_bound_error() -> Error {
    Error::unsupported("an array with a lower bound other than 1")
}

fn record_input_error() -> Error {
    Error::unsupported("input of anonymous composite types")
}
