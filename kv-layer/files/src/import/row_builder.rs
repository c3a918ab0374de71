//! Builds a row (key, value and expiry) from an object with one field per column.

use std::borrow::Cow;
use std::collections::HashMap;

use jiff::Timestamp;
use model::columns::{Columns, Scalar};
use model::{KEY_LIMIT, Values};
use serde_json::Value;

use super::KeyPart;
use crate::columns::{self, DETAILS, EXPIRES, KEY, KEY_BASE64, REST, VALUE, VALUE_BASE64};
use crate::error::{listed, quoted};
use crate::json::{self, Number, ObjectBuilder, Text};
use crate::{Details, Layout, Row};

/// Minimum size of a one-record batch, excluding the key and value.
const BATCH_OVERHEAD_BYTES: usize = 68;

type Field<'a> = (Text<'a>, &'a [u8]);

/// Builds rows for one table.
pub(super) struct RowBuilder {
    layout: Layout,
    /// The key columns. They also remain in the value.
    keys: Vec<String>,
    /// For each key column, whether `kv.key` makes it an integer, and whether any row has had a string in it.
    are_integers: Vec<bool>,
    have_strings: Vec<bool>,
    /// The declaration of the table that the file was exported from.
    exported: Columns,
    key: Vec<u8>,
    object: ObjectBuilder,
    bytes: Vec<u8>,
    details: Vec<u8>,
}

/// An object's fields, split into reserved columns and value fields. A reserved column that is `null` counts as absent.
#[derive(Default)]
struct SplitFields<'a> {
    reserved: Vec<(Cow<'a, str>, &'a [u8])>,
    fields: Vec<Field<'a>>,
}

/// Whether the object has only the columns that an export of a `kv.value=bytes` table has.
pub(super) fn is_bytes_row(object: &[u8]) -> bool {
    let mut names = Vec::new();
    json::each_field(object, |name, _| names.push(name.to_str().unwrap_or_default()));
    names.iter().all(|name| columns::is_own(name)) && names.iter().any(|name| name == VALUE || name == VALUE_BASE64)
}

/// Whether the object has the key column of an export.
pub(super) fn has_key_column(object: &[u8]) -> bool {
    let mut found = false;
    json::each_field(object, |name, _| {
        found |= matches!(name.to_str().as_deref(), Some(KEY | KEY_BASE64))
    });
    found
}

/// The details in an object's column, or none if they are invalid.
pub(super) fn details_of(object: &[u8]) -> Details {
    let json = find_in_object(object, DETAILS).map(rest_object);
    json.and_then(|json| Details::parse(&json).ok()).unwrap_or_default()
}

impl RowBuilder {
    pub(super) fn new(layout: Layout, keys: Vec<String>, exported: Columns) -> Self {
        let format = layout.keys.to_string();
        let is_integer = |at| matches!(format.split('/').nth(at), Some("int" | "integer" | "long"));
        RowBuilder {
            are_integers: (0..keys.len()).map(is_integer).collect(),
            have_strings: vec![false; keys.len()],
            exported,
            layout,
            keys,
            key: Vec::new(),
            object: ObjectBuilder::default(),
            bytes: Vec::new(),
            details: Vec::new(),
        }
    }

    /// How the fields of the keys so far can be spelled.
    pub(super) fn key_parts(&self, declared: &Columns, is_csv: bool, has_uniform_times: bool) -> Vec<KeyPart> {
        let part = |(at, name): (usize, &String)| match declared.type_of(name).map(|ty| ty.scalar) {
            _ if self.are_integers[at] => KeyPart::Verbatim,
            Some(scalar) if scalar.is_number() || scalar == Scalar::Uuid => KeyPart::Declared(scalar),
            Some(time @ (Scalar::Time(_) | Scalar::Timestamp(_) | Scalar::TimestampTz(_))) if !has_uniform_times => {
                KeyPart::Declared(time)
            }
            None if !self.have_strings[at] && is_csv => KeyPart::WholeNumber,
            None if !self.have_strings[at] => KeyPart::Number,
            _ => KeyPart::Verbatim,
        };
        self.keys.iter().enumerate().map(part).collect()
    }

