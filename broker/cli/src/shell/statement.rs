//! Parses input lines into statements. A command is one line; SQL continues until a semicolon or an empty line.

use crate::error::did_you_mean;

/// The usage and description of each command.
pub(super) const COMMANDS: [(&str, &str); 9] = [
    ("GET TABLE KEY", "prints the value of a row"),
    ("PUT TABLE KEY VALUE", "writes a row; the value is the rest of the line"),
    ("DELETE TABLE KEY", "deletes a row"),
    (
        "LIST [TABLE [PREFIX] [LIMIT N]]",
        "lists the tables, or the first rows of one",
    ),
    ("SIZE TABLE", "prints the number of rows"),
    ("STATS TABLE", "prints the number of rows, the indexes and the size"),
    (
        "SNAPSHOT TABLE LOCATION",
        "saves a snapshot to a directory or s3://BUCKET/PATH",
    ),
    ("HELP", "prints this help"),
    ("QUIT", "exits the shell, as does Ctrl-D"),
];
/// The keywords that start a SQL statement.
pub(super) const SQL_KEYWORDS: [&str; 6] = ["SELECT", "WITH", "VALUES", "SHOW", "DESCRIBE", "EXPLAIN"];
const DEFAULT_LIST_LIMIT: u64 = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Statement {
    Get { table: String, key: String },
    Put { table: String, key: String, value: String },
    Delete { table: String, key: String },
    Tables,
    List { table: String, prefix: String, limit: u64 },
    Size { table: String },
    Stats { table: String },
    Snapshot { table: String, location: String },
    Sql(String),
    Help,
    Quit,
}

/// Buffers the lines of an incomplete statement.
#[derive(Debug, Default)]
pub(super) struct StatementBuffer {
    text: String,
    /// The quote character, if the text ends inside quotes.
    quote: Option<char>,
}

impl StatementBuffer {
    pub(super) fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.text.len()
    }

    /// Appends a line, and returns the statement if it is now complete.
    pub(super) fn push(&mut self, line: &str) -> Option<String> {
        let (line, trimmed) = (line.trim_end_matches(['\r', '\n']), line.trim());
        if self.is_empty() && (trimmed.is_empty() || trimmed.starts_with('#') || trimmed.starts_with("--")) {
            return None;
        }
        if self.is_empty() && !is_sql(line) {
            return Some(line.to_owned());
        }
        self.text.extend([line, "\n"]);
        let mut last = None;
        for (at, letter) in line.char_indices() {
            match self.quote {
                None if line[at..].starts_with("--") => break,
                None if matches!(letter, '\'' | '"') => self.quote = Some(letter),
                quote if quote == Some(letter) => self.quote = None,
                _ => {}
            }
            last = Some(letter).filter(|letter| !letter.is_whitespace()).or(last);
        }
        let is_complete = self.quote.is_none() && (last == Some(';') || trimmed.is_empty());
        if is_complete { self.finish() } else { None }
    }

    /// Takes the buffered text, even if it is incomplete.
    pub(super) fn finish(&mut self) -> Option<String> {
        let text = std::mem::take(self).text;
        (!text.is_empty()).then(|| text.trim_end().to_owned())
    }
}

pub(super) fn command_names() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().filter_map(|(usage, _)| usage.split(' ').next())
}

pub(super) fn is_sql(text: &str) -> bool {
    let text = text.trim_start();
    let first = text
        .split(|letter: char| !letter.is_ascii_alphabetic())
        .next()
        .unwrap_or_default();
    text.starts_with('(') || SQL_KEYWORDS.iter().any(|word| word.eq_ignore_ascii_case(first))
}

