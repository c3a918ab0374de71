//! Compares the catalog's schema with the table's own. No I/O.
//!
//! Invariant: a catalog gets a snapshot only if each of its field ids means the same column as in the table. Readers find values by id,
//! so a column that was added through the catalog would otherwise show the values of the table's next column.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::metadata::Metadata;
use crate::Result;

/// A column, list element, map key or map value. Comments are ignored.
#[derive(Debug, PartialEq)]
struct Field<'s> {
    id: i64,
    name: &'s str,
    /// A primitive type without spaces, or `struct`, `list` or `map`.
    kind: String,
    is_required: bool,
}

/// The REST updates that give the catalog the table's current schema. Fails if the schema was changed through the catalog.
pub(super) fn schema_updates(ours: &Metadata, theirs: &Metadata) -> Result<Vec<Value>> {
    let (wanted, found) = (
        flatten_fields(ours.current_schema()),
        flatten_fields(theirs.current_schema()),
    );
    if !is_earlier_version(ours, &found, theirs.last_column_id) {
        let differs = |one: &[Field<'_>], other: &[Field<'_>]| {
            let field = one.iter().find(|field| !other.contains(field))?;
            Some(format!(" (see {:?})", field.name))
        };
        let example = differs(&found, &wanted).or_else(|| differs(&wanted, &found));
        bail!(
            "the table's columns were changed through the catalog{}, and the table's own metadata lacks that change\n  drop the \
             table from the catalog without purging, so that it is registered again; change columns through the Hadoop catalog",
            example.unwrap_or_default()
        );
    }
    let set_current = |id: Value| json!({"action": "set-current-schema", "schema-id": id});
    if wanted == found {
        return Ok(Vec::new());
    }
    // Select an existing schema by its id. The catalog would ignore `add-schema` for it, and the id -1 ("last added")
    // would then refer to nothing.
    if let Some(known) = theirs.schemas.iter().rfind(|schema| flatten_fields(schema) == wanted) {
        return Ok(vec![set_current(known["schema-id"].clone())]);
    }
    let mut schema = ours.current_schema().clone();
    schema["schema-id"] = json!(theirs.next_schema_id());
    let add = json!({"action": "add-schema", "schema": schema, "last-column-id": ours.last_column_id});
    Ok(vec![add, set_current(json!(-1))])
}

/// Whether `found`, the catalog's fields, were the table's fields when `last_id` was its highest field id.
fn is_earlier_version(ours: &Metadata, found: &[Field<'_>], last_id: i32) -> bool {
    // The schema of that time may have expired, so derive it from a later one. Later schemas only add higher ids,
    // unless another program has changed the table.
    let earlier = |schema| {
        let mut fields = flatten_fields(schema);
        fields.retain(|field| field.id <= last_id.into());
        fields
    };
    // Field ids are never reused, so an id that only the catalog lacks was dropped there.
    let ids: HashSet<_> = found.iter().map(|field| field.id).collect();
    let has_all = earlier(ours.current_schema())
        .iter()
        .all(|field| ids.contains(&field.id));
    last_id <= ours.last_column_id && has_all && ours.schemas.iter().rev().any(|schema| earlier(schema) == found)
}

/// The fields within a type, depth first.
fn flatten_fields(kind: &Value) -> Vec<Field<'_>> {
    let members = kind["fields"].as_array().into_iter().flatten();
    let members = members.map(|it| {
        (
            &it["id"],
            it["name"].as_str().unwrap_or_default(),
            &it["type"],
            &it["required"],
        )
    });
    let parts = ["element", "key", "value"].map(|part| {
        (
            &kind[format!("{part}-id")],
            part,
            &kind[part],
            &kind[format!("{part}-required")],
        )
    });
    let mut all = Vec::new();
    for (id, name, kind, required) in members.chain(parts) {
        let Some(id) = id.as_i64() else { continue };
        all.push(Field {
            id,
            name,
            kind: kind
                .as_str()
                .or(kind["type"].as_str())
                .unwrap_or_default()
                .replace(' ', ""),
            is_required: *required == true,
        });
        all.extend(flatten_fields(kind));
    }
    all
}
