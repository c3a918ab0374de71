//! Decides the columns that a table declares after an import, and checks the rows against them. No I/O.
//!
//! Invariant: a table that exists without a declaration does not get one, and a strict one changes only on request.

use model::Values;
use model::columns::{Column, ColumnType, Columns, MAX_COLUMNS, SETTING, Scalar};

use crate::columns::is_own;
use crate::layout::declared_columns;
use crate::{Destination, Layout, Result, Settings, has_schemas, listed};

/// A column of a database table or a Parquet file.
#[derive(Debug, Clone)]
pub struct SourceColumn {
    pub column: Column,
    /// What happens if the source has a value of another type. `None` if it cannot have one.
    pub fallback: Option<Fallback>,
}

/// How a declaration changes at the first value that does not fit its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fallback {
    Widen(ColumnType),
    Undeclare,
}

impl From<Column> for SourceColumn {
    fn from(column: Column) -> Self {
        SourceColumn { column, fallback: None }
    }
}

#[derive(Default)]
pub(super) struct Declaration {
    pub(super) columns: Columns,
    /// The user's columns, which override the source's. `None` if the import leaves the declaration as it is.
    given: Option<Columns>,
    is_new: bool,
    /// Whether the source has types of its own.
    pub(super) has_source: bool,
    fallbacks: Vec<(String, Fallback)>,
    has_warned: bool,
}

impl Declaration {
    pub(super) fn new(destination: &Destination, given: Option<&Columns>) -> Result<Self> {
        let (Destination::Existing(settings) | Destination::New(settings)) = destination;
        let (mut columns, is_new) = (declared_columns(settings), matches!(destination, Destination::New(_)));
        let is_changeable = match given {
            None => false,
            // The registry declares the columns of a table with schemas.
            Some(given) if is_new => {
                columns = given.clone();
                !has_schemas(settings) || *given != Columns::default()
            }
            Some(given) => {
                let differs = given.columns.iter().any(|it| columns.type_of(&it.name) != Some(it.ty));
                if differs || (given.is_strict && !columns.is_strict) {
                    bail!(
                        "the table already exists and does not match --columns or --strict: omit them, or change the \
                         table with `weir kv columns`"
                    );
                }
                !columns.is_empty() && columns.is_strict == given.is_strict
            }
        };
        Ok(Declaration {
            columns,
            given: given.filter(|_| is_changeable).cloned(),
            is_new,
            ..Declaration::default()
        })
    }

    /// Adds the declaration of an exported table. A new table also inherits its key and mode.
    pub(super) fn add_exported(&mut self, exported: Columns) {
        if self.is_new && self.given.is_some() && !self.has_source {
            self.columns.is_strict |= exported.is_strict;
            self.columns.is_lenient |= exported.is_lenient;
            self.columns.key = exported.key;
        }
        self.add_source(exported.columns.into_iter().map(SourceColumn::from).collect());
    }

    pub(super) fn add_source(&mut self, mut source: Vec<SourceColumn>) {
        let is_first = !std::mem::replace(&mut self.has_source, true);
        let Some(given) = &self.given else { return };
        source.retain(|it| !is_own(&it.column.name) && !it.column.name.is_empty());
        source.truncate(MAX_COLUMNS);
        self.fallbacks.clear();
        let mut newer = Columns::default();
        for SourceColumn {
            mut column,
            mut fallback,
        } in source
        {
            match (given.get(&column.name), self.columns.type_of(&column.name)) {
                (Some(given), _) => (column, fallback) = (given.clone(), None),
                // The table's type may be the better one, such as timestamptz for a source's text.
                (None, Some(known)) if !is_same_family(known, column.ty) => {
                    (column.ty, fallback) = (known, Some(Fallback::Widen(known.widen(column.ty))));
                }
                (None, Some(_)) => fallback = fallback.filter(|it| *it != Fallback::Undeclare),
                (None, None) => {}
            }
            self.fallbacks.extend(fallback.map(|it| (column.name.clone(), it)));
            newer.columns.push(column);
        }
        let only_given = given.columns.iter().filter(|it| newer.get(&it.name).is_none());
        let only_given: Vec<_> = only_given.cloned().collect();
        newer.columns.extend(only_given);
        self.columns.columns = match self.is_new && is_first {
            true => newer.columns,
            false => self.columns.merge(&newer).columns,
        };
    }

