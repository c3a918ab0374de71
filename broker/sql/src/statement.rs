//! Cuts a text into statements, and knows them by their first words.
//!
//! Invariant: nothing here recurses, and a query stays a flat list of tokens. So it can be kept and dropped on any thread, and how deep its
//! tree can be is known before it is parsed.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use values::Type;

use crate::command::{Command, only_name};
use crate::settings::label;
use crate::{Fault, Result};

/// Bytes of a text with queries.
pub const MAX_QUERY_BYTES: usize = 256 << 10;
/// Tokens of a query, and of these the keywords and operators, each of which can make its tree deeper.
const MAX_TOKENS: usize = 50_000;
const MAX_OPERATORS: usize = 2_500;
/// Bytes of the parameters.
const MAX_BOUND_BYTES: usize = 4 << 20;

/// First words of statements that would change something.
const WRITING: &str = "alter analyze call cluster comment copy create delete do drop grant import insert load lock merge notify \
                       refresh reindex revoke truncate update vacuum";

/// What a client asks.
#[derive(Debug, Clone)]
pub(crate) enum Statement {
    Query(Query),
    Command(Command),
}

/// A question.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub(crate) tokens: Arc<[TokenWithSpan]>,
    pub(crate) wants: QueryMode,
    /// Its command tag, unless that is `SELECT` with a count.
    pub(crate) tag: Option<&'static str>,
    pub(crate) parameters: Arc<[Parameter]>,
}

/// A parameter as the client sent it. The binder decodes it.
#[derive(Debug, Clone)]
pub(crate) struct Parameter {
    /// `Unknown` if its use decides.
    pub(crate) of: Type,
    pub(crate) bytes: Option<Bytes>,
    pub(crate) is_binary: bool,
    /// Its statement is only described, so it has no value yet.
    pub(crate) is_unbound: bool,
}

/// What a statement returns for its query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueryMode {
    Rows,
    Columns,
    Plan,
    /// With what each step has done.
    Analysis,
}

impl Statement {
    /// All that stand in a text.
    pub(crate) fn read(text: &str) -> Result<Vec<Self>> {
        if text.len() > MAX_QUERY_BYTES {
            return Err(Fault::TooLarge.because(format!("the query exceeds {MAX_QUERY_BYTES} bytes")));
        }
        let tokens = tokens(text)?;
        let each = tokens.split(|it| it.token == Token::SemiColon);
        each.filter(|tokens| !tokens.is_empty()).map(Statement::of).collect()
    }

    fn of(tokens: &[TokenWithSpan]) -> Result<Self> {
        let words: Vec<_> = tokens.iter().take(16).map(|it| word(&it.token)).collect();
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let query = |tokens: &[TokenWithSpan], wants, tag| Query::new(tokens, wants, tag).map(Statement::Query);
        let show = |text: &str| query(&self::tokens(text)?, QueryMode::Rows, Some("SHOW"));
        Ok(match words[..] {
            ["select" | "with" | "values" | "(", ..] => query(tokens, QueryMode::Rows, None)?,
            ["table", ..] => query(&all_of(&tokens[1..])?, QueryMode::Rows, None)?,
            ["describe", ..] => query(&all_of(&tokens[1..])?, QueryMode::Columns, None)?,
            ["explain", "analyze", ..] => query(&tokens[2..], QueryMode::Analysis, Some("EXPLAIN"))?,
            ["explain", ..] => query(&tokens[1..], QueryMode::Plan, Some("EXPLAIN"))?,
            ["show", "tables"] => {
                show("select tablename::text as name from pg_tables where schemaname = 'public' order by 1")?
            }
            ["show", "all"] => show(
                "select name, current_setting(name) as setting, short_desc as description from pg_settings order by lower(name)",
            )?,
            ["show", ..] => {
                let name = only_name(&tokens[1..].iter().map(|it| &it.token).collect::<Vec<_>>())?;
                let (text, label) = (name.replace('\'', "''"), label(&name).replace('"', "\"\""));
                show(&format!("select current_setting('{text}') as \"{label}\""))?
            }
            _ if WRITING.split(' ').any(|it| it == words[0]) => {
                let said = words[0].to_uppercase();
                return Err(Fault::ReadOnly.because(format!("cannot execute {said}: SQL is read-only")));
            }
            _ => {
                let (first, known) = (&tokens[0].token, "SELECT, WITH, VALUES, EXPLAIN, DESCRIBE, SHOW or SET");
                let unknown = || Fault::Syntax.because(format!("syntax error at or after '{first}': expected {known}"));
                Statement::Command(Command::parse(tokens)?.ok_or_else(unknown)?)
            }
        })
    }
}

impl Query {
    fn new(tokens: &[TokenWithSpan], wants: QueryMode, tag: Option<&'static str>) -> Result<Self> {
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
        let tokens: Arc<[_]> = plain(tokens).into();
        check_set_config(&tokens)?;
        Ok(Query {
            tokens,
            wants,
            tag,
            parameters: Arc::default(),
        })
    }

    pub(crate) fn has_word(&self, wanted: &str) -> bool {
        self.tokens.iter().any(|it| is(&it.token, wanted))
    }

