//! Resolves column and table names.
//!
//! JSON field names such as `userId` or `address.zip` need no quotes, unless another column matches by SQL's rules.

use datafusion::sql::sqlparser::ast::{Ident, Query, WindowSpec};
use values::Type;

use super::names::{normalize_ident, table_name};
use super::{Binder, invalid};
use crate::tree::{Kind, Mode, Scalar};
use crate::{Fault, Result};

#[derive(Debug, Clone)]
pub(super) struct NamedColumn {
    pub(super) name: String,
    pub(super) value: Scalar,
}

/// A table, subquery or function in `FROM`.
#[derive(Debug, Clone)]
pub(super) struct RangeTableEntry {
    pub(super) name: String,
    pub(super) columns: Vec<NamedColumn>,
    /// Further names, which `*` omits.
    pub(super) hidden: Vec<NamedColumn>,
    /// A marker expression that is NULL only in the rows where an outer join found no match in this table.
    pub(super) is_present: Scalar,
    /// Set for a function without OUT parameters, whose name refers to its value rather than to a record.
    pub(super) is_scalar: bool,
}

/// The names that one `FROM` provides.
#[derive(Debug, Clone, Default)]
pub(super) struct Scope {
    pub(super) ranges: Vec<RangeTableEntry>,
    /// The columns that `*` and unqualified names resolve to.
    pub(super) columns: Vec<NamedColumn>,
    /// Names that are tried only if no column matches.
    pub(super) fallbacks: Vec<NamedColumn>,
    /// The subqueries bound so far, so that a repeated subquery binds to the same expression.
    pub(super) subqueries: Vec<(Query, Mode, Scalar)>,
    /// The number of `WITH` queries that were visible to `subqueries`.
    pub(super) cte_count: usize,
    /// The named windows of the `WINDOW` clause.
    pub(super) windows: Vec<(String, WindowSpec)>,
}

impl Scope {
    pub(super) fn for_table(name: String, columns: Vec<NamedColumn>) -> Self {
        let range = RangeTableEntry {
            name,
            columns: columns.clone(),
            hidden: Vec::new(),
            is_present: Scalar::boolean(true),
            is_scalar: false,
        };
        Scope {
            ranges: vec![range],
            columns,
            ..Scope::default()
        }
    }

    fn find_table(&self, path: &[Ident]) -> Option<&RangeTableEntry> {
        let name = table_name(path).name;
        self.ranges.iter().find(|range| range.name == name)
    }

    fn column(&self, path: &[Ident], is_exact: bool) -> Result<Option<&NamedColumn>> {
        let qualified = (1..path.len())
            .rev()
            .find_map(|at| Some((self.find_table(&path[..at])?, &path[at..])));
        let visible = match qualified {
            Some((range, name)) if is_exact => find_column_in(&range.columns, name, true),
            // A table and one of its JSON fields can share a name, so `a.b` may also be a nested field of `a`.
            Some((range, name)) => {
                Ok(find_column_in(&range.columns, name, false)?.or(find_column_in(&self.columns, path, false)?))
            }
            None => find_column_in(&self.columns, path, is_exact),
        };
        match (visible?, qualified) {
            (None, Some((range, name))) => find_column_in(&range.hidden, name, is_exact),
            (None, None) => find_column_in(self.ranges.iter().flat_map(|range| &range.hidden), path, is_exact),
            (visible, _) => Ok(visible),
        }
    }
}

pub(super) fn find_column_in<'c>(
    columns: impl IntoIterator<Item = &'c NamedColumn> + Clone,
    path: &[Ident],
    is_exact: bool,
) -> Result<Option<&'c NamedColumn>> {
    let folded = path.iter().map(normalize_ident).collect::<Vec<_>>().join(".");
    let mut found: Vec<_> = columns
        .clone()
        .into_iter()
        .filter(|column| column.name == folded)
        .collect();
    if found.is_empty() && !is_exact && path.iter().all(|part| part.quote_style.is_none()) {
        let written = path
            .iter()
            .map(|part| part.value.as_str())
            .collect::<Vec<_>>()
            .join(".");
        found.extend(
            columns
                .into_iter()
                .filter(|column| column.name.eq_ignore_ascii_case(&written)),
        );
        if found.iter().any(|column| column.name == written) {
            found.retain(|column| column.name == written);
        }
    }
    match found[..] {
        [first, ..] if found.iter().any(|other| other.value != first.value) => {
            Err(invalid("42702", format!("column reference \"{folded}\" is ambiguous")))
        }
        _ => Ok(found.first().copied()),
    }
}

