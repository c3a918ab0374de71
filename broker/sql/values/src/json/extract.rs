//! Reads parts of a document: fields, elements and paths, and its contents as rows.

use super::scan::{Kind, check_escapes, children, parse_index, resolve_array_index, unquote, values};
use super::{TEXT_ARRAY, check_depth};
use crate::Type::{Int4, Json, Jsonb, Record, Text};
use crate::{Call, Error, Function, Result, Type, Value};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("->", &[Json, Text], Json, field),
    Function::new("->", &[Jsonb, Text], Jsonb, field),
    Function::new("->>", &[Json, Text], Text, field),
    Function::new("->>", &[Jsonb, Text], Text, field),
    Function::new("->", &[Json, Int4], Json, element),
    Function::new("->", &[Jsonb, Int4], Jsonb, element),
    Function::new("->>", &[Json, Int4], Text, element),
    Function::new("->>", &[Jsonb, Int4], Text, element),
    Function::new("#>", &[Json, TEXT_ARRAY], Json, extract_path_array),
    Function::new("#>", &[Jsonb, TEXT_ARRAY], Jsonb, extract_path_array),
    Function::new("#>>", &[Json, TEXT_ARRAY], Text, extract_path_array),
    Function::new("#>>", &[Jsonb, TEXT_ARRAY], Text, extract_path_array),
    Function::new("[]", &[Jsonb, Text], Jsonb, extract_path_variadic),
    Function::new("[]", &[Jsonb, Int4], Jsonb, |it, call| extract_path(&it[0], &[it[1].int().to_string().into()], call)),
    Function::new("json_extract_path", &[Json, Text], Json, extract_path_variadic).variadic(),
    Function::new("jsonb_extract_path", &[Jsonb, Text], Jsonb, extract_path_variadic).variadic(),
    Function::new("json_extract_path_text", &[Json, Text], Text, extract_path_variadic).variadic(),
    Function::new("jsonb_extract_path_text", &[Jsonb, Text], Text, extract_path_variadic).variadic(),
    Function::new("json_typeof", &[Json], Text, type_of),
    Function::new("jsonb_typeof", &[Jsonb], Text, type_of),
    Function::new("json_array_length", &[Json], Int4, array_length),
    Function::new("jsonb_array_length", &[Jsonb], Int4, array_length),
    Function::new("json_object_keys", &[Json], Text, object_keys).set(&[]),
    Function::new("jsonb_object_keys", &[Jsonb], Text, object_keys).set(&[]),
    Function::new("json_each", &[Json], Record, |it, call| json_each(it, Json, call)).set(&[("key", Text), ("value", Json)]),
    Function::new("jsonb_each", &[Jsonb], Record, |it, call| json_each(it, Jsonb, call)).set(&[("key", Text), ("value", Jsonb)]),
    Function::new("json_each_text", &[Json], Record, |it, call| json_each(it, Text, call)).set(&[("key", Text), ("value", Text)]),
    Function::new("jsonb_each_text", &[Jsonb], Record, |it, call| json_each(it, Text, call)).set(&[("key", Text), ("value", Text)]),
    Function::new("json_array_elements", &[Json], Json, array_elements).set(&[("value", Json)]),
    Function::new("jsonb_array_elements", &[Jsonb], Jsonb, array_elements).set(&[("value", Jsonb)]),
    Function::new("json_array_elements_text", &[Json], Text, array_elements).set(&[("value", Text)]),
    Function::new("jsonb_array_elements_text", &[Jsonb], Text, array_elements).set(&[("value", Text)]),
];

fn field(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut matches = values_for_key(validated_json_text(&arguments[0], call)?, arguments[1].text());
    let found = if call.types[0] == Json {
        matches.last()
    } else {
        matches.next()
    };
    Ok(found.map(|it| to_value(it, call.returns)).into())
}

fn element(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (json, index) = (validated_json_text(&arguments[0], call)?, arguments[1].int());
    let found = match Kind::of(json) {
        Kind::Array => resolve_array_index(json, index).and_then(|at| values(json).nth(at)),
        // For this operator alone, a `jsonb` scalar is an array of one element.
        kind => (kind.is_scalar() && call.types[0] == Jsonb && matches!(index, 0 | -1)).then_some(json),
    };
    Ok(found.map(|it| to_value(it, call.returns)).into())
}

fn extract_path_array(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    extract_path(&arguments[0], arguments[1].array(), call)
}

fn extract_path_variadic(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    extract_path(&arguments[0], &arguments[1..], call)
}

