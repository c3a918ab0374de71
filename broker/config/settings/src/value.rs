//! Property values: parsed as by Kafka's `ConfigDef`, validated, and formatted canonically.

use std::fmt;

use super::error::InvalidValue;
use super::host_port::HostPort;
use super::properties::{Check, ConfigType, Property};

#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Null,
    Bool(bool),
    /// A SHORT, an INT or a LONG.
    Int(i64),
    Double(f64),
    /// A STRING, a CLASS or a PASSWORD.
    Text(String),
    /// A LIST, deduplicated except for throttled replicas.
    List(Vec<String>),
}

/// Formats as DescribeConfigs does: lists are comma-separated, and `Null` is empty.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => Ok(()),
            Value::Bool(value) => value.fmt(f),
            Value::Int(value) => value.fmt(f),
            Value::Double(value) => f.write_str(&format_java_double(*value)),
            Value::Text(value) => f.write_str(value),
            Value::List(values) => f.write_str(&values.join(",")),
        }
    }
}

impl Value {
    /// The value as text, or `None` for `Null`.
    pub fn to_text(&self) -> Option<String> {
        (*self != Value::Null).then(|| self.to_string())
    }
}

/// Formats a double as Java does: plain from 0.001 to 10,000,000, otherwise with an exponent, and always with a
/// fraction.
fn format_java_double(value: f64) -> String {
    if value == 0.0 || !value.is_finite() || (1e-3..1e7).contains(&value.abs()) {
        return format!("{value:?}");
    }
    match format!("{value:E}") {
        text if text.contains('.') => text,
        text => text.replace('E', ".0E"),
    }
}

impl Property {
    /// Parses and validates a value, ignoring surrounding whitespace.
    pub fn parse(&self, text: &str) -> Result<Value, InvalidValue> {
        let value = self.parse_type(text.trim())?;
        self.check.verify(&value)?;
        Ok(value)
    }

    /// The parsed default value.
    pub fn default_value(&self) -> Value {
        self.default
            .map_or(Value::Null, |text| self.parse_type(text).unwrap_or(Value::Null))
    }

    fn parse_type(&self, text: &str) -> Result<Value, InvalidValue> {
        let number = || InvalidValue::NotANumber { kind: self.kind.word() };
        Ok(match self.kind {
            ConfigType::Boolean if text.eq_ignore_ascii_case("true") => Value::Bool(true),
            ConfigType::Boolean if text.eq_ignore_ascii_case("false") => Value::Bool(false),
            ConfigType::Boolean => return Err(InvalidValue::NotABoolean),
            ConfigType::Short => Value::Int(text.parse::<i16>().map_err(|_| number())?.into()),
            ConfigType::Int => Value::Int(text.parse::<i32>().map_err(|_| number())?.into()),
            ConfigType::Long => Value::Int(text.parse::<i64>().map_err(|_| number())?),
            ConfigType::Double => Value::Double(parse_double(text).ok_or_else(number)?),
            ConfigType::String | ConfigType::Class | ConfigType::Password => Value::Text(text.to_owned()),
            ConfigType::List if self.check == Check::ThrottledReplicas => Value::List(split_list(text)),
            ConfigType::List => Value::List(parse_list(text)?),
        })
    }
}

/// Accepts a type suffix (`f` or `d`), as Java does.
fn parse_double(text: &str) -> Option<f64> {
    let is_number = |text: &&str| text.ends_with(|last: char| last.is_ascii_digit() || last == '.');
    let digits = text.strip_suffix(['f', 'F', 'd', 'D']).filter(is_number);
    digits.unwrap_or(text).parse().ok()
}

/// Splits a list, keeping duplicates and empty elements.
fn split_list(text: &str) -> Vec<String> {
    match text {
        "" => Vec::new(),
        _ => text.split(',').map(|element| element.trim().to_owned()).collect(),
    }
}

