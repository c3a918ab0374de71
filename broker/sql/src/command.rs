//! Parses utility statements, which return no rows: transaction control, `SET`, `DEALLOCATE`, `CLOSE` and the like.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::settings::Change;
use crate::statement::{is_keyword, token_text};
use crate::{Error, Fault, Result};

/// Bounds the memory that a session uses for savepoint names.
const MAX_SAVEPOINT_NAME_BYTES: usize = 255;

#[derive(Debug, Clone)]
pub(crate) enum Command {
    /// The command tag and the setting changes.
    Set(&'static str, Vec<Change>),
    ResetAll,
    Begin(&'static str, Vec<Change>),
    End {
        commits: bool,
        /// `AND CHAIN`
        chains: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    /// Deallocates the named prepared statement, or all if `None`.
    Deallocate(Option<String>),
    /// Closes the named portal, or all if `None`.
    Close(Option<String>),
    DiscardAll,
    /// A statement with no effect in Weir, such as `DISCARD TEMP`. Only its command tag is sent.
    NoOp(&'static str),
}

impl Command {
    /// Returns `None` if the tokens are not a utility statement.
    pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<Self>> {
        let tokens: Vec<_> = tokens.iter().map(|it| &it.token).collect();
        let words: Vec<_> = tokens.iter().map(|token| token_text(token)).collect();
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let name_or_all = |name: &str| (!is_keyword(tokens[tokens.len() - 1], "all")).then(|| name.to_owned());
        let savepoint = |name: &str| match name.len() <= MAX_SAVEPOINT_NAME_BYTES {
            true => Ok(name.to_owned()),
            false => {
                Err(Fault::TooLarge.because(format!("a savepoint's name exceeds {MAX_SAVEPOINT_NAME_BYTES} bytes")))
            }
        };
        let rest = match &words[1..] {
            ["work" | "transaction", rest @ ..] | rest => rest,
        };
        Ok(Some(match (words[0], &words[1..], rest) {
            ("begin", _, modes) => Command::Begin("BEGIN", parse_transaction_modes(modes, true)?),
            ("start", ["transaction", ..], modes) => {
                Command::Begin("START TRANSACTION", parse_transaction_modes(modes, true)?)
            }
            ("commit" | "end" | "rollback" | "abort", _, [] | ["and", "chain"] | ["and", "no", "chain"]) => {
                Command::End {
                    commits: matches!(words[0], "commit" | "end"),
                    chains: rest.len() == 2,
                }
            }
            ("rollback", _, ["to", name] | ["to", "savepoint", name]) => Command::RollbackTo((*name).to_owned()),
            ("savepoint", [name], _) => Command::Savepoint(savepoint(name)?),
            ("release", [name] | ["savepoint", name], _) => Command::Release((*name).to_owned()),
            ("set", ["transaction", modes @ ..] | ["local" | "session", "transaction", modes @ ..], _) => {
                Command::Set("SET", parse_transaction_modes(modes, true)?)
            }
            ("set", ["session", "characteristics", "as", "transaction", modes @ ..], _) => {
                Command::Set("SET", parse_transaction_modes(modes, false)?)
            }
            ("set", ["constraints", "all", "deferred" | "immediate"], _) => Command::NoOp("SET CONSTRAINTS"),
            ("set", ["session" | "local", next, ..], _) if !matches!(*next, "authorization" | ".") => {
                Command::Set("SET", vec![parse_set_assignment(&tokens[2..], words[1] == "local")?])
            }
            ("set", ..) => Command::Set("SET", vec![parse_set_assignment(&tokens[1..], false)?]),
            ("reset", ["all"], _) => Command::ResetAll,
            ("reset", ..) => {
                let change = Change {
                    name: bare_setting_name(&tokens[1..])?,
                    value: None,
                    is_local: false,
                };
                Command::Set("RESET", vec![change])
            }
            ("discard", ["all"], _) => Command::DiscardAll,
            ("discard", ["plans"], _) => Command::NoOp("DISCARD PLANS"),
            ("discard", ["sequences"], _) => Command::NoOp("DISCARD SEQUENCES"),
            ("discard", ["temp" | "temporary"], _) => Command::NoOp("DISCARD TEMP"),
            ("deallocate", [name] | ["prepare", name], _) => Command::Deallocate(name_or_all(name)),
            ("close", [name], _) => Command::Close(name_or_all(name)),
            ("unlisten", [_], _) => Command::NoOp("UNLISTEN"),
            ("declare" | "fetch" | "move" | "prepare" | "execute" | "listen", ..)
            | ("commit" | "rollback", ["prepared", ..], _) => {
                let statement = if words.get(1) == Some(&"prepared") {
                    "two-phase commit"
                } else {
                    words[0]
                };
                return Err(Fault::Unsupported.because(format!("{} is not supported", statement.to_uppercase())));
            }
            _ => return Ok(None),
        }))
    }

    /// Whether the command may run in an aborted transaction.
    pub(crate) fn is_allowed_after_failure(&self) -> bool {
        matches!(self, Command::End { .. } | Command::RollbackTo(_))
    }
}

/// Parses the argument of `SHOW` or `RESET`: a setting's name and nothing else.
pub(crate) fn bare_setting_name(tokens: &[&Token]) -> Result<String> {
    match parse_setting_name(tokens)? {
        (name, []) => Ok(name),
        (_, rest) => Err(syntax_error(rest)),
    }
}

/// Parses transaction modes. Only the isolation level has an effect, because SQL is read-only in any access mode.
fn parse_transaction_modes(mut words: &[&str], is_local: bool) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    while let [first, ..] = words {
        words = match words {
            [
                "isolation",
                "level",
                "read",
                level @ ("committed" | "uncommitted"),
                rest @ ..,
            ] => {
                changes = vec![Change {
                    name: format!("{}transaction_isolation", if is_local { "" } else { "default_" }),
                    value: Some(format!("read {level}")),
                    is_local,
                }];
                rest
            }
            ["isolation" | "snapshot", ..] => {
                return Err(Fault::Unsupported.because("only the READ COMMITTED isolation level is supported"));
            }
            ["read", "only" | "write", rest @ ..]
            | ["not", "deferrable", rest @ ..]
            | ["deferrable" | ",", rest @ ..] => rest,
            _ => return Err(Fault::Syntax.because(format!("syntax error at or near \"{first}\""))),
        };
    }
    Ok(changes)
}

/// Parses a setting's name and returns it with the remaining tokens.
fn parse_setting_name<'a, 't>(tokens: &'a [&'t Token]) -> Result<(String, &'a [&'t Token])> {
    const MULTIWORD_SETTINGS: [(&[&str], &str); 3] = [
        (&["time", "zone"], "TimeZone"),
        (&["session", "authorization"], "session_authorization"),
        (&["transaction", "isolation", "level"], "transaction_isolation"),
    ];
    for (phrase, name) in MULTIWORD_SETTINGS {
        if tokens.len() >= phrase.len() && tokens.iter().zip(phrase).all(|(token, it)| is_keyword(token, it)) {
            return Ok((name.to_owned(), &tokens[phrase.len()..]));
        }
    }
    let [first @ Token::Word(_), rest @ ..] = tokens else {
        return Err(syntax_error(tokens));
    };
    let (mut name, mut rest) = (token_text(first), rest);
    while let [Token::Period, part @ Token::Word(_), after @ ..] = rest {
        name.push('.');
        name.push_str(&token_text(part));
        rest = after;
    }
    Ok((name, rest))
}

/// Parses the tokens after `SET`.
fn parse_set_assignment(tokens: &[&Token], is_local: bool) -> Result<Change> {
    let (name, rest) = parse_setting_name(tokens)?;
    let (name, value) = match (name.as_str(), rest) {
        (name, [to, value @ ..]) if is_keyword(to, "to") || **to == Token::Eq => (name, value),
        ("names", value) => ("client_encoding", value),
        ("schema", value) => ("search_path", value),
        (name, value) => (name, value),
    };
    let is_zone = name.eq_ignore_ascii_case("TimeZone");
    let value = match value {
        [only] if is_keyword(only, "default") || (is_zone && is_keyword(only, "local")) => None,
        [interval, text @ Token::SingleQuotedString(_), fields @ ..] if is_zone && is_keyword(interval, "interval") => {
            Some(time_zone_offset_hours(&token_text(text), fields)?)
        }
        list => {
            let is_path = name.eq_ignore_ascii_case("search_path");
            let items = list.split(|token| **token == Token::Comma).map(|item| match item {
                [] => Err(syntax_error(item)),
                [only @ (Token::Word(_) | Token::SingleQuotedString(_))] if is_path => {
                    Ok(values::quote_identifier(&token_text(only)))
                }
                // Accept an unquoted `5s` or `my-app`, although PostgreSQL requires quotes.
                tokens => Ok(tokens.iter().map(|token| token_text(token)).collect()),
            });
            Some(items.collect::<Result<Vec<_>>>()?.join(", "))
        }
    };
    let name = name.to_owned();
    Ok(Change { name, value, is_local })
}

/// The offset of `SET TIME ZONE INTERVAL`, as a number of hours.
fn time_zone_offset_hours(text: &str, fields: &[&Token]) -> Result<String> {
    let fields: Vec<_> = fields.iter().map(|token| token_text(token)).collect();
    let (first, last) = match fields.join(" ").as_str() {
        "" => ("hour", "second"),
        "hour" => ("hour", "hour"),
        "hour to minute" => ("hour", "minute"),
        _ => return Err(Fault::Syntax.because("time zone interval must be HOUR or HOUR TO MINUTE")),
    };
    let interval = values::interval_with_fields(text, first, last)?;
    if interval.months != 0 || interval.days != 0 {
        return Err(Fault::Data.with_code("22023", "a time zone interval cannot have months or days"));
    }
    // The value is later truncated to whole seconds, so add half a second to absorb floating-point error.
    let seconds = (interval.micros / 1_000_000) as f64;
    Ok(((seconds + 0.5_f64.copysign(seconds)) / 3600.0).to_string())
}

fn syntax_error(tokens: &[&Token]) -> Error {
    Fault::Syntax.because(match tokens.first() {
        Some(token) => format!("syntax error at or near \"{token}\""),
        None => "syntax error at end of input".to_owned(),
    })
}
