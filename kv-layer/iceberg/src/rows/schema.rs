//! A table's columns, and their form in its metadata.
//!
//! Which field a column is for stands in its comment, so a column can have another name than its field, and can be renamed.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value, json};

use super::json;
use crate::{Error, Result};

/// The ids of the columns that each table has.
pub(super) const PARTITION: i32 = 1;
pub(super) const OFFSET: i32 = 2;
pub(super) const TIMESTAMP: i32 = 3;
pub(super) const KEY: i32 = 4;
pub(super) const HEADERS: i32 = 5;
pub(super) const VALUE: i32 = 6;
pub(super) const REST: i32 = 7;
const HEADER: i32 = 8;
pub(super) const HEADER_KEY: i32 = 9;
pub(super) const HEADER_VALUE: i32 = 10;
/// The ids of a table that is appended to, at most.
const MAX_IDS: i32 = 100_000;

/// How a comment begins. The field's name follows, as JSON.
const OF_FIELD: &str = "The field ";
const OF_JSON: &str = "As JSON, the field ";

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
    /// Any value, as its text.
    Json,
    Binary,
    Time,
    Struct(Struct),
    /// With the id of its elements.
    List(i32, Box<Kind>),
    /// One that somebody else has added, and that is left empty.
    Foreign(Value),
}

#[derive(Debug, Clone)]
pub(super) struct Column {
    pub(super) id: i32,
    pub(super) name: String,
    pub(super) kind: Kind,
    /// Its comment, and whatever else the metadata says of it.
    more: Map<String, Value>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Struct {
    pub(super) columns: Vec<Column>,
    /// The places of each field's columns, the oldest first.
    places: HashMap<String, Vec<usize>>,
    /// Names in small letters: Spark and DuckDB do not tell them from capitals.
    names: HashSet<String>,
}

impl Schema {
    /// That of a new table. Its names begin with `_kafka`, for Iceberg keeps `_partition` for itself.
    pub(crate) fn first() -> Value {
        let column =
            |id: i32, name: &str, kind: Value| json!({"id": id, "name": name, "required": false, "type": kind});
        let header = [
            column(HEADER_KEY, "key", json!("string")),
            column(HEADER_VALUE, "value", json!("binary")),
        ];
        let header = json!({"type": "struct", "fields": header});
        let headers = json!({"type": "list", "element-id": HEADER, "element-required": false, "element": header});
        json!([
            column(PARTITION, "_kafka_partition", json!("int")),
            column(OFFSET, "_kafka_offset", json!("long")),
            column(TIMESTAMP, "_kafka_timestamp", json!("timestamptz")),
            column(KEY, "_kafka_key", json!("binary")),
            column(HEADERS, "_kafka_headers", headers),
            column(VALUE, "_kafka_value", json!("binary")),
            column(REST, "_rest", json!("string")),
        ])
    }

    /// The highest id of [`Schema::first`].
    pub(crate) const FIRST_IDS: i32 = HEADER_VALUE;

