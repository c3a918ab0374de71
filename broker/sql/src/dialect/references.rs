//! Collects the names that a query references.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName, Query, TableFactor, Value, VisitorMut};

use super::{GO_ON, Visited, last, meant, quoted};
use crate::{Error, Fault};

/// Tables, topics and subqueries in all FROMs of a query.
const MAX_RELATIONS: usize = 100;
/// Of an expression. Planning takes ever longer with it, and cannot be called off.
const DEEPEST: usize = 200;

/// The names that a query references.
#[derive(Debug, Default)]
pub(crate) struct References {
    /// Functions that stand in place of tables.
    pub(crate) functions: HashSet<String>,
    /// Strings and numbers.
    pub(crate) literals: HashSet<String>,
    /// What can stand before a column's name.
    qualifiers: HashSet<String>,
    paths: Vec<Vec<Ident>>,
    relations: usize,
    depth: usize,
}

impl References {
    /// Names of fields inside others, such as `address.zip`, in lower case.
    pub(crate) fn nested(&self) -> HashSet<String> {
        let columns = self.paths.iter().map(|path| joined(&path[self.qualifying(path)..]));
        columns.map(|name| name.to_lowercase()).collect()
    }

    /// How many names at the beginning of a path say whose column it is.
    pub(super) fn qualifying(&self, path: &[Ident]) -> usize {
        let before = path.iter().take(path.len().saturating_sub(1));
        before.take_while(|name| self.qualifiers.contains(&meant(name))).count()
    }
}

impl VisitorMut for References {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> Visited {
        let named = query.with.iter().flat_map(|with| &with.cte_tables);
        self.qualifiers.extend(named.map(|it| meant(&it.alias.name)));
        GO_ON
    }

    fn pre_visit_table_factor(&mut self, relation: &mut TableFactor) -> Visited {
        self.relations += 1;
        if self.relations > MAX_RELATIONS {
            let problem = format!("the query exceeds {MAX_RELATIONS} tables and subqueries");
            return ControlFlow::Break(Fault::TooLarge.because(problem));
        }
        if let TableFactor::Table {
            name, args: Some(_), ..
        } = relation
        {
            self.functions.insert(last(name));
        } else if let TableFactor::Table { name, .. } = relation {
            let mut parts: Vec<_> = name.0.iter().filter_map(|part| part.as_ident().cloned()).collect();
            let is_schema = |name: &Ident| ["public", "information_schema"].contains(&meant(name).as_str());
            let schema = parts.iter().take(parts.len().saturating_sub(1)).position(is_schema);
            // Dots elsewhere are those of a topic's name.
            let topic = parts.split_off(schema.filter(|at| *at < 2).map_or(0, |at| at + 1));
            let topic: Vec<_> = topic.iter().map(meant).collect();
            parts.push(quoted(topic.join(".")));
            self.qualifiers.extend(parts.iter().map(meant));
            *name = ObjectName::from(parts.split_off(parts.len().saturating_sub(2)));
        }
        if let TableFactor::Table { alias, .. } | TableFactor::Derived { alias, .. } = relation {
            self.qualifiers.extend(alias.iter().map(|alias| meant(&alias.name)));
        }
        GO_ON
    }

    fn post_visit_expr(&mut self, _: &mut Expr) -> Visited {
        self.depth -= 1;
        GO_ON
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> Visited {
        self.depth += 1;
        if self.depth > DEEPEST {
            let problem = format!("an expression chains more than {DEEPEST} operators; replace many ORs with IN (…)");
            return ControlFlow::Break(Fault::TooLarge.because(problem));
        }
        match expression {
            Expr::Identifier(name) if name.value.contains('.') => self.paths.push(vec![name.clone()]),
            Expr::CompoundIdentifier(path) => self.paths.push(path.clone()),
            Expr::Value(value) => {
                if let Value::SingleQuotedString(text) | Value::Number(text, _) = &value.value {
                    self.literals.insert(text.trim_matches('"').to_owned());
                }
            }
            _ => {}
        }
        GO_ON
    }
}

/// A path as the name of one column.
pub(super) fn joined(path: &[Ident]) -> String {
    path.iter()
        .map(|name| name.value.as_str())
        .collect::<Vec<_>>()
        .join(".")
}
