//! Converts SQL values to JSON. Each function writes `json`'s format; the `jsonb` variant then makes it canonical.

use super::scan::quote;
use super::{TEXT_ARRAY, into_json_value};
use crate::Type::{Any, AnyArray, Bool, Json, Jsonb, Record, Text};
use crate::{Call, Error, Function, Result, Session, Type, Value, to_iso, to_text};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("to_json", &[Any], Json, to_json),
    Function::new("to_jsonb", &[Any], Jsonb, to_json),
    Function::new("array_to_json", &[AnyArray], Json, to_json),
    Function::new("array_to_json", &[AnyArray, Bool], Json, to_json),
    Function::new("row_to_json", &[Record], Json, to_json),
    Function::new("row_to_json", &[Record, Bool], Json, to_json),
    Function::new("json_build_array", &[], Json, build_array),
    Function::new("jsonb_build_array", &[], Jsonb, build_array),
    Function::new("json_build_array", &[Any], Json, build_array).variadic().accepts_null(),
    Function::new("jsonb_build_array", &[Any], Jsonb, build_array).variadic().accepts_null(),
    Function::new("json_build_object", &[], Json, build_object),
    Function::new("jsonb_build_object", &[], Jsonb, build_object),
    Function::new("json_build_object", &[Any], Json, build_object).variadic().accepts_null(),
    Function::new("jsonb_build_object", &[Any], Jsonb, build_object).variadic().accepts_null(),
    Function::new("json_object", &[TEXT_ARRAY], Json, object_of_pairs),
    Function::new("jsonb_object", &[TEXT_ARRAY], Jsonb, object_of_pairs),
    Function::new("json_object", &[TEXT_ARRAY, TEXT_ARRAY], Json, object_of_arrays),
    Function::new("jsonb_object", &[TEXT_ARRAY, TEXT_ARRAY], Jsonb, object_of_arrays),
];

fn to_json(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let comma = if arguments.get(1).is_some_and(Value::bool) {
        ",\n "
    } else {
        ","
    };
    let mut out = String::new();
    write_with_separator((call.types[0], &arguments[0]), comma, call.session, &mut out)?;
    into_json_value(call.returns, out, call.session)
}

fn build_array(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut out = String::from('[');
    for (at, element) in call.types.iter().copied().zip(arguments).enumerate() {
        out.extend((at > 0).then_some(", "));
        write_value(element, call.session, &mut out)?;
    }
    into_json_value(call.returns, out + "]", call.session)
}

fn build_object(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    if !arguments.len().is_multiple_of(2) {
        return Err(Error::invalid("argument list must have even number of elements"));
    }
    object_from_alternating(call.types.iter().copied().zip(arguments), call)
}

fn object_of_pairs(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let texts = arguments[0].array();
    if !texts.len().is_multiple_of(2) {
        return Err(Error::new("2202E", "array must have even number of elements"));
    }
    object_from_alternating(texts.iter().map(|it| (Text, it)), call)
}

fn object_of_arrays(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (keys, values) = (arguments[0].array(), arguments[1].array());
    if keys.len() != values.len() {
        return Err(Error::new("2202E", "mismatched array dimensions"));
    }
    let pairs = keys.iter().zip(values);
    object_from_alternating(pairs.flat_map(|(key, value)| [(Text, key), (Text, value)]), call)
}

/// An object from alternating keys and values.
fn object_from_alternating<'a>(mut parts: impl Iterator<Item = TypedValue<'a>>, call: &Call<'_>) -> Result<Value> {
    let mut out = String::from('{');
    while let (Some(key), Some(value)) = (parts.next(), parts.next()) {
        if key.1.is_null() && call.types[0] == TEXT_ARRAY {
            return Err(Error::new("22004", "null value not allowed for object key"));
        }
        out.extend((out.len() > 1).then_some(", "));
        write_member(key, value, call.session, &mut out)?;
    }
    into_json_value(call.returns, out + "}", call.session)
}

type TypedValue<'a> = (Type, &'a Value);

pub(super) fn write_member(
    key: TypedValue<'_>,
    value: TypedValue<'_>,
    session: &Session,
    out: &mut String,
) -> Result<()> {
    match key {
        (_, Value::Null) => return Err(Error::invalid("key must not be null")),
        (Json | Jsonb | Record | Type::Array(_), _) => {
            return Err(Error::invalid(
                "key value must be scalar, not array, composite, or json",
            ));
        }
        (of, key) => quote(&scalar_text(of, key, session)?, out),
    }
    out.push_str(" : ");
    write_value(value, session, out)
}

pub(super) fn write_value(value: TypedValue<'_>, session: &Session, out: &mut String) -> Result<()> {
    write_with_separator(value, ",", session, out)
}

/// `comma` separates the parts of the outermost array or record.
fn write_with_separator((of, value): TypedValue<'_>, comma: &str, session: &Session, out: &mut String) -> Result<()> {
    match (of, value) {
        (_, Value::Null) => out.push_str("null"),
        (Json | Jsonb, _) => out.push_str(value.text()),
        (Text, _) => quote(value.text(), out),
        (Type::Array(of), _) => {
            out.push('[');
            for (at, element) in value.array().iter().enumerate() {
                out.extend((at > 0).then_some(comma));
                write_value((*of, element), session, out)?;
            }
            out.push(']');
        }
        (Record, _) => {
            out.push('{');
            for (at, field) in value.record().iter().enumerate() {
                out.extend((at > 0).then_some(comma));
                quote(&field.name, out);
                out.push(':');
                write_value((field.of, &field.value), session, out)?;
            }
            out.push('}');
        }
        _ => {
            let text = scalar_text(of, value, session)?;
            // NaN and the infinities are strings.
            let is_number = of.category() == 'N' && !of.is_oid() && text.ends_with(|it: char| it.is_ascii_digit());
            match is_number || of == Bool {
                true => out.push_str(&text),
                false => quote(&text, out),
            }
        }
    }
    session.check_size(out.len())
}

/// The output format, but with `true` and `false`, and timestamps as in ISO 8601.
fn scalar_text(of: Type, value: &Value, session: &Session) -> Result<String> {
    match of {
        Bool => Ok(value.bool().to_string()),
        Type::Timestamp | Type::TimestampTz => Ok(to_iso(of, value, session)),
        _ => to_text(of, value, session),
    }
}
