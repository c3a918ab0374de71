//! Tokenizes conditions, sort orders, field lists and index definitions, and reports the position of a syntax error.
//!
//! Every method skips leading white space and consumes only what it returns.

use super::field::{DEEPEST, begins_word, continues_word, is_reserved};
use super::{FieldPath, Number, Value};
use crate::{Error, Result};

/// The longest text of a condition or an order, in bytes.
const LONGEST: usize = 64 * 1024;
/// So many characters of the place that is wrong are shown.
const SHOWN: usize = 20;
const A_FIELD: &str = "a field, such as city or \"first name\",";

/// A position in the input.
pub(crate) struct Lexer<'t> {
    text: &'t str,
    at: usize,
    /// What the text is, for messages.
    kind: &'static str,
}

impl<'t> Lexer<'t> {
    pub(crate) fn new(text: &'t str, kind: &'static str) -> Result<Self> {
        if text.len() > LONGEST {
            let long = text.len();
            bail!("the {kind} is {long} bytes long; the limit is {LONGEST}");
        }
        Ok(Lexer { text, at: 0, kind })
    }

    fn rest(&mut self) -> &'t str {
        let rest = self.text[self.at..].trim_start();
        self.at = self.text.len() - rest.len();
        rest
    }

    pub(crate) fn at_end(&mut self) -> bool {
        self.rest().is_empty()
    }

    /// Refuses what is left. `what` could have stood there.
    pub(crate) fn end(&mut self, what: &str) -> Result<()> {
        self.at_end().then_some(()).ok_or_else(|| self.expected(what))
    }

    /// Takes this symbol, if it is next.
    pub(crate) fn symbol(&mut self, symbol: &str) -> bool {
        let next = self.rest().starts_with(symbol);
        self.at += if next { symbol.len() } else { 0 };
        next
    }

    /// Takes this whole word, if it is next, in capitals or not.
    pub(crate) fn keyword(&mut self, keyword: &str) -> bool {
        let word = word(self.rest());
        let next = word.eq_ignore_ascii_case(keyword);
        self.at += if next { word.len() } else { 0 };
        next
    }

    /// A text in quotes of this kind, if one is next. Two quotes inside it are one.
    pub(crate) fn quoted(&mut self, quote: char) -> Result<Option<String>> {
        let Some(mut rest) = self.rest().strip_prefix(quote) else {
            return Ok(None);
        };
        let mut text = String::new();
        loop {
            let Some((part, after)) = rest.split_once(quote) else {
                return Err(self.expected(&format!("a closing {quote} for the quote")));
            };
            text.push_str(part);
            match after.strip_prefix(quote) {
                Some(more) => {
                    text.push(quote);
                    rest = more;
                }
                None => {
                    self.at = self.text.len() - after.len();
                    return Ok(Some(text));
                }
            }
        }
    }

    fn number(&mut self) -> Result<Option<Number>> {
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
        let number = Number::parse(&rest[..length]).ok_or_else(|| self.expected("a number"))?;
        self.at += length;
        Ok(Some(number))
    }

    /// A string, number or boolean, if one is next.
    pub(crate) fn literal(&mut self) -> Result<Option<Value>> {
        if let Some(text) = self.quoted('\'')? {
            return Ok(Some(Value::Text(text)));
        }
        Ok(match self.number()? {
            Some(number) => Some(Value::Number(number)),
            None if self.keyword("true") => Some(Value::Bool(true)),
            None => self.keyword("false").then_some(Value::Bool(false)),
        })
    }

    /// The digits behind a `$`, if that is next.
    pub(crate) fn placeholder(&mut self) -> Result<Option<usize>> {
        let Some(rest) = self.rest().strip_prefix('$') else {
            return Ok(None);
        };
        let length = rest.find(|char: char| !continues_word(char)).unwrap_or(rest.len());
        let number = rest[..length].parse().ok().filter(|number| *number > 0);
        let number = number.ok_or_else(|| self.expected("an argument number, such as $1,"))?;
        self.at += 1 + length;
        Ok(Some(number))
    }

    /// A field without `[]`, which must be next.
    pub(crate) fn field(&mut self) -> Result<FieldPath> {
        let path = self.field_with_lists()?;
        if path.has_lists() {
            bail!("{path} has several values: [] is allowed only in conditions and indexes");
        }
        Ok(path)
    }

    /// A field that may have `[]`, which must be next.
    pub(crate) fn field_with_lists(&mut self) -> Result<FieldPath> {
        if is_reserved(word(self.rest())) {
            return Err(self.expected(A_FIELD));
        }
        let outermost = FieldPath::named(self.name()?);
        let mut path = self.brackets(outermost)?;
        while self.text[self.at..].starts_with('.') {
            if path.names().len() == DEEPEST {
                return Err(self.expected(&format!("a field path of at most {DEEPEST} names")));
            }
            self.at += 1;
            if self.text[self.at..].starts_with(char::is_whitespace) {
                return Err(self.expected(A_FIELD));
            }
            path = path.child(self.name()?);
            path = self.brackets(path)?;
        }
        Ok(path)
    }

    /// Adds `[]` to a path, if that follows immediately.
    fn brackets(&mut self, path: FieldPath) -> Result<FieldPath> {
        if !self.text[self.at..].starts_with('[') {
            return Ok(path);
        }
        match self.symbol("[]") {
            true => Ok(path.elements()),
            false => Err(self.expected("[] for any element (positions are not supported)")),
        }
    }

    fn name(&mut self) -> Result<String> {
        if let Some(name) = self.quoted('"')? {
            return Ok(name);
        }
        let name = word(self.rest());
        if name.is_empty() {
            return Err(self.expected(A_FIELD));
        }
        self.at += name.len();
        Ok(name.to_owned())
    }

    /// The error that something else should stand here.
    pub(crate) fn expected(&mut self, what: &str) -> Error {
        let (rest, kind) = (self.rest(), self.kind);
        if rest.is_empty() {
            return Error::invalid(format!("expected {what} at the end of the {kind}"));
        }
        let place = self.text[..self.at].chars().count() + 1;
        let shown: String = rest.chars().take(SHOWN).collect();
        let more = if shown.len() < rest.len() { "…" } else { "" };
        Error::invalid(format!(
            "expected {what} at character {place} of the {kind}, found '{shown}{more}'"
        ))
    }
}

/// The word that a text begins with, or nothing.
fn word(text: &str) -> &str {
    if !text.starts_with(begins_word) {
        return "";
    }
    &text[..text.find(|char: char| !continues_word(char)).unwrap_or(text.len())]
}
