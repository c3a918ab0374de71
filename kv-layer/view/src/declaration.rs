//! Derives a view's `kv.columns` from its source.
//!
//! Invariant: a column that a user has added, changed or removed is left alone. It is recognized by differing from
//! `weir.view.columns`.

use model::columns::{Column, ColumnType, Columns, MAX_COLUMNS, SETTING, Scalar};
use model::{FieldPath, KeyFormat, Measure as AggregateFunction};

use crate::definition::{column_name, parse_fields};
use crate::{Definition, Format, Mapper};

/// The topic setting with those of a view's columns that came from its source.
pub const DERIVED_COLUMNS_SETTING: &str = "weir.view.columns";
/// In IncrementalAlterConfigs, this prefix and a topic setting's name give the value that it must still have.
pub const PRECONDITION_PREFIX: &str = "weir.expect.";
/// Part of the error message if it has another.
pub const PRECONDITION_FAILED: &str = "was changed concurrently";
/// The longest value of a topic setting.
const MAX_SETTING_BYTES: usize = i16::MAX as usize;

/// The values of `kv.columns` and `weir.view.columns`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Declaration {
    pub columns: Columns,
    pub derived: Columns,
}

impl Mapper {
    /// The columns and key fields in the schemas of all records that were mapped so far.
    pub fn seen_columns(&self) -> Columns {
        self.decoder().columns()
    }
}

impl Definition {
    /// The declared types of the source's fields, given its `kv.columns`. Those would describe an envelope, not its row.
    pub fn declared_columns(&self, source: &Columns) -> Columns {
        let has_fields = self.unwrap.is_none() && self.format != Format::Bytes;
        let source = if has_fields { source.clone() } else { Columns::default() };
        self.columns.iter().fold(source, overlay)
    }

    /// An aggregate's `kv.columns`, if the source has types. Fields of unknown type are left undeclared.
    pub fn aggregate_columns(&self) -> Option<Columns> {
        let source = self.columns.as_ref().filter(|_| self.is_aggregate())?;
        let groups = parse_fields(&self.group_by).ok()?.into_iter();
        let groups = groups.filter_map(|field| Some(Column::new(column_name(&field), type_of(source, &field)?)));
        let windows = self.window_ms.iter().flat_map(|_| ["window_start", "window_end"]);
        let windows = windows.map(|name| Column::new(name, Scalar::TimestampTz(None)));
        let measures = self.measures().ok()?.into_iter().filter_map(|measure| {
            let ty = type_of(source, &measure.field)?;
            let result = match (measure.function, ty.scalar) {
                (AggregateFunction::Min | AggregateFunction::Max, _) => ty,
                (_, Scalar::Real | Scalar::Double) => Scalar::Double.into(),
                (AggregateFunction::Sum, Scalar::SmallInt | Scalar::Integer) => Scalar::BigInt.into(),
                _ => Scalar::Numeric(None).into(),
            };
            Some(Column::new(measure.column, result))
        });
        let count = Column::new("count", Scalar::BigInt);
        Some(Columns {
            columns: groups.chain(windows).chain([count]).chain(measures).collect(),
            ..Columns::default()
        })
    }

    /// The view's columns, if its source's rows have these.
    fn output_columns(&self, mut input: Columns) -> Columns {
        if self.is_aggregate() {
            let columns = (!input.is_empty()).then_some(input);
            return Definition {
                columns,
                ..self.clone()
            }
            .aggregate_columns()
            .unwrap_or_default();
        }
        if !self.key.is_empty() {
            let fields = parse_fields(&self.key).unwrap_or_default();
            let names = fields
                .iter()
                .map(|it| (it.names().len() == 1).then(|| it.names()[0].clone()));
            input.key = names.collect::<Option<_>>().unwrap_or_default();
        }
        input
    }
}

pub(crate) fn type_of(columns: &Columns, field: &FieldPath) -> Option<ColumnType> {
    match field.names() {
        [name] => columns.type_of(name),
        _ => None,
    }
}

impl Declaration {
    /// Both settings, by name.
    pub fn settings(&self) -> [(&'static str, String); 2] {
        [
            (SETTING, self.columns.to_string()),
            (DERIVED_COLUMNS_SETTING, self.derived.to_string()),
        ]
    }

    /// Adds the source's columns and key. A type in `source`, its `kv.columns`, replaces the previous one. A type that was
    /// `seen` in a record's schema widens it, because older rows remain.
    #[must_use]
    pub fn follow_source(
        &self,
        definition: &Definition,
        keys: &KeyFormat,
        source: &Columns,
        seen: &Columns,
    ) -> Declaration {
        if self.columns.is_empty() && !self.derived.is_empty() {
            return self.clone();
        }
        // The definition's types never change. They matter only to an aggregate, whose values still grow with the source's.
        let mut columns = definition.columns.clone().filter(|_| definition.is_aggregate());
        for Column { name, ty, .. } in columns.iter_mut().flat_map(|it| &mut it.columns) {
            let is_related = |it: Scalar| it.name() == ty.scalar.name() || (it.is_integer() && ty.scalar.is_integer());
            *ty = ty.widen(source.type_of(name).filter(|it| is_related(it.scalar)).unwrap_or(*ty));
        }
        let declared = Definition {
            columns,
            ..definition.clone()
        }
        .declared_columns(source);
        let wanted = definition.output_columns(overlay(seen.clone(), &declared));
        let declared = definition.output_columns(declared);

        let mut next = self.clone();
        for Column { name, ty, .. } in &wanted.columns {
            let ty = match (self.columns.type_of(name), self.derived.type_of(name)) {
                (current, derived) if current != derived => continue,
                (Some(current), _) if declared.get(name).is_none() => current.widen(*ty),
                _ => *ty,
            };
            set_type(&mut next.columns, &Column::new(name, ty));
            set_type(&mut next.derived, &Column::new(name, ty));
        }
        if self.derived.is_empty() && !next.derived.is_empty() {
            let position = |column: &Column| wanted.columns.iter().position(|it| it.name == column.name);
            next.columns
                .columns
                .sort_by_cached_key(|it| position(it).unwrap_or(usize::MAX));
        }
        if self.columns.key.is_empty() && self.derived.key.is_empty() && set_key(&mut next.columns, &wanted.key, keys) {
            set_key(&mut next.derived, &wanted.key, keys);
        }
        let fits = |it: &Columns| it.columns.len() <= MAX_COLUMNS && it.to_string().len() <= MAX_SETTING_BYTES;
        if fits(&next.columns) && fits(&next.derived) {
            next
        } else {
            self.clone()
        }
    }
}

/// Both lists of columns. The types and the key of `top` take precedence.
fn overlay(mut base: Columns, top: &Columns) -> Columns {
    top.columns.iter().for_each(|column| set_type(&mut base, column));
    if !top.key.is_empty() {
        base.key.clone_from(&top.key);
    }
    base
}

fn set_type(columns: &mut Columns, column: &Column) {
    match columns.columns.iter_mut().find(|it| it.name == column.name) {
        Some(existing) => existing.ty = column.ty,
        None => columns.columns.push(column.clone()),
    }
}

/// Sets the primary key if the result is valid, and returns whether it is.
fn set_key(columns: &mut Columns, key: &[String], keys: &KeyFormat) -> bool {
    columns.key = key.to_vec();
    let is_valid =
        columns.to_string().parse::<Columns>().is_ok() && !columns.is_empty() && columns.check_key_format(keys).is_ok();
    if !is_valid {
        columns.key.clear();
    }
    is_valid
}

#[cfg(test)]
mod tests;
