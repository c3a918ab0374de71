//! Infers column types from the values of fields. Pure.

use std::collections::{HashMap, HashSet};

use files::{Field, columns};

use crate::catalog::Column;
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::value::number::{self, Digits};
use crate::value::{Loss, in_mysql_json, text_of, time};

/// The type for JSON with numbers that MySQL's JSON type would round. The catalog finds it by its comment.
pub(super) const MYSQL_EXACT_JSON: &str = "LONGTEXT COMMENT 'JSON'";

/// The common type of the values of a field.
#[derive(Debug, Clone, Copy)]
pub(super) enum InferredType {
    Nothing,
    Numbers(Numbers),
    Other(Kind),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Numbers {
    are_whole: bool,
    pub(super) are_floats: bool,
    /// The most digits before and behind the point.
    pub(super) whole: u32,
    pub(super) scale: u32,
}

/// The fields that get columns, in the order in which they came.
pub(super) struct Survey {
    dialect: Dialect,
    /// How many columns may be added.
    room: usize,
    pub(super) fields: Vec<(String, InferredType)>,
    places: HashMap<String, usize>,
    identities: HashSet<String>,
    /// The places of fields that need [`MYSQL_EXACT_JSON`] instead of JSON.
    long_numbers: HashSet<usize>,
}

impl Survey {
    /// For a table that has these columns already.
    pub(super) fn new(dialect: Dialect, existing: &[Column]) -> Self {
        let taken = existing.iter().filter(|it| !columns::is_own(&it.name)).count();
        Survey {
            dialect,
            room: dialect.most_columns().saturating_sub(taken),
            fields: Vec::new(),
            places: HashMap::new(),
            identities: existing
                .iter()
                .filter_map(|it| dialect.column_identity(&it.name))
                .collect(),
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

    pub(super) fn note(&mut self, field: &Field<'_>) {
        let Some(name) = field.name() else { return };
        if let Some(at) = self.places.get(&*name).copied().or_else(|| self.add(&name)) {
            let inferred = &mut self.fields[at].1;
            *inferred = inferred.and(InferredType::of(field.value));
            if self.dialect == Dialect::MySql && in_mysql_json(field.value) != Loss::None {
                self.long_numbers.insert(at);
            }
        }
    }

    /// Gives a name a column, if it can have one.
    pub(super) fn add(&mut self, name: &str) -> Option<usize> {
        let at = Some(self.fields.len()).filter(|count| *count < self.room)?;
        let identity = self.dialect.column_identity(name).filter(|it| !columns::is_own(it))?;
        self.identities.insert(identity).then_some(())?;
        self.places.insert(name.to_owned(), at);
        self.fields.push((name.to_owned(), InferredType::Nothing));
        Some(at)
    }
}

impl InferredType {
    pub(super) fn of(json: &str) -> Self {
        match (json, Digits::of(json)) {
            ("null", _) => InferredType::Nothing,
            ("true" | "false", _) => InferredType::Other(Kind::Bool),
            (_, Some(digits)) => InferredType::Numbers(Numbers {
                are_whole: number::whole(json).is_some(),
                are_floats: json.parse().is_ok_and(|float| digits.is(float)),
                whole: digits.whole(),
                scale: digits.scale(),
            }),
            _ if json.starts_with('"') => {
                let time = text_of(json).and_then(|text| time::kind_of(&text));
                InferredType::Other(time.unwrap_or(Kind::Text))
            }
            _ => InferredType::Other(Kind::Json),
        }
    }

    pub(super) fn and(self, other: Self) -> Self {
        let is_text = |kind| matches!(kind, Kind::Text | Kind::Date | Kind::Instant(_) | Kind::Local(_));
        match (self, other) {
            (InferredType::Nothing, inferred) | (inferred, InferredType::Nothing) => inferred,
            (InferredType::Numbers(one), InferredType::Numbers(other)) => InferredType::Numbers(Numbers {
                are_whole: one.are_whole && other.are_whole,
                are_floats: one.are_floats && other.are_floats,
                whole: one.whole.max(other.whole),
                scale: one.scale.max(other.scale),
            }),
            (InferredType::Other(one), InferredType::Other(other)) => InferredType::Other(match (one, other) {
                (Kind::Instant(one), Kind::Instant(other)) => Kind::Instant(one.max(other)),
                (Kind::Local(one), Kind::Local(other)) => Kind::Local(one.max(other)),
                _ if one == other => one,
                _ if is_text(one) && is_text(other) => Kind::Text,
                _ => Kind::Json,
            }),
            _ => InferredType::Other(Kind::Json),
        }
    }

    pub(super) fn kind(self) -> Kind {
        match self {
            InferredType::Nothing => Kind::Text,
            InferredType::Numbers(numbers) if numbers.are_whole => Kind::Whole,
            InferredType::Numbers(numbers) if numbers.are_floats => Kind::Float,
            InferredType::Numbers(Numbers { whole, scale, .. }) => Kind::Decimal { whole, scale },
            InferredType::Other(kind) => kind,
        }
    }
}
