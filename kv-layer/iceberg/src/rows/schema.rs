//! The table's schema, and its JSON form in Iceberg metadata.
//!
//! A column's `doc` records its source field, so the column can have a different name, and can be renamed.

use std::collections::{HashMap, HashSet};

use files::parquet_types;
use model::columns::Scalar;
use serde_json::{Map, Value, json};

use super::json;
use crate::{Error, Result};

/// Field ids of the built-in columns.
pub(super) const PARTITION_FIELD_ID: i32 = 1;
pub(super) const OFFSET_FIELD_ID: i32 = 2;
pub(super) const TIMESTAMP_FIELD_ID: i32 = 3;
pub(super) const KEY_FIELD_ID: i32 = 4;
pub(super) const HEADERS_FIELD_ID: i32 = 5;
pub(super) const VALUE_FIELD_ID: i32 = 6;
pub(super) const REST_FIELD_ID: i32 = 7;
const HEADER_FIELD_ID: i32 = 8;
pub(super) const HEADER_KEY_FIELD_ID: i32 = 9;
pub(super) const HEADER_VALUE_FIELD_ID: i32 = 10;
/// Tables with a higher field id are rejected.
const MAX_FIELD_ID: i32 = 100_000;

/// Prefixes of a column's `doc`. The source field's name follows as a JSON string.
const FIELD_DOC_PREFIX: &str = "The field ";
const JSON_DOC_PREFIX: &str = "As JSON, the field ";

/// The columns of a table.
#[derive(Debug, Clone)]
pub(crate) struct Schema {
    pub(super) root: Struct,
    /// The highest id that any column ever had.
    pub(crate) last_id: i32,
}

/// The type of a column.
#[derive(Debug, Clone)]
pub(super) enum Kind {
    Boolean,
    Int,
    Long,
    Double,
    Text,
    /// Any JSON value, stored as a string.
    Json,
    Binary,
    Time,
    /// A type from the topic's declaration, which also says how values are read.
    Declared(Scalar),
    Struct(Struct),
    /// The element's field id and type.
    List(i32, Box<Kind>),
    /// An unsupported type that another program added. The column is left null.
    Unsupported(Value),
}

#[derive(Debug, Clone)]
pub(super) struct Column {
    pub(super) id: i32,
    pub(super) name: String,
    pub(super) kind: Kind,
    /// The column's `doc` and any other attributes from the metadata.
    extra: Map<String, Value>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Struct {
    pub(super) columns: Vec<Column>,
    /// The column indexes for each source field, oldest first.
    by_source: HashMap<String, Vec<usize>>,
    /// Lower-cased column names, because Spark and DuckDB are case-insensitive.
    names: HashSet<String>,
}

impl Schema {
    /// The built-in columns of a new table. Their names start with `_kafka`, because Iceberg reserves `_partition`.
    pub(crate) fn builtin() -> Value {
        let column =
            |id: i32, name: &str, kind: Value| json!({"id": id, "name": name, "required": false, "type": kind});
        let header = [
            column(HEADER_KEY_FIELD_ID, "key", json!("string")),
            column(HEADER_VALUE_FIELD_ID, "value", json!("binary")),
        ];
        let header = json!({"type": "struct", "fields": header});
        let headers =
            json!({"type": "list", "element-id": HEADER_FIELD_ID, "element-required": false, "element": header});
        json!([
            column(PARTITION_FIELD_ID, "_kafka_partition", json!("int")),
            column(OFFSET_FIELD_ID, "_kafka_offset", json!("long")),
            column(TIMESTAMP_FIELD_ID, "_kafka_timestamp", json!("timestamptz")),
            column(KEY_FIELD_ID, "_kafka_key", json!("binary")),
            column(HEADERS_FIELD_ID, "_kafka_headers", headers),
            column(VALUE_FIELD_ID, "_kafka_value", json!("binary")),
            column(REST_FIELD_ID, "_rest", json!("string")),
        ])
    }

    /// The highest id in [`Schema::builtin`].
    pub(crate) const LAST_BUILTIN_ID: i32 = HEADER_VALUE_FIELD_ID;

