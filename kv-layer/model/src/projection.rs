//! Field lists, and the projection of rows onto them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde_json::value::RawValue;

use crate::condition::Lexer;
use crate::{FieldPath, KvRow, Result, Value, json};

const MAX_COLUMNS: usize = 64;

/// A field with an optional default, written `age` or `role or 'guest'`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// The field to read.
    pub field: FieldPath,
    /// The default, used if the field is missing or `null`.
    pub missing: Value,
}

impl Column {
    /// Parses a list such as `city, age or 0`.
    pub fn parse(text: &str) -> Result<Vec<Self>> {
        let mut lexer = Lexer::new(text, "list of fields")?;
        let mut columns = Vec::new();
        loop {
            let field = lexer.parse_field()?;
            let missing = match lexer.consume_keyword("or") {
                true => lexer
                    .parse_literal()?
                    .ok_or_else(|| lexer.syntax_error("a string in single quotes, a number, true or false"))?,
                false => Value::Null,
            };
            if columns.len() == MAX_COLUMNS {
                bail!("a field list can have at most {MAX_COLUMNS} fields");
            }
            columns.push(Column { field, missing });
            if !lexer.consume_symbol(",") {
                lexer.expect_end("'or', ',' or the end")?;
                return Ok(columns);
            }
        }
    }

    /// Formats a list for [`Column::parse`].
    pub fn text(columns: &[Self]) -> String {
        let columns: Vec<_> = columns.iter().map(Self::to_string).collect();
        columns.join(", ")
    }
}

impl fmt::Display for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.missing {
            Value::Null => write!(f, "{}", self.field),
            Value::Bool(bool) => write!(f, "{} or {bool}", self.field),
            Value::Number(number) => write!(f, "{} or {number}", self.field),
            Value::Text(text) => write!(f, "{} or '{}'", self.field, text.replace('\'', "''")),
        }
    }
}

/// A projection: the fields to return, written `id, address.zip`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Select(pub Vec<FieldPath>);

impl Select {
    /// Removes all but the selected fields from a row.
    pub fn of(&self, mut row: KvRow) -> Result<KvRow> {
        row.value = RawFields::of(&row.value)?.only(&self.0).into();
        Ok(row)
    }

    /// Inserts the projection into a query plan, after the table name.
    pub fn explain(&self, plan: &str) -> String {
        let (table, rest) = plan.split_at(plan.find(char::is_whitespace).unwrap_or(plan.len()));
        format!("{table}  select {self}{rest}")
    }
}

impl fmt::Display for Select {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields: Vec<_> = self.0.iter().map(FieldPath::to_string).collect();
        f.write_str(&fields.join(", "))
    }
}

/// The fields of a JSON object, with unparsed values.
pub struct RawFields<'r>(BTreeMap<Cow<'r, str>, &'r str>);

impl<'r> RawFields<'r> {
    /// Splits a row's JSON into its top-level fields.
    pub fn of(row: &'r [u8]) -> Result<Self> {
        let fields = str::from_utf8(row).ok().and_then(Self::split);
        fields.ok_or_else(|| json::not_an_object("the value", row))
    }

    fn split(object: &'r str) -> Option<Self> {
        json::named_fields(object).map(|fields| RawFields(fields.into_iter().collect()))
    }

    /// The field's value, or `None` if it is missing or `null`.
    pub fn at(&self, field: &FieldPath) -> Option<&'r RawValue> {
        let (outermost, inner) = field.names().split_first()?;
        let inside = |value: &'r str, name: &String| Self::split(value)?.0.remove(name.as_str());
        let value = inner.iter().try_fold(*self.0.get(outermost.as_str())?, inside)?;
        serde_json::from_str(value).ok().filter(|_| value != "null")
    }

    /// Returns JSON with only these fields, preserving their nesting. Missing fields are omitted.
    pub fn only(&self, fields: &[FieldPath]) -> String {
        let paths: Vec<_> = fields.iter().map(FieldPath::names).collect();
        self.project(&paths)
    }

    /// The path length bounds the recursion.
    fn project(&self, paths: &[&[String]]) -> String {
        let kept = self.0.iter().filter_map(|(name, value)| {
            let inner = paths.iter().filter_map(|path| {
                path.split_first()
                    .filter(|(first, _)| *first == name)
                    .map(|(_, rest)| rest)
            });
            let inner: Vec<_> = inner.collect();
            let value = match inner.iter().any(|path| path.is_empty()) {
                true => (*value).to_owned(),
                false if inner.is_empty() => return None,
                false => RawFields::split(value)?.project(&inner),
            };
            Some(format!("{}:{value}", serde_json::Value::from(&**name)))
        });
        format!("{{{}}}", kept.collect::<Vec<_>>().join(","))
    }
}
