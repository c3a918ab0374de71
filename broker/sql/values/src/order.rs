//! Comparison of values, and order-preserving sort keys.

use std::cmp::Ordering;

use crate::{Type, Value, json};

/// Whether values of the type can be compared.
pub fn is_ordered(of: Type) -> bool {
    of.element().unwrap_or(of) != Type::Json
}

/// Whether values of the type can be compared by their raw [`Value`] contents, so that equal values are identical.
pub fn is_canonical(of: Type) -> bool {
    use Type::{Array, Bpchar, Float4, Float8, Interval, Jsonb, Numeric, Record};
    !matches!(
        of,
        Array(_) | Bpchar | Float4 | Float8 | Interval | Jsonb | Numeric | Record
    )
}

/// Compares two values of one type. NULL equals NULL, and comes last.
pub fn compare(of: Type, left: &Value, right: &Value) -> Ordering {
    match (left, right) {
        (Value::Int(left), Value::Int(right)) => left.cmp(right),
        (Value::Float(left), Value::Float(right)) => float_key(*left).cmp(&float_key(*right)),
        (Value::Numeric(left), Value::Numeric(right)) => left.compare(right),
        (Value::Text(left), Value::Text(right)) if is_canonical(of) => left.cmp(right),
        _ => key(of, left).cmp(&key(of, right)),
    }
}

/// Returns the [`sort_key`] of one value.
pub fn key(of: Type, value: &Value) -> Vec<u8> {
    row_key([of], std::slice::from_ref(value))
}

/// Concatenates the [`sort_key`]s of a row's values.
pub fn row_key(types: impl IntoIterator<Item = Type>, row: &[Value]) -> Vec<u8> {
    let mut key = Vec::new();
    for (of, value) in types.into_iter().zip(row) {
        sort_key(of, value, &mut key);
    }
    key
}

/// Appends an order-preserving key, which is identical for equal values. No key is a prefix of another.
pub fn sort_key(of: Type, value: &Value, out: &mut Vec<u8>) {
    out.push(if value.is_null() { 2 } else { 1 });
    match value {
        Value::Null => {}
        Value::Bool(truth) => out.push(u8::from(*truth)),
        Value::Int(number) => out.extend((number.cast_unsigned() ^ (1 << 63)).to_be_bytes()),
        Value::Float(number) => out.extend(float_key(*number).to_be_bytes()),
        Value::Numeric(number) => number.sort_key(out),
        Value::Text(text) if of == Type::Jsonb => json::sort_key(text, out),
        Value::Text(text) if of == Type::Bpchar => bytes_key(text.trim_end_matches(' ').as_bytes(), out),
        Value::Text(text) => bytes_key(text.as_bytes(), out),
        Value::Bytes(bytes) => bytes_key(bytes, out),
        Value::Interval(interval) => out.extend((interval.length().cast_unsigned() ^ (1 << 127)).to_be_bytes()),
        Value::Array(elements) => {
            let element = of.element().unwrap_or(Type::Unknown);
            elements.iter().for_each(|it| sort_key(element, it, out));
            out.push(0);
        }
        Value::Record(fields) => {
            fields.iter().for_each(|it| sort_key(it.of, &it.value, out));
            out.push(0);
        }
    }
}

/// Maps a float to an order-preserving integer. -0 equals 0, and NaN is greater than all numbers.
fn float_key(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    match number {
        _ if number.is_nan() => u64::MAX,
        _ if number < 0.0 => !bits,
        _ => bits | (1 << 63),
    }
}

pub(crate) fn bytes_key(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        match byte {
            0 => out.extend([0, 1]),
            _ => out.push(*byte),
        }
    }
    out.extend([0, 0]);
}