    /// Parses the `fields` array of a schema in the table metadata.
    pub(crate) fn from_json(fields: &Value, last_id: i32) -> Result<Self> {
        let root = Struct::from_json(fields, last_id).filter(|_| last_id <= MAX_FIELD_ID);
        let refused = |reason: &str| Error::Refused(format!("{reason}\n  undo that change, or use another location"));
        let root =
            root.ok_or_else(|| refused("a column of the table is required, or violates the Iceberg specification"))?;
        for own in Schema::builtin().as_array().into_iter().flatten() {
            let is_it = |it: &Column| own["id"] == it.id && own["type"] == it.kind.to_json();
            if !root.columns.iter().any(is_it) {
                return Err(refused(&format!(
                    "the table's column {} was dropped or changed",
                    own["name"]
                )));
            }
        }
        Ok(Schema { root, last_id })
    }

    /// The `fields` array for the table metadata.
    pub(crate) fn to_json(&self) -> Value {
        self.root.to_json()
    }

    /// Lists the name and type of each column whose id is above `id`.
    pub(crate) fn columns_added_since(&self, id: i32) -> Vec<String> {
        fn collect_new_columns(kind: &Kind, path: &str, id: i32, found: &mut Vec<String>) {
            match kind {
                Kind::List(_, element) => collect_new_columns(element, path, id, found),
                Kind::Struct(fields) => fields.columns.iter().for_each(|it| match it.id > id {
                    true => found.push(format!("{path}{} {}", it.name, it.kind.name())),
                    false => collect_new_columns(&it.kind, &format!("{path}{}.", it.name), id, found),
                }),
                _ => {}
            }
        }
        let mut found = Vec::new();
        collect_new_columns(&Kind::Struct(self.root.clone()), "", id, &mut found);
        found
    }
}

impl Struct {
    fn from_json(fields: &Value, last_id: i32) -> Option<Self> {
        let (mut all, mut ids) = (Struct::default(), HashSet::new());
        for field in fields.as_array()? {
            let mut extra = field.as_object().filter(|_| field["required"] == false)?.clone();
            let id = parse_field_id(&extra.remove("id")?, last_id).filter(|id| ids.insert(*id))?;
            let name = extra.remove("name")?.as_str()?.to_owned();
            let named =
                |prefix: &str| serde_json::from_str::<String>(field["doc"].as_str()?.strip_prefix(prefix)?).ok();
            let (kind, source) = match (Kind::from_json(&extra.remove("type")?, last_id), named(JSON_DOC_PREFIX)) {
                (Kind::Text, Some(source)) => (Kind::Json, source),
                (kind, _) => (kind, named(FIELD_DOC_PREFIX).unwrap_or_else(|| name.clone())),
            };
            all.push(source, Column { id, name, kind, extra });
        }
        Some(all)
    }

    fn to_json(&self) -> Value {
        let field = |it: &Column| {
            let mut field = Value::Object(it.extra.clone());
            (field["id"], field["name"], field["type"]) = (json!(it.id), json!(it.name), it.kind.to_json());
            field
        };
        self.columns.iter().map(field).collect()
    }

    fn push(&mut self, source: String, column: Column) {
        self.names.insert(column.name.to_lowercase());
        if column.id > Schema::LAST_BUILTIN_ID {
            self.by_source.entry(source).or_default().push(self.columns.len());
        }
        self.columns.push(column);
    }

    /// Adds a column for a field.
    pub(super) fn add(&mut self, source: &str, id: i32, name: String, kind: Kind) {
        let prefix = if matches!(kind, Kind::Json) {
            JSON_DOC_PREFIX
        } else {
            FIELD_DOC_PREFIX
        };
        let doc = format!("{prefix}{}", json!(source));
        let extra = Map::from_iter([("doc".to_owned(), json!(doc)), ("required".to_owned(), json!(false))]);
        self.push(source.to_owned(), Column { id, name, kind, extra });
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.contains(&name.to_lowercase())
    }

