//! Finds the data in the JSON envelopes of Kafka Connect and Debezium, for display. Values keep their text: logical types are not decoded.

use model::json::members;

/// The data in `json`, and a label that names its envelope. `None` if it has none.
pub(super) fn unwrap(json: &str) -> Option<(&str, &'static str)> {
    match connect_payload(json) {
        Some(payload) => debezium_row(payload).or(Some((payload, "connect"))),
        None => debezium_row(json),
    }
}

/// Extracts the payload from the envelope that `JsonConverter` writes with `schemas.enable=true`.
fn connect_payload(json: &str) -> Option<&str> {
    let fields = members(json)?;
    let schema = field(&fields, "schema").filter(|_| fields.len() == 2)?;
    let is_schema = schema == "null" || members(schema).is_some_and(|it| field(&it, "type").is_some());
    field(&fields, "payload").filter(|_| is_schema)
}

/// The row after a change, or before a delete. Returns `None` for an event without a row.
fn debezium_row(json: &str) -> Option<(&str, &'static str)> {
    let fields = members(json)?;
    field(&fields, "source").filter(|source| source.starts_with('{'))?;
    let (row, label) = match field(&fields, "op")? {
        r#""c""# => ("after", "debezium create"),
        r#""r""# => ("after", "debezium snapshot"),
        r#""u""# => ("after", "debezium update"),
        r#""d""# => ("before", "debezium delete"),
        _ => return None,
    };
    Some((field(&fields, row).filter(|row| row.starts_with('{'))?, label))
}

fn field<'j>(fields: &[(impl AsRef<str>, &'j str)], name: &str) -> Option<&'j str> {
    let found = fields.iter().rfind(|(own, _)| own.as_ref() == name);
    found.map(|(_, value)| *value)
}
