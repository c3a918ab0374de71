//! Debezium's placeholder for a column that an update did not change and the database did not log, such as a TOASTed value in
//! PostgreSQL. Only the default `unavailable.value.placeholder` is recognized.

use std::collections::BTreeMap;

use model::json;

use super::push_field_name;

const PLACEHOLDER_TEXT: &str = "__debezium_unavailable_value";
/// The placeholder in a string, in binary columns (base64 and hex), and in an array of UUIDs.
const PLACEHOLDER_ENCODINGS: [&str; 4] = [
    PLACEHOLDER_TEXT,
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
];
/// No form of the placeholder is longer, so large values are not parsed.
const MAX_PLACEHOLDER_LEN: usize = 256;

/// Replaces each placeholder in the row `new` with the same field of `old`. A field is left out if there is no old row, or if that
/// lacks the field or has a placeholder there too. Also returns the names of those fields.
pub(crate) fn fill_unavailable(new: &[u8], old: Option<&[u8]>) -> (Vec<u8>, Vec<String>) {
    let fields_of = |row| str::from_utf8(row).ok().and_then(json::members);
    let Some(fields) = fields_of(new) else {
        return (new.to_vec(), Vec::new());
    };
    let old: BTreeMap<_, _> = old.and_then(fields_of).into_iter().flatten().collect();
    let (mut row, mut missing) = (String::from("{"), Vec::new());
    for (name, mut value) in fields {
        if is_placeholder(value) {
            let Some(old) = old.get(&name).filter(|old| !is_placeholder(old)) else {
                missing.push(name.to_string());
                continue;
            };
            value = old;
        }
        push_field_name(&mut row, &name);
        row.push_str(value);
    }
    row.push('}');
    (row.into_bytes(), missing)
}

/// Whether a field of `row` is a placeholder.
pub(crate) fn has_placeholder(row: &str) -> bool {
    let mut is_found = false;
    json::each_member(row, |_, value| is_found |= is_placeholder(value));
    is_found
}

/// Whether a column's JSON value is the placeholder, whose form depends on the column's type.
pub(super) fn is_placeholder(value: &str) -> bool {
    if !(PLACEHOLDER_TEXT.len()..=MAX_PLACEHOLDER_LEN).contains(&value.len()) {
        return false;
    }
    if let Some(text) = json::string_lossy(value) {
        return PLACEHOLDER_ENCODINGS.contains(&&*text) || is_hstore_placeholder(&text);
    }
    match json::elements(value).as_deref() {
        Some([only]) => is_placeholder(only),
        // An array of integers has one element per byte.
        Some(numbers) => numbers
            .iter()
            .map(|byte| byte.parse().ok())
            .eq(PLACEHOLDER_TEXT.bytes().map(Some)),
        None => is_hstore_placeholder(value),
    }
}

/// An `hstore` has the placeholder as its only key and value.
fn is_hstore_placeholder(object: &str) -> bool {
    matches!(json::members(object).as_deref(), Some([(name, value)]) if name == PLACEHOLDER_TEXT && value.trim_matches('"') == PLACEHOLDER_TEXT)
}
