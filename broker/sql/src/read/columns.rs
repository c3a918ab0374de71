//! Decides a topic's columns, their names and their types.
//!
//! Invariant: names are unique, and the names and positions of declared columns do not depend on the sample.

use std::collections::HashSet;

use model::FieldPath;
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
    pub(crate) warning: Option<(Use, String)>,
}

/// A way in which a query uses a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    /// By name or through `*`.
    Selected,
    Named,
    ComparedAsText,
}

impl Column {
    fn new(name: String, part: RecordPart, is_hidden: bool) -> Self {
        Column {
            name,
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
            FieldType::Inferred(Kind::Int | Kind::WideInt) => Scalar::BigInt.into(),
            FieldType::Inferred(Kind::Float) => Scalar::Double.into(),
            FieldType::Inferred(Kind::Numeric) => Scalar::Numeric(None).into(),
            FieldType::Inferred(Kind::Null | Kind::Text | Kind::Nested | Kind::Mixed) => Scalar::Text.into(),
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
        self.add_inferred_columns(topic, referenced, &mut fields);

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
                    if builtin.part == RecordPart::Key && field.warning.is_none() {
                        field.warning = self.hidden_key_warning(topic, &prefixed).map(|text| (Use::Named, text));
                    }
                    (builtin.name, builtin.is_hidden, field.alias) = (prefixed, true, alias(suffixed));
                }
                Some((field, suffixed)) => {
                    field.name = suffixed;
                    builtin.warning = hidden_field_warning(topic, field).map(|text| (Use::Named, text));
                    builtin.alias = alias(prefixed);
                }
                None => builtin.alias = alias(prefixed),
            }
            columns.push(builtin);
        }
        let before_value = columns.len() - 1;
        columns.splice(before_value..before_value, fields);
        columns
    }

    /// A declared column `key` changes the meaning of existing queries, unless it is the record key.
    fn hidden_key_warning(&self, topic: &Topic, builtin: &str) -> Option<String> {
        let (key, table) = (&self.declared.as_ref()?.key, &topic.name);
        (topic.is_table && !self.is_strict() && !key.is_empty() && *key != ["key"])
            .then(|| format!("\"key\" is a declared column of {table}; write {builtin} for the record key"))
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
        Column {
            is_not_null: *is_required || key_position.is_some(),
            key_position,
            warning: warning.map(|text| (Use::Selected, text)),
            ..Column::new(name.clone(), RecordPart::Field(path, of), false)
        }
    }

    fn add_inferred_columns(&self, topic: &Topic, referenced: &HashSet<String>, columns: &mut Vec<Column>) {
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
            let has_timestamps = sample.schema.get(path).is_some_and(|it| it.has_timestamps);
            columns.push(Column {
                warning: has_timestamps.then(|| (Use::ComparedAsText, timestamp_warning(topic, path))),
                ..Column::new(
                    name,
                    RecordPart::Field(path.clone(), self.inferred_type(path, Kind::Null)),
                    self.is_strict(),
                )
            });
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

fn hidden_field_warning(topic: &Topic, field: &Column) -> Option<String> {
    let (name, of) = field.field()?;
    let warning = format!(
        "\"{name}\" is the built-in column of {}, which hides a field; write {} for the field",
        topic.name, field.name
    );
    let of = match (of, &field.warning) {
        // It comes from the registry. Declaring it alone would discard the types of the other fields.
        (FieldType::Declared(_), _) => return Some(warning),
        (_, Some((Use::ComparedAsText, _))) => Scalar::TimestampTz(None).into(),
        _ => of.column_type(),
    };
    Some(format!(
        "{warning}, or declare it: {}",
        declare_command(topic, name, of)
    ))
}

fn timestamp_warning(topic: &Topic, path: &[String]) -> String {
    let advice = match path {
        [name] => format!(
            "declare their type: {}",
            declare_command(topic, name, Scalar::TimestampTz(None).into())
        ),
        _ => "cast them to timestamptz".to_owned(),
    };
    format!(
        "the timestamps in column \"{}\" of {} are compared as text; {advice}",
        path.join("."),
        topic.name
    )
}

/// A field's name comes from the data, so it is quoted for the shell.
fn declare_command(topic: &Topic, name: &str, of: ColumnType) -> String {
    let column = format!("{} {of}", FieldPath::named(name));
    match column.contains(['"', '$', '`', '\\', '!']) {
        true => format!(
            "weir kv columns {} --set '{}'",
            topic.name,
            column.replace('\'', r"'\''")
        ),
        false => format!("weir kv columns {} --set \"{column}\"", topic.name),
    }
}
