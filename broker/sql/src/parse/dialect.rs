//! sqlparser's PostgreSQL dialect, corrected where it groups operators differently from PostgreSQL.

use std::any::TypeId;

use datafusion::sql::sqlparser::ast::{Expr, UnaryOperator};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::cancellation::Cancellation;
use crate::statement::is_keyword;

#[derive(Debug)]
pub(super) struct Postgres {
    pub(super) base: PostgreSqlDialect,
    pub(super) cancellation: Cancellation,
}

macro_rules! forward {
    ($($name:ident($($argument:ident: $of:ty),*) -> $returns:ty;)*) => {$(
        fn $name(&self $(, $argument: $of)*) -> $returns {
            self.base.$name($($argument),*)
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

    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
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
            Token::Assignment => Some(Ok(self.prec_unknown())),
            token if is_keyword(token, "isnull") => Some(Ok(self.prec_value(Precedence::Is))),
            // These words are operators in other dialects, but column aliases in PostgreSQL.
            Token::Word(word)
                if matches!(
                    word.keyword,
                    Keyword::XOR | Keyword::DIV | Keyword::MATCH | Keyword::MEMBER | Keyword::GLOB
                ) =>
            {
                Some(Ok(self.prec_unknown()))
            }
            _ => self.base.get_next_precedence(parser),
        }
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        // Abort with the recursion error: the parser backtracks after any other error, which can take exponential time.
        if self.cancellation.is_requested() {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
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
            _ if is_keyword(first, "interval")
                && !matches!(
                    second,
                    Token::SingleQuotedString(_) | Token::Number(..) | Token::Placeholder(_)
                ) =>
            {
                return Some(parser.parse_identifier().map(Expr::Identifier));
            }
            _ if is_keyword(first, "values") && *second == Token::LParen => {
                return Some(parser.parse_query().map(Expr::Subquery));
            }
            // By default, sqlparser would end the operand of NOT after `EXISTS (...)`.
            _ if is_keyword(first, "not") && is_keyword(second, "exists") => {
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
        is_keyword(&parser.peek_token_ref().token, "isnull").then(|| {
            parser.advance_token();
            Ok(Expr::IsNull(Box::new(left.clone())))
        })
    }
}