    /// Call if the keys are built from these fields, or from none because they are generated.
    pub(super) fn set_key(&mut self, fields: &[String]) -> Result<()> {
        let key = &mut self.columns.key;
        if self.is_new && self.given.as_ref().is_some_and(|given| given.key.is_empty()) {
            fields.clone_into(key);
        } else if !key.is_empty() && key != fields {
            if self.columns.is_strict || self.is_new {
                bail!("the table's primary key is {}: pass that as --key", listed(key.iter()));
            }
            key.clear();
        }
        Ok(())
    }

    /// Writes the declaration to the table's settings, or takes it from them if it cannot change.
    pub(super) fn sync(&mut self, settings: &mut Settings) {
        if self.given.is_none() {
            // A declaration that comes from a snapshot does not apply to its own rows, which may be older.
            self.columns = Columns {
                is_strict: self.columns.is_strict,
                is_lenient: self.columns.is_lenient || self.columns.is_empty(),
                ..declared_columns(settings)
            };
            return;
        }
        if self.columns.key.iter().any(|name| self.columns.get(name).is_none()) {
            self.columns.key.clear();
        }
        let is_json = Layout::of(settings, 1).is_ok_and(|layout| layout.values == Values::Json);
        if !is_json {
            (self.columns, self.fallbacks) = Default::default();
        } else if !self.columns.is_empty() && self.columns != declared_columns(settings) {
            settings.insert(SETTING.to_owned(), self.columns.to_string());
        } else if self.columns.is_empty() {
            settings.remove(SETTING);
        }
    }

    /// Adapts the columns to a row. Fails if the table would reject it; otherwise may return a warning.
    pub(super) fn observe(&mut self, key: &[u8], value: &[u8]) -> Result<Option<String>, String> {
        if !self.fallbacks.is_empty() {
            self.apply_fallbacks(value);
        }
        if self.columns.is_empty() || (!self.columns.is_enforced() && (self.has_source || self.has_warned)) {
            return Ok(None);
        }
        match self
            .columns
            .check_row(value)
            .and_then(|()| self.columns.check_key(key, value))
        {
            Ok(()) => Ok(None),
            Err(problem) if self.columns.is_enforced() && !self.is_inferred() => Err(format!(
                "{problem}: correct the row, or make the table's columns lenient"
            )),
            Err(problem) => {
                (self.columns.is_lenient, self.has_warned) = (true, true);
                Ok(Some(format!(
                    "{problem}; such rows were kept, and the table's columns are lenient"
                )))
            }
        }
    }

    /// Whether a new table has only the source's columns, which must accept all of that source's rows.
    fn is_inferred(&self) -> bool {
        self.is_new && !self.columns.is_strict && self.given.as_ref().is_some_and(Columns::is_empty)
    }

    fn apply_fallbacks(&mut self, row: &[u8]) {
        let Declaration { columns, fallbacks, .. } = self;
        let fields = str::from_utf8(row).ok().and_then(model::json::members);
        for (name, json) in fields.unwrap_or_default() {
            let Some((_, fallback)) = fallbacks.iter().find(|(it, _)| *it == name) else {
                continue;
            };
            let is_misfit = |it: &Column| it.name == name && it.ty.read(json).is_none();
            match (columns.columns.iter().position(is_misfit), fallback) {
                (None, _) => {}
                (Some(at), Fallback::Widen(ty)) => columns.columns[at].ty = *ty,
                // `select *` on a strict table would hide an undeclared field.
                (Some(at), Fallback::Undeclare) if columns.is_strict => columns.columns[at].ty = Scalar::Jsonb.into(),
                (Some(at), Fallback::Undeclare) => _ = columns.columns.remove(at),
            }
        }
    }
}

/// Whether two types differ at most in their size.
fn is_same_family(one: ColumnType, other: ColumnType) -> bool {
    let family = |ty: ColumnType| match ty.scalar {
        scalar if scalar.is_integer() => Scalar::BigInt.name(),
        Scalar::Real => Scalar::Double.name(),
        scalar => scalar.name(),
    };
    one.is_array == other.is_array && family(one) == family(other)
}