    /// Builds the row. An error describes the problem and how to fix it.
    pub(super) fn build_row(&mut self, object: &[u8], generated_key: Option<String>) -> Result<Row<'_>, String> {
        let is_generated = generated_key.is_some();
        let parts = self.split_fields(object, self.keys.is_empty() && !is_generated)?;
        self.key = match generated_key {
            Some(key) => key.into_bytes(),
            None if self.keys.is_empty() => parts
                .decode_bytes_column([KEY, KEY_BASE64])?
                .ok_or_else(|| parts.missing_key_error())?,
            None => self.build_key(&parts)?,
        };
        self.layout
            .keys
            .stored(&self.key)
            .map_err(|problem| match is_generated {
                true => format!(
                    "--generate-key needs a table with kv.key=string, not {}",
                    self.layout.keys
                ),
                false => problem.to_string(),
            })?;
        if self.key.len() > KEY_LIMIT {
            return Err(format!(
                "the key exceeds {KEY_LIMIT} bytes: choose another column with --key"
            ));
        }
        let value: &[u8] = match self.layout.values {
            Values::Json => {
                self.object.clear();
                parts.write_merged_fields(&self.exported, &mut self.object)?;
                self.object.close()
            }
            Values::Bytes => {
                self.bytes = parts.raw_value(&self.keys)?;
                &self.bytes
            }
        };
        let (size, limit) = (
            self.key.len() + value.len() + BATCH_OVERHEAD_BYTES,
            self.layout.most_bytes,
        );
        if size > limit {
            return Err(format!(
                "the record is {size} bytes, but the table's max.message.bytes is {limit}: raise it (for a new table, with --config)"
            ));
        }
        if size > self.layout.segment_bytes {
            let limit = self.layout.segment_bytes;
            return Err(format!(
                "the record is {size} bytes, but the table's segments have {limit}: raise segment.bytes"
            ));
        }
        debug_assert!(self.layout.is_value(value), "the table would reject a validated row");
        self.details.clear();
        self.details
            .extend_from_slice(&parts.get(DETAILS).map(rest_object).unwrap_or_default());
        Ok(Row {
            details: &self.details,
            key: &self.key,
            value,
            expires: parts.get(EXPIRES).map(parse_expiry).transpose()?,
        })
    }

    fn split_fields<'a>(&self, object: &'a [u8], uses_key_column: bool) -> Result<SplitFields<'a>, String> {
        let text = str::from_utf8(object).map_err(|_| "invalid UTF-8")?;
        let is_reserved = |name: &str| match name {
            KEY | KEY_BASE64 => uses_key_column,
            VALUE | VALUE_BASE64 => self.layout.values == Values::Bytes,
            _ => columns::is_own(name),
        };
        let mut parts = SplitFields::default();
        let read = json::each_field(object, |name, value| match name.to_str() {
            Some(name) if is_reserved(&name) => parts.reserved.extend((value != b"null").then_some((name, value))),
            _ => parts.fields.push((name, value)),
        });
        read.map(|()| parts).ok_or_else(|| not_object_error(text))
    }

    /// Builds the key from the key columns. A composite key is encoded as in the typed Rust API.
    fn build_key(&mut self, parts: &SplitFields<'_>) -> Result<Vec<u8>, String> {
        let mut fields = Vec::new();
        for (at, key) in self.keys.iter().enumerate() {
            let in_column = find_field(&parts.fields, key);
            // A CSV export has its empty strings in `_rest`, because an empty cell is a missing field.
            let rest = parts.get(REST).filter(|_| in_column.is_none()).map(rest_object);
            let json = in_column.or_else(|| find_in_object(rest.as_deref()?, key));
            self.have_strings[at] |= json.is_some_and(|json| json.starts_with(b"\""));
            // A key cannot be empty, but a part of it can.
            let field = json
                .and_then(scalar_text)
                .filter(|field| !field.is_empty() || self.keys.len() > 1);
            let field = field.ok_or_else(|| {
                let (key, names) = (quoted(key), parts.describe_fields());
                format!(
                    "key column {key} has no string or number: add one, or remove the row; the row has {names}. Name a nested \
                     field as PARENT.FIELD, or use --generate-key for a file without keys"
                )
            })?;
            fields.push(match self.keys.len() {
                _ if self.are_integers[at] && !field.contains('/') => {
                    KeyPart::WholeNumber.canonical(&field).into_owned()
                }
                1 => field.into_owned(),
                _ => field.replace('%', "%25").replace('/', "%2F"),
            });
        }
        Ok(fields.join("/").into_bytes())
    }
}

