//! Splits SQL text into statements, and classifies them by their leading keywords.
//!
//! Invariant: nothing here recurses, and a query stays a flat list of tokens. It can therefore be stored and dropped on
//! any thread, and the depth of its syntax tree is bounded before parsing.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use values::{Session, Type, Value};

use crate::command::{Command, bare_setting_name};
use crate::settings::canonical_name;
use crate::{Fault, Result};

/// The maximum size of a query string, which may contain several statements.
pub const MAX_QUERY_BYTES: usize = 256 << 10;
/// Per-query limits. Keywords and operators have a lower one, because each can deepen the syntax tree.
const MAX_TOKENS: usize = 50_000;
const MAX_OPERATORS: usize = 2_500;
/// The maximum total size of a query's parameter values.
const MAX_PARAMETER_BYTES: usize = 4 << 20;

/// The leading keywords of statements that write.
const WRITE_KEYWORDS: &str = "alter analyze call cluster comment copy create delete do drop grant import insert load lock merge notify \
                       refresh reindex revoke truncate update vacuum";

#[derive(Debug, Clone)]
pub(crate) enum Statement {
    Query(Query),
    Command(Command),
}

/// A tokenized statement that returns rows.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub(crate) tokens: Arc<[TokenWithSpan]>,
    pub(crate) mode: QueryMode,
    /// The command tag, or `None` for `SELECT` with a row count.
    pub(crate) tag: Option<&'static str>,
    pub(crate) parameters: Arc<[Parameter]>,
    token_bytes: usize,
}

/// A parameter as the client sent it.
#[derive(Debug, Clone)]
pub(crate) struct Parameter {
    /// `Unknown` if the type is to be inferred from the parameter's use.
    pub(crate) of: Type,
    pub(crate) bytes: Option<Bytes>,
    pub(crate) is_binary: bool,
    /// The statement is only being described, so the parameter has no value yet.
    pub(crate) is_unbound: bool,
}

/// Whether to run, describe or explain a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueryMode {
    Rows,
    Describe,
    Explain,
    ExplainAnalyze,
}

impl Statement {
    /// Splits `text` into statements.
    pub(crate) fn split(text: &str) -> Result<Vec<Self>> {
        if text.len() > MAX_QUERY_BYTES {
            return Err(Fault::TooLarge.because(format!("the query exceeds {MAX_QUERY_BYTES} bytes")));
        }
        let tokens = tokenize(text)?;
        let each = tokens.split(|it| it.token == Token::SemiColon);
        each.filter(|tokens| !tokens.is_empty())
            .map(Statement::classify)
            .collect()
    }

    fn classify(tokens: &[TokenWithSpan]) -> Result<Self> {
        let words: Vec<_> = tokens.iter().take(16).map(|it| token_text(&it.token)).collect();
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let query = |tokens: &[TokenWithSpan], mode, tag| Query::new(tokens, mode, tag).map(Statement::Query);
        let show = |text: &str| query(&self::tokenize(text)?, QueryMode::Rows, Some("SHOW"));
        Ok(match words[..] {
            ["select" | "with" | "values" | "(", ..] => query(tokens, QueryMode::Rows, None)?,
            ["table", ..] => query(&select_all_from(&tokens[1..])?, QueryMode::Rows, None)?,
            ["describe", ..] => query(&select_all_from(&tokens[1..])?, QueryMode::Describe, None)?,
            ["explain", "analyze", ..] => query(&tokens[2..], QueryMode::ExplainAnalyze, Some("EXPLAIN"))?,
            ["explain", ..] => query(&tokens[1..], QueryMode::Explain, Some("EXPLAIN"))?,
            ["show", "tables"] => {
                show("select tablename::text as name from pg_tables where schemaname = 'public' order by 1")?
            }
            ["show", "all"] => show(
                "select name, current_setting(name) as setting, short_desc as description from pg_settings order by lower(name)",
            )?,
            ["show", ..] => {
                let name = bare_setting_name(&tokens[1..].iter().map(|it| &it.token).collect::<Vec<_>>())?;
                let (text, label) = (name.replace('\'', "''"), canonical_name(&name).replace('"', "\"\""));
                show(&format!("select current_setting('{text}') as \"{label}\""))?
            }
            _ if WRITE_KEYWORDS.split(' ').any(|it| it == words[0]) => {
                let keyword = words[0].to_uppercase();
                return Err(Fault::ReadOnly.because(format!("cannot execute {keyword}: SQL is read-only")));
            }
            _ => {
                let (first, expected) = (&tokens[0].token, "SELECT, WITH, VALUES, EXPLAIN, DESCRIBE, SHOW or SET");
                let unknown =
                    || Fault::Syntax.because(format!("syntax error at or after '{first}': expected {expected}"));
                Statement::Command(Command::parse(tokens)?.ok_or_else(unknown)?)
            }
        })
    }
}

