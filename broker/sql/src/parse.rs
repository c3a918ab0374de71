//! Parses a query with sqlparser, corrected where its PostgreSQL dialect groups operators differently from PostgreSQL.

use std::any::TypeId;
use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Ident, Query, TableFactor, UnaryOperator, Value, Visit, Visitor,
};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::{Error, Fault, Result};

/// Of parentheses and subqueries.
const MAX_NESTING: usize = 50;
/// Of an expression. Planning time grows with it, and planning cannot be canceled.
const MAX_DEPTH: usize = 200;
/// Tables and subqueries in all `FROM` clauses.
const MAX_RELATIONS: usize = 100;

/// What must be known before the query's tables are opened.
#[derive(Debug, Default)]
pub(crate) struct Mentions {
    /// Every dotted name and its suffixes, in lower case. They may be nested fields.
    pub(crate) paths: HashSet<String>,
    /// Strings and numbers. They may name topics in a catalog query.
    pub(crate) literals: HashSet<String>,
    relations: usize,
    depth: usize,
}

pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<(Box<Query>, Mentions)> {
    let dialect = Postgres(PostgreSqlDialect {});
    let mut parser = Parser::new(&dialect)
        .with_recursion_limit(MAX_NESTING)
        .with_tokens_with_locations(with_defaults(tokens));
    let query = parser.parse_query()?;
    parser.expect_token(&Token::EOF)?;
    let mut mentions = Mentions::default();
    query
        .visit(&mut mentions)
        .break_value()
        .map_or(Ok((query, mentions)), Err)
}

/// Adds the default that sqlparser requires in `trim(leading from x)`.
fn with_defaults(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let mut all = Vec::with_capacity(tokens.len());
    for (at, next) in tokens.iter().enumerate() {
        if let [.., function, _, side] = &tokens[..at]
            && is_word(&next.token, "from")
            && is_word(&function.token, "trim")
            && ["leading", "trailing", "both"]
                .iter()
                .any(|it| is_word(&side.token, it))
        {
            all.push(TokenWithSpan::new(Token::SingleQuotedString(" ".to_owned()), next.span));
        }
        all.push(next.clone());
    }
    all
}

impl Mentions {
    fn add_path<'i>(&mut self, path: impl IntoIterator<Item = &'i Ident>) {
        let parts: Vec<_> = path.into_iter().map(|part| part.value.to_lowercase()).collect();
        self.paths
            .extend((0..parts.len().min(8)).map(|start| parts[start..].join(".")));
    }
}

impl Visitor for Mentions {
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

#[derive(Debug)]
struct Postgres(PostgreSqlDialect);

macro_rules! forward {
    ($($name:ident($($argument:ident: $of:ty),*) -> $returns:ty;)*) => {$(
        fn $name(&self $(, $argument: $of)*) -> $returns {
            self.0.$name($($argument),*)
        }
    )*};
}

impl Dialect for Postgres {
    forward! {
        dialect() -> TypeId;
        is_identifier_start(letter: char) -> bool;
        is_identifier_part(letter: char) -> bool;
        is_reserved_for_identifier(keyword: Keyword) -> bool;
        is_table_alias(keyword: &Keyword, parser: &mut Parser<'_>) -> bool;
        prec_value(precedence: Precedence) -> u8;
        allow_extract_custom() -> bool;
        allow_extract_single_quotes() -> bool;
        supports_array_typedef_with_brackets() -> bool;
        supports_bitwise_shift_operators() -> bool;
        supports_comma_separated_trim() -> bool;
        supports_empty_projections() -> bool;
        supports_filter_during_aggregation() -> bool;
        supports_group_by_expr() -> bool;
        supports_interval_options() -> bool;
        supports_left_associative_joins_without_parens() -> bool;
        supports_named_fn_args_with_expr_name() -> bool;
        supports_notnull_operator() -> bool;
        supports_order_by_using_operator() -> bool;
    }

    fn supports_select_wildcard_exclude(&self) -> bool {
        true
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        use Token::{DoubleTilde, DoubleTildeAsterisk, ExclamationMarkDoubleTilde, ExclamationMarkDoubleTildeAsterisk};
        use Token::{ExclamationMarkTilde, ExclamationMarkTildeAsterisk, Tilde, TildeAsterisk};
        match &parser.peek_token_ref().token {
            Tilde
            | TildeAsterisk
            | ExclamationMarkTilde
            | ExclamationMarkTildeAsterisk
            | DoubleTilde
            | DoubleTildeAsterisk
            | ExclamationMarkDoubleTilde
            | ExclamationMarkDoubleTildeAsterisk => Some(Ok(self.prec_value(Precedence::PgOther))),
            token if is_word(token, "isnull") => Some(Ok(self.prec_value(Precedence::Is))),
            // Operators of other dialects, and aliases here.
            Token::Word(word)
                if matches!(
                    word.keyword,
                    Keyword::XOR | Keyword::DIV | Keyword::MATCH | Keyword::MEMBER | Keyword::GLOB
                ) =>
            {
                Some(Ok(self.prec_unknown()))
            }
            _ => self.0.get_next_precedence(parser),
        }
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        // A sign binds more tightly than everything but casts and subscripts.
        let (sign, other) = (
            self.prec_value(Precedence::DoubleColon) - 15,
            self.prec_value(Precedence::PgOther),
        );
        let [first, second] = parser.peek_tokens_ref().map(|it| &it.token);
        let (op, precedence) = match first {
            Token::Minus => (UnaryOperator::Minus, sign),
            Token::Plus => (UnaryOperator::Plus, sign),
            Token::Tilde => (UnaryOperator::BitwiseNot, other),
            Token::AtSign => (UnaryOperator::PGAbs, other),
            Token::PGSquareRoot => (UnaryOperator::PGSquareRoot, other),
            Token::PGCubeRoot => (UnaryOperator::PGCubeRoot, other),
            _ if is_word(first, "interval")
                && !matches!(
                    second,
                    Token::SingleQuotedString(_) | Token::Number(..) | Token::Placeholder(_)
                ) =>
            {
                return Some(parser.parse_identifier().map(Expr::Identifier));
            }
            // The default takes EXISTS as the whole operand.
            _ if is_word(first, "not") && is_word(second, "exists") => {
                (UnaryOperator::Not, self.prec_value(Precedence::UnaryNot))
            }
            _ => return None,
        };
        parser.advance_token();
        Some(parser.parse_subexpr(precedence).map(|operand| Expr::UnaryOp {
            op,
            expr: Box::new(operand),
        }))
    }

    fn parse_infix(&self, parser: &mut Parser<'_>, left: &Expr, _: u8) -> Option<Result<Expr, ParserError>> {
        is_word(&parser.peek_token_ref().token, "isnull").then(|| {
            parser.advance_token();
            Ok(Expr::IsNull(Box::new(left.clone())))
        })
    }
}

fn is_word(token: &Token, wanted: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted))
}