impl<'a> SplitFields<'a> {
    fn get(&self, name: &str) -> Option<&'a [u8]> {
        self.reserved
            .iter()
            .rfind(|(own, _)| own == name)
            .map(|(_, value)| *value)
    }

    fn decode_bytes_column(&self, [as_text, as_base64]: [&str; 2]) -> Result<Option<Vec<u8>>, String> {
        let wrong =
            |name: &str, value: &[u8], what: &str| format!("{name} contains {}, which is not {what}", quoted(value));
        match (self.get(as_text), self.get(as_base64)) {
            (Some(value), _) => match scalar_text(value) {
                Some(text) => Ok(Some(text.into_owned().into_bytes())),
                None => Err(wrong(as_text, value, "a string or number")),
            },
            (None, Some(value)) => match scalar_text(value).and_then(|text| columns::from_base64(&text)) {
                Some(bytes) => Ok(Some(bytes)),
                None => Err(wrong(as_base64, value, "base64")),
            },
            (None, None) => Ok(None),
        }
    }

    /// The value for a `kv.value=bytes` table.
    fn raw_value(&self, keys: &[String]) -> Result<Vec<u8>, String> {
        let is_key = |name: &Text<'_>| name.to_str().is_some_and(|name| keys.iter().any(|key| *key == name));
        match self.fields.iter().all(|(name, _)| is_key(name)) {
            true => Ok(self.decode_bytes_column([VALUE, VALUE_BASE64])?.unwrap_or_default()),
            false => Err(format!(
                "the table's values are bytes, so it needs a column {VALUE} or {VALUE_BASE64}, but the row has {}: import into \
                 another table",
                self.describe_fields()
            )),
        }
    }

    /// Writes the value's fields. A field in `_rest` overrides its column, unless the column was edited after the
    /// export.
    fn write_merged_fields(&self, exported: &Columns, out: &mut ObjectBuilder) -> Result<(), String> {
        let Some(rest) = self.get(REST) else {
            self.fields.iter().for_each(|(name, value)| out.push(*name, value));
            return Ok(());
        };
        let rest = &*rest_object(rest);
        let mut others: Vec<Option<Field<'_>>> = Vec::new();
        json::each_field(rest, |name, value| others.push(Some((name, value)))).ok_or_else(|| {
            format!(
                "{REST} contains {}, which is not a JSON object: rename that column",
                quoted(rest)
            )
        })?;
        let indexes = others.iter().flatten().enumerate();
        let indexes: HashMap<_, _> = indexes
            .filter_map(|(index, (name, _))| Some((name.to_str()?, index)))
            .collect();
        for (name, value) in &self.fields {
            let index = name.to_str().and_then(|name| indexes.get(&*name).copied());
            let is_equal_as_declared = |exact: &[u8]| {
                let ty = exported.type_of(&name.to_str()?)?;
                Some(ty.read(str::from_utf8(value).ok()?)? == ty.read(str::from_utf8(exact).ok()?)?)
            };
            match index.and_then(|index| others[index].take()) {
                Some((_, exact))
                    if is_equal_as_declared(exact) == Some(true) || matches_exported_value(value, exact) =>
                {
                    out.push(*name, exact)
                }
                _ => out.push(*name, value),
            }
        }
        others
            .into_iter()
            .flatten()
            .for_each(|(name, value)| out.push(name, value));
        Ok(())
    }

    fn missing_key_error(&self) -> String {
        format!(
            "missing {KEY}: specify the key column with --key COLUMN, or use --generate-key; the row has {}",
            self.describe_fields()
        )
    }

    fn describe_fields(&self) -> String {
        match self.fields.is_empty() {
            true => "no fields".to_owned(),
            false => listed(
                self.fields
                    .iter()
                    .map(|(name, _)| name.to_str().unwrap_or_default().into_owned()),
            ),
        }
    }
}

