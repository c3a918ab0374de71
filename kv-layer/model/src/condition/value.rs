//! The values that conditions compare fields with.

use serde::Serialize;

use super::extract::read;
use super::{Found, Number};
use crate::{Error, Result};

/// A single value: what a field can be compared with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// Nothing. A missing field is equal to it.
    Null,
    /// Yes or no.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A text.
    Text(String),
}

impl Value {
    /// The value that a row has where this is written into one, whatever its type is: a date becomes its text, and an
    /// `f32` the number that its digits say. Lists and objects are refused.
    pub fn of(value: &(impl Serialize + ?Sized)) -> Result<Self> {
        let refused = |error| Error::invalid(format!("cannot serialize the value for a comparison: {error}"));
        let text = serde_json::to_string(value).map_err(refused)?;
        if is_too_long(&text) {
            bail!(
                "{text} does not fit in 64 bits, and larger numbers are compared by only about 16 digits: store it as a string"
            );
        }
        Value::scalar(read(&text)).map_err(only_single)
    }

    /// Fails with a description of an array or object.
    pub(crate) fn scalar(found: Found<'_>) -> Result<Self, &'static str> {
        match found {
            Found::Null => Ok(Value::Null),
            Found::Bool(bool) => Ok(Value::Bool(bool)),
            Found::Number(number) => Ok(Value::Number(number)),
            Found::Text(text) => Ok(Value::Text(text.into_owned())),
            Found::List(_) => Err("an array"),
            Found::Other => Err("an object"),
        }
    }
}

/// Whether it is the text of a whole number that neither `i64` nor `u64` has.
fn is_too_long(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    !digits.is_empty()
        && digits.bytes().all(|byte| byte.is_ascii_digit())
        && text.parse::<i64>().is_err()
        && text.parse::<u64>().is_err()
}

/// Lists and objects are refused.
impl TryFrom<&serde_json::Value> for Value {
    type Error = Error;

    fn try_from(value: &serde_json::Value) -> Result<Self> {
        Ok(match value {
            serde_json::Value::Null => Value::Null,
            serde_json::Value::Bool(bool) => (*bool).into(),
            serde_json::Value::Number(number) => match Number::parse(&number.to_string()) {
                Some(number) => Value::Number(number),
                None => bail!("the number {number} cannot be used in a comparison"),
            },
            serde_json::Value::String(text) => text.as_str().into(),
            serde_json::Value::Array(_) => return Err(only_single("an array")),
            serde_json::Value::Object(_) => return Err(only_single("an object")),
        })
    }
}

fn only_single(what: &str) -> Error {
    Error::invalid(format!(
        "a field can be compared with a string, a number, true, false or null, but not with {what}"
    ))
}

impl From<&Value> for serde_json::Value {
    fn from(value: &Value) -> Self {
        Found::from(value).to_json()
    }
}

impl From<bool> for Value {
    fn from(bool: bool) -> Self {
        Value::Bool(bool)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Value::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Value::Text(text)
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Value::Number(number.into())
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Value::Number(number.into())
    }
}

/// What is infinite or not a number becomes `null`, as in JSON.
impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Number::from_f64(number).map_or(Value::Null, Value::Number)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_value_is_what_a_row_would_have() {
        assert_eq!(Value::of(&0.1_f32), Ok(Value::from(0.1)));
        assert_eq!(Value::of(&Some("a\\b\n")), Ok(Value::from("a\\b\n")));
        assert_eq!(
            (Value::of(&None::<u8>), Value::of(&f64::NAN), Value::of(&'x')),
            (Ok(Value::Null), Ok(Value::Null), Ok(Value::from("x")),)
        );
        assert_eq!(Value::of(&u64::MAX), Ok(Value::from(u64::MAX)));
        assert!(Value::of(&(u128::from(u64::MAX) + 1)).is_err() && Value::of(&i128::MIN).is_err());
        assert!(Value::of(&[1]).is_err() && Value::of(&json!({})).is_err());
    }

    #[test]
    fn single_json_values_become_values_and_back() {
        for json in [
            json!(null),
            json!(true),
            json!(-3),
            json!(u64::MAX),
            json!(0.25),
            json!(1e300),
            json!("it's"),
        ] {
            assert_eq!(serde_json::Value::from(&Value::try_from(&json).unwrap()), json);
        }
        assert!(
            matches!(Value::try_from(&json!([1])), Err(Error::Invalid { reason, .. }) if reason.ends_with("an array"))
        );
        assert!(
            matches!(Value::try_from(&json!({})), Err(Error::Invalid { reason, .. }) if reason.ends_with("an object"))
        );
        assert_eq!(Value::from(f64::INFINITY), Value::Null);
    }
}
