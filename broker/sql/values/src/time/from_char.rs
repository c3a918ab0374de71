//! `to_date` and `to_timestamp`: matches text against a template. [`ParsedFields`] then resolves the fields.

use super::calendar::{MONTHS, WEEKDAYS, checked_date};
use super::convert::round_timestamp;
use super::parsed_fields::ParsedFields;
use super::pattern::{self, Field, Key, Node, ROMAN_MONTHS};
use super::tokens::is_space;
use crate::Type::{Date, Text, TimestampTz};
use crate::{Call, Error, Function, Result, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("to_date", &[Text, Text], Date, from_char),
    Function::new("to_timestamp", &[Text, Text], TimestampTz, from_char),
];

fn from_char(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let input = arguments[0].text();
    let mut reader = Reader {
        input,
        rest: input,
        fields: ParsedFields::default(),
        skipped: 0,
    };
    reader.read(&pattern::compile(arguments[1].text(), call.session)?)?;
    let (local, offset) = reader
        .fields
        .to_local_and_offset()
        .map_err(|fault| fault.error(call.returns, input))?;
    let timestamp = match offset {
        _ if call.returns == Date => return checked_date(local.days).map(Value::Int),
        Some(offset) => local.timestamp(offset)?,
        None => call.session.zone.rules().timestamp(local)?,
    };
    round_timestamp(timestamp, reader.fields.precision.unwrap_or(6)).map(Value::Int)
}

struct Reader<'a> {
    input: &'a str,
    rest: &'a str,
    fields: ParsedFields,
    /// The input characters skipped since the last field, minus the template characters skipped.
    skipped: i64,
}

fn malformed(message: String) -> Error {
    Error::new("22007", message)
}

/// Whether the field before this node ends where its digits end, instead of having a fixed width.
fn delimits_previous_field(next: Option<&Node>) -> bool {
    use Key::{Era, Exact, Meridiem, MonthName, Offset, RomanMonth, WeekdayName, Zone, ZoneHour};
    match next {
        Some(Node::Field(field)) => {
            matches!(
                field.key,
                Era | Exact | Meridiem | MonthName | Offset | RomanMonth | WeekdayName | Zone | ZoneHour
            )
        }
        Some(Node::Literal(it)) => !it.is_ascii_digit(),
        _ => true,
    }
}

