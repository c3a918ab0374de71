//! Tokenizes conditions, sort orders, field lists and index definitions, and reports the position of a syntax error.
//!
//! Every method skips leading white space and consumes only what it returns.

use super::field::{MAX_DEPTH, begins_word, continues_word, is_reserved};
use super::{FieldPath, Number, Value};
use crate::{Error, Result};

const MAX_INPUT_BYTES: usize = 64 * 1024;
/// How much of the input a syntax error quotes.
const EXCERPT_CHARS: usize = 20;
const EXPECTED_FIELD: &str = "a field, such as city or \"first name\",";

/// A position in the input.
pub(crate) struct Lexer<'t> {
    text: &'t str,
    pos: usize,
    /// Names the input in error messages, such as "condition".
    kind: &'static str,
}

impl<'t> Lexer<'t> {
    pub(crate) fn new(text: &'t str, kind: &'static str) -> Result<Self> {
        if text.len() > MAX_INPUT_BYTES {
            let len = text.len();
            bail!("the {kind} is {len} bytes long; the limit is {MAX_INPUT_BYTES}");
        }
        Ok(Lexer { text, pos: 0, kind })
    }

    fn rest(&mut self) -> &'t str {
        let rest = self.text[self.pos..].trim_start();
        self.pos = self.text.len() - rest.len();
        rest
    }

    pub(crate) fn at_end(&mut self) -> bool {
        self.rest().is_empty()
    }

    /// Fails if input remains. `what` describes the expected tokens.
    pub(crate) fn expect_end(&mut self, what: &str) -> Result<()> {
        self.at_end().then_some(()).ok_or_else(|| self.syntax_error(what))
    }

    /// Consumes the symbol if it is next.
    pub(crate) fn consume_symbol(&mut self, symbol: &str) -> bool {
        let next = self.rest().starts_with(symbol);
        self.pos += if next { symbol.len() } else { 0 };
        next
    }

    /// Consumes the keyword if it is next, ignoring case.
    pub(crate) fn consume_keyword(&mut self, keyword: &str) -> bool {
        let word = leading_identifier(self.rest());
        let next = word.eq_ignore_ascii_case(keyword);
        self.pos += if next { word.len() } else { 0 };
        next
    }

    /// Consumes all keywords and symbols of `phrase`, which are separated by spaces, or nothing.
    pub(crate) fn consume_phrase(&mut self, phrase: &str) -> bool {
        let start = self.pos;
        let is_next = phrase.split(' ').all(|token| match token.starts_with(begins_word) {
            true => self.consume_keyword(token),
            false => self.consume_symbol(token),
        });
        self.pos = if is_next { self.pos } else { start };
        is_next
    }

    /// Consumes `keyword`, or fails with a syntax error that expects `what`.
    pub(crate) fn expect_keyword(&mut self, keyword: &str, what: &str) -> Result<()> {
        let is_next = self.consume_keyword(keyword);
        is_next.then_some(()).ok_or_else(|| self.syntax_error(what))
    }

    pub(crate) fn expect_symbol(&mut self, symbol: &str, what: &str) -> Result<()> {
        let is_next = self.consume_symbol(symbol);
        is_next.then_some(()).ok_or_else(|| self.syntax_error(what))
    }

    /// Consumes a string delimited by `quote`, if one is next. A doubled quote is an escaped quote.
    pub(crate) fn parse_quoted(&mut self, quote: char) -> Result<Option<String>> {
        let Some(mut rest) = self.rest().strip_prefix(quote) else {
            return Ok(None);
        };
        let mut text = String::new();
        loop {
            let Some((part, after)) = rest.split_once(quote) else {
                return Err(self.syntax_error(&format!("a closing {quote} for the quote")));
            };
            text.push_str(part);
            match after.strip_prefix(quote) {
                Some(more) => {
                    text.push(quote);
                    rest = more;
                }
                None => {
                    self.pos = self.text.len() - after.len();
                    return Ok(Some(text));
                }
            }
        }
    }

    fn parse_number(&mut self) -> Result<Option<Number>> {
        let rest = self.rest();
        if !rest.starts_with(|char: char| char == '-' || char.is_ascii_digit()) {
            return Ok(None);
        }
        let mut before = 'e';
        let length = rest
            .find(|char: char| {
                let sign = matches!(char, '-' | '+') && matches!(before, 'e' | 'E');
                before = char;
                !(sign || char == '.' || continues_word(char))
            })
            .unwrap_or(rest.len());
        let number = Number::parse(&rest[..length]).ok_or_else(|| self.syntax_error("a number"))?;
        self.pos += length;
        Ok(Some(number))
    }

    /// A string, number or boolean, if one is next.
    pub(crate) fn parse_literal(&mut self) -> Result<Option<Value>> {
        if let Some(text) = self.parse_quoted('\'')? {
            return Ok(Some(Value::Text(text)));
        }
        Ok(match self.parse_number()? {
            Some(number) => Some(Value::Number(number)),
            None if self.consume_keyword("true") => Some(Value::Bool(true)),
            None => self.consume_keyword("false").then_some(Value::Bool(false)),
        })
    }

    /// Consumes a `$n` placeholder, if one is next, and returns `n`.
    pub(crate) fn parse_placeholder(&mut self) -> Result<Option<usize>> {
        let Some(rest) = self.rest().strip_prefix('$') else {
            return Ok(None);
        };
        let length = rest.find(|char: char| !continues_word(char)).unwrap_or(rest.len());
        let number = rest[..length].parse().ok().filter(|number| *number > 0);
        let number = number.ok_or_else(|| self.syntax_error("an argument number, such as $1,"))?;
        self.pos += 1 + length;
        Ok(Some(number))
    }

    /// Parses a field path, rejecting `[]`.
    pub(crate) fn parse_field(&mut self) -> Result<FieldPath> {
        let path = self.parse_field_with_lists()?;
        if path.has_lists() {
            bail!("{path} has several values: [] is allowed only in conditions and indexes");
        }
        Ok(path)
    }

    /// Parses a field path that may contain `[]`.
    pub(crate) fn parse_field_with_lists(&mut self) -> Result<FieldPath> {
        if is_reserved(leading_identifier(self.rest())) {
            return Err(self.syntax_error(EXPECTED_FIELD));
        }
        let outermost = FieldPath::named(self.parse_name()?);
        let mut path = self.parse_list_brackets(outermost)?;
        while self.text[self.pos..].starts_with('.') {
            if path.names().len() == MAX_DEPTH {
                return Err(self.syntax_error(&format!("a field path of at most {MAX_DEPTH} names")));
            }
            self.pos += 1;
            if self.text[self.pos..].starts_with(char::is_whitespace) {
                return Err(self.syntax_error(EXPECTED_FIELD));
            }
            path = path.child(self.parse_name()?);
            path = self.parse_list_brackets(path)?;
        }
        Ok(path)
    }

    /// Adds `[]` to a path, if that follows immediately.
    fn parse_list_brackets(&mut self, path: FieldPath) -> Result<FieldPath> {
        if !self.text[self.pos..].starts_with('[') {
            return Ok(path);
        }
        self.expect_symbol("[]", "[] for any element (positions are not supported)")?;
        Ok(path.elements())
    }

    pub(crate) fn parse_name(&mut self) -> Result<String> {
        if let Some(name) = self.parse_quoted('"')? {
            return Ok(name);
        }
        let name = leading_identifier(self.rest());
        if name.is_empty() {
            return Err(self.syntax_error(EXPECTED_FIELD));
        }
        self.pos += name.len();
        Ok(name.to_owned())
    }

    /// Builds a syntax error for the current position.
    pub(crate) fn syntax_error(&mut self, what: &str) -> Error {
        let (rest, kind) = (self.rest(), self.kind);
        if rest.is_empty() {
            return Error::invalid(format!("expected {what} at the end of the {kind}"));
        }
        let column = self.text[..self.pos].chars().count() + 1;
        let excerpt: String = rest.chars().take(EXCERPT_CHARS).collect();
        let more = if excerpt.len() < rest.len() { "…" } else { "" };
        Error::invalid(format!(
            "expected {what} at character {column} of the {kind}, found '{excerpt}{more}'"
        ))
    }
}

/// The identifier at the start of `text`, or an empty string.
fn leading_identifier(text: &str) -> &str {
    if !text.starts_with(begins_word) {
        return "";
    }
    &text[..text.find(|char: char| !continues_word(char)).unwrap_or(text.len())]
}
