//! Decides which columns to add or widen, and to which types. Does no I/O except reading the spooled rows.

use std::collections::BTreeMap;

use files::{Field, Rows, quoted};

use crate::Result;
use crate::catalog::Column;
use crate::column_type::{Kind, MAX_FRACTIONAL_SECOND_DIGITS};
use crate::dialect::Dialect;
use crate::export::infer::{InferredType, MYSQL_EXACT_JSON, NewColumns};
use crate::export::plan::Plan;
use crate::export::statement::joined;
use crate::value::{Cell, CellConversion, Loss, to_json};

/// The column additions and widenings that a set of rows requires.
pub(in crate::export) struct RequiredSchemaChanges {
    new: NewColumns,
    /// For each column, the common type of its numbers and of the values that do not fit it.
    types: Vec<InferredType>,
    /// For each column that is too narrow, the first value that does not fit, quoted.
    too_narrow: BTreeMap<usize, String>,
    /// Whether `_rest` has values that belong in an existing column.
    pub(super) promotes: bool,
}

/// The new type of a column.
pub(super) struct Widening {
    pub(super) at: usize,
    pub(super) kind: Kind,
    pub(super) declared: String,
    /// Whether the database's cast may change a stored value's textual form.
    pub(super) reformats: bool,
}

impl RequiredSchemaChanges {
    /// Returns `None` unless an export created the table.
    pub(in crate::export) fn of(plan: &Plan, rows: &mut Rows) -> Result<Option<Self>> {
        let columns = &plan.table.columns;
        let is_plain = |at: &usize| matches!(columns[*at].kind, Kind::Integer | Kind::Text | Kind::Bytes);
        if !plan.table.is_created_by_export() || !plan.has_json_values() || !plan.key.iter().all(is_plain) {
            return Ok(None);
        }
        let mut needs = RequiredSchemaChanges {
            new: NewColumns::new(plan.table.dialect, columns),
            types: vec![InferredType::Unknown; columns.len()],
            too_narrow: BTreeMap::new(),
            promotes: false,
        };
        rows.each(|row| {
            Field::all(row.value)
                .iter()
                .flatten()
                .for_each(|field| needs.observe(plan, field));
            Ok(())
        })?;
        Ok(Some(needs))
    }

    pub(super) fn observe(&mut self, plan: &Plan, field: &Field<'_>) {
        let Some(name) = field.name().filter(|_| field.value != "null") else {
            return;
        };
        let Some(at) = plan.column_index(&name) else {
            return self.new.observe(field);
        };
        let column = &plan.table.columns[at];
        if !is_auto_typed_column(plan, at)
            || column.kind == Kind::Text
            || (column.kind == Kind::Json && column.declared != "json")
        {
            return;
        }
        let (fit, loss) = plan.convert_with_loss(field.value, at);
        if is_too_narrow(column, field.value, &fit, loss) {
            self.too_narrow
                .entry(at)
                .or_insert_with(|| quoted(field.value).to_string());
            self.types[at] = self.types[at].merge(InferredType::of(field.value));
        } else if let Some(cell) = fit.cell().filter(|_| column.kind.is_number()) {
            self.observe_number(at, &cell, column.kind);
        }
    }

    /// Records a value that a numeric column holds or will hold.
    pub(super) fn observe_number(&mut self, at: usize, cell: &Cell, kind: Kind) {
        self.types[at] = self.types[at].merge(InferredType::of(&to_json(cell, kind)));
    }

    pub(super) fn adds_columns(&self) -> bool {
        !self.new.fields.is_empty()
    }

    pub(super) fn widens_columns(&self) -> bool {
        !self.too_narrow.is_empty()
    }

    pub(super) fn narrow_columns(&self) -> Vec<usize> {
        self.too_narrow.keys().copied().collect()
    }

    /// The name and the type of each new column.
    pub(super) fn additions(&self) -> impl Iterator<Item = (&str, String)> {
        self.new.columns()
    }

