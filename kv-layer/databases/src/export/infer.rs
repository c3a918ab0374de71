//! Chooses column types: the declared ones if all values fit them, otherwise inferred ones. No I/O.

use std::collections::{HashMap, HashSet};

use files::{Field, columns, quoted};
use model::columns::{ColumnType, Columns, Scalar};

use crate::catalog::Column;
use crate::column_type::Kind;
use crate::declared::{accepts, target_type};
use crate::dialect::Dialect;
use crate::value::number::{self, NormalizedDecimal};
use crate::value::{CellConversion, Loss, decode_json_string, mysql_json_loss, respell, time, to_cell};

/// The type for JSON with numbers that MySQL's JSON type would round. The catalog finds it by its comment.
pub(super) const MYSQL_EXACT_JSON: &str = "LONGTEXT COMMENT 'JSON'";

/// The common type of the values of a field.
#[derive(Debug, Clone, Copy)]
pub(super) enum InferredType {
    Unknown,
    Numbers(NumberProfile),
    Other(Kind),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct NumberProfile {
    all_integers: bool,
    pub(super) all_fit_float: bool,
    /// The maximum number of digits before and after the decimal point.
    pub(super) whole: u32,
    pub(super) scale: u32,
}

/// The fields that get new columns, in order of first appearance.
pub(super) struct NewColumns {
    dialect: Dialect,
    declared: Columns,
    /// How many columns may be added.
    capacity: usize,
    pub(super) fields: Vec<NewColumn>,
    by_name: HashMap<String, usize>,
    folded_names: HashSet<String>,
}

pub(super) struct NewColumn {
    name: String,
    pub(super) inferred: InferredType,
    /// The declared type with its kind and SQL in this database, while all values fit.
    pub(super) declared: Option<(ColumnType, Kind, String)>,
    /// The first value that did not fit, quoted.
    misfit: Option<String>,
    /// Whether it needs [`MYSQL_EXACT_JSON`] instead of JSON.
    has_long_numbers: bool,
}

impl NewColumns {
    /// `existing` lists the columns that the table already has.
    pub(super) fn new(dialect: Dialect, existing: &[Column], declared: &Columns) -> Self {
        let taken = existing.iter().filter(|it| !columns::is_own(&it.name)).count();
        NewColumns {
            dialect,
            declared: declared.clone(),
            capacity: dialect.max_columns().saturating_sub(taken),
            fields: Vec::new(),
            by_name: HashMap::new(),
            folded_names: existing.iter().filter_map(|it| dialect.folded_name(&it.name)).collect(),
        }
    }

    /// Adds the declared columns that are missing, except those whose type depends on their values.
    pub(super) fn add_declared(&mut self) {
        for column in self.declared.columns.clone() {
            if target_type(column.ty, self.dialect).is_some() {
                self.add(&column.name);
            }
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&NewColumn> {
        self.by_name.get(name).map(|at| &self.fields[*at])
    }

    /// The name and the type of each new column.
    pub(super) fn columns(&self) -> impl Iterator<Item = (&str, String)> {
        self.fields.iter().map(|field| {
            let sql = match &field.declared {
                Some((.., sql)) => sql.clone(),
                None => self.dialect.type_of(field.inferred.kind()),
            };
            let is_rounded = sql == "JSON" && field.has_long_numbers;
            (
                field.name.as_str(),
                if is_rounded { MYSQL_EXACT_JSON.to_owned() } else { sql },
            )
        })
    }

    /// A note for each column that does not get its declared type.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        self.fields.iter().filter_map(|field| {
            let (name, value) = (quoted(&field.name), field.misfit.as_ref()?);
            Some(format!(
                "the type of column {name} was inferred, because its declared type cannot store {value}"
            ))
        })
    }