impl Query {
    fn new(tokens: &[TokenWithSpan], mode: QueryMode, tag: Option<&'static str>) -> Result<Self> {
        let is_operator = |it: &&TokenWithSpan| match &it.token {
            Token::Word(word) => word.keyword != Keyword::NoKeyword,
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) => false,
            Token::Comma | Token::Period | Token::LParen | Token::RParen => false,
            _ => true,
        };
        if tokens.len() > MAX_TOKENS || tokens.iter().filter(is_operator).count() > MAX_OPERATORS {
            return Err(Fault::TooLarge.because(format!(
                "the query exceeds {MAX_TOKENS} tokens or {MAX_OPERATORS} keywords and operators; replace many ORs with IN (…)"
            )));
        }
        let tokens: Arc<[_]> = simplify_tokens(tokens).into();
        check_set_config(&tokens)?;
        Ok(Query {
            token_bytes: tokens.iter().map(|it| token_size(&it.token)).sum(),
            tokens,
            mode,
            tag,
            parameters: Arc::default(),
        })
    }

    pub(crate) fn has_word(&self, wanted: &str) -> bool {
        self.tokens.iter().any(|it| is_name(&it.token, wanted))
    }

    pub(crate) fn parameter_count(&self) -> usize {
        let indexes = self.tokens.iter().filter_map(|it| parameter_index(&it.token));
        indexes.max().map_or(0, |last| last + 1)
    }

    /// Returns a copy of the query with these parameter values.
    pub(crate) fn with_parameters(&self, parameters: Vec<Parameter>) -> Result<Self> {
        if parameter_bytes(&parameters) > MAX_PARAMETER_BYTES {
            return Err(Fault::TooLarge.because(format!("the query's parameters exceed {MAX_PARAMETER_BYTES} bytes")));
        }
        Ok(Query {
            parameters: parameters.into(),
            ..self.clone()
        })
    }

    /// The approximate memory usage in bytes.
    pub(crate) fn size(&self) -> usize {
        self.token_bytes + parameter_bytes(&self.parameters)
    }
}

impl Parameter {
    /// Decodes the value. It is never parsed as SQL.
    pub(crate) fn decode(&self, of: Type, session: &Session) -> Result<Value> {
        Ok(match &self.bytes {
            None => Value::Null,
            Some(bytes) if self.is_binary => values::from_binary(of, bytes, session)?,
            Some(bytes) => {
                let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
                let invalid = || Fault::Data.with_code("22021", "invalid byte sequence for encoding \"UTF8\"");
                values::from_text(of, text.ok_or_else(invalid)?, session)?
            }
        })
    }
}

fn tokenize(text: &str) -> Result<Vec<TokenWithSpan>> {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| Fault::Syntax.because(format!("syntax error: {error}")))?;
    tokens.retain(|it| !matches!(it.token, Token::Whitespace(_)));
    Ok(tokens)
}

fn select_all_from(relation: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>> {
    Ok([&tokenize("select * from")?, relation].concat())
}

/// Returns a token's text without quotes. Unquoted words are folded to lower case.
pub(crate) fn token_text(token: &Token) -> String {
    match token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
        Token::Word(word) => word.value.clone(),
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text.clone(),
        other => other.to_string(),
    }
}

