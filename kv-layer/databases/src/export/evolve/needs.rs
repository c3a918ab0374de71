//! Decides which columns to add or widen, and to which types. Pure but for reading the rows.

use std::collections::BTreeMap;

use files::{Field, Rows, quoted};

use crate::Result;
use crate::catalog::Column;
use crate::column_type::{Kind, TIME_DIGITS};
use crate::dialect::Dialect;
use crate::export::plan::Plan;
use crate::export::statement::joined;
use crate::export::survey::{InferredType, MYSQL_EXACT_JSON, Survey};
use crate::value::{Cell, Fit, Loss, to_json};

/// What the values of some rows need from a table.
pub(in crate::export) struct Needs {
    new: Survey,
    /// For each column, the common type of its numbers and of the values that do not fit it.
    types: Vec<InferredType>,
    /// For each column that is too narrow, the first value that does not fit, quoted.
    misfits: BTreeMap<usize, String>,
    /// Whether `_rest` has values that belong in an existing column.
    pub(super) promotes: bool,
}

/// The new type of a column.
pub(super) struct Widening {
    pub(super) at: usize,
    pub(super) kind: Kind,
    pub(super) declared: String,
    /// Whether the database's cast may spell a stored value differently than its row does.
    pub(super) respells: bool,
}

impl Needs {
    /// Nothing unless an export has created the table.
    pub(in crate::export) fn of(plan: &Plan, rows: &mut Rows) -> Result<Option<Self>> {
        let columns = &plan.table.columns;
        let is_plain = |at: &usize| matches!(columns[*at].kind, Kind::Whole | Kind::Text | Kind::Bytes);
        if !plan.table.is_managed() || !plan.has_fields() || !plan.key.iter().all(is_plain) {
            return Ok(None);
        }
        let mut needs = Needs {
            new: Survey::new(plan.table.dialect, columns),
            types: vec![InferredType::Nothing; columns.len()],
            misfits: BTreeMap::new(),
            promotes: false,
        };
        rows.each(|row| {
            Field::all(row.value)
                .iter()
                .flatten()
                .for_each(|field| needs.note(plan, field));
            Ok(())
        })?;
        Ok(Some(needs))
    }

    pub(super) fn note(&mut self, plan: &Plan, field: &Field<'_>) {
        let Some(name) = field.name().filter(|_| field.value != "null") else {
            return;
        };
        let Some(at) = plan.place(&name) else {
            return self.new.note(field);
        };
        let column = &plan.table.columns[at];
        if !is_managed(plan, at)
            || column.kind == Kind::Text
            || (column.kind == Kind::Json && column.declared != "json")
        {
            return;
        }
        let (fit, loss) = plan.fit_with_loss(field.value, at);
        if is_too_narrow(column, field.value, &fit, loss) {
            self.misfits
                .entry(at)
                .or_insert_with(|| quoted(field.value).to_string());
            self.types[at] = self.types[at].and(InferredType::of(field.value));
        } else if let Some(cell) = fit.cell().filter(|_| column.kind.is_number()) {
            self.note_number(at, &cell, column.kind);
        }
    }

    /// Notes a value that a numeric column holds or is going to hold.
    pub(super) fn note_number(&mut self, at: usize, cell: &Cell, kind: Kind) {
        self.types[at] = self.types[at].and(InferredType::of(&to_json(cell, kind)));
    }

    pub(super) fn adds(&self) -> bool {
        !self.new.fields.is_empty()
    }

    pub(super) fn widens(&self) -> bool {
        !self.misfits.is_empty()
    }

    pub(super) fn narrow_columns(&self) -> Vec<usize> {
        self.misfits.keys().copied().collect()
    }

    /// The name and the type of each new column.
    pub(super) fn additions(&self) -> impl Iterator<Item = (&str, String)> {
        self.new.columns()
    }

    /// Valid after the stored numbers of the narrow columns have been noted.
    pub(super) fn widenings(&self, plan: &Plan) -> Vec<Widening> {
        let dialect = plan.table.dialect;
        let widening = |at: &usize| {
            let old = plan.table.columns[*at].kind;
            let kind = wider(old, self.types[*at], dialect);
            let declared = match (kind, dialect) {
                // MySQL cannot cast a number to JSON in ALTER TABLE, and its JSON rounds.
                (Kind::Json, Dialect::MySql) => MYSQL_EXACT_JSON.to_owned(),
                _ => dialect.type_of(kind),
            };
            let respells = !kind.is_number() && old != Kind::Json;
            Widening {
                at: *at,
                kind,
                declared,
                respells,
            }
        };
        self.misfits.keys().map(widening).collect()
    }

    /// For a message.
    pub(super) fn reasons(&self, plan: &Plan) -> String {
        let reason = |(at, value): (&usize, &String)| {
            let column = &plan.table.columns[*at];
            format!(
                "column {} ({}) for the value {value}",
                quoted(&column.name),
                column.declared
            )
        };
        joined(self.misfits.iter().map(reason), ", ")
    }
}

/// Whether a column is outside the key and has a type that an export creates. Any other type is the user's choice.
pub(super) fn is_managed(plan: &Plan, at: usize) -> bool {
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
        (Kind::Instant(_) | Kind::Local(_), Dialect::Postgres) => declared.starts_with("timestamp("),
        (Kind::Instant(_) | Kind::Local(_), _) => declared.starts_with("datetime"),
        (Kind::Decimal { .. }, Dialect::MySql) => declared.starts_with("decimal(65,"),
        _ => created.contains(&declared.as_str()),
    };
    is_created && !column.is_computed && !plan.key.contains(&at)
}

/// Whether a wider type would keep a value that this column rejects or changes.
fn is_too_narrow(column: &Column, json: &str, fit: &Fit, loss: Loss) -> bool {
    let is_changed = *fit == Fit::No || loss != Loss::None;
    match column.kind {
        Kind::Json => loss != Loss::None,
        // No timestamp type has more digits. The user is warned, and `_rest` keeps them.
        Kind::Instant(TIME_DIGITS) | Kind::Local(TIME_DIGITS) => *fit == Fit::No,
        kind => is_changed || (kind == Kind::Bool) != matches!(json, "true" | "false"),
    }
}

/// The type for a column's old values and these. Numbers become exact decimals where the database has them.
fn wider(old: Kind, needed: InferredType, dialect: Dialect) -> Kind {
    let InferredType::Numbers(numbers) = needed else {
        return match InferredType::Other(old).and(needed).kind() {
            kind if kind == old || old.is_number() => Kind::Json,
            kind => kind,
        };
    };
    let (whole, scale) = (numbers.whole, numbers.scale);
    let decimal = Kind::Decimal { whole, scale };
    match Kind::of(&dialect.type_of(decimal), dialect) {
        _ if !old.is_number() => Kind::Json,
        Kind::Decimal {
            whole: most_whole,
            scale: most_scale,
        } if whole <= most_whole && scale <= most_scale => decimal,
        _ if numbers.are_floats => Kind::Float,
        _ => Kind::Json,
    }
}
