//! Which columns a query means, and what those of its answer are called.
//!
//! Fields are called `userId` or `address.zip`, and are found without quotes. An answer's columns are called as by PostgreSQL, where two
//! can have one name; DataFusion gets them apart by marks, which clients are not told.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, FunctionArguments, Ident, Select, SelectItem, VisitorMut};

use super::references::joined;
use super::{GO_ON, References, Visited, last, meant, quoted};
use crate::{Error, Fault};

/// Of an answer, as in PostgreSQL.
pub(crate) const MAX_COLUMNS: usize = 1_664;
/// A separator that is not seen.
const MARK: &str = "\u{2063}";
const NAMELESS: &str = "?column?";

/// The name of a column as clients are told it.
pub(crate) fn told(name: &str) -> &str {
    name.trim_end_matches(MARK)
}

pub(super) struct Names<'m> {
    mentions: &'m References,
    columns: HashSet<String>,
    /// The columns by their names in lower case.
    by_lower: HashMap<String, HashSet<String>>,
}

impl<'m> Names<'m> {
    pub(super) fn new(mentions: &'m References, columns: Vec<String>) -> Self {
        let mut by_lower: HashMap<_, HashSet<_>> = HashMap::new();
        for name in &columns {
            by_lower.entry(name.to_lowercase()).or_default().insert(name.clone());
        }
        Names {
            mentions,
            columns: columns.into_iter().collect(),
            by_lower,
        }
    }

    /// The column that a path means: by SQL's rule, else as it is written, else the only one in any case.
    fn column(&self, path: &[Ident]) -> Option<Ident> {
        let (by_rule, written) = (path.iter().map(meant).collect::<Vec<_>>().join("."), joined(path));
        let is_free = path.iter().all(|name| name.quote_style.is_none());
        let alike = self.by_lower.get(&written.to_lowercase());
        let only = alike
            .filter(|all| is_free && all.len() == 1)
            .and_then(|all| all.iter().next());
        self.columns
            .get(&by_rule)
            .or(self.columns.get(&written))
            .or(only)
            .map(quoted)
    }
}

impl VisitorMut for Names<'_> {
    type Break = Error;

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> Visited {
        let mut path = match expression {
            Expr::Identifier(name) => vec![name.clone()],
            Expr::CompoundIdentifier(path) => path.clone(),
            // Where there is such a field, nobody means the function.
            Expr::Function(it) if it.args == FunctionArguments::None && last(&it.name) == "user" => {
                vec![Ident::new("user")]
            }
            _ => return GO_ON,
        };
        let own = path.split_off(self.mentions.qualifying(&path));
        match self.column(&own) {
            Some(column) if path.is_empty() => *expression = Expr::Identifier(column),
            Some(column) => {
                path.push(column);
                *expression = Expr::CompoundIdentifier(path);
            }
            None => {}
        }
        GO_ON
    }

    fn post_visit_select(&mut self, select: &mut Select) -> Visited {
        if select.projection.len() > MAX_COLUMNS {
            return ControlFlow::Break(Fault::TooLarge.because(format!("the query exceeds {MAX_COLUMNS} columns")));
        }
        let has_all = select.projection.iter().any(|it| matches!(it, SelectItem::Wildcard(_)));
        let (mut counts, mut plain) = (HashMap::<String, usize>::new(), HashSet::new());
        for item in &mut select.projection {
            // An alias that nobody has written must not hide a column.
            let (expr, name, is_marked) = match item {
                SelectItem::UnnamedExpr(expr @ (Expr::Identifier(_) | Expr::CompoundIdentifier(_))) => {
                    if plain.insert(expr.to_string()) && !has_all {
                        *counts.entry(name_of(expr)).or_default() += 1;
                        continue;
                    }
                    (expr.clone(), name_of(expr), true)
                }
                SelectItem::UnnamedExpr(expr) => {
                    let name = name_of(expr);
                    let is_marked = !matches!(expr, Expr::Function(_)) || self.columns.contains(&name);
                    (expr.clone(), name, is_marked)
                }
                SelectItem::ExprWithAlias { expr, alias } => {
                    let name = self.column(std::slice::from_ref(alias));
                    (
                        expr.clone(),
                        name.map_or_else(|| meant(alias), |name| name.value),
                        false,
                    )
                }
                _ => continue,
            };
            let count = counts.entry(name.clone()).or_default();
            *count += 1;
            let marks = if is_marked || *count > 1 { *count } else { 0 };
            let alias = quoted(name + &MARK.repeat(marks));
            *item = SelectItem::ExprWithAlias { expr, alias };
        }
        GO_ON
    }
}

/// What PostgreSQL calls a column that has no alias.
pub(super) fn name_of(expression: &Expr) -> String {
    match expression {
        Expr::Identifier(name) => meant(name),
        Expr::CompoundIdentifier(path) => path.last().map(meant).unwrap_or_default(),
        Expr::Function(function) => last(&function.name),
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => name_of(inner),
        Expr::Case { .. } => "case".to_owned(),
        Expr::Extract { .. } => "extract".to_owned(),
        Expr::Floor { .. } => "floor".to_owned(),
        Expr::Ceil { .. } => "ceil".to_owned(),
        _ => NAMELESS.to_owned(),
    }
}
