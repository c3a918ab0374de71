//! MongoDB's Extended JSON. Debezium writes documents in its legacy strict mode and ids in its relaxed mode, each as a string.

use model::columns::{Datum, Scalar};
use model::json;

use super::time::{MILLISECOND_DIGITS, format_timestamp};
use super::{find_field, push_field_name};

/// MongoDB's own limit.
const MAX_DEPTH: usize = 100;

/// Converts the contents of a JSON string. Object ids, dates and binary data become strings, and wrapped numbers become
/// numbers. `None` if `string` is not a string that contains JSON.
pub(super) fn to_plain_json(string: &str) -> Option<String> {
    let mut text = json::string_lossy(string)?;
    if !json::is_value(text.as_bytes()) {
        text = quote_non_finite(&text).into();
        json::is_value(text.as_bytes()).then_some(())?;
    }
    let mut out = String::with_capacity(text.len());
    push_value(text.trim_ascii(), 0, &mut out).map(|()| out)
}

/// The strict mode writes these doubles as bare words, which is not JSON.
fn quote_non_finite(mut rest: &str) -> String {
    let (mut out, mut is_in_string, mut is_escaped) = (String::with_capacity(rest.len()), false, false);
    while let Some(next) = rest.chars().next() {
        let mut words = ["NaN", "Infinity", "-Infinity"].into_iter();
        if !is_in_string && let Some(word) = words.find(|word| rest.starts_with(word)) {
            out.extend(["\"", word, "\""]);
            rest = &rest[word.len()..];
        } else {
            is_in_string ^= next == '"' && !is_escaped;
            is_escaped = next == '\\' && !is_escaped;
            out.push(next);
            rest = &rest[next.len_utf8()..];
        }
    }
    out
}

fn push_value(value: &str, depth: usize, out: &mut String) -> Option<()> {
    if depth > MAX_DEPTH {
        return None;
    }
    if value.starts_with('{') {
        let fields = json::members(value)?;
        if let [(name, wrapped)] | [(name, wrapped), _] = &fields[..]
            && (fields.len() == 1 || name == "$binary")
            && let Some(scalar) = unwrap_scalar(name, wrapped)
        {
            out.push_str(&scalar);
            return Some(());
        }
        out.push('{');
        for (name, value) in fields {
            push_field_name(out, &name);
            push_value(value, depth + 1, out)?;
        }
        out.push('}');
    } else if value.starts_with('[') {
        out.push('[');
        for (index, element) in json::elements(value)?.into_iter().enumerate() {
            out.push_str(if index > 0 { "," } else { "" });
            push_value(element, depth + 1, out)?;
        }
        out.push(']');
    } else {
        out.push_str(value);
    }
    Some(())
}

fn unwrap_scalar(name: &str, value: &str) -> Option<String> {
    let inner = |name| json::members(value).map_or(Some(value), |fields| find_field(&fields, name));
    match name {
        "$oid" | "$binary" => inner("base64").filter(|it| it.starts_with('"')).map(str::to_owned),
        "$numberInt" | "$numberLong" | "$numberDouble" | "$numberDecimal" => {
            let text = json::string_lossy(value)?;
            // NaN and the infinities stay strings.
            let is_number = text.ends_with(|last: char| last.is_ascii_digit()) && json::is_value(text.as_bytes());
            Some(if is_number { text.trim_ascii() } else { value }.to_owned())
        }
        "$date" => {
            let time = inner("$numberLong")?.trim_matches('"');
            let ms = time
                .parse()
                .ok()
                .or_else(|| match Scalar::TimestampTz(None).read_text(time)? {
                    Datum::Timestamp(micros) => Some(micros.div_euclid(1000)),
                    _ => None,
                })?;
            Some(format!("\"{}\"", format_timestamp(ms, MILLISECOND_DIGITS, "Z")))
        }
        _ => None,
    }
}
