//! Fuzzes user input to tables: rows, merge patches, conditions, sort orders, indexes and cursors.
//!
//! Checks that parsed text round-trips, that an index lookup covers every row that matches its condition, and that
//! merge patches agree with a reference implementation.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use model::{Condition, Cursor, FieldPath, Index, Order};
use serde_json::{Map, Value};
use tables::WatchPlace;

use crate::choices::Choices;
use crate::mutate::mutate;

/// Field names and strings that stress quoting and escaping.
const TEXTS: [&str; 10] = ["a", "b", "", "a.b", "\"", "'", "\\", "\n", "\u{0}", "größe 𝄞"];
/// Numbers at the boundaries between representations.
const NUMBERS: [&str; 12] = [
    "0",
    "-0",
    "1",
    "1.0",
    "0.1",
    "9007199254740993",
    "-9223372036854775808",
    "18446744073709551615",
    "1e300",
    "1e999",
    "123456789012345678901234567890",
    "-1.5e-9",
];
/// Tokens of the condition syntax.
const WORDS: [&str; 30] = [
    "a", "b", "\"a.b\"", "a.b", "=", "!=", "<", "<=", ">", ">=", "in", "(", ")", ",", "and", "or", "not", "is", "null",
    "has", "contains", "starts", "with", "'a'", "'it''s'", "1", "-2.5", "true", "$1", "desc",
];

/// Runs an input.
pub fn run(input: &[u8]) {
    let mut choices = Choices::new(input);
    let row = object(&mut choices, 3);
    let change = object(&mut choices, 3);
    let mut bytes = row.to_string().into_bytes();
    if choices.percent(40) {
        mutate(&mut choices, &mut bytes, 4);
    }
    merge(&bytes, &change.to_string());
    condition(&mut choices, &bytes);
    let text = words(&mut choices);
    if let Ok(order) = Order::parse(&text) {
        assert_eq!(Order::parse(&Order::text(&order)), Ok(order));
    }
    if let Ok(indexes) = Index::list(&text) {
        assert_eq!(Index::list(&Index::text(&indexes)), Ok(indexes));
    }
    let mut text = b"002f-41.7-1766553000123".to_vec();
    mutate(&mut choices, &mut text, 2);
    assert_round_trip::<WatchPlace>(&String::from_utf8_lossy(&text));
    let mut text = Cursor::behind(&[], Vec::new(), &choices.bytes(9))
        .to_string()
        .into_bytes();
    mutate(&mut choices, &mut text, 2);
    assert_round_trip::<Cursor>(&String::from_utf8_lossy(&text));
}

fn assert_round_trip<T: FromStr<Err: Debug> + Display + PartialEq + Debug>(text: &str) {
    if let Ok(read) = text.parse::<T>() {
        assert_eq!(read.to_string().parse::<T>().unwrap(), read, "{text}");
    }
}

fn words(choices: &mut Choices<'_>) -> String {
    let words: Vec<_> = (0..choices.below(12)).map(|_| choices.pick(&WORDS)).collect();
    let mut text = words.join(" ").into_bytes();
    if choices.percent(30) {
        mutate(choices, &mut text, 2);
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// Fuzzes a condition that is either well-formed or a random sequence of tokens.
fn condition(choices: &mut Choices<'_>, row: &[u8]) {
    let text = match choices.percent(70) {
        true => {
            let test = |choices: &mut Choices<'_>| {
                let (field, word) = (
                    choices.pick(&["a", "b"]),
                    choices.pick(&["=", "!=", "<", "<=", ">", ">=", "has"]),
                );
                let value = choices.pick(&["1", "'a'", "'b'", "0.1", "true", "9007199254740993"]);
                format!("{field} {word} {value}")
            };
            [test(choices), test(choices)].join(choices.pick(&[" and ", " or "]))
        }
        false => words(choices),
    };
    let Ok(condition) = Condition::parse(&text, &[Value::from("x")]) else {
        return;
    };
    let written = condition.to_string();
    assert_eq!(Condition::parse(&written, &[]).as_ref(), Ok(&condition), "{text}");
    let index = Index::over(["a", "b"].map(FieldPath::named));
    let Ok(found) = index.picker().pick(row) else {
        assert!(condition.holds(row).is_err(), "{text} was evaluated on an invalid row");
        return;
    };
    if condition.holds(row).unwrap()
        && let Some(lookup) = index.lookup(&condition)
        && let Some(entries) = index.entries(&found)
    {
        let is_there = |entry: &Vec<u8>| lookup.ranges.iter().any(|range| range.contains(entry));
        assert!(
            entries.iter().any(is_there),
            "{} is not found by {text}",
            String::from_utf8_lossy(row)
        );
    }
}

fn merge(row: &[u8], change: &str) {
    let Ok(merged) = model::merge(row, change.as_bytes()) else {
        return;
    };
    // For a duplicate field the last value wins, in `serde_json` too.
    let read = |json: &[u8]| serde_json::from_slice::<Value>(json);
    let (Ok(mut expected), Ok(merged)) = (read(row), read(&merged)) else {
        return;
    };
    merge_trees(&mut expected, &read(change.as_bytes()).unwrap());
    assert_eq!(merged, expected, "{} with {change}", String::from_utf8_lossy(row));
}

/// A literal implementation of RFC 7396 (JSON Merge Patch).
fn merge_trees(target: &mut Value, change: &Value) {
    let Value::Object(change) = change else {
        *target = change.clone();
        return;
    };
    if !target.is_object() {
        *target = Value::Object(Map::new());
    }
    let fields = target.as_object_mut().unwrap();
    for (name, value) in change {
        match value {
            Value::Null => drop(fields.remove(name)),
            value => merge_trees(fields.entry(name.clone()).or_insert(Value::Null), value),
        }
    }
}

fn object(choices: &mut Choices<'_>, depth: usize) -> Value {
    let fields = (0..choices.below(5)).map(|_| (choices.pick(&TEXTS).to_owned(), value(choices, depth)));
    Value::Object(fields.collect())
}

fn value(choices: &mut Choices<'_>, depth: usize) -> Value {
    match choices.below(7) {
        0 => Value::Null,
        1 => choices.percent(50).into(),
        2 | 3 => serde_json::from_str(choices.pick(&NUMBERS)).unwrap_or_default(),
        4 => (0..choices.below(4)).map(|_| value(choices, 0)).collect(),
        5 if depth > 0 => object(choices, depth - 1),
        _ => choices.pick(&TEXTS).into(),
    }
}
