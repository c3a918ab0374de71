//! Parses a query with sqlparser, and checks its size.

mod dialect;
mod tokens;

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{AccessExpr, Expr, Ident, Query, TableFactor, Value, Visit, Visitor};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::cancellation::Cancellation;
use crate::{Error, Fault, Result};

/// The maximum nesting of parentheses and subqueries.
const MAX_NESTING: usize = 50;
/// The maximum depth of an expression, which bounds planning time.
const MAX_DEPTH: usize = 200;
/// The maximum number of tables and subqueries in all `FROM` clauses.
const MAX_RELATIONS: usize = 100;

/// The names and literals in a query, collected before its tables are opened.
#[derive(Debug, Default)]
pub(crate) struct NamesAndLiterals {
    /// Every dotted name and its suffixes, in lower case. They may be nested fields.
    pub(crate) paths: HashSet<String>,
    /// String and numeric literals, which may identify topics in a catalog query.
    pub(crate) literals: HashSet<String>,
    pub(crate) relations: usize,
    depth: usize,
}

pub(crate) fn parse(tokens: &[TokenWithSpan], cancellation: &Cancellation) -> Result<(Box<Query>, NamesAndLiterals)> {
    let dialect = dialect::Postgres {
        base: PostgreSqlDialect {},
        cancellation: cancellation.clone(),
    };
    let mut parser = Parser::new(&dialect)
        .with_recursion_limit(MAX_NESTING)
        .with_tokens_with_locations(tokens::rewrite(tokens)?);
    let query = parser.parse_query()?;
    parser.expect_token(&Token::EOF)?;
    let mut references = NamesAndLiterals::default();
    query
        .visit(&mut references)
        .break_value()
        .map_or(Ok((query, references)), Err)
}

impl NamesAndLiterals {
    fn add_path<'i>(&mut self, path: impl IntoIterator<Item = &'i Ident>) {
        let parts: Vec<_> = path.into_iter().map(|part| part.value.to_lowercase()).collect();
        self.paths
            .extend((0..parts.len().min(8)).map(|start| parts[start..].join(".")));
    }
}

impl Visitor for NamesAndLiterals {
    type Break = Error;

    fn pre_visit_table_factor(&mut self, _: &TableFactor) -> ControlFlow<Error> {
        self.relations += 1;
        match self.relations <= MAX_RELATIONS {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(
                Fault::TooLarge.because(format!("the query exceeds {MAX_RELATIONS} tables and subqueries")),
            ),
        }
    }

    fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<Error> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            let problem = format!("an expression chains more than {MAX_DEPTH} operators; replace many ORs with IN (…)");
            return ControlFlow::Break(Fault::TooLarge.because(problem));
        }
        match expression {
            Expr::Identifier(name) => self.add_path([name]),
            Expr::CompoundIdentifier(path) => self.add_path(path),
            Expr::CompoundFieldAccess { root, access_chain } => {
                let fields = access_chain.iter().map_while(|it| {
                    if let AccessExpr::Dot(field) = it {
                        Some(field)
                    } else {
                        None
                    }
                });
                self.add_path([&**root].into_iter().chain(fields).map_while(|it| {
                    if let Expr::Identifier(name) = it {
                        Some(name)
                    } else {
                        None
                    }
                }));
            }
            Expr::Value(value) => {
                if let Value::SingleQuotedString(text) | Value::Number(text, _) = &value.value {
                    self.literals.insert(text.trim_matches('"').to_owned());
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<Error> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}
