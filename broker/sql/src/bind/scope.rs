//! Finds the column that a name means.
//!
//! Fields can be called `userId` or `address.zip`. If no column has a name as SQL reads it, they are found without quotes.

use datafusion::sql::sqlparser::ast::{Ident, Query, WindowSpec};
use values::Type;

use super::names::{normalized, table_name};
use super::{Binder, invalid};
use crate::tree::{Kind, Mode, Scalar};
use crate::{Fault, Result};

/// Of a table, a column, and fields of nested structs.
const MAX_PATH_LENGTH: usize = 16;

/// A column as a query sees it.
#[derive(Debug, Clone)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) value: Scalar,
}

/// A table, subquery or function in `FROM`.
#[derive(Debug, Clone)]
pub(super) struct Range {
    pub(super) name: String,
    pub(super) columns: Vec<Named>,
    /// NULL in the rows that an outer join adds.
    pub(super) is_present: Scalar,
    /// A function without OUT parameters: its name means its value, not a record.
    pub(super) is_scalar: bool,
}

/// The names that one `FROM` provides.
#[derive(Debug, Clone, Default)]
pub(super) struct Scope {
    pub(super) ranges: Vec<Range>,
    /// What `*` and unqualified names mean.
    pub(super) columns: Vec<Named>,
    /// Tried only if no column has the name.
    pub(super) fallbacks: Vec<Named>,
    /// The subqueries bound so far, and how many `WITH` queries they could see.
    pub(super) subqueries: Vec<(Query, Mode, Scalar)>,
    pub(super) common_tables: usize,
    /// From the `WINDOW` clause.
    pub(super) windows: Vec<(String, WindowSpec)>,
}

impl Scope {
    pub(super) fn of(name: String, columns: Vec<Named>) -> Self {
        let range = Range {
            name,
            columns: columns.clone(),
            is_present: Scalar::truth(true),
            is_scalar: false,
        };
        Scope {
            ranges: vec![range],
            columns,
            ..Scope::default()
        }
    }

    fn range(&self, path: &[Ident]) -> Option<&Range> {
        let name = table_name(path).name;
        self.ranges.iter().find(|range| range.name == name)
    }

    fn column(&self, path: &[Ident], is_exact: bool) -> Result<Option<&Named>> {
        let qualified = (1..path.len())
            .rev()
            .find_map(|at| Some((self.range(&path[..at])?, &path[at..])));
        match qualified {
            Some((range, name)) if is_exact => find(&range.columns, name, true),
            // A table can have the name of one of its fields.
            Some((range, name)) => Ok(find(&range.columns, name, false)?.or(find(&self.columns, path, false)?)),
            None => find(&self.columns, path, is_exact),
        }
    }
}

pub(super) fn find<'c>(columns: &'c [Named], path: &[Ident], is_exact: bool) -> Result<Option<&'c Named>> {
    let by_rule = path.iter().map(normalized).collect::<Vec<_>>().join(".");
    let mut found: Vec<_> = columns.iter().filter(|column| column.name == by_rule).collect();
    if found.is_empty() && !is_exact && path.iter().all(|part| part.quote_style.is_none()) {
        let written = path
            .iter()
            .map(|part| part.value.as_str())
            .collect::<Vec<_>>()
            .join(".");
        found.extend(
            columns
                .iter()
                .filter(|column| column.name.eq_ignore_ascii_case(&written)),
        );
        if found.iter().any(|column| column.name == written) {
            found.retain(|column| column.name == written);
        }
    }
    match found[..] {
        [first, ..] if found.iter().any(|other| other.value != first.value) => {
            Err(invalid("42702", format!("column reference \"{by_rule}\" is ambiguous")))
        }
        _ => Ok(found.first().copied()),
    }
}

impl Binder<'_> {
    pub(super) fn in_scope<T>(&mut self, scope: &mut Scope, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        (scope.subqueries, scope.common_tables) = (Vec::new(), self.common_tables.len());
        self.scopes.push(std::mem::take(scope));
        let result = work(self);
        *scope = self.scopes.pop().expect("scopes are balanced");
        result
    }

    /// Whether a name means a column or a table by SQL's rule for case.
    pub(super) fn is_exact(&self, name: &Ident) -> bool {
        let path = std::slice::from_ref(name);
        self.scopes
            .iter()
            .any(|scope| scope.range(path).is_some() || !matches!(scope.column(path, true), Ok(None)))
    }

    pub(super) fn find_column(&self, path: &[Ident]) -> Result<Option<Named>> {
        for is_exact in [true, false] {
            if !is_exact && matches!(path, [name] if self.is_exact(name)) {
                break;
            }
            for scope in self.scopes.iter().rev() {
                if let Some(column) = scope.column(path, is_exact)? {
                    return Ok(Some(column.clone()));
                }
                // An inner table hides an outer one with its name.
                if path.len() > 1 && scope.range(&path[..path.len() - 1]).is_some() {
                    break;
                }
            }
        }
        Ok(None)
    }

    /// A column, else a table's whole row, else a fallback.
    pub(super) fn reference(&mut self, path: &[Ident]) -> Result<Scalar> {
        if let Some(column) = self.find_column(path)? {
            return Ok(column.value);
        }
        if self.range(path).is_ok() {
            return self.whole_row(path);
        }
        let (table, name) = path.split_at(path.len() - 1);
        let range = self.range(table).ok().filter(|_| !table.is_empty());
        let is_meant = |it: &&Named| {
            table.is_empty() || range.is_some_and(|range| range.is_scalar && range.columns[0].value == it.value)
        };
        let fallbacks: Vec<_> = self
            .scopes
            .last()
            .iter()
            .flat_map(|scope| &scope.fallbacks)
            .filter(is_meant)
            .cloned()
            .collect();
        if let Some(fallback) = find(&fallbacks, name, false)? {
            return self.copy(&fallback.value);
        }
        if self.has_structs
            && !table.is_empty()
            && path.len() <= MAX_PATH_LENGTH
            && let Ok(record) = self.reference(table)
        {
            return self.field(record, &normalized(&name[0]));
        }
        let name = path.iter().map(normalized).collect::<Vec<_>>().join(".");
        let advice = "To read a field that the sampled rows lack, use value ->> 'NAME'.";
        Err(Fault::NoColumn.because(format!("column \"{name}\" does not exist. {advice}")))
    }

    pub(super) fn range(&self, path: &[Ident]) -> Result<&Range> {
        let missing = || {
            Fault::NoTopic.because(format!(
                "missing FROM-clause entry for table \"{}\"",
                table_name(path).name
            ))
        };
        self.scopes
            .iter()
            .rev()
            .find_map(|scope| scope.range(path))
            .ok_or_else(missing)
    }

    pub(super) fn whole_row(&mut self, path: &[Ident]) -> Result<Scalar> {
        let range = self.range(path)?;
        if range.is_scalar {
            return Ok(range.columns[0].value.clone());
        }
        let (names, values): (_, Vec<_>) = range
            .columns
            .iter()
            .map(|it| (it.name.clone(), it.value.clone()))
            .unzip();
        let row = Scalar::new(Type::Record, Kind::Record(names), values).only_if(range.is_present.clone());
        self.copy(&row)
    }
}
