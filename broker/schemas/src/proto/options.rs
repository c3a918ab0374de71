//! Prints options and literals in `.proto` syntax.

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::text_format::FormatOptions;
use prost_reflect::{DynamicMessage, Kind, Value};

/// Formats each option as `name = value`.
pub(super) fn format_all(options: &DynamicMessage) -> Vec<String> {
    let own = options
        .fields()
        .map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let extensions = options.extensions();
    let extensions = extensions.map(|(field, value)| (format!("(.{})", field.full_name()), field.kind(), value));
    let mut all = Vec::new();
    for (name, kind, value) in own.chain(extensions) {
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        all.extend(
            values
                .iter()
                .filter_map(|value| Some(format!("{name} = {}", format_literal(value, &kind)?))),
        );
    }
    all
}

/// Formats a field's options, including the pseudo-options `default` and `json_name`.
pub(super) fn format_field_options(field: &FieldDescriptorProto, kind: &Kind, options: &DynamicMessage) -> Vec<String> {
    let default = field.default_value.as_ref().map(|value| match kind {
        Kind::String => format!("default = {}", quoted(value.as_bytes())),
        // Descriptors store `bytes` defaults already escaped.
        Kind::Bytes => format!("default = \"{value}\""),
        _ => format!("default = {value}"),
    });
    let json_name = field
        .json_name
        .as_ref()
        .filter(|name| **name != camel_case(field.name()));
    let json_name = json_name.filter(|_| field.extendee.is_none());
    let json_name = json_name.map(|name| format!("json_name = {}", quoted(name.as_bytes())));
    default
        .into_iter()
        .chain(json_name)
        .chain(format_all(options))
        .collect()
}

/// Formats the option list that follows a field's number.
pub(super) fn in_brackets(options: &[String]) -> String {
    match options {
        [] => String::new(),
        _ => format!(" [{}]", options.join(", ")),
    }
}

pub(super) fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}

fn format_literal(value: &Value, kind: &Kind) -> Option<String> {
    Some(match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_lowercase(),
        Value::F64(value) => format!("{value:?}").to_lowercase(),
        Value::String(text) => quoted(text.as_bytes()),
        Value::Bytes(bytes) => quoted(bytes),
        Value::EnumNumber(number) => kind.as_enum()?.get_value(*number)?.name().to_owned(),
        Value::Message(message) => format_message_literal(message),
        Value::List(_) | Value::Map(_) => return None,
    })
}

/// Like `prost_reflect`'s text format, but sorts map entries to make the output deterministic.
fn format_message_literal(message: &DynamicMessage) -> String {
    let (mut rest, mut parts) = (message.clone(), Vec::new());
    for (field, value) in message.fields() {
        let Some(map) = value.as_map() else { continue };
        let mut entries: Vec<_> = map.iter().collect();
        entries.sort_by_key(|(key, _)| *key);
        let of_values = field
            .kind()
            .as_message()
            .map(|entry| entry.map_entry_value_field().kind());
        parts.extend(entries.into_iter().filter_map(|(key, value)| {
            let (key, value) = (
                format_literal(&key.clone().into(), &Kind::String)?,
                format_literal(value, of_values.as_ref()?)?,
            );
            Some(format!("{}: {{ key: {key}, value: {value} }}", field.name()))
        }));
        rest.clear_field(&field);
    }
    parts.push(rest.to_text_format_with_options(&FormatOptions::new().expand_any(false)));
    parts.retain(|part| !part.is_empty());
    format!("{{ {} }}", parts.join(", "))
}

/// A field's default JSON name.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut whole = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        whole.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        whole.extend(letters);
    }
    whole
}