    /// The indexes of the columns for a source field.
    pub(super) fn columns_for(&self, source: &str) -> &[usize] {
        self.by_source.get(source).map_or(&[], Vec::as_slice)
    }

    /// Returns the index of the field's first column that accepts `value`.
    pub(super) fn accepting_column(&self, source: &str, value: &str) -> Option<usize> {
        let mut indexes = self.columns_for(source).iter().copied();
        indexes.find(|index| self.columns[*index].kind.accepts(value))
    }
}

impl Kind {
    /// Parses the name of a primitive type.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        use Kind::{Binary, Boolean, Double, Int, Json, Long, Text, Time};
        let all = [Boolean, Int, Long, Double, Text, Json, Binary, Time];
        all.into_iter().find(|kind| kind.name() == name)
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long | Kind::Declared(Scalar::BigInt) => "long",
            Kind::Double => "double",
            Kind::Text => "string",
            Kind::Json => "json",
            Kind::Binary | Kind::Declared(Scalar::Bytea) => "binary",
            Kind::Time => "timestamptz",
            Kind::Declared(Scalar::Numeric(_)) => "decimal",
            Kind::Declared(scalar) => scalar.name(),
            Kind::Struct(_) => "struct",
            Kind::List(..) => "list",
            Kind::Unsupported(_) => "another",
        }
    }

    fn from_json(kind: &Value, last_id: i32) -> Self {
        let known = || match kind["type"].as_str() {
            Some("struct") => Struct::from_json(&kind["fields"], last_id).map(Kind::Struct),
            Some("list") if kind["element-required"] == false => {
                let element = Box::new(Kind::from_json(&kind["element"], last_id));
                Some(Kind::List(parse_field_id(&kind["element-id"], last_id)?, element))
            }
            _ => Kind::from_name(kind.as_str()?),
        };
        // Parquet has no groups without columns.
        let known = known().filter(|known| known.leaf_count() > 0);
        known.unwrap_or_else(|| Kind::Unsupported(kind.clone()))
    }

    pub(super) fn to_json(&self) -> Value {
        match self {
            Kind::Declared(Scalar::Numeric(Some((precision, scale)))) => {
                json!(format!("decimal({precision}, {scale})"))
            }
            Kind::Struct(fields) => json!({"type": "struct", "fields": fields.to_json()}),
            Kind::List(id, element) => {
                json!({"type": "list", "element-id": id, "element-required": false, "element": element.to_json()})
            }
            Kind::Unsupported(kind) => kind.clone(),
            Kind::Json => json!(Kind::Text.name()),
            _ => json!(self.name()),
        }
    }

    /// The number of Parquet leaf columns for this type.
    pub(super) fn leaf_count(&self) -> usize {
        match self {
            Kind::Struct(fields) => fields.columns.iter().map(|it| it.kind.leaf_count()).sum(),
            Kind::List(_, element) => element.leaf_count(),
            Kind::Unsupported(_) => 0,
            _ => 1,
        }
    }

    /// Whether `value` fits this type. A struct accepts any object, because its fields are checked separately.
    pub(super) fn accepts(&self, value: &str) -> bool {
        match self {
            Kind::Boolean => value.parse::<bool>().is_ok(),
            Kind::Int => value.parse::<i32>().is_ok(),
            Kind::Long => value.parse::<i64>().is_ok(),
            Kind::Double => json::parse_double(value).is_some(),
            Kind::Text => json::parse_string(value).is_some(),
            Kind::Json => true,
            Kind::Declared(scalar) => parquet_types::encode(*scalar, value).is_some(),
            Kind::Time => json::parse_timestamp_micros(value).is_some(),
            Kind::Struct(_) => value.starts_with('{'),
            Kind::List(_, element) => {
                json::elements(value).is_some_and(|all| all.iter().all(|it| *it == "null" || element.accepts(it)))
            }
            Kind::Binary | Kind::Unsupported(_) => false,
        }
    }
}

fn parse_field_id(id: &Value, last_id: i32) -> Option<i32> {
    let id = i32::try_from(id.as_i64()?).ok()?;
    (1..=last_id).contains(&id).then_some(id)
}
