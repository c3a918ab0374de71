//! Decides which columns to add or widen, and to which types. Does no I/O except reading the spooled rows.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use files::{Field, Rows, quoted};
use model::columns::Columns;

use crate::Result;
use crate::catalog::Column;
use crate::column_type::{Kind, MAX_FRACTIONAL_SECOND_DIGITS};
use crate::declared::target_type;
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
    /// Those of them that the declared type would not make wide enough.
    beyond_declared: BTreeSet<usize>,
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
    pub(in crate::export) fn of(plan: &Plan, declared: &Columns, rows: &mut Rows) -> Result<Option<Self>> {
        let columns = &plan.table.columns;
        let is_plain = |at: &usize| match columns[*at].kind {
            Kind::Integer | Kind::Text | Kind::Bytes => true,
            kind => kind.suits_key() && plan.actual[*at].is_some(),
        };
        if !plan.table.is_created_by_export() || !plan.has_json_values() || !plan.key.iter().all(is_plain) {
            return Ok(None);
        }
        let mut needs = RequiredSchemaChanges {
            new: NewColumns::new(plan.table.dialect, columns, declared),
            types: vec![InferredType::Unknown; columns.len()],
            too_narrow: BTreeMap::new(),
            beyond_declared: BTreeSet::new(),
            promotes: false,
        };
        needs.new.add_declared();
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
        let is_key = plan.key.contains(&at);
        let may_widen = match column.kind {
            _ if is_key => plan.exceeds_column(field.value, at),
            Kind::Text if !plan.exceeds_column(field.value, at) => false,
            Kind::Json if column.declared != "json" => false,
            _ => is_auto_typed_column(plan, at),
        };
        if !may_widen {
            return;
        }
        let (fit, loss) = plan.convert_with_loss(field.value, at);
        if is_key || is_too_narrow(column, field.value, &fit, loss) {
            let fits_declared = plan.declared[at].is_some_and(|ty| ty.read(field.value).is_some());
            if !fits_declared || wider_declared_type(plan, at).is_none() {
                let is_as_declared = fits_declared && plan.actual[at] == plan.declared[at] && fit != CellConversion::No;
                let has_no_wider = is_key || matches!(column.kind, Kind::Bytes | Kind::Uuid | Kind::Other);
                if has_no_wider || (is_as_declared && column.kind != Kind::Json) {
                    return;
                }
                self.beyond_declared.insert(at);
            }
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
            let as_declared = wider_declared_type(plan, *at).filter(|_| !self.beyond_declared.contains(at));
            let (kind, declared) =
                as_declared.unwrap_or_else(|| match (wider_kind(old, self.types[*at], dialect), dialect) {
                    // MySQL cannot cast a number to JSON in ALTER TABLE, and its JSON rounds.
                    (Kind::Json, Dialect::MySql) => (Kind::Json, MYSQL_EXACT_JSON.to_owned()),
                    (kind, _) => (kind, dialect.type_of(kind)),
                });
            let reformats = !kind.is_number() && old != Kind::Json && old != kind;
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
        _ if plan.actual[at].is_some() && dialect != Dialect::Sqlite => true,
        (Kind::TimestampTz(_) | Kind::Timestamp(_), Dialect::Postgres) => declared.starts_with("timestamp("),
        (Kind::TimestampTz(_) | Kind::Timestamp(_), _) => declared.starts_with("datetime"),
        (Kind::Decimal { .. }, Dialect::MySql) => declared.starts_with("decimal(65,"),
        _ => created.contains(&declared.as_str()),
    };
    is_created && !column.is_computed && !plan.key.contains(&at)
}

/// A type that holds the values of both the column and its declaration, if that is a wider one of the same sort.
fn wider_declared_type(plan: &Plan, at: usize) -> Option<(Kind, String)> {
    let (actual, old, dialect) = (plan.actual[at]?, plan.table.columns[at].kind, plan.table.dialect);
    let wider = target_type(actual.widen(plan.declared[at]?), dialect)?;
    let is_same_sort = discriminant(&wider.0) == discriminant(&old)
        || (wider.0.is_number() && old.is_number() && !plan.key.contains(&at));
    (is_same_sort && target_type(actual, dialect).as_ref() != Some(&wider)).then_some(wider)
}

/// Whether a wider type would keep a value that this column rejects or changes.
fn is_too_narrow(column: &Column, json: &str, fit: &CellConversion, loss: Loss) -> bool {
    let is_changed = *fit == CellConversion::No || loss != Loss::None;
    match column.kind {
        Kind::Json => loss != Loss::None,
        Kind::Text | Kind::Other => *fit == CellConversion::No,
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
    if old == Kind::Text {
        return Kind::Text;
    }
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
