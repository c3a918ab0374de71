//! A form of a schema's text that `_schemas` may hold. It distinguishes more spellings than the [canonical](super::canonical) text, so
//! it decides between stored versions that are equivalent.

use serde_json::{Map, Value};

use super::canonical::relative_name;
use super::{qualify_name, split_name};
use crate::json_writer::JsonWriter;

/// Attributes that are written first in a type and in a field. The rest are sorted.
const TYPE_ATTRIBUTES: [&str; 4] = ["type", "name", "namespace", "doc"];
const FIELD_ATTRIBUTES: [&str; 4] = ["name", "type", "doc", "default"];

/// `json` must be a valid schema.
pub(super) fn legacy_text(json: &Value) -> String {
    let mut out = JsonWriter::enabled();
    write(json, "", &mut out);
    out.finish()
}

fn write(json: &Value, namespace: &str, out: &mut JsonWriter) {
    match json {
        Value::String(name) => out.string(relative_name(name, namespace)),
        Value::Array(branches) => {
            out.raw('[');
            for branch in branches {
                out.begin_element();
                write(branch, namespace, out);
            }
            out.raw(']');
        }
        Value::Object(object) if object.len() == 1 => write(&json["type"], namespace, out),
        Value::Object(object) => write_type(object, namespace, out),
        other => out.raw(other),
    }
}

fn write_type(object: &Map<String, Value>, enclosing: &str, out: &mut JsonWriter) {
    let text = |name| object.get(name).and_then(Value::as_str);
    let kind = text("type").unwrap_or_default();
    let is_named = ["record", "error", "enum", "fixed"].contains(&kind);
    let full = qualify_name(text("name").unwrap_or_default(), text("namespace").unwrap_or(enclosing));
    let (namespace, short) = if is_named { split_name(&full) } else { (enclosing, "") };
    out.raw('{');
    for (name, value) in sorted_members(object, &TYPE_ATTRIBUTES) {
        if is_named && name == "namespace" {
            continue;
        }
        out.begin_member(name);
        match (kind, name) {
            (_, "name") if is_named => {
                out.string(short);
                if namespace != enclosing {
                    out.begin_member("namespace");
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
        out.begin_element();
        out.raw('{');
        for (name, value) in sorted_members(field, &FIELD_ATTRIBUTES) {
            out.begin_member(name);
            match name {
                "type" => write(value, namespace, out),
                _ => out.raw(value),
            }
        }
        out.raw('}');
    }
    out.raw(']');
}

fn sorted_members<'o>(object: &'o Map<String, Value>, first: &[&str]) -> Vec<(&'o str, &'o Value)> {
    let mut members: Vec<_> = object.iter().map(|(name, value)| (name.as_str(), value)).collect();
    members.sort_by_key(|(name, _)| (first.iter().position(|it| it == name).unwrap_or(first.len()), *name));
    members
}