impl Binder<'_> {
    pub(super) fn in_scope<T>(&mut self, scope: &mut Scope, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        (scope.subqueries, scope.cte_count) = (Vec::new(), self.ctes.len());
        self.scopes.push(std::mem::take(scope));
        let result = work(self);
        *scope = self.scopes.pop().expect("scopes are balanced");
        result
    }

    /// Whether `name` matches a column or table under SQL's case-folding rules.
    pub(super) fn has_exact_match(&self, name: &Ident) -> bool {
        let path = std::slice::from_ref(name);
        self.scopes
            .iter()
            .any(|scope| scope.find_table(path).is_some() || !matches!(scope.column(path, true), Ok(None)))
    }

    pub(super) fn find_column(&self, path: &[Ident]) -> Result<Option<NamedColumn>> {
        for is_exact in [true, false] {
            if !is_exact && matches!(path, [name] if self.has_exact_match(name)) {
                break;
            }
            for scope in self.scopes.iter().rev() {
                if let Some(column) = scope.column(path, is_exact)? {
                    return Ok(Some(column.clone()));
                }
                // An inner table shadows an outer table of the same name.
                if path.len() > 1 && scope.find_table(&path[..path.len() - 1]).is_some() {
                    break;
                }
            }
        }
        Ok(None)
    }

    /// Resolves a name to a column, a table's whole row or a fallback name, in that order.
    pub(super) fn resolve_name(&mut self, path: &[Ident]) -> Result<Scalar> {
        if let Some(column) = self.find_column(path)? {
            // An undeclared field would win over a column that differs in case, or an unqualified one of an outer query.
            let depth = if path.len() == 1 { 1 } else { self.scopes.len() };
            let is_exact = |scope: &Scope| matches!(scope.column(path, true), Ok(Some(_)));
            self.trace.has_uncertain_name |= !self.scopes.iter().rev().take(depth).any(is_exact);
            self.note_name(&column);
            return Ok(column.value);
        }
        if self.resolve_table(path).is_ok() {
            self.trace.has_uncertain_name = true;
            return self.bind_whole_row(path);
        }
        let fallbacks = self
            .scopes
            .last()
            .filter(|_| path.len() == 1)
            .map_or(&[][..], |it| &it.fallbacks[..]);
        if let Some(fallback) = find_column_in(fallbacks, path, false)?.cloned() {
            self.trace.has_uncertain_name = true;
            return self.clone_within_budget(&fallback.value);
        }
        let name = path.iter().map(normalize_ident).collect::<Vec<_>>().join(".");
        let advice = "To read a field that the sampled rows lack, use value ->> 'NAME'.";
        Err(Fault::NoColumn.because(format!("column \"{name}\" does not exist. {advice}")))
    }

    pub(super) fn resolve_table(&self, path: &[Ident]) -> Result<&RangeTableEntry> {
        let missing = || {
            Fault::NoTopic.because(format!(
                "missing FROM-clause entry for table \"{}\"",
                table_name(path).name
            ))
        };
        self.scopes
            .iter()
            .rev()
            .find_map(|scope| scope.find_table(path))
            .ok_or_else(missing)
    }

    pub(super) fn bind_whole_row(&mut self, path: &[Ident]) -> Result<Scalar> {
        self.trace.needs_all_fields = true;
        let range = self.resolve_table(path)?;
        if range.is_scalar {
            return Ok(range.columns[0].value.clone());
        }
        let (names, values): (_, Vec<_>) = range
            .columns
            .iter()
            .map(|it| (it.name.clone(), it.value.clone()))
            .unzip();
        let row = Scalar::new(Type::Record, Kind::Record(names), values).null_unless(range.is_present.clone());
        self.clone_within_budget(&row)
    }
}