    pub(super) fn observe(&mut self, field: &Field<'_>) {
        let Some(name) = field.name() else { return };
        if let Some(at) = self.by_name.get(&*name).copied().or_else(|| self.add(&name)) {
            let (column, dialect, json) = (&mut self.fields[at], self.dialect, field.value);
            column.inferred = column.inferred.merge(InferredType::of(json));
            column.has_long_numbers |= dialect == Dialect::MySql && mysql_json_loss(json) != Loss::None;
            if let Some((ty, kind, _)) = column.declared {
                let is_stored = |json: &str| to_cell(json, kind, dialect) != CellConversion::No;
                let is_stored = is_stored(json) || respell(json, ty, kind, dialect).is_some_and(|it| is_stored(&it));
                if !is_stored || !accepts(ty, json) {
                    (column.declared, column.misfit) = (None, Some(quoted(json)));
                }
            }
        }
    }

    /// Adds a column. Returns `None` if the name is invalid or taken, or the column limit is reached.
    pub(super) fn add(&mut self, name: &str) -> Option<usize> {
        let at = Some(self.fields.len()).filter(|count| *count < self.capacity)?;
        let identity = self.dialect.folded_name(name).filter(|it| !columns::is_own(it))?;
        self.folded_names.insert(identity).then_some(())?;
        self.by_name.insert(name.to_owned(), at);
        let in_database = |mut ty: ColumnType| {
            // Only the database can check a value of such a type, and a misfit would fail the whole export.
            if matches!(ty.scalar, Scalar::Opaque(_)) && !self.declared.is_strict {
                ty.scalar = Scalar::Text;
            }
            target_type(ty, self.dialect).map(|(kind, sql)| (ty, kind, sql))
        };
        self.fields.push(NewColumn {
            name: name.to_owned(),
            inferred: InferredType::Unknown,
            declared: self.declared.type_of(name).and_then(in_database),
            misfit: None,
            has_long_numbers: false,
        });
        Some(at)
    }
}

impl InferredType {
    pub(super) fn of(json: &str) -> Self {
        match (json, NormalizedDecimal::parse(json)) {
            ("null", _) => InferredType::Unknown,
            ("true" | "false", _) => InferredType::Other(Kind::Bool),
            (_, Some(digits)) => InferredType::Numbers(NumberProfile {
                all_integers: number::parse_int(json).is_some(),
                all_fit_float: json.parse().is_ok_and(|float| digits.matches_float(float)),
                whole: digits.integer_digits(),
                scale: digits.scale(),
            }),
            _ if json.starts_with('"') => {
                let time = decode_json_string(json).and_then(|text| time::kind_of(&text));
                InferredType::Other(time.unwrap_or(Kind::Text))
            }
            _ => InferredType::Other(Kind::Json),
        }
    }

    pub(super) fn merge(self, other: Self) -> Self {
        let is_text = |kind| {
            matches!(
                kind,
                Kind::Text | Kind::Date | Kind::TimestampTz(_) | Kind::Timestamp(_)
            )
        };
        match (self, other) {
            (InferredType::Unknown, inferred) | (inferred, InferredType::Unknown) => inferred,
            (InferredType::Numbers(one), InferredType::Numbers(other)) => InferredType::Numbers(NumberProfile {
                all_integers: one.all_integers && other.all_integers,
                all_fit_float: one.all_fit_float && other.all_fit_float,
                whole: one.whole.max(other.whole),
                scale: one.scale.max(other.scale),
            }),
            (InferredType::Other(one), InferredType::Other(other)) => InferredType::Other(match (one, other) {
                (Kind::TimestampTz(one), Kind::TimestampTz(other)) => Kind::TimestampTz(one.max(other)),
                (Kind::Timestamp(one), Kind::Timestamp(other)) => Kind::Timestamp(one.max(other)),
                _ if one == other => one,
                _ if is_text(one) && is_text(other) => Kind::Text,
                _ => Kind::Json,
            }),
            _ => InferredType::Other(Kind::Json),
        }
    }

    pub(super) fn kind(self) -> Kind {
        match self {
            InferredType::Unknown => Kind::Text,
            InferredType::Numbers(numbers) if numbers.all_integers => Kind::Integer,
            InferredType::Numbers(numbers) if numbers.all_fit_float => Kind::Float,
            InferredType::Numbers(NumberProfile { whole, scale, .. }) => Kind::Decimal { whole, scale },
            InferredType::Other(kind) => kind,
        }
    }
}
