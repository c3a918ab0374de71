//! Formats conditions in the grammar of `parse.rs`, with the fewest parentheses.
//!
//! The output never nests deeper than the text that the condition was parsed from, so it can be parsed again.

use std::fmt::{self, Write};

use super::{Condition, ExtendedTest, FieldPath, Test, Value};

/// How closely a condition holds together. One with a lower number than its place asks for gets brackets.
const OR: u8 = 0;
const AND: u8 = 1;
const SINGLE: u8 = 2;

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = Writer {
            text: f,
            arguments: None,
        };
        writer.condition(self, OR)
    }
}

impl Condition {
    /// The condition as a text with placeholders, and the arguments for them: short however long its values are.
    /// [`Condition::parse`] makes the same condition of them.
    pub fn with_arguments(&self) -> (String, Vec<serde_json::Value>) {
        let (mut text, mut arguments) = (String::new(), Vec::new());
        let mut writer = Writer {
            text: &mut text,
            arguments: Some(&mut arguments),
        };
        // Writing to a String cannot fail.
        let _ = writer.condition(self, OR);
        (text, arguments)
    }
}

struct Writer<'w> {
    text: &'w mut dyn Write,
    /// Where values go; `None` writes them into the text.
    arguments: Option<&'w mut Vec<serde_json::Value>>,
}

impl Writer<'_> {
    fn condition(&mut self, condition: &Condition, least: u8) -> fmt::Result {
        match condition {
            Condition::All => self.text.write_str("true"),
            Condition::Test { field, test } => self.test(field, test, false),
            Condition::And(parts) => self.joined(parts, "and", AND, least),
            Condition::Or(parts) => self.joined(parts, "or", OR, least),
            Condition::Not(inner) => match &**inner {
                Condition::All => self.text.write_str("false"),
                Condition::Test { field, test } => self.test(field, test, true),
                inner => {
                    self.text.write_str("not ")?;
                    self.condition(inner, SINGLE)
                }
            },
        }
    }

    fn joined(&mut self, parts: &[Condition], word: &str, level: u8, least: u8) -> fmt::Result {
        if let [] | [_] = parts {
            write!(self.text, "{word}(")?;
            parts.iter().try_for_each(|part| self.condition(part, OR))?;
            return self.text.write_str(")");
        }
        let brackets = level < least;
        if brackets {
            self.text.write_str("(")?;
        }
        for (place, part) in parts.iter().enumerate() {
            if place > 0 {
                write!(self.text, " {word} ")?;
            }
            self.condition(part, level + 1)?;
        }
        if brackets {
            self.text.write_str(")")?;
        }
        Ok(())
    }

    fn test(&mut self, field: &FieldPath, test: &Test, negated: bool) -> fmt::Result {
        let not = if negated { "not " } else { "" };
        // `not` in front of the field is right for every test; the others are how people write it.
        match test {
            Test::Eq(value) if negated => self.compared(format_args!("{field} !="), value),
            Test::Eq(value) => self.compared(format_args!("{field} ="), value),
            Test::IsNull => write!(self.text, "{field} is {not}null"),
            Test::Lt(value) => self.compared(format_args!("{not}{field} <"), value),
            Test::Lte(value) => self.compared(format_args!("{not}{field} <="), value),
            Test::Gt(value) => self.compared(format_args!("{not}{field} >"), value),
            Test::Gte(value) => self.compared(format_args!("{not}{field} >="), value),
            Test::Has(value) => self.compared(format_args!("{field} {not}has"), value),
            Test::OneOf(values) => {
                write!(self.text, "{field} {not}in ")?;
                self.values(values)
            }
            Test::StartsWith(text) => self.searched(format_args!("{field} {not}starts with"), text),
            Test::Matches(words) => match words.extended() {
                None => self.searched(format_args!("{field} {not}matches"), words.text()),
                Some(ExtendedTest::Like(pattern)) => self.searched(format_args!("{field} {not}like"), pattern.text()),
                Some(ExtendedTest::Between(low, high)) => {
                    self.compared(format_args!("{field} {not}between"), low)?;
                    self.compared(format_args!(" and"), high)
                }
            },
            Test::Contains(text) => self.searched(format_args!("{field} {not}contains"), text),
        }
    }

    fn searched(&mut self, before: fmt::Arguments<'_>, text: &str) -> fmt::Result {
        write!(self.text, "{before} ")?;
        self.quoted(text)
    }

    fn compared(&mut self, before: fmt::Arguments<'_>, value: &Value) -> fmt::Result {
        write!(self.text, "{before} ")?;
        self.value(value)
    }

    fn values(&mut self, values: &[Value]) -> fmt::Result {
        if self.arguments.is_some() {
            return self.argument(values.iter().map(serde_json::Value::from).collect());
        }
        self.text.write_str("(")?;
        for (place, value) in values.iter().enumerate() {
            if place > 0 {
                self.text.write_str(", ")?;
            }
            self.value(value)?;
        }
        self.text.write_str(")")
    }

    fn value(&mut self, value: &Value) -> fmt::Result {
        if self.arguments.is_some() {
            return self.argument(value.into());
        }
        match value {
            Value::Null => self.text.write_str("null"),
            Value::Bool(bool) => write!(self.text, "{bool}"),
            Value::Number(number) => write!(self.text, "{number}"),
            Value::Text(text) => self.quoted(text),
        }
    }

    fn quoted(&mut self, text: &str) -> fmt::Result {
        if self.arguments.is_some() {
            return self.argument(text.into());
        }
        write!(self.text, "'{}'", text.replace('\'', "''"))
    }

    fn argument(&mut self, value: serde_json::Value) -> fmt::Result {
        let Some(arguments) = &mut self.arguments else {
            return Ok(());
        };
        arguments.push(value);
        write!(self.text, "${}", arguments.len())
    }
}
