//! The text that release 0.1 stored for a schema. It distinguishes more spellings than the [canonical](super::canonical) text, so
//! it decides between stored versions that are equivalent.

use serde_json::{Map, Value};

use super::{is_primitive, qualified, split};
use crate::json_writer::JsonWriter;

/// What comes first in a type, and in a field. The rest is sorted.
const OF_TYPE: [&str; 4] = ["type", "name", "namespace", "doc"];
const OF_FIELD: [&str; 4] = ["name", "type", "doc", "default"];

/// The text of a schema that has been parsed.
pub(super) fn of(json: &Value) -> String {
    let mut out = JsonWriter::text();
    write(json, "", &mut out);
    out.finish()
}

fn write(json: &Value, namespace: &str, out: &mut JsonWriter) {
    match json {
        Value::String(name) => match split(name) {
            (own, short) if own == namespace && !is_primitive(short) => out.string(short),
            _ => out.string(name),
        },
        Value::Array(branches) => {
            out.raw('[');
            for branch in branches {
                out.element();
                write(branch, namespace, out);
            }
            out.raw(']');
        }
        Value::Object(object) if object.len() == 1 => write(&json["type"], namespace, out),
        Value::Object(object) => write_type(object, namespace, out),
        other => out.raw(other),
    }
}

fn write_type(object: &Map<String, Value>, around: &str, out: &mut JsonWriter) {
    let text = |name| object.get(name).and_then(Value::as_str);
    let kind = text("type").unwrap_or_default();
    let is_named = ["record", "error", "enum", "fixed"].contains(&kind);
    let full = qualified(text("name").unwrap_or_default(), text("namespace").unwrap_or(around));
    let (namespace, short) = if is_named { split(&full) } else { (around, "") };
    out.raw('{');
    for (name, value) in in_order(object, &OF_TYPE) {
        if is_named && name == "namespace" {
            continue;
        }
        out.member(name);
        match (kind, name) {
            (_, "name") if is_named => {
                out.string(short);
                if namespace != around {
                    out.member("namespace");
                    out.string(namespace);
                }
            }
            ("array", "items") | ("map", "values") => write(value, namespace, out),
            ("record" | "error", "fields") => write_fields(value, namespace, out),
            _ => out.raw(value),
        }
    }
    out.raw('}');
}

fn write_fields(fields: &Value, namespace: &str, out: &mut JsonWriter) {
    out.raw('[');
    for field in fields.as_array().into_iter().flatten().filter_map(Value::as_object) {
        out.element();
        out.raw('{');
        for (name, value) in in_order(field, &OF_FIELD) {
            out.member(name);
            match name {
                "type" => write(value, namespace, out),
                _ => out.raw(value),
            }
        }
        out.raw('}');
    }
    out.raw(']');
}

fn in_order<'o>(object: &'o Map<String, Value>, first: &[&str]) -> Vec<(&'o str, &'o Value)> {
    let mut members: Vec<_> = object.iter().map(|(name, value)| (name.as_str(), value)).collect();
    members.sort_by_key(|(name, _)| (first.iter().position(|it| it == name).unwrap_or(first.len()), *name));
    members
}