    /// Call only after the stored numbers of the narrow columns have been observed.
    pub(super) fn widenings(&self, plan: &Plan) -> Vec<Widening> {
        let dialect = plan.table.dialect;
        let widening = |at: &usize| {
            let old = plan.table.columns[*at].kind;
            let kind = wider_kind(old, self.types[*at], dialect);
            let declared = match (kind, dialect) {
                // MySQL cannot cast a number to JSON in ALTER TABLE, and its JSON rounds.
                (Kind::Json, Dialect::MySql) => MYSQL_EXACT_JSON.to_owned(),
                _ => dialect.type_of(kind),
            };
            let reformats = !kind.is_number() && old != Kind::Json;
            Widening {
                at: *at,
                kind,
                declared,
                reformats,
            }
        };
        self.too_narrow.keys().map(widening).collect()
    }

    /// Describes the columns that are too narrow, for an error message.
    pub(super) fn describe_narrow_columns(&self, plan: &Plan) -> String {
        let reason = |(at, value): (&usize, &String)| {
            let column = &plan.table.columns[*at];
            format!(
                "column {} ({}) for the value {value}",
                quoted(&column.name),
                column.declared
            )
        };
        joined(self.too_narrow.iter().map(reason), ", ")
    }
}

/// Whether a column is outside the key and has a type that an export creates. Any other type is the user's choice.
pub(super) fn is_auto_typed_column(plan: &Plan, at: usize) -> bool {
    let (column, dialect) = (&plan.table.columns[at], plan.table.dialect);
    let declared = column.declared.to_ascii_lowercase();
    let created: &[&str] = match dialect {
        Dialect::Sqlite => &["text", "boolean", "bigint", "double precision", "json text"],
        Dialect::Postgres => &[
            "text",
            "boolean",
            "bigint",
            "double precision",
            "numeric",
            "jsonb",
            "date",
        ],
        Dialect::MySql => &[
            "longtext",
            "tinyint(1)",
            "bigint",
            "bigint(20)",
            "double",
            "json",
            "date",
        ],
    };
    let is_created = match (column.kind, dialect) {
        (Kind::TimestampTz(_) | Kind::Timestamp(_), Dialect::Postgres) => declared.starts_with("timestamp("),
        (Kind::TimestampTz(_) | Kind::Timestamp(_), _) => declared.starts_with("datetime"),
        (Kind::Decimal { .. }, Dialect::MySql) => declared.starts_with("decimal(65,"),
        _ => created.contains(&declared.as_str()),
    };
    is_created && !column.is_computed && !plan.key.contains(&at)
}

/// Whether a wider type would keep a value that this column rejects or changes.
fn is_too_narrow(column: &Column, json: &str, fit: &CellConversion, loss: Loss) -> bool {
    let is_changed = *fit == CellConversion::No || loss != Loss::None;
    match column.kind {
        Kind::Json => loss != Loss::None,
        // No timestamp type has more fractional digits. The user is warned, and `_rest` keeps the exact value.
        Kind::TimestampTz(MAX_FRACTIONAL_SECOND_DIGITS) | Kind::Timestamp(MAX_FRACTIONAL_SECOND_DIGITS) => {
            *fit == CellConversion::No
        }
        kind => is_changed || (kind == Kind::Bool) != matches!(json, "true" | "false"),
    }
}

/// Returns a type that holds both the column's existing values and the new ones. Numbers become exact decimals if the
/// database supports them.
fn wider_kind(old: Kind, needed: InferredType, dialect: Dialect) -> Kind {
    let InferredType::Numbers(numbers) = needed else {
        return match InferredType::Other(old).merge(needed).kind() {
            kind if kind == old || old.is_number() => Kind::Json,
            kind => kind,
        };
    };
    let (whole, scale) = (numbers.whole, numbers.scale);
    let decimal = Kind::Decimal { whole, scale };
    match Kind::of(&dialect.type_of(decimal), dialect) {
        _ if !old.is_number() => Kind::Json,
        Kind::Decimal {
            whole: max_whole,
            scale: max_scale,
        } if whole <= max_whole && scale <= max_scale => decimal,
        _ if numbers.all_fit_float => Kind::Float,
        _ => Kind::Json,
    }
}
