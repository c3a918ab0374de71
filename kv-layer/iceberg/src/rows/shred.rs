//! Shreds rows into Parquet columns.

use files::parquet_types::{self, Encoded};
use model::columns::Scalar;

use super::infer::MAX_DEPTH;
use super::json::{self, Members};
use super::schema::{self, Kind, Schema, Struct};
use super::statistics::{LeafColumn, Level};
use super::{Mismatch, Row};

/// Limit on the cells of one row's lists. Each element uses a cell in every leaf column of the list, even if it is null
/// there.
const MAX_ROW_CELLS: usize = 4 << 20;

/// Column buffers for the current row group.
#[derive(Default)]
pub(super) struct Shredder {
    /// Indexed by field id.
    pub(super) leaves: Vec<LeafColumn>,
    /// Number of values and nulls buffered in total, and before the current row.
    pub(super) cells: usize,
    cells_before: usize,
    pub(super) rows_with_rest: u64,
    pub(super) opaque_rows: u64,
    /// The first value that is not in its field's column, although the field has one.
    pub(super) misfit: Option<Mismatch>,
    /// The partition and offset of the current row.
    position: (i32, i64),
}

impl Level {
    /// Raises the definition level by `groups` non-null levels.
    fn raise_definition(self, groups: i16) -> Self {
        Level {
            definition: self.definition + groups,
            ..self
        }
    }
}

impl Shredder {
    pub(super) fn new(schema: &Schema) -> Self {
        Shredder {
            leaves: (0..=schema.last_id).map(|_| LeafColumn::new()).collect(),
            ..Shredder::default()
        }
    }

    pub(super) fn push(&mut self, schema: &Schema, row: &Row) {
        let (record, top) = (&row.record, Level::default());
        (self.cells_before, self.position) = (self.cells, (row.partition, record.offset));
        self.push_optional_int(schema::PARTITION_FIELD_ID, top, Some(row.partition.into()));
        self.push_optional_int(schema::OFFSET_FIELD_ID, top, Some(record.offset));
        let time = json::millis_to_micros(record.timestamp).filter(|time| *time >= 0);
        self.push_optional_int(schema::TIMESTAMP_FIELD_ID, top, time);
        self.push_optional_bytes(schema::KEY_FIELD_ID, top, record.key.as_deref());
        self.push_optional_bytes(schema::VALUE_FIELD_ID, top, record.value.as_deref());
        if record.headers.is_empty() {
            self.push_optional_bytes(schema::HEADER_KEY_FIELD_ID, top.raise_definition(1), None);
            self.push_optional_bytes(schema::HEADER_VALUE_FIELD_ID, top.raise_definition(1), None);
        }
        for (index, header) in record.headers.iter().enumerate() {
            let repetition = (index > 0).into();
            let level = Level {
                repetition,
                ..top.raise_definition(3)
            };
            let key = String::from_utf8_lossy(&header.key);
            self.push_optional_bytes(schema::HEADER_KEY_FIELD_ID, level, Some(key.as_bytes()));
            self.push_optional_bytes(schema::HEADER_VALUE_FIELD_ID, level, header.value.as_deref());
        }
        let members = row.json_fields();
        self.opaque_rows += u64::from(members.is_none() && record.value.is_some());
        let members = members.unwrap_or_default();
        let unmapped = self.shred_fields(&schema.root, &members, top, 0);
        let member = |index: &usize| format!("{}:{}", serde_json::json!(members[*index].0), members[*index].1);
        let rest = (!unmapped.is_empty()).then(|| unmapped.iter().map(member).collect::<Vec<_>>().join(","));
        let rest = rest.map(|rest| format!("{{{rest}}}"));
        self.rows_with_rest += u64::from(rest.is_some());
        self.push_optional_bytes(schema::REST_FIELD_ID, top, rest.as_deref().map(str::as_bytes));
    }

    /// Shreds an object, and returns the indexes of members that columns do not fully represent. `lists` is the number
    /// of enclosing lists.
    fn shred_fields(&mut self, fields: &Struct, members: &Members<'_>, level: Level, lists: i16) -> Vec<usize> {
        let (mut taken, mut unmapped) = (vec![None; fields.columns.len()], Vec::new());
        for (index, (name, value)) in members.iter().enumerate() {
            let column = fields.accepting_column(name, value);
            if let Some(first) = fields.columns_for(name).first()
                && column != Some(*first)
                && self.misfit.is_none()
                && !json::is_all_null(value, MAX_DEPTH)
            {
                self.misfit = Some(Mismatch {
                    position: self.position,
                    field: name.to_string(),
                    value: files::quoted(value),
                    column_type: fields.columns[*first].kind.name(),
                    wider_type: (level.definition == 0).then(|| wider_type(&fields.columns[*first].kind, value)),
                });
            }
            match column {
                // If a name is duplicated, the last member wins.
                Some(column) => taken[column] = Some(index),
                None if json::is_all_null(value, MAX_DEPTH) => {}
                None => unmapped.push(index),
            }
        }
        let columns = fields.columns.iter().zip(taken);
        for (column, index) in columns.filter(|(column, _)| column.id > Schema::LAST_BUILTIN_ID) {
            let value = index.map_or("null", |index| members[index].1);
            if !self.shred_value(column.id, &column.kind, value, level, lists) {
                unmapped.extend(index);
            }
        }
        unmapped.sort_unstable();
        unmapped
    }