/// The value of the field with this name, or else of the nested field with this dotted path.
fn find_field<'a>(fields: &[Field<'a>], path: &str) -> Option<&'a [u8]> {
    let named = |wanted: &str| {
        let field = fields
            .iter()
            .rfind(|(name, _)| name.to_str().as_deref() == Some(wanted));
        field.map(|(_, value)| *value)
    };
    named(path).or_else(|| {
        path.rmatch_indices('.')
            .find_map(|(dot, _)| find_in_object(named(&path[..dot])?, &path[dot + 1..]))
    })
}

fn find_in_object<'a>(object: &'a [u8], path: &str) -> Option<&'a [u8]> {
    let mut fields = Vec::new();
    json::each_field(object, |name, value| fields.push((name, value)))?;
    find_field(&fields, path)
}

/// A tool without a JSON type may have turned `_rest` or the details into a string.
fn rest_object(rest: &[u8]) -> Cow<'_, [u8]> {
    match Text::of(rest).and_then(Text::to_str) {
        Some(text) => Cow::Owned(text.into_owned().into_bytes()),
        None => Cow::Borrowed(rest),
    }
}

/// Returns the text of a JSON string or number.
fn scalar_text(value: &[u8]) -> Option<Cow<'_, str>> {
    match Number::of(value) {
        Some(_) => str::from_utf8(value).ok().map(Cow::Borrowed),
        None => Text::of(value)?.to_str(),
    }
}

fn parse_expiry(value: &[u8]) -> Result<i64, String> {
    let ms = scalar_text(value).and_then(|text| {
        let time = || text.parse::<Timestamp>().ok().map(Timestamp::as_millisecond);
        text.parse().ok().or_else(time)
    });
    ms.ok_or_else(|| {
        let value = quoted(value);
        format!("invalid {EXPIRES} {value}: use milliseconds since 1970, or a timestamp such as 2030-01-31T08:00:00Z")
    })
}

/// Whether `column` is what an export writes for `exact`: the same value apart from `null`s, or its JSON as a string.
fn matches_exported_value(column: &[u8], exact: &[u8]) -> bool {
    fn normalize(value: Value) -> Value {
        match value {
            Value::Number(number) => number.as_f64().into(),
            Value::Array(elements) => elements.into_iter().map(normalize).collect(),
            Value::Object(fields) => {
                let fields = fields.into_iter().filter(|(_, value)| !value.is_null());
                Value::Object(fields.map(|(name, value)| (name, normalize(value))).collect())
            }
            other => other,
        }
    }
    let read = |json: &[u8]| serde_json::from_slice(json).ok().map(normalize);
    let as_text = Text::of(column).and_then(Text::to_str);
    // If neither parses (too deeply nested, for example), the export wrote the value to its column unchanged.
    column == b"null" || as_text.is_some_and(|text| text.as_bytes() == exact) || read(column) == read(exact)
}

fn not_object_error(text: &str) -> String {
    let detail = match serde_json::from_str::<serde::de::IgnoredAny>(text) {
        Ok(_) => String::new(),
        Err(problem) => {
            let message = problem.to_string();
            let what = message.split(" at line ").next().unwrap_or_default();
            match problem.line() {
                0 | 1 => format!(" ({what}, at column {})", problem.column()),
                line => format!(" ({what}, on line {line} of the object)"),
            }
        }
    };
    format!(
        "{} is not a JSON object{detail}: correct or remove it",
        quoted(text.trim_end())
    )
}
