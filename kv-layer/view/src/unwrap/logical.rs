//! The logical types of Connect and Debezium, decoded to the forms that `weir kv import` gives the same columns.
//!
//! Types that are not listed here keep their encoding. Most are readable already, such as `ZonedTimestamp`, `Uuid` and `Enum`.

use std::borrow::Cow;

use model::json;

use super::time::{self, MICROS, MILLIS, NANOS};
use super::{UnwrapError, decimal, get};

/// The `u32` payloads are the unit's number of fractional digits, such as 3 for milliseconds.
#[derive(Clone, Copy)]
pub(super) enum Logical {
    Decimal {
        scale: i32,
    },
    VariableScaleDecimal,
    Date,
    Time(u32),
    /// A date and time without a zone.
    Timestamp(u32),
    /// Milliseconds since 1970 in UTC.
    Instant,
    Json,
}

impl Logical {
    pub(super) fn from_name(name: &str, parameters: Option<&str>) -> Result<Option<Self>, UnwrapError> {
        Ok(Some(match name {
            "org.apache.kafka.connect.data.Decimal" => Logical::Decimal {
                scale: parameters
                    .and_then(|parameters| scale(&json::members(parameters)?))
                    .ok_or(UnwrapError::Schema("a Decimal has no integer `scale`"))?,
            },
            "io.debezium.data.VariableScaleDecimal" => Logical::VariableScaleDecimal,
            "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => Logical::Date,
            "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => Logical::Time(MILLIS),
            "io.debezium.time.MicroTime" => Logical::Time(MICROS),
            "io.debezium.time.NanoTime" => Logical::Time(NANOS),
            "org.apache.kafka.connect.data.Timestamp" => Logical::Instant,
            "io.debezium.time.Timestamp" => Logical::Timestamp(MILLIS),
            "io.debezium.time.MicroTimestamp" => Logical::Timestamp(MICROS),
            "io.debezium.time.NanoTimestamp" => Logical::Timestamp(NANOS),
            "io.debezium.data.Json" => Logical::Json,
            _ => return Ok(None),
        }))
    }

    /// Decodes a non-null JSON value. On failure, returns a description of the expected encoding.
    pub(super) fn decode(self, value: &str) -> Result<Cow<'_, str>, &'static str> {
        let integer = || value.parse::<i64>().map_err(|_| "a 64-bit integer");
        let text = match self {
            Logical::Decimal { scale } => return decimal::decode(value, scale),
            Logical::VariableScaleDecimal => {
                let fields = json::members(value).unwrap_or_default();
                let parts = get(&fields, "value").zip(scale(&fields));
                let (unscaled, scale) = parts.ok_or("an object with `scale` and `value`")?;
                return decimal::decode(unscaled, scale);
            }
            // Text that is not JSON stays a string, so the rest of the row is not lost.
            Logical::Json => {
                let document = json::string_lossy(value).filter(|text| json::is_value(text.as_bytes()));
                // In valid JSON these can only be whitespace. Tools print a row on one line.
                let one_line = document.map(|text| text.replace(['\n', '\r', '\t'], " "));
                return Ok(one_line.map_or(Cow::Borrowed(value), Cow::Owned));
            }
            Logical::Date => time::date(integer()?),
            Logical::Time(digits) => time::time(integer()?, digits),
            Logical::Timestamp(digits) => time::timestamp(integer()?, digits, ""),
            Logical::Instant => time::timestamp(integer()?, MILLIS, "Z"),
        };
        Ok(Cow::Owned(format!("\"{text}\"")))
    }
}

/// The scale is a string in a schema's parameters, and a number in a value.
fn scale(fields: &[(Cow<'_, str>, &str)]) -> Option<i32> {
    get(fields, "scale")?.trim_matches('"').parse().ok()
}