    /// Shreds a value of this type, or `null`. Returns whether the columns represent it without loss.
    fn shred_value(&mut self, id: i32, kind: &Kind, value: &str, level: Level, lists: i16) -> bool {
        if value == "null" {
            self.push_null(id, kind, level);
            return true;
        }
        match kind {
            Kind::Boolean => self.push_optional_int(id, level, Some((value == "true").into())),
            Kind::Int | Kind::Long => self.push_optional_int(id, level, value.parse().ok()),
            Kind::Time => {
                self.push_optional_int(id, level, json::parse_timestamp_micros(value));
                return !json::has_nanoseconds(value);
            }
            Kind::Declared(scalar) => {
                match parquet_types::encode(*scalar, value) {
                    Some(Encoded::Int(int)) => self.push_optional_int(id, level, Some(int)),
                    Some(Encoded::Bytes(bytes)) => self.push_optional_bytes(id, level, Some(&bytes)),
                    other => unreachable!("a declared column has accepted {other:?}"),
                }
                if let Scalar::Timestamp(digits) | Scalar::TimestampTz(digits) = scalar {
                    let ticks_per_micro = 10_i64.pow(digits.unwrap_or(0).saturating_sub(6).into());
                    return value
                        .parse::<i64>()
                        .map_or_else(|_| !json::has_nanoseconds(value), |it| it % ticks_per_micro == 0);
                }
            }
            Kind::Double => match json::parse_double(value) {
                Some(float) => {
                    self.begin_leaf_entry(id, level.raise_definition(1)).push_float(float);
                    return json::is_exact(value, float);
                }
                None => self.push_null(id, kind, level),
            },
            Kind::Text => self.push_optional_bytes(id, level, json::parse_string(value).as_deref().map(str::as_bytes)),
            Kind::Json | Kind::Binary => self.push_optional_bytes(id, level, Some(value.as_bytes())),
            Kind::Struct(fields) => {
                let members = json::members(value);
                let mismatches = self.shred_fields(
                    fields,
                    members.as_ref().unwrap_or(&Vec::new()),
                    level.raise_definition(1),
                    lists,
                );
                return members.is_some() && mismatches.is_empty();
            }
            Kind::List(id, element) => return self.shred_list(*id, element, value, level, lists + 1),
            Kind::Unsupported(_) => return false,
        }
        true
    }

    fn shred_list(&mut self, id: i32, element: &Kind, value: &str, mut level: Level, lists: i16) -> bool {
        let elements = json::elements(value).unwrap_or_default();
        if self.cells - self.cells_before + elements.len() * element.leaf_count() > MAX_ROW_CELLS {
            self.push_null(id, element, level);
            return false;
        }
        if elements.is_empty() {
            self.push_null(id, element, level.raise_definition(1));
        }
        let mut is_whole = true;
        for value in elements {
            is_whole &= self.shred_value(id, element, value, level.raise_definition(2), lists);
            level.repetition = lists;
        }
        is_whole
    }

    fn push_null(&mut self, id: i32, kind: &Kind, level: Level) {
        match kind {
            Kind::Struct(fields) => fields
                .columns
                .iter()
                .for_each(|it| self.push_null(it.id, &it.kind, level)),
            Kind::List(id, element) => self.push_null(*id, element, level),
            Kind::Unsupported(_) => {}
            _ => _ = self.begin_leaf_entry(id, level),
        }
    }

    fn push_optional_int(&mut self, id: i32, level: Level, int: Option<i64>) {
        let leaf = self.begin_leaf_entry(id, level.raise_definition(int.is_some().into()));
        int.into_iter().for_each(|int| leaf.push_int(int));
    }

    fn push_optional_bytes(&mut self, id: i32, level: Level, bytes: Option<&[u8]>) {
        let leaf = self.begin_leaf_entry(id, level.raise_definition(bytes.is_some().into()));
        bytes.into_iter().for_each(|bytes| leaf.push_bytes(bytes));
    }

    fn begin_leaf_entry(&mut self, id: i32, level: Level) -> &mut LeafColumn {
        self.cells += 1;
        self.leaves[id as usize].push_level(level)
    }
}

/// The type for `--column` that holds both a column's values and this one.
fn wider_type(column: &Kind, value: &str) -> &'static str {
    match matches!(column, Kind::Int | Kind::Long) && Kind::Double.accepts(value) {
        true => Kind::Double.name(),
        false => Kind::Json.name(),
    }
}