    /// How many parameters it has.
    pub(crate) fn parameters(&self) -> usize {
        let places = self.tokens.iter().filter_map(|it| parameter(&it.token));
        places.max().map_or(0, |last| last + 1)
    }

    /// The same with these parameters.
    pub(crate) fn bound(&self, parameters: Vec<Parameter>) -> Result<Self> {
        if parameter_bytes(&parameters) > MAX_BOUND_BYTES {
            return Err(Fault::TooLarge.because(format!("the query's parameters exceed {MAX_BOUND_BYTES} bytes")));
        }
        Ok(Query {
            parameters: parameters.into(),
            ..self.clone()
        })
    }

    /// The bytes that it takes, about.
    pub(crate) fn size(&self) -> usize {
        self.tokens.iter().map(|it| weight(&it.token)).sum::<usize>() + parameter_bytes(&self.parameters)
    }
}

fn tokens(text: &str) -> Result<Vec<TokenWithSpan>> {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| Fault::Syntax.because(format!("syntax error: {error}")))?;
    tokens.retain(|it| !matches!(it.token, Token::Whitespace(_)));
    Ok(tokens)
}

fn all_of(relation: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>> {
    Ok([&tokens("select * from")?, relation].concat())
}

/// A token as SQL means it: a word in lower case unless it is quoted, a string without its quotes.
pub(crate) fn word(token: &Token) -> String {
    match token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
        Token::Word(word) => word.value.clone(),
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text.clone(),
        other => other.to_string(),
    }
}

fn is(token: &Token, wanted: &str) -> bool {
    matches!(token, Token::Word(word) if word.value.eq_ignore_ascii_case(wanted))
}

pub(crate) fn is_keyword(token: &Token, wanted: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none()) && is(token, wanted)
}

/// `set_config` takes effect when its query ends, so the query must have nothing that would see the change earlier.
fn check_set_config(tokens: &[TokenWithSpan]) -> Result<()> {
    let is_call =
        |at: usize, name| is(&tokens[at].token, name) && tokens.get(at + 1).is_some_and(|it| it.token == Token::LParen);
    let Some(first) = (0..tokens.len()).find(|at| is_call(*at, "set_config")) else {
        return Ok(());
    };
    let mut depth = 0;
    for (at, it) in tokens.iter().enumerate().skip(1) {
        depth += i32::from(it.token == Token::LParen) - i32::from(it.token == Token::RParen);
        let is_allowed = match it.token {
            _ if is_call(at, "set_config") => depth == 0,
            _ if is_call(at, "current_setting") => at < first,
            Token::Word(_) if depth == 0 => is(&it.token, "as") || is(&tokens[at - 1].token, "as"),
            _ => true,
        };
        if !is_allowed {
            return Err(Fault::Unsupported.because("set_config is supported only in a SELECT that does nothing else"));
        }
    }
    Ok(())
}

/// Without what changes nothing here: `pg_catalog.` before a name, `OPERATOR(…)` around an operator, the usual collations.
fn plain(all: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let is_catalog =
        |at: usize| is(&all[at].token, "pg_catalog") && all.get(at + 1).is_some_and(|it| it.token == Token::Period);
    let kept = (0..all.len()).filter(|at| !(is_catalog(*at) || (*at > 0 && is_catalog(at - 1))));
    let kept: Vec<_> = kept.map(|at| &all[at]).collect();
    let (mut rest, mut plain) = (&kept[..], Vec::with_capacity(kept.len()));
    while let [first, behind @ ..] = rest {
        rest = match behind {
            [open, operator, close, behind @ ..]
                if is(&first.token, "operator")
                    && open.token == Token::LParen
                    && close.token == Token::RParen
                    && !is_arithmetic(&operator.token) =>
            {
                plain.push((*operator).clone());
                behind
            }
            [name, behind @ ..]
                if is(&first.token, "collate") && ["default", "c", "posix"].iter().any(|it| is(&name.token, it)) =>
            {
                behind
            }
            // As a keyword it is a function, which has no fields.
            [period, ..] if is(&first.token, "user") && period.token == Token::Period => {
                plain.push(TokenWithSpan::new(Token::make_word("user", Some('"')), first.span));
                behind
            }
            _ => {
                plain.push((*first).clone());
                behind
            }
        };
    }
    plain
}

/// These bind more tightly without `OPERATOR(…)`, so that it cannot be removed.
fn is_arithmetic(operator: &Token) -> bool {
    matches!(
        operator,
        Token::Plus | Token::Minus | Token::Mul | Token::Div | Token::Mod | Token::Caret
    )
}

/// Which parameter a token is, from 0 on.
fn parameter(token: &Token) -> Option<usize> {
    let Token::Placeholder(name) = token else { return None };
    usize::from(name.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
}

fn parameter_bytes(parameters: &[Parameter]) -> usize {
    parameters
        .iter()
        .flat_map(|parameter| &parameter.bytes)
        .map(Bytes::len)
        .sum()
}

fn weight(token: &Token) -> usize {
    let text = match token {
        Token::Word(word) => word.value.len(),
        Token::SingleQuotedString(text) | Token::HexStringLiteral(text) => text.len(),
        other => other.to_string().len(),
    };
    size_of::<TokenWithSpan>() + text
}