impl Statement {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if is_sql(text) {
            return Ok(Statement::Sql(text.trim().to_owned()));
        }
        let text = text.trim();
        let mut rest = text.strip_suffix(';').unwrap_or(text);
        let name = next_word(&mut rest)?.unwrap_or_default().to_ascii_uppercase();
        let mut words = Vec::new();
        while !(name == "PUT" && words.len() == 2)
            && let Some(word) = next_word(&mut rest)?
        {
            words.push(word);
        }
        let is = |word: &str, keyword: &str| word.eq_ignore_ascii_case(keyword);
        let list = |table: &String, prefix: &str, limit: Option<&String>| -> Result<Self, String> {
            let limit = limit.map_or(Ok(DEFAULT_LIST_LIMIT), |limit| limit.parse());
            Ok(Statement::List {
                table: table.clone(),
                prefix: prefix.to_owned(),
                limit: limit.map_err(|_| "LIMIT requires a number of rows")?,
            })
        };
        let (table, second) = (
            words.first().cloned().unwrap_or_default(),
            words.get(1).cloned().unwrap_or_default(),
        );
        Ok(match (name.as_str(), &words[..]) {
            ("INSERT" | "UPDATE" | "CREATE" | "DROP" | "ALTER", _) => return Err(SQL_IS_READ_ONLY.to_owned()),
            ("DELETE", [from, ..]) if is(from, "FROM") => return Err(SQL_IS_READ_ONLY.to_owned()),
            ("GET", [_, _]) => Statement::Get { table, key: second },
            ("PUT", [_, _]) if !rest.trim().is_empty() => Statement::Put {
                table,
                key: second,
                value: unquote(rest.trim())?,
            },
            ("DELETE" | "DEL", [_, _]) => Statement::Delete { table, key: second },
            ("LIST", []) => Statement::Tables,
            ("LIST", [_] | [_, _]) => list(&table, &second, None)?,
            ("LIST", [_, keyword, limit]) if is(keyword, "LIMIT") => list(&table, "", Some(limit))?,
            ("LIST", [_, prefix, keyword, limit]) if is(keyword, "LIMIT") => list(&table, prefix, Some(limit))?,
            ("SIZE", [_]) => Statement::Size { table },
            ("STATS", [_]) => Statement::Stats { table },
            ("SNAPSHOT", [_, _]) => Statement::Snapshot {
                table,
                location: second,
            },
            ("HELP" | "?" | "\\?", _) => Statement::Help,
            ("QUIT" | "EXIT" | "\\Q", []) => Statement::Quit,
            _ => return Err(usage_error(&name)),
        })
    }
}

const SQL_IS_READ_ONLY: &str = "SQL is read-only: write rows with PUT TABLE KEY VALUE and DELETE TABLE KEY";

fn usage_error(name: &str) -> String {
    match command_names().position(|known| known == name) {
        Some(index) => format!("usage: {}; quote words that contain spaces", COMMANDS[index].0),
        None => format!(
            "unknown command {name}{}\n  HELP lists the commands",
            did_you_mean(name, command_names().chain(SQL_KEYWORDS))
        ),
    }
}

/// Consumes the next word. Double quotes allow JSON escapes; single quotes are literal.
fn next_word(rest: &mut &str) -> Result<Option<String>, String> {
    let text = rest.trim_start();
    let (word, end) = match text.chars().next() {
        None => return Ok(None),
        Some('"') => {
            let mut texts = serde_json::Deserializer::from_str(text).into_iter::<String>();
            let word = texts.next().and_then(Result::ok);
            (
                word.ok_or("unclosed double quote, or an escape that is not valid in JSON")?,
                texts.byte_offset(),
            )
        }
        Some('\'') => {
            let (word, _) = text[1..].split_once('\'').ok_or("unclosed single quote")?;
            (word.to_owned(), word.len() + 2)
        }
        Some(_) => {
            let end = text.find(char::is_whitespace).unwrap_or(text.len());
            (text[..end].to_owned(), end)
        }
    };
    *rest = &text[end..];
    Ok(Some(word))
}

/// Removes the quotes if the whole value is one quoted string.
fn unquote(text: &str) -> Result<String, String> {
    let mut rest = text;
    let quoted = if text.starts_with(['"', '\'']) {
        next_word(&mut rest)?
    } else {
        None
    };
    Ok(quoted.filter(|_| rest.is_empty()).unwrap_or_else(|| text.to_owned()))
}