    /// Of the fields of a schema in a table's metadata.
    pub(crate) fn of(fields: &Value, last_id: i32) -> Result<Self> {
        let root = Struct::of(fields, last_id).filter(|_| last_id <= MAX_IDS);
        let refused = |why: &str| Error::Refused(format!("{why}\n  undo that change, or use another location"));
        let root =
            root.ok_or_else(|| refused("a column of the table is required, or violates the Iceberg specification"))?;
        for own in Schema::first().as_array().into_iter().flatten() {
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

    /// Its fields, for the metadata.
    pub(crate) fn to_json(&self) -> Value {
        self.root.to_json()
    }

    /// The columns with higher ids, each with its type.
    pub(crate) fn added_since(&self, id: i32) -> Vec<String> {
        fn within(kind: &Kind, path: &str, id: i32, found: &mut Vec<String>) {
            match kind {
                Kind::List(_, element) => within(element, path, id, found),
                Kind::Struct(fields) => fields.columns.iter().for_each(|it| match it.id > id {
                    true => found.push(format!("{path}{} {}", it.name, it.kind.name())),
                    false => within(&it.kind, &format!("{path}{}.", it.name), id, found),
                }),
                _ => {}
            }
        }
        let mut found = Vec::new();
        within(&Kind::Struct(self.root.clone()), "", id, &mut found);
        found
    }
}

impl Struct {
    fn of(fields: &Value, last_id: i32) -> Option<Self> {
        let (mut all, mut ids) = (Struct::default(), HashSet::new());
        for field in fields.as_array()? {
            let mut more = field.as_object().filter(|_| field["required"] == false)?.clone();
            let id = id_of(&more.remove("id")?, last_id).filter(|id| ids.insert(*id))?;
            let name = more.remove("name")?.as_str()?.to_owned();
            let named = |begin: &str| serde_json::from_str::<String>(field["doc"].as_str()?.strip_prefix(begin)?).ok();
            let (kind, source) = match (Kind::of(&more.remove("type")?, last_id), named(OF_JSON)) {
                (Kind::Text, Some(source)) => (Kind::Json, source),
                (kind, _) => (kind, named(OF_FIELD).unwrap_or_else(|| name.clone())),
            };
            all.push(source, Column { id, name, kind, more });
        }
        Some(all)
    }

    fn to_json(&self) -> Value {
        let field = |it: &Column| {
            let mut field = Value::Object(it.more.clone());
            (field["id"], field["name"], field["type"]) = (json!(it.id), json!(it.name), it.kind.to_json());
            field
        };
        self.columns.iter().map(field).collect()
    }

    fn push(&mut self, source: String, column: Column) {
        self.names.insert(column.name.to_lowercase());
        if column.id > Schema::FIRST_IDS {
            self.places.entry(source).or_default().push(self.columns.len());
        }
        self.columns.push(column);
    }

    /// Adds a column for a field.
    pub(super) fn add(&mut self, source: &str, id: i32, name: String, kind: Kind) {
        let begin = if matches!(kind, Kind::Json) { OF_JSON } else { OF_FIELD };
        let doc = format!("{begin}{}", json!(source));
        let more = Map::from_iter([("doc".to_owned(), json!(doc)), ("required".to_owned(), json!(false))]);
        self.push(source.to_owned(), Column { id, name, kind, more });
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.contains(&name.to_lowercase())
    }

    /// The places of a field's columns.
    pub(super) fn places(&self, source: &str) -> &[usize] {
        self.places.get(source).map_or(&[], Vec::as_slice)
    }

    /// The place of the column that a field's value goes to.
    pub(super) fn taker(&self, source: &str, value: &str) -> Option<usize> {
        let mut places = self.places(source).iter().copied();
        places.find(|place| self.columns[*place].kind.takes(value))
    }
}

impl Kind {
    /// One without parts.
    pub(super) fn named(name: &str) -> Option<Self> {
        use Kind::{Binary, Boolean, Double, Int, Json, Long, Text, Time};
        let all = [Boolean, Int, Long, Double, Text, Json, Binary, Time];
        all.into_iter().find(|kind| kind.name() == name)
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Double => "double",
            Kind::Text => "string",
            Kind::Json => "json",
            Kind::Binary => "binary",
            Kind::Time => "timestamptz",
            Kind::Struct(_) => "struct",
            Kind::List(..) => "list",
            Kind::Foreign(_) => "another",
        }
    }

    fn of(kind: &Value, last_id: i32) -> Self {
        let known = || match kind["type"].as_str() {
            Some("struct") => Struct::of(&kind["fields"], last_id).map(Kind::Struct),
            Some("list") if kind["element-required"] == false => {
                let element = Box::new(Kind::of(&kind["element"], last_id));
                Some(Kind::List(id_of(&kind["element-id"], last_id)?, element))
            }
            _ => Kind::named(kind.as_str()?),
        };
        // Parquet has no groups without columns.
        let known = known().filter(|known| known.leaves() > 0);
        known.unwrap_or_else(|| Kind::Foreign(kind.clone()))
    }

    fn to_json(&self) -> Value {
        match self {
            Kind::Struct(fields) => json!({"type": "struct", "fields": fields.to_json()}),
            Kind::List(id, element) => {
                json!({"type": "list", "element-id": id, "element-required": false, "element": element.to_json()})
            }
            Kind::Foreign(kind) => kind.clone(),
            Kind::Json => json!(Kind::Text.name()),
            _ => json!(self.name()),
        }
    }

    /// How many of a file's columns it has.
    pub(super) fn leaves(&self) -> usize {
        match self {
            Kind::Struct(fields) => fields.columns.iter().map(|it| it.kind.leaves()).sum(),
            Kind::List(_, element) => element.leaves(),
            Kind::Foreign(_) => 0,
            _ => 1,
        }
    }

    /// Whether a value is of this type. The fields of an object are asked about one by one.
    pub(super) fn takes(&self, value: &str) -> bool {
        match self {
            Kind::Boolean => value.parse::<bool>().is_ok(),
            Kind::Int => value.parse::<i32>().is_ok(),
            Kind::Long => value.parse::<i64>().is_ok(),
            Kind::Double => json::double(value).is_some(),
            Kind::Text => json::text(value).is_some(),
            Kind::Json => true,
            Kind::Time => json::time(value).is_some(),
            Kind::Struct(_) => value.starts_with('{'),
            Kind::List(_, element) => {
                json::elements(value).is_some_and(|all| all.iter().all(|it| *it == "null" || element.takes(it)))
            }
            Kind::Binary | Kind::Foreign(_) => false,
        }
    }
}

fn id_of(id: &Value, last_id: i32) -> Option<i32> {
    let id = i32::try_from(id.as_i64()?).ok()?;
    (1..=last_id).contains(&id).then_some(id)
}
