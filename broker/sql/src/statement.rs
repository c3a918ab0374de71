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
    /// Without a value it is what it was at the session's start.
    Set {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
    ResetAll,
    Begin,
    Commit,
    Rollback,
    RollbackToSavepoint,
    /// Of one prepared statement, or of all.
    Deallocate(Option<String>),
    DiscardAll,
    /// Where nothing is written there is nothing to do for it, but to answer with this word.
    Nothing(&'static str),
}

/// A question.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub(crate) tokens: Arc<[TokenWithSpan]>,
    pub(crate) wants: QueryMode,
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
        let query = |tokens: &[TokenWithSpan], wants| Query::new(tokens, wants).map(Statement::Query);
        let instead = |text: &str| query(&self::tokens(text)?, QueryMode::Rows);
        let show = |name: &str| {
            let name = name.replace(['\'', '"'], "");
            instead(&format!("select current_setting('{name}') as \"{name}\""))
        };
        Ok(match words[..] {
            ["select" | "with" | "values" | "(", ..] => query(tokens, QueryMode::Rows)?,
            ["table", ..] => query(&all_of(&tokens[1..])?, QueryMode::Rows)?,
            ["describe", ..] => query(&all_of(&tokens[1..])?, QueryMode::Columns)?,
            ["explain", "analyze", ..] => query(&tokens[2..], QueryMode::Analysis)?,
            ["explain", ..] => query(&tokens[1..], QueryMode::Plan)?,
            ["show", "tables"] => instead("select table_name as name from information_schema.tables order by 1")?,
            ["show", "all"] => instead("select name, setting from pg_settings order by 1")?,
            ["show", "transaction", "isolation", "level"] => show("transaction_isolation")?,
            ["show", "time", "zone"] => show("TimeZone")?,
            ["show", name] => show(name)?,
            ["begin" | "start" | "set", ..] if words.contains(&"isolation") && !is_committed(&words) => {
                return Err(Fault::Unsupported.because("only the READ COMMITTED isolation level is supported"));
            }
            ["begin", ..] | ["start", "transaction", ..] => Statement::Begin,
            ["commit" | "end", ..] => Statement::Commit,
            ["rollback", ..] if words.contains(&"to") => Statement::RollbackToSavepoint,
            ["rollback" | "abort", ..] => Statement::Rollback,
            ["savepoint", _] => Statement::Nothing("SAVEPOINT"),
            ["release", ..] => Statement::Nothing("RELEASE"),
            ["unlisten", _] => Statement::Nothing("UNLISTEN"),
            ["set", "transaction", ..] | ["set", "session", "characteristics", ..] => Statement::Nothing("SET"),
            ["set", "session" | "local", _, _, ..] => set(&tokens[2..], words[1] == "local"),
            ["set", _, _, ..] => set(&tokens[1..], false),
            ["reset", "all"] => Statement::ResetAll,
            ["reset", _] | ["reset", "time", "zone"] => set(&tokens[1..], false),
            ["discard", "all"] => Statement::DiscardAll,
            ["deallocate", .., "all"] => Statement::Deallocate(None),
            ["deallocate", .., name] => Statement::Deallocate(Some(name.to_owned())),
            _ if WRITING.split(' ').any(|it| it == words[0]) => {
                let said = words[0].to_uppercase();
                return Err(Fault::ReadOnly.because(format!("cannot execute {said}: SQL is read-only")));
            }
            _ => {
                let (first, known) = (&tokens[0].token, "SELECT, WITH, VALUES, EXPLAIN, DESCRIBE, SHOW or SET");
                return Err(Fault::Syntax.because(format!("syntax error at or after '{first}': expected {known}")));
            }
        })
    }
}

impl Query {
    fn new(tokens: &[TokenWithSpan], wants: QueryMode) -> Result<Self> {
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
        let tokens = plain(tokens).into();
        Ok(Query {
            tokens,
            wants,
            parameters: Arc::default(),
        })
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
fn word(token: &Token) -> String {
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

fn is_committed(words: &[&str]) -> bool {
    words.contains(&"committed") || words.contains(&"uncommitted")
}

/// Reads `name = value`, `name to value`, `name value` or `name`.
fn set(tokens: &[TokenWithSpan], is_local: bool) -> Statement {
    let tokens: Vec<_> = tokens.iter().map(|it| &it.token).collect();
    let (name, value) = match &tokens[..] {
        [time, zone, value @ ..] if is(time, "time") && is(zone, "zone") => ("TimeZone".to_owned(), value),
        [names, value @ ..] if is(names, "names") => ("client_encoding".to_owned(), value),
        [name, to, value @ ..] if is(to, "to") || **to == Token::Eq => (word(name), value),
        [name, value @ ..] => (word(name), value),
        [] => (String::new(), &[][..]),
    };
    let value = match value {
        [] => None,
        [default] if is(default, "default") || is(default, "local") => None,
        value => Some(value.iter().map(|token| word(token)).collect()),
    };
    Statement::Set { name, value, is_local }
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
                if is(&first.token, "operator") && open.token == Token::LParen && close.token == Token::RParen =>
            {
                plain.push((*operator).clone());
                behind
            }
            [name, behind @ ..]
                if is(&first.token, "collate") && (is(&name.token, "default") || is(&name.token, "c")) =>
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
