//! The values that conditions compare fields with.

use serde::Serialize;

use super::extract::parse_value;
use super::{Found, Number};
use crate::{Error, Result};

/// A scalar operand of a condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// `null`, which also equals a missing field.
    Null,
    /// A boolean.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A string.
    Text(String),
}

impl Value {
    /// Converts `value` as it would be serialized in a row: a date becomes a string, and an `f32` the number that it
    /// prints as. Rejects arrays and objects.
    pub fn of(value: &(impl Serialize + ?Sized)) -> Result<Self> {
        let to_error = |error| Error::invalid(format!("cannot serialize the value for a comparison: {error}"));
        let text = serde_json::to_string(value).map_err(to_error)?;
        Value::from_json(&text)
    }

    /// Reads one valid JSON value. Rejects arrays and objects.
    pub(crate) fn from_json(json: &str) -> Result<Self> {
        Value::try_from_scalar(parse_value(json)).map_err(not_a_scalar)
    }

    /// The value as JSON text, with all digits of a number. Equal values have equal text.
    pub fn to_json_text(&self) -> String {
        Found::from(self).to_json_text()
    }

    /// Converts a scalar. For any other value, the error names its type: "an array" or "an object".
    pub(crate) fn try_from_scalar(found: Found<'_>) -> Result<Self, &'static str> {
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

/// Rejects arrays and objects.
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
            serde_json::Value::Array(_) => return Err(not_a_scalar("an array")),
            serde_json::Value::Object(_) => return Err(not_a_scalar("an object")),
        })
    }
}

fn not_a_scalar(what: &str) -> Error {
    Error::invalid(format!(
        "a field can be compared with a string, a number, true, false or null, but not with {what}"
    ))
}

/// Rounds a number that is neither a 64-bit integer nor a double. [`Value::to_json_text`] does not.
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

/// Infinity and NaN become `null`, as in JSON.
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
    fn conversion_matches_row_serialization() {
        assert_eq!(Value::of(&0.1_f32), Ok(Value::from(0.1)));
        assert_eq!(Value::of(&Some("a\\b\n")), Ok(Value::from("a\\b\n")));
        assert_eq!(
            (Value::of(&None::<u8>), Value::of(&f64::NAN), Value::of(&'x')),
            (Ok(Value::Null), Ok(Value::Null), Ok(Value::from("x")),)
        );
        assert_eq!(Value::of(&u64::MAX), Ok(Value::from(u64::MAX)));
        assert_eq!(Value::of(&i128::MIN).unwrap().to_json_text(), i128::MIN.to_string());
        assert!(Value::of(&[1]).is_err() && Value::of(&json!({})).is_err());
    }

    #[test]
    fn json_scalars_round_trip() {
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
