//! One text for all the ways in which clients write the same schema. Unlike Avro's canonical form it keeps all that was said:
//! defaults, docs, logical types.

use serde_json::{Map, Value};

use super::{qualified, split};
use crate::shown::Shown;

/// What comes first in a type, and in a field. The rest is sorted.
const OF_TYPE: [&str; 4] = ["type", "name", "namespace", "doc"];
const OF_FIELD: [&str; 4] = ["name", "type", "doc", "default"];

/// The text of a schema that has been parsed.
pub(super) fn of(json: &Value) -> String {
    let mut shown = Shown::text();
    write(json, "", &mut shown);
    shown.finish()
}

fn write(json: &Value, namespace: &str, shown: &mut Shown) {
    match json {
        Value::String(name) => match split(name) {
            (own, short) if own == namespace && !is_word(short) => shown.string(short),
            _ => shown.string(name),
        },
        Value::Array(branches) => {
            shown.raw('[');
            for branch in branches {
                shown.element();
                write(branch, namespace, shown);
            }
            shown.raw(']');
        }
        Value::Object(object) if object.len() == 1 => write(&json["type"], namespace, shown),
        Value::Object(object) => write_type(object, namespace, shown),
        other => shown.raw(other),
    }
}

/// Whether it would be taken for something else without its namespace.
fn is_word(name: &str) -> bool {
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"].contains(&name)
}

fn write_type(object: &Map<String, Value>, around: &str, shown: &mut Shown) {
    let text = |name| object.get(name).and_then(Value::as_str);
    let kind = text("type").unwrap_or_default();
    let is_named = ["record", "error", "enum", "fixed"].contains(&kind);
    let full = qualified(text("name").unwrap_or_default(), text("namespace").unwrap_or(around));
    let (namespace, short) = if is_named { split(&full) } else { (around, "") };
    shown.raw('{');
    for (name, value) in in_order(object, &OF_TYPE) {
        if is_named && name == "namespace" {
            continue;
        }
        shown.member(name);
        match (kind, name) {
            (_, "name") if is_named => {
                shown.string(short);
                if namespace != around {
                    shown.member("namespace");
                    shown.string(namespace);
                }
            }
            ("array", "items") | ("map", "values") => write(value, namespace, shown),
            ("record" | "error", "fields") => write_fields(value, namespace, shown),
            _ => shown.raw(value),
        }
    }
    shown.raw('}');
}

fn write_fields(fields: &Value, namespace: &str, shown: &mut Shown) {
    shown.raw('[');
    for field in fields.as_array().into_iter().flatten().filter_map(Value::as_object) {
        shown.element();
        shown.raw('{');
        for (name, value) in in_order(field, &OF_FIELD) {
            shown.member(name);
            match name {
                "type" => write(value, namespace, shown),
                _ => shown.raw(value),
            }
        }
        shown.raw('}');
    }
    shown.raw(']');
}

fn in_order<'o>(object: &'o Map<String, Value>, first: &[&str]) -> Vec<(&'o str, &'o Value)> {
    let mut members: Vec<_> = object.iter().map(|(name, value)| (name.as_str(), value)).collect();
    members.sort_by_key(|(name, _)| (first.iter().position(|it| it == name).unwrap_or(first.len()), *name));
    members
}