fn is_name(token: &Token, wanted: &str) -> bool {
    matches!(token, Token::Word(word) if word.value.eq_ignore_ascii_case(wanted))
}

pub(crate) fn is_keyword(token: &Token, wanted: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none()) && is_name(token, wanted)
}

/// `set_config` takes effect only when its query ends, so this rejects queries that could observe the change earlier.
fn check_set_config(tokens: &[TokenWithSpan]) -> Result<()> {
    let is_call = |at: usize, name| {
        is_name(&tokens[at].token, name) && tokens.get(at + 1).is_some_and(|it| it.token == Token::LParen)
    };
    let Some(first) = (0..tokens.len()).find(|at| is_call(*at, "set_config")) else {
        return Ok(());
    };
    let mut depth = 0;
    for (at, it) in tokens.iter().enumerate().skip(1) {
        depth += i32::from(it.token == Token::LParen) - i32::from(it.token == Token::RParen);
        let is_allowed = match it.token {
            _ if is_call(at, "set_config") => depth == 0,
            _ if is_call(at, "current_setting") => at < first,
            Token::Word(_) if depth == 0 => is_name(&it.token, "as") || is_name(&tokens[at - 1].token, "as"),
            _ => true,
        };
        if !is_allowed {
            return Err(Fault::Unsupported.because("set_config is supported only in a SELECT that does nothing else"));
        }
    }
    Ok(())
}

/// Removes no-op syntax: `pg_catalog.` prefixes, `OPERATOR(…)` wrappers, and the default, C and POSIX collations.
fn simplify_tokens(all: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let is_catalog = |at: usize| {
        is_name(&all[at].token, "pg_catalog") && all.get(at + 1).is_some_and(|it| it.token == Token::Period)
    };
    let kept = (0..all.len()).filter(|at| !(is_catalog(*at) || (*at > 0 && is_catalog(at - 1))));
    let kept: Vec<_> = kept.map(|at| &all[at]).collect();
    let (mut rest, mut plain) = (&kept[..], Vec::with_capacity(kept.len()));
    while let [first, after @ ..] = rest {
        rest = match after {
            [open, operator, close, after @ ..]
                if is_name(&first.token, "operator")
                    && open.token == Token::LParen
                    && close.token == Token::RParen
                    && !is_arithmetic(&operator.token) =>
            {
                plain.push((*operator).clone());
                after
            }
            [name, after @ ..]
                if is_name(&first.token, "collate")
                    && ["default", "c", "posix"].iter().any(|it| is_name(&name.token, it)) =>
            {
                after
            }
            // Quote `user` in `user.x`, which would otherwise parse as the `user` function.
            [period, ..] if is_name(&first.token, "user") && period.token == Token::Period => {
                plain.push(TokenWithSpan::new(Token::make_word("user", Some('"')), first.span));
                after
            }
            _ => {
                plain.push((*first).clone());
                after
            }
        };
    }
    plain
}

/// `OPERATOR(…)` must stay around arithmetic operators, because removing it would raise their precedence.
fn is_arithmetic(operator: &Token) -> bool {
    matches!(
        operator,
        Token::Plus | Token::Minus | Token::Mul | Token::Div | Token::Mod | Token::Caret
    )
}

/// Returns the zero-based index of a `$n` placeholder.
fn parameter_index(token: &Token) -> Option<usize> {
    let Token::Placeholder(name) = token else { return None };
    usize::from(name.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
}

pub(crate) fn parameter_bytes(parameters: &[Parameter]) -> usize {
    parameters
        .iter()
        .flat_map(|parameter| &parameter.bytes)
        .map(Bytes::len)
        .sum()
}

fn token_size(token: &Token) -> usize {
    let text = match token {
        Token::Word(word) => word.value.len(),
        Token::SingleQuotedString(text) | Token::HexStringLiteral(text) => text.len(),
        other => other.to_string().len(),
    };
    size_of::<TokenWithSpan>() + text
}
