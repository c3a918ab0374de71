//! Formats conditions in the grammar of `parse.rs`, with the fewest parentheses.
//!
//! The output never nests deeper than the text that the condition was parsed from, so it can be parsed again.

use std::fmt::{self, Write};

use super::{Condition, FieldPath, Test, Value};

/// Precedence levels. A condition is parenthesized if its level is lower than its context requires.
const OR_PRECEDENCE: u8 = 0;
const AND_PRECEDENCE: u8 = 1;
const UNARY_PRECEDENCE: u8 = 2;

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = Writer {
            text: f,
            arguments: None,
        };
        writer.write_condition(self, OR_PRECEDENCE)
    }
}

impl Condition {
    /// Returns the condition's text with placeholders, and the arguments for them, so the text stays short even with
    /// long values. [`Condition::parse`] is the inverse.
    pub fn with_arguments(&self) -> (String, Vec<serde_json::Value>) {
        let (mut text, mut arguments) = (String::new(), Vec::new());
        let mut writer = Writer {
            text: &mut text,
            arguments: Some(&mut arguments),
        };
        // Writing to a String cannot fail.
        let _ = writer.write_condition(self, OR_PRECEDENCE);
        (text, arguments)
    }
}

struct Writer<'w> {
    text: &'w mut dyn Write,
    /// Collects the values as arguments. If `None`, they are written inline.
    arguments: Option<&'w mut Vec<serde_json::Value>>,
}

impl Writer<'_> {
    fn write_condition(&mut self, condition: &Condition, min_level: u8) -> fmt::Result {
        match condition {
            Condition::All => self.text.write_str("true"),
            Condition::Test { field, test } => self.write_predicate(field, test, false),
            Condition::And(parts) => self.write_joined(parts, "and", AND_PRECEDENCE, min_level),
            Condition::Or(parts) => self.write_joined(parts, "or", OR_PRECEDENCE, min_level),
            Condition::Not(inner) => match &**inner {
                Condition::All => self.text.write_str("false"),
                Condition::Test { field, test } => self.write_predicate(field, test, true),
                inner => {
                    self.text.write_str("not ")?;
                    self.write_condition(inner, UNARY_PRECEDENCE)
                }
            },
        }
    }

    fn write_joined(&mut self, parts: &[Condition], word: &str, level: u8, min_level: u8) -> fmt::Result {
        if let [] | [_] = parts {
            write!(self.text, "{word}(")?;
            parts
                .iter()
                .try_for_each(|part| self.write_condition(part, OR_PRECEDENCE))?;
            return self.text.write_str(")");
        }
        let needs_parens = level < min_level;
        if needs_parens {
            self.text.write_str("(")?;
        }
        for (index, part) in parts.iter().enumerate() {
            if index > 0 {
                write!(self.text, " {word} ")?;
            }
            self.write_condition(part, level + 1)?;
        }
        if needs_parens {
            self.text.write_str(")")?;
        }
        Ok(())
    }

    fn write_predicate(&mut self, field: &FieldPath, test: &Test, negated: bool) -> fmt::Result {
        let not = if negated { "not " } else { "" };
        // A leading `not` is valid for every test, but the infix forms are more idiomatic.
        match test {
            Test::Eq(value) if negated => self.write_comparison(format_args!("{field} !="), value),
            Test::Eq(value) => self.write_comparison(format_args!("{field} ="), value),
            Test::IsNull => write!(self.text, "{field} is {not}null"),
            Test::Lt(value) => self.write_comparison(format_args!("{not}{field} <"), value),
            Test::Lte(value) => self.write_comparison(format_args!("{not}{field} <="), value),
            Test::Gt(value) => self.write_comparison(format_args!("{not}{field} >"), value),
            Test::Gte(value) => self.write_comparison(format_args!("{not}{field} >="), value),
            Test::Has(value) => self.write_comparison(format_args!("{field} {not}has"), value),
            Test::OneOf(values) => {
                write!(self.text, "{field} {not}in ")?;
                self.write_value_list(values)
            }
            Test::StartsWith(text) => self.write_comparison(format_args!("{field} {not}starts with"), &text[..].into()),
            Test::Matches(words) => self.write_comparison(format_args!("{field} {not}matches"), &words.text().into()),
            Test::Like(pattern) => self.write_comparison(format_args!("{field} {not}like"), &pattern.text().into()),
            Test::Between(low, high) => {
                self.write_comparison(format_args!("{field} {not}between"), low)?;
                self.write_comparison(format_args!(" and"), high)
            }
            Test::Contains(text) => self.write_comparison(format_args!("{field} {not}contains"), &text[..].into()),
        }
    }

    fn write_comparison(&mut self, prefix: fmt::Arguments<'_>, value: &Value) -> fmt::Result {
        write!(self.text, "{prefix} ")?;
        self.write_value(value)
    }

    fn write_value_list(&mut self, values: &[Value]) -> fmt::Result {
        if self.arguments.is_some() && !values.iter().any(is_wide) {
            return self.write_placeholder(values.iter().map(serde_json::Value::from).collect());
        }
        self.text.write_str("(")?;
        for (index, value) in values.iter().enumerate() {
            if index > 0 {
                self.text.write_str(", ")?;
            }
            self.write_value(value)?;
        }
        self.text.write_str(")")
    }

    fn write_value(&mut self, value: &Value) -> fmt::Result {
        if self.arguments.is_some() && !is_wide(value) {
            return self.write_placeholder(value.into());
        }
        match value {
            Value::Null => self.text.write_str("null"),
            Value::Bool(bool) => write!(self.text, "{bool}"),
            Value::Number(number) => write!(self.text, "{number}"),
            Value::Text(text) => write!(self.text, "'{}'", text.replace('\'', "''")),
        }
    }

    fn write_placeholder(&mut self, value: serde_json::Value) -> fmt::Result {
        let Some(arguments) = &mut self.arguments else {
            return Ok(());
        };
        arguments.push(value);
        write!(self.text, "${}", arguments.len())
    }
}

/// Such a number is always written inline, because `serde_json` would round it as an argument.
fn is_wide(value: &Value) -> bool {
    matches!(value, Value::Number(number) if number.is_wide())
}
