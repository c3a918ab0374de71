//! From PostgreSQL's SQL to DataFusion's.
//!
//! Before the topics are opened, [`prune`] takes out what asks the catalogs for things that there are none of, and [`references`] says what the
//! query names. Then [`names`] finds the columns that are meant, and [`operators`] writes operators and casts as functions.

mod names;
mod operators;
mod prune;
mod references;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName, Query, Value, VisitMut, VisitorMut};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::{Error, Result};

pub(crate) use names::{MAX_COLUMNS, told};
pub(crate) use references::References;

/// Brackets and subqueries inside each other.
const DEEPEST: usize = 50;

/// Reads a query, and says what it names.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<(Box<Query>, References)> {
    let dialect = PostgreSqlDialect {};
    let parser = Parser::new(&dialect).with_recursion_limit(DEEPEST);
    let mut parser = parser.with_tokens_with_locations(tokens.to_vec());
    let mut query = parser.parse_query()?;
    parser.expect_token(&Token::EOF)?;
    visit(&mut query, &mut prune::Prune)?;
    let mut mentions = References::default();
    visit(&mut query, &mut mentions)?;
    Ok((query, mentions))
}

/// Writes it as DataFusion understands it, where its topics have columns of these names.
pub(crate) fn translate(query: &mut Query, mentions: &References, columns: Vec<String>) -> Result<()> {
    visit(query, &mut names::Names::new(mentions, columns))?;
    visit(query, &mut operators::OperatorRewriter)
}

fn visit(query: &mut Query, visitor: &mut impl VisitorMut<Break = Error>) -> Result<()> {
    query.visit(visitor).break_value().map_or(Ok(()), Err)
}

type Visited = ControlFlow<Error>;

const GO_ON: Visited = ControlFlow::Continue(());

fn null() -> Expr {
    Expr::value(Value::Null)
}

fn string(text: impl Into<String>) -> Expr {
    Expr::value(Value::SingleQuotedString(text.into()))
}

fn quoted(name: impl Into<String>) -> Ident {
    Ident::with_quote('"', name)
}

/// A name as SQL means it: in lower case unless it is quoted.
fn meant(name: &Ident) -> String {
    match name.quote_style {
        Some(_) => name.value.clone(),
        None => name.value.to_ascii_lowercase(),
    }
}

/// A name without its schema.
fn last(name: &ObjectName) -> String {
    name.0
        .last()
        .and_then(|part| part.as_ident())
        .map(meant)
        .unwrap_or_default()
}
