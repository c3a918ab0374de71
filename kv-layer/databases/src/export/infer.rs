//! Infers column types from field values. No I/O.

use std::collections::{HashMap, HashSet};

use files::{Field, columns};

use crate::catalog::Column;
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::value::number::{self, NormalizedDecimal};
use crate::value::{Loss, decode_json_string, mysql_json_loss, time};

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
    /// How many columns may be added.
    capacity: usize,
    pub(super) fields: Vec<(String, InferredType)>,
    by_name: HashMap<String, usize>,
    folded_names: HashSet<String>,
    /// Indexes of the fields that need [`MYSQL_EXACT_JSON`] instead of JSON.
    long_numbers: HashSet<usize>,
}

impl NewColumns {
    /// `existing` lists the columns that the table already has.
    pub(super) fn new(dialect: Dialect, existing: &[Column]) -> Self {
        let taken = existing.iter().filter(|it| !columns::is_own(&it.name)).count();
        NewColumns {
            dialect,
            capacity: dialect.max_columns().saturating_sub(taken),
            fields: Vec::new(),
            by_name: HashMap::new(),
            folded_names: existing.iter().filter_map(|it| dialect.folded_name(&it.name)).collect(),
            long_numbers: HashSet::new(),
        }
    }

    /// The name and the type of each new column.
    pub(super) fn columns(&self) -> impl Iterator<Item = (&str, String)> {
        self.fields.iter().enumerate().map(|(at, (name, inferred))| {
            let declared = match self.dialect.type_of(inferred.kind()) {
                json if json == "JSON" && self.long_numbers.contains(&at) => MYSQL_EXACT_JSON.to_owned(),
                other => other,
            };
            (name.as_str(), declared)
        })
    }

    pub(super) fn observe(&mut self, field: &Field<'_>) {
        let Some(name) = field.name() else { return };
        if let Some(at) = self.by_name.get(&*name).copied().or_else(|| self.add(&name)) {
            let inferred = &mut self.fields[at].1;
            *inferred = inferred.merge(InferredType::of(field.value));
            if self.dialect == Dialect::MySql && mysql_json_loss(field.value) != Loss::None {
                self.long_numbers.insert(at);
            }
        }
    }

    /// Adds a column. Returns `None` if the name is invalid or taken, or the column limit is reached.
    pub(super) fn add(&mut self, name: &str) -> Option<usize> {
        let at = Some(self.fields.len()).filter(|count| *count < self.capacity)?;
        let identity = self.dialect.folded_name(name).filter(|it| !columns::is_own(it))?;
        self.folded_names.insert(identity).then_some(())?;
        self.by_name.insert(name.to_owned(), at);
        self.fields.push((name.to_owned(), InferredType::Unknown));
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