fn parse_list(text: &str) -> Result<Vec<String>, InvalidValue> {
    let mut values = Vec::new();
    for element in split_list(text) {
        if element.is_empty() {
            return Err(InvalidValue::EmptyElement);
        }
        if !values.contains(&element) {
            values.push(element);
        }
    }
    Ok(values)
}

impl Check {
    fn verify(&self, value: &Value) -> Result<(), InvalidValue> {
        match (self, value) {
            (Check::Any, _) | (_, Value::Null) => Ok(()),
            (Check::Range { exception, .. }, Value::Int(number)) if Some(*number) == *exception => Ok(()),
            (Check::Range { exception, least, most }, Value::Int(number)) => {
                check_range(*number as f64, *least, *most, *exception)
            }
            (Check::Range { least, most, .. }, Value::Double(number)) => check_range(*number, *least, *most, None),
            (Check::OneOf { allowed, any_case }, Value::Text(text)) => {
                let same = |word: &&str| word == text || (*any_case && word.eq_ignore_ascii_case(text));
                check_one_of(allowed.iter().any(same), allowed)
            }
            (Check::AnyOf { may_be_empty, .. }, Value::List(list)) if list.is_empty() && !may_be_empty => {
                Err(InvalidValue::Empty)
            }
            (Check::AnyOf { allowed, .. }, Value::List(list)) => {
                let known = |element: &String| allowed.contains(&element.as_str());
                check_one_of(list.iter().all(known), allowed)
            }
            (Check::NonEmpty, Value::Text(text)) if text.is_empty() => Err(InvalidValue::Empty),
            (Check::NonEmpty, Value::List(list)) if list.is_empty() => Err(InvalidValue::Empty),
            (Check::NonEmpty, _) => Ok(()),
            (Check::HostPorts, Value::List(list)) => check_each(list, "a list of HOST:PORT", is_host_port),
            (Check::Voters, Value::List(list)) => check_each(list, "a list of ID@HOST:PORT", is_voter),
            (Check::ThrottledReplicas, Value::List(list)) if list.concat() == "*" => Ok(()),
            (Check::ThrottledReplicas, Value::List(list)) => {
                check_each(list, "* or a list of PARTITION:BROKER", is_throttled_replica)
            }
            (Check::OffsetReset, Value::Text(text)) => {
                let is_duration = |text: &str| text.starts_with(['P', 'p']);
                let known = text == "earliest"
                    || text == "latest"
                    || text.strip_prefix("by_duration:").is_some_and(is_duration);
                check_one_of(known, &["earliest", "latest", "by_duration:PnDTnHnMn.nS"])
            }
            // The check does not match the property's type. A test ensures that the table has no such row.
            (_, _) => Ok(()),
        }
    }
}

fn check_range(number: f64, least: f64, most: f64, exception: Option<i64>) -> Result<(), InvalidValue> {
    // Written this way so that NaN is rejected.
    if number >= least && number <= most {
        Ok(())
    } else {
        Err(InvalidValue::OutOfRange { least, most, exception })
    }
}

fn check_one_of(is_allowed: bool, allowed: &[&str]) -> Result<(), InvalidValue> {
    is_allowed.then_some(()).ok_or_else(|| InvalidValue::NotOneOf {
        allowed: allowed.join(", "),
    })
}

fn check_each(list: &[String], expected: &'static str, is_valid: fn(&str) -> bool) -> Result<(), InvalidValue> {
    if list.iter().all(|element| is_valid(element)) {
        Ok(())
    } else {
        Err(InvalidValue::Malformed { expected })
    }
}

fn is_host_port(text: &str) -> bool {
    text.parse::<HostPort>().is_ok_and(|address| !address.host.is_empty())
}

fn is_voter(text: &str) -> bool {
    text.split_once('@')
        .is_some_and(|(id, address)| id.parse::<i32>().is_ok_and(|id| id >= 0) && is_host_port(address))
}

fn is_throttled_replica(text: &str) -> bool {
    let is_id = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_replica = text
        .split_once(':')
        .is_some_and(|(partition, broker)| is_id(partition) && is_id(broker));
    is_replica || text.is_empty()
}
