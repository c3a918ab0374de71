//! Decides a topic's columns, their names and their types.
//!
//! Invariant: names are unique, and the names and positions of declared columns do not depend on the sample.

use std::collections::HashSet;

use model::columns::{self as declared, ColumnType, Scalar};
use values::Type;

use super::convert::sql_type;
use super::{Kind, TopicSchema};
use crate::{Topic, json};

/// The fields come before the last of these.
const BUILTIN_COLUMNS: [(&str, RecordPart); 6] = [
    ("partition", RecordPart::Partition),
    ("offset", RecordPart::Offset),
    ("timestamp", RecordPart::Timestamp),
    ("key", RecordPart::Key),
    ("headers", RecordPart::Headers),
    ("value", RecordPart::Value),
];

/// The part of a record that a column holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RecordPart {
    Partition,
    Offset,
    Timestamp,
    Key,
    Headers,
    Field(Vec<String>, FieldType),
    Value,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldType {
    Declared(ColumnType),
    Inferred(Kind),
}

/// A column of a topic.
#[derive(Debug, Clone)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) alias: Option<String>,
    pub(crate) part: RecordPart,
    /// Whether `*` and the catalogs omit the column.
    pub(crate) is_hidden: bool,
    pub(crate) is_not_null: bool,
    /// The column's position in the primary key.
    pub(crate) key_position: Option<usize>,
    /// Says why a declared column has another type.
    pub(crate) warning: Option<String>,
    /// Set if `alias` is the name of both this built-in column and a field.
    pub(crate) hidden_field: Option<HiddenField>,
    pub(crate) order: TextOrder,
}

/// An undeclared field that has the name of a built-in column.
#[derive(Debug, Clone)]
pub(crate) struct HiddenField {
    /// The error for a query that uses the name.
    pub(crate) message: String,
    pub(crate) may_be_json: bool,
}

/// How the values of a `text` column compare. If two columns meet, the later variant applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TextOrder {
    Bytes,
    /// Undeclared strings, none of which is a time. A time that they are compared with is still an instant.
    Strings,
    /// Undeclared strings, of which the times compare as instants.
    Instants,
    /// The text stands for values of several types, so only equality is defined. Holds the error.
    Mixed(String),
    /// The text stands for values of a declared type, in any spelling, so no comparison is defined. Holds the error.
    Unfit(String),
}

impl Column {
    fn new(name: String, part: RecordPart, is_hidden: bool) -> Self {
        let order = match part {
            RecordPart::Field(_, FieldType::Inferred(Kind::Text)) => TextOrder::Strings,
            RecordPart::Field(_, FieldType::Inferred(Kind::Time)) => TextOrder::Instants,
            RecordPart::Field(_, FieldType::Inferred(Kind::Mixed)) => TextOrder::Mixed(format!(
                "column \"{name}\" has values of several types: cast it, as in \"{name}\"::numeric, or declare its \
                 type with `weir kv columns`"
            )),
            _ => TextOrder::Bytes,
        };
        Column {
            name,
            order,
            hidden_field: None,
            alias: None,
            part,
            is_hidden,
            is_not_null: false,
            key_position: None,
            warning: None,
        }
    }

    pub(crate) fn sql_type(&self) -> Type {
        match self.part {
            RecordPart::Partition => Type::Int4,
            RecordPart::Offset => Type::Int8,
            RecordPart::Timestamp => Type::TimestampTz,
            RecordPart::Field(_, of) => sql_type(of.column_type()),
            RecordPart::Key | RecordPart::Headers | RecordPart::Value => Type::Text,
        }
    }

    pub(crate) fn declared_type(&self) -> Option<ColumnType> {
        match self.part {
            RecordPart::Field(_, FieldType::Declared(of)) => Some(of),
            _ => None,
        }
    }

    /// The name and type of the top-level field that the column holds.
    pub(crate) fn field(&self) -> Option<(&str, FieldType)> {
        match &self.part {
            RecordPart::Field(path, of) if path.len() == 1 => Some((&path[0], *of)),
            _ => None,
        }
    }
}

impl FieldType {
    pub(crate) fn column_type(self) -> ColumnType {
        match self {
            FieldType::Declared(of) => of,
            FieldType::Inferred(Kind::Bool) => Scalar::Boolean.into(),
            FieldType::Inferred(Kind::Int) => Scalar::BigInt.into(),
            FieldType::Inferred(Kind::Numeric) => Scalar::Numeric(None).into(),
            FieldType::Inferred(Kind::Null | Kind::Text | Kind::Time | Kind::Nested | Kind::Mixed) => {
                Scalar::Text.into()
            }
        }
    }
}

impl TopicSchema {
    /// The columns of `select *`.
    pub(crate) fn visible_columns(&self, topic: &Topic) -> Vec<Column> {
        let mut columns = self.columns(topic, &HashSet::new(), &HashSet::new(), false);
        columns.retain(|column| !column.is_hidden);
        columns
    }