fn extract_path(json: &Value, steps: &[Value], call: &Call<'_>) -> Result<Value> {
    if steps.iter().any(Value::is_null) {
        return Ok(Value::Null);
    }
    let json = validated_json_text(json, call)?.trim_ascii_end();
    // With an empty path, a scalar keeps its leading white space unless it is a string or `null` that is returned as
    // `text`.
    let is_trimmed = match Kind::of(json) {
        Kind::Null | Kind::String => call.returns == Text,
        kind => !kind.is_scalar(),
    };
    // Duplicate keys in `json` give several matches. The last one that has the whole path wins.
    let mut matches = vec![if is_trimmed { json.trim_ascii_start() } else { json }];
    for (depth, step) in steps.iter().map(Value::text).enumerate() {
        check_depth(depth)?;
        let mut index = parse_index(step);
        if call.types[0] == Json {
            index = index.map(|index| resolve_negative_index(json, depth, index));
        }
        for parent in std::mem::take(&mut matches) {
            match Kind::of(parent) {
                Kind::Array => {
                    matches.extend(index.and_then(|it| values(parent).nth(resolve_array_index(parent, it)?)))
                }
                _ => matches.extend(values_for_key(parent, step)),
            }
        }
        if matches.is_empty() {
            break;
        }
    }
    Ok(matches.last().map(|it| to_value(it, call.returns)).into())
}

/// In a path into `json`, PostgreSQL counts a negative index from the end of the first array at that depth that is long enough,
/// even if that array is not on the path.
fn resolve_negative_index(json: &str, depth: usize, index: i64) -> i64 {
    fn position_in_first_array(json: &str, depth: usize, index: i64) -> Option<usize> {
        match depth {
            0 => resolve_array_index(json, index).filter(|_| Kind::of(json) == Kind::Array),
            _ => values(json).find_map(|child| position_in_first_array(child, depth - 1, index)),
        }
    }
    let resolved = (index < 0)
        .then(|| position_in_first_array(json, depth, index))
        .flatten();
    resolved.map_or(index, |at| at as i64)
}

fn type_of(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(Kind::of(arguments[0].text()).name().into())
}

fn array_length(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let json = arguments[0].text();
    require_kind(Kind::Array, json, "get array length of")?;
    Ok(Value::Int(values(json).count() as i64))
}

fn object_keys(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    require_kind(Kind::Object, arguments[0].text(), "get the keys of")?;
    let json = validated_json_text(&arguments[0], call)?;
    collect_rows(children(json).map(|(key, _)| to_value(key, Text)), call)
}

fn json_each(arguments: &[Value], of: Type, call: &Call<'_>) -> Result<Value> {
    require_kind(Kind::Object, arguments[0].text(), "deconstruct")?;
    let json = validated_json_text(&arguments[0], call)?;
    let row = |(key, value)| Value::Array(vec![to_value(key, Text), to_value(value, of)]);
    collect_rows(children(json).map(row), call)
}

fn array_elements(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    require_kind(Kind::Array, arguments[0].text(), "extract elements from")?;
    let json = match call.returns {
        Text => validated_json_text(&arguments[0], call)?,
        _ => arguments[0].text(),
    };
    collect_rows(values(json).map(|it| to_value(it, call.returns)), call)
}

/// Returns the JSON text. PostgreSQL decodes every string of a `json` value, so any invalid escape is an error.
fn validated_json_text<'a>(value: &'a Value, call: &Call<'_>) -> Result<&'a str> {
    if call.types[0] == Json {
        check_escapes(value.text())?;
    }
    Ok(value.text())
}

/// Returns the values of all members named `key`.
fn values_for_key<'a>(json: &'a str, key: &str) -> impl Iterator<Item = &'a str> {
    // The length check is a safe shortcut, because escapes can only lengthen a key.
    let matches = children(json).filter(move |(it, _)| it.len() >= key.len() + 2 && unquote(it) == key);
    matches.map(|(_, value)| value)
}

/// Converts a JSON fragment to a value of type `json`, `jsonb` or `text`.
fn to_value(json: &str, of: Type) -> Value {
    match (of, json) {
        (Text, "null") => Value::Null,
        (Text, _) => unquote(json).into_owned().into(),
        _ => json.into(),
    }
}

fn require_kind(kind: Kind, json: &str, action: &str) -> Result<()> {
    match Kind::of(json) {
        found if found == kind => Ok(()),
        found if found.is_scalar() => Err(Error::invalid(format!("cannot {action} a scalar"))),
        _ => Err(Error::invalid(format!("cannot {action} a non-{}", kind.name()))),
    }
}

fn collect_rows(rows: impl Iterator<Item = Value>, call: &Call<'_>) -> Result<Value> {
    crate::array::collect(rows.map(Ok), call.session)
}
