//! Array functions that compare elements.

use std::collections::HashSet;

use super::collect;
use crate::Type::{AnyArray, AnyElement, Array, Bool, Int4};
use crate::{Call, Error, Function, Result, Type, Value, is_canonical, is_ordered, key};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("@>", &[AnyArray, AnyArray], Bool, |it, call| Ok(contains_each(&it[1], &it[0], call)?.all(|it| it).into())),
    Function::new("<@", &[AnyArray, AnyArray], Bool, |it, call| Ok(contains_each(&it[0], &it[1], call)?.all(|it| it).into())),
    Function::new("&&", &[AnyArray, AnyArray], Bool, |it, call| Ok(contains_each(&it[0], &it[1], call)?.any(|it| it).into())),
    Function::new("array_position", &[AnyArray, AnyElement], Int4, position).accepts_null(),
    Function::new("array_position", &[AnyArray, AnyElement, Int4], Int4, position).accepts_null(),
    Function::new("array_positions", &[AnyArray, AnyElement], Array(&Int4), positions).accepts_null(),
    Function::new("array_remove", &[AnyArray, AnyElement], AnyArray, replace).accepts_null(),
    Function::new("array_replace", &[AnyArray, AnyElement, AnyElement], AnyArray, replace).accepts_null(),
];

/// Longer arrays are searched through a hash table.
const MAX_LINEAR_SEARCH: usize = 16;

/// Returns, for each element of `wanted`, whether it is in `array`. NULL never matches.
fn contains_each<'a>(
    wanted: &'a Value,
    array: &'a Value,
    call: &Call<'_>,
) -> Result<impl Iterator<Item = bool> + use<'a>> {
    let (of, elements) = (element_type(call)?, array.array());
    let is_linear = is_canonical(of) && elements.len().min(wanted.array().len()) <= MAX_LINEAR_SEARCH;
    let keys: Option<HashSet<_>> = (!is_linear).then(|| elements.iter().map(|it| key(of, it)).collect());
    Ok(wanted.array().iter().map(move |it| match &keys {
        _ if it.is_null() => false,
        Some(keys) => keys.contains(&key(of, it)),
        None => elements.contains(it),
    }))
}

fn position(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    if arguments[0].is_null() || cannot_match(arguments) {
        return Ok(Value::Null);
    }
    let start = match arguments.get(2) {
        Some(Value::Null) => return Err(Error::new("22004", "initial position must not be null")),
        start => start.map_or(1, Value::int),
    };
    Ok(matching_positions(arguments, call)?.find(|at| *at >= start).into())
}

fn positions(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(match arguments[0] {
        Value::Null => Value::Null,
        _ if cannot_match(arguments) => Value::Array(Vec::new()),
        _ => Value::Array(matching_positions(arguments, call)?.map(Value::Int).collect()),
    })
}

/// Whether the array is empty, or is searched for a NULL that it lacks. PostgreSQL then returns before it validates the
/// other arguments.
fn cannot_match(arguments: &[Value]) -> bool {
    let elements = arguments[0].array();
    elements.is_empty() || (arguments[1].is_null() && !elements.contains(&Value::Null))
}

fn matching_positions<'a>(arguments: &'a [Value], call: &Call<'_>) -> Result<impl Iterator<Item = i64> + use<'a>> {
    let (matches, numbered) = (
        equality_predicate(element_type(call)?, &arguments[1]),
        (1..).zip(arguments[0].array()),
    );
    Ok(numbered.filter_map(move |(at, it)| matches(it).then_some(at)))
}

/// Replaces the matching elements with the third argument, or removes them if there is none.
fn replace(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    if arguments[0].is_null() || arguments[0].array().is_empty() {
        return Ok(arguments[0].clone());
    }
    let (matches, elements) = (
        equality_predicate(element_type(call)?, &arguments[1]),
        arguments[0].array().iter(),
    );
    let replaced = elements.filter_map(|it| if matches(it) { arguments.get(2) } else { Some(it) });
    collect(replaced.cloned().map(Ok), call.session)
}

/// Returns a predicate for equality with `wanted`, in which NULL equals NULL.
fn equality_predicate(of: Type, wanted: &Value) -> impl Fn(&Value) -> bool {
    let wanted_key = (!is_canonical(of)).then(|| key(of, wanted));
    move |it| {
        wanted_key
            .as_ref()
            .map_or_else(|| it == wanted, |wanted| key(of, it) == *wanted)
    }
}

fn element_type(call: &Call<'_>) -> Result<Type> {
    match call.types[0].element().expect("the first argument is an array") {
        Type::Record => Err(Error::unsupported("a search in an array of records")),
        of if is_ordered(of) => Ok(of),
        of => Err(Error::new(
            "42883",
            format!("could not identify an equality operator for type {of}"),
        )),
    }
}