    /// A nested field becomes a column only if its lower-case path is in `referenced`. The fields in `untyped` are treated
    /// as if they were not declared. `uses_all_types` overrides [`Self::stored_kind`].
    pub(crate) fn columns(
        &self,
        topic: &Topic,
        referenced: &HashSet<String>,
        untyped: &HashSet<String>,
        uses_all_types: bool,
    ) -> Vec<Column> {
        let declared = self.declared.iter().flat_map(|it| &it.columns);
        let mut fields: Vec<_> = declared
            .map(|it| match self.stored_kind(it.ty).filter(|_| !uses_all_types) {
                Some(kind) => {
                    let path = vec![it.name.clone()];
                    let of = self.inferred_type(&path, kind);
                    Column::new(it.name.clone(), RecordPart::Field(path, of), false)
                }
                None => self.declared_column(topic, it, untyped.contains(&it.name)),
            })
            .collect();
        // Nobody chose to declare the registry's fields, so they do not take names that queries already use.
        let owns_name = |it: &&Column| !self.is_from_registry && !untyped.contains(&it.name);
        let owned: HashSet<_> = fields.iter().filter(owns_name).map(|it| it.name.clone()).collect();
        self.add_inferred_columns(referenced, &mut fields);

        let mut taken: HashSet<_> = fields.iter().map(|it| it.name.clone()).collect();
        let mut columns = Vec::new();
        for (name, part) in BUILTIN_COLUMNS {
            if topic.is_table && !matches!(part, RecordPart::Key | RecordPart::Value) {
                continue;
            }
            let mut builtin = Column::new(name.to_owned(), part, self.is_strict());
            let prefixed = claim_name(&mut taken, name, |name| format!("_{name}"));
            // Without a sample, an alias could hide a field.
            let alias = |name| self.sample.as_ref().map(|_| name);
            let field = fields.iter_mut().find(|field| field.name == name);
            match field.map(|field| (field, claim_name(&mut taken, name, |name| format!("{name}_")))) {
                Some((field, suffixed)) if owned.contains(name) => {
                    (builtin.name, builtin.is_hidden, field.alias) = (prefixed, true, alias(suffixed));
                }
                Some((field, suffixed)) => {
                    builtin.hidden_field = Some(HiddenField {
                        message: format!(
                            "\"{name}\" is both a field and a built-in column of {}: write {suffixed} for the field or {prefixed} for \
                             the built-in column, or declare the field with `weir kv columns`",
                            topic.name
                        ),
                        may_be_json: matches!(
                            field.part,
                            RecordPart::Field(_, FieldType::Inferred(Kind::Nested | Kind::Mixed))
                        ),
                    });
                    (field.name, builtin.name, builtin.alias) = (suffixed, prefixed, Some(name.to_owned()));
                }
                None => builtin.alias = alias(prefixed),
            }
            columns.push(builtin);
        }
        let before_value = columns.len() - 1;
        columns.splice(before_value..before_value, fields);
        columns
    }

    fn declared_column(&self, topic: &Topic, column: &declared::Column, is_untyped: bool) -> Column {
        let (declared::Column { name, ty, is_required }, table) = (column, &topic.name);
        let (path, ty) = (vec![name.clone()], self.effective_type(*ty));
        let problem = match self.invalid_values().find(|it| it.path == path) {
            Some(invalid) => Some(match &invalid.key {
                Some(key) => format!("the row with key '{:.100}' does not fit", json::text_or_hex(key)),
                None => "a record does not fit".to_owned(),
            }),
            None => is_untyped.then(|| "the query does not work with".to_owned()),
        };
        let of = problem
            .as_ref()
            .map_or(FieldType::Declared(ty), |_| self.inferred_type(&path, Kind::Null));
        let warning = problem
            .filter(|_| !is_untyped || of.column_type() != ty)
            .map(|problem| {
                let inferred = of.column_type();
                format!("column \"{name}\" of {table} is read as {inferred}, because {problem} its declared type {ty}")
            });
        // In a plain topic, many records have the same key.
        let mut key = self.declared.iter().filter(|_| topic.is_table).flat_map(|it| &it.key);
        let key_position = key.position(|it| it == name);
        // Times and UUIDs sort by their text, if all values are valid.
        let sorts_as_text = matches!(
            ty.scalar,
            Scalar::Uuid | Scalar::Date | Scalar::Timestamp(_) | Scalar::TimestampTz(_)
        ) && !self.invalid_values().any(|it| it.path == path);
        let mut column = Column::new(name.clone(), RecordPart::Field(path, of), false);
        if let Some(warning) = &warning
            && column.order != TextOrder::Bytes
            && sql_type(ty).category() != 'S'
            && !sorts_as_text
        {
            column.order = TextOrder::Unfit(format!(
                "{warning}, and so cannot be compared: cast it, or correct the row, the query or the declaration"
            ));
        }
        Column {
            is_not_null: *is_required || key_position.is_some(),
            key_position,
            warning,
            ..column
        }
    }

    fn add_inferred_columns(&self, referenced: &HashSet<String>, columns: &mut Vec<Column>) {
        let Some(sample) = &self.sample else { return };
        let widened = self
            .mismatches
            .iter()
            .filter(|it| it.declared.is_none())
            .map(|it| &it.path);
        let mut taken: HashSet<_> = columns.iter().map(|it| it.name.clone()).collect();
        for path in sample.schema.fields.iter().map(|it| &it.path).chain(widened) {
            let name = path.join(".");
            let is_wanted = path.len() == 1
                || (referenced.contains(&name.to_lowercase())
                    && sample.schema.get(std::slice::from_ref(&name)).is_none());
            if !is_wanted || !taken.insert(name.clone()) {
                continue;
            }
            let part = RecordPart::Field(path.clone(), self.inferred_type(path, Kind::Null));
            columns.push(Column::new(name, part, self.is_strict()));
        }
    }

    fn inferred_type(&self, path: &[String], expected: Kind) -> FieldType {
        let sampled = self.sample.as_ref().and_then(|it| it.schema.get(path));
        let found = self.mismatches.iter().filter(|it| it.path == path).map(|it| it.kind);
        FieldType::Inferred(found.fold(sampled.map_or(expected, |it| it.kind.widen(expected)), Kind::widen))
    }
}

/// Applies `extend` until the name is free.
fn claim_name(taken: &mut HashSet<String>, name: &str, extend: fn(&str) -> String) -> String {
    let mut name = extend(name);
    while !taken.insert(name.clone()) {
        name = extend(&name);
    }
    name
}
