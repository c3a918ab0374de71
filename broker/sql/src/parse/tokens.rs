//! Rewrites token sequences that sqlparser parses incorrectly into equivalent ones.

use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, Word};

use crate::statement::is_keyword;
use crate::{Fault, Result};

pub(super) fn rewrite(tokens: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>> {
    let is_at = |at: usize, words: &[&str]| {
        tokens
            .get(at)
            .is_some_and(|it| words.iter().any(|word| is_keyword(&it.token, word)))
    };
    let (mut all, mut at, mut fetch_end) = (Vec::with_capacity(tokens.len()), 0, None);
    while let Some(next) = tokens.get(at) {
        let mut push = |token| all.push(TokenWithSpan::new(token, next.span));
        let mut length = 1;
        match &next.token {
            // Split a trailing sign off the operator, as PostgreSQL does in `a>=-1`.
            Token::CustomBinaryOperator(symbol)
                if symbol.ends_with(['+', '-'])
                    && !symbol.contains(['~', '!', '@', '#', '%', '^', '&', '|', '`', '?']) =>
            {
                let (operator, signs) = symbol.split_at(symbol.trim_end_matches(['+', '-']).len());
                let spaced: String = signs.chars().flat_map(|sign| [' ', sign]).collect();
                let parts = Tokenizer::new(&PostgreSqlDialect {}, &format!("{operator}{spaced}")).tokenize();
                let parts = parts.map_err(|error| Fault::Syntax.because(format!("syntax error: {error}")))?;
                parts
                    .into_iter()
                    .filter(|part| !matches!(part, Token::Whitespace(_)))
                    .for_each(push);
            }
            // Insert the default character into `trim(leading from x)`.
            token
                if at >= 3
                    && is_at(at, &["from"])
                    && is_at(at - 1, &["leading", "trailing", "both"])
                    && is_at(at - 3, &["trim"]) =>
            {
                [Token::SingleQuotedString(" ".to_owned()), token.clone()]
                    .into_iter()
                    .for_each(push);
            }
            // In PostgreSQL, `top` is an identifier, not a keyword.
            Token::Word(word) if is_at(at, &["top"]) => push(Token::Word(Word {
                keyword: Keyword::NoKeyword,
                ..word.clone()
            })),
            // Drop `ONLY`, because there is no table inheritance.
            _ if at >= 1 && is_at(at, &["only"]) && is_at(at - 1, &["from", "join"]) => {}
            _ if is_at(at, &["between"]) && is_at(at + 1, &["symmetric"]) => {
                return Err(Fault::Unsupported.because("BETWEEN SYMMETRIC is not supported; use least and greatest"));
            }
            // `FETCH FIRST (expression) ROWS ONLY` becomes `LIMIT (expression)`.
            _ if fetch_end == Some(at) => length = 2,
            _ if is_at(at, &["fetch"])
                && is_at(at + 1, &["first", "next"])
                && let Some(end) = (at + 2..tokens.len())
                    .take(100)
                    .find(|end| is_at(*end, &["row", "rows"]))
                && end > at + 2
                && is_at(end + 1, &["only"]) =>
            {
                push(Token::make_keyword("LIMIT"));
                (length, fetch_end) = (2, Some(end));
            }
            token => push(token.clone()),
        }
        at += length;
    }
    Ok(all)
}