impl Reader<'_> {
    /// Stops at the end of the input or of the template, whichever comes first.
    fn read(&mut self, nodes: &[Node]) -> Result<()> {
        let mut is_exact = false;
        for (at, node) in nodes.iter().enumerate() {
            if self.rest.is_empty() {
                break;
            }
            is_exact |= matches!(node, Node::Field(field) if field.key == Key::Exact);
            if !is_exact && (at == 0 || matches!(node, Node::Field(_))) {
                self.skip_spaces();
            }
            match node {
                Node::Field(field) => {
                    self.read_field(
                        field,
                        field.is_compact || field.ordinal.is_some() || delimits_previous_field(nodes.get(at + 1)),
                    )?;
                    if !is_exact {
                        self.skipped = 0;
                        self.skip_spaces();
                    }
                }
                Node::Separator(_) if !is_exact && !self.rest.starts_with(pattern::is_separator) => self.skipped -= 1,
                Node::Literal(_) if !is_exact && self.skipped > 0 => self.skipped -= 1,
                _ => self.skip_char(),
            }
        }
        Ok(())
    }

    fn skip_spaces(&mut self) {
        let rest = self.rest.trim_start_matches(is_space);
        self.skipped += (self.rest.len() - rest.len()) as i64;
        self.rest = rest;
    }

    fn skip_char(&mut self) {
        self.rest = &self.rest[self.rest.chars().next().map_or(0, char::len_utf8)..];
    }

    fn read_field(&mut self, field: &Field, is_delimited: bool) -> Result<()> {
        let (key, has_dots) = (field.key, field.name.contains('.'));
        let length = if matches!(field.name, "MON" | "Mon" | "DY" | "Dy") {
            3
        } else {
            usize::MAX
        };
        let shorten = |name: &'static str| &name[..name.len().min(length)];
        let value = match key {
            Key::Exact => return Ok(()),
            Key::Zone | Key::Offset => {
                let message = format!("formatting field \"{}\" is only supported in to_char", field.name);
                return Err(Error::new("0A000", message));
            }
            Key::Century | Key::YearWithComma => {
                return Err(Error::unsupported(format_args!(
                    "reading the formatting field \"{}\"",
                    field.name
                )));
            }
            Key::Meridiem => self.read_one_of(field, if has_dots { &["a.m.", "p.m."] } else { &["am", "pm"] })?,
            Key::Era => self.read_one_of(field, if has_dots { &["a.d.", "b.c."] } else { &["ad", "bc"] })?,
            Key::MonthName => self.read_one_of(field, &MONTHS.map(shorten))? + 1,
            Key::RomanMonth => self.read_one_of(field, &ROMAN_MONTHS)? + 1,
            Key::WeekdayName => self.read_one_of(field, &WEEKDAYS.map(shorten))? + 1,
            _ => return self.read_number_field(field, is_delimited),
        };
        self.fields.set(field, value)
    }

    /// Consumes the longest of `words` that matches the input, and returns its index.
    fn read_one_of(&mut self, field: &Field, words: &[&str]) -> Result<i64> {
        let matches = |word: &str| {
            self.rest
                .get(..word.len())
                .is_some_and(|it| it.eq_ignore_ascii_case(word))
        };
        let found = words
            .iter()
            .zip(0..)
            .filter(|it| matches(it.0))
            .max_by_key(|it| it.0.len());
        let (word, at) = found.ok_or_else(|| invalid(field, self.rest.split(is_space).next().unwrap_or("")))?;
        self.rest = &self.rest[word.len()..];
        Ok(at)
    }

    fn read_number_field(&mut self, field: &Field, is_delimited: bool) -> Result<()> {
        let width = match field.key {
            Key::Hour12 | Key::Hour24 | Key::ZoneHour | Key::ZoneMinute => 2,
            Key::Fraction(length) => length as usize,
            Key::IsoDayOfYear => 3,
            Key::IsoWeekday => 1,
            _ => field.name.len(),
        };
        if field.key == Key::ZoneHour {
            // The sign may already have been consumed as a separator.
            let is_after_minus = self.skipped > 0 && self.input[..self.input.len() - self.rest.len()].ends_with('-');
            let unsigned = self.rest.strip_prefix(['+', '-', ' ']);
            let is_negative = unsigned.map_or(is_after_minus, |_| self.rest.starts_with('-'));
            self.fields.zone_sign = Some(if is_negative { -1 } else { 1 });
            self.rest = unsigned.unwrap_or(self.rest);
        }
        let before = self.rest.len();
        let value = self.read_number(field, width, is_delimited)?;
        self.fields.set_number(field, value, before - self.rest.len())?;
        if field.ordinal.is_some() && !matches!(field.key, Key::ZoneHour | Key::ZoneMinute) {
            self.skip_char();
            self.skip_char();
        }
        Ok(())
    }

    fn read_number(&mut self, field: &Field, width: usize, is_delimited: bool) -> Result<i64> {
        let text = self.rest.trim_start_matches(is_space);
        if !is_delimited && text.len() < width {
            return Err(malformed(format!(
                "source string too short for \"{}\" formatting field",
                field.name
            )));
        }
        let sign = usize::from(text.starts_with(['+', '-']));
        let window = text.bytes().take(if is_delimited { usize::MAX } else { width });
        let length = sign + window.skip(sign).take_while(u8::is_ascii_digit).count();
        if length == sign && !is_delimited && text.len() < self.rest.len() {
            return Err(Error::unsupported(format_args!("a blank value for \"{}\"", field.name)));
        }
        if length == sign || (!is_delimited && length < width) {
            return Err(invalid(field, &text.chars().take(width).collect::<String>()));
        }
        self.rest = &text[length..];
        let out_of_range =
            |_| super::overflow(format!("value for \"{}\" in source string is out of range", field.name));
        text[..length].parse::<i32>().map(i64::from).map_err(out_of_range)
    }
}

fn invalid(field: &Field, text: &str) -> Error {
    malformed(format!("invalid value \"{text}\" for \"{}\"", field.name))
}
