//! Connect schemas, reduced to the fields with logical types. Other values are copied without validation.

use std::borrow::Cow;
use std::collections::BTreeMap;

use model::json;

use super::logical::LogicalType;
use super::{UnwrapError, find_field, push_field_name, unavailable};

/// The deepest nesting of structs, arrays and maps. It bounds the recursion of parsing and decoding.
const MAX_DEPTH: usize = 32;

#[derive(Debug)]
pub(super) enum Schema {
    /// Contains no logical type.
    Plain,
    Logical(LogicalType),
    /// Lists only the fields that contain a logical type.
    Struct(BTreeMap<String, Schema>),
    Array(Box<Schema>),
    /// The schemas of keys and values.
    Map(Box<[Schema; 2]>),
}

pub(super) type Attributes<'a> = Vec<(Cow<'a, str>, &'a str)>;

/// The schema of one field of a struct.
pub(super) fn field_schema<'a>(schema: &'a str, name: &str) -> Result<&'a str, UnwrapError> {
    for field in struct_fields(&parse_attributes(schema)?)? {
        if field_name(&parse_attributes(field)?)? == name {
            return Ok(field);
        }
    }
    Err(UnwrapError::Schema("a field of the payload is missing"))
}

impl Schema {
    /// Times that Debezium sends as text or as structs are rewritten only on request: stored keys have them as they were sent.
    pub(super) fn parse(schema: &str, rewrites_readable_times: bool) -> Result<Self, UnwrapError> {
        Self::from_attributes(&parse_attributes(schema)?, rewrites_readable_times, 0)
    }

    /// Appends `value`, which is valid JSON, with its logical types decoded. `field` is for errors.
    pub(super) fn decode(&self, field: &str, value: &str, out: &mut String) -> Result<(), UnwrapError> {
        let mismatch = |expected| UnwrapError::Mismatch {
            field: field.to_owned(),
            expected,
        };
        match self {
            Schema::Plain => out.push_str(value),
            _ if value == "null" || unavailable::is_placeholder(value) => out.push_str(value),
            Schema::Logical(logical) => out.push_str(&logical.decode(value).map_err(mismatch)?),
            Schema::Struct(schemas) => {
                let fields = json::members(value).ok_or_else(|| mismatch("an object"))?;
                out.push('{');
                for (name, value) in fields {
                    push_field_name(out, &name);
                    let schema = schemas.get(&*name).unwrap_or(&Schema::Plain);
                    schema.decode(&name, value, out)?;
                }
                out.push('}');
            }
            Schema::Array(schema) => {
                let elements = json::elements(value).ok_or_else(|| mismatch("an array"))?;
                push_array(out, elements, |out, element| schema.decode(field, element, out))?;
            }
            // A map is an object if its keys are strings, and otherwise an array of pairs.
            Schema::Map(schemas) => match json::members(value) {
                Some(entries) => {
                    out.push('{');
                    for (name, value) in entries {
                        push_field_name(out, &name);
                        schemas[1].decode(field, value, out)?;
                    }
                    out.push('}');
                }
                None => {
                    let pairs = json::elements(value).ok_or_else(|| mismatch("a map"))?;
                    push_array(out, pairs, |out, pair| {
                        let pair = json::elements(pair).filter(|pair| pair.len() == 2);
                        let pair = schemas.iter().zip(pair.ok_or_else(|| mismatch("a map"))?);
                        push_array(out, pair, |out, (schema, value)| schema.decode(field, value, out))
                    })?;
                }
            },
        }
        Ok(())
    }

    fn from_attributes(
        schema: &Attributes<'_>,
        rewrites_readable_times: bool,
        depth: usize,
    ) -> Result<Self, UnwrapError> {
        if depth > MAX_DEPTH {
            return Err(UnwrapError::Schema("it is nested too deeply"));
        }
        if let Some(name) = find_field(schema, "name").and_then(json::string_lossy)
            && let Some(logical) = LogicalType::from_name(&name, find_field(schema, "parameters"))?
            && (rewrites_readable_times || !matches!(logical, LogicalType::Iso(_) | LogicalType::Structured(_)))
        {
            return Ok(Schema::Logical(logical));
        }
        let inner = |name| {
            Self::from_attributes(
                &parse_attributes(find_field(schema, name).unwrap_or("null"))?,
                rewrites_readable_times,
                depth + 1,
            )
        };
        Ok(
            match find_field(schema, "type").and_then(json::string_lossy).as_deref() {
                Some("struct") => {
                    let mut schemas = BTreeMap::new();
                    for field in struct_fields(schema)? {
                        let field = parse_attributes(field)?;
                        let schema = Self::from_attributes(&field, rewrites_readable_times, depth + 1)?;
                        if !matches!(schema, Schema::Plain) {
                            schemas.insert(field_name(&field)?.into_owned(), schema);
                        }
                    }
                    match schemas.is_empty() {
                        true => Schema::Plain,
                        false => Schema::Struct(schemas),
                    }
                }
                Some("array") => match inner("items")? {
                    Schema::Plain => Schema::Plain,
                    items => Schema::Array(Box::new(items)),
                },
                Some("map") => match [inner("keys")?, inner("values")?] {
                    [Schema::Plain, Schema::Plain] => Schema::Plain,
                    both => Schema::Map(Box::new(both)),
                },
                Some(_) => Schema::Plain,
                None => return Err(UnwrapError::Schema("`type` is missing")),
            },
        )
    }
}

fn parse_attributes(schema: &str) -> Result<Attributes<'_>, UnwrapError> {
    json::members(schema).ok_or(UnwrapError::Schema("each type must be an object"))
}

pub(super) fn struct_fields<'a>(schema: &Attributes<'a>) -> Result<Vec<&'a str>, UnwrapError> {
    let fields = find_field(schema, "fields").and_then(json::elements);
    fields.ok_or(UnwrapError::Schema("a struct has no `fields`"))
}

pub(super) fn field_name<'a>(field: &Attributes<'a>) -> Result<Cow<'a, str>, UnwrapError> {
    let name = find_field(field, "field").and_then(json::string_lossy);
    name.ok_or(UnwrapError::Schema("a struct's field has no name"))
}

fn push_array<T>(
    out: &mut String,
    elements: impl IntoIterator<Item = T>,
    mut push: impl FnMut(&mut String, T) -> Result<(), UnwrapError>,
) -> Result<(), UnwrapError> {
    out.push('[');
    for (index, element) in elements.into_iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        push(out, element)?;
    }
    out.push(']');
    Ok(())
}
