//! The logical types of Connect and Debezium, decoded to the forms that `weir kv import` gives the same columns.
//!
//! Types that are not listed here keep their encoding. Most are readable already, such as `ZonedTimestamp`, `Uuid` and `Enum`.

use std::borrow::Cow;

use model::json;

use super::time::{self, MICROSECOND_DIGITS, MILLISECOND_DIGITS, NANOSECOND_DIGITS, Temporal};
use super::{UnwrapError, decimal, find_field, structured};

/// The `u32` payloads are the unit's number of fractional digits, such as 3 for milliseconds.
#[derive(Debug, Clone, Copy)]
pub(super) enum LogicalType {
    Decimal {
        scale: i32,
    },
    VariableScaleDecimal,
    /// Like `VariableScaleDecimal`, but zero may have no bytes.
    ProtobufDecimal,
    Date,
    Time(u32),
    /// A date and time without a zone.
    Timestamp(u32),
    /// Milliseconds since 1970 in UTC.
    Instant,
    /// Text from `time.precision.mode=isostring`.
    Iso(Temporal),
    /// A struct from `time.precision.mode=structured`.
    Structured(Temporal),
    Json,
}

impl LogicalType {
    pub(super) fn from_name(name: &str, parameters: Option<&str>) -> Result<Option<Self>, UnwrapError> {
        Ok(Some(match name {
            "org.apache.kafka.connect.data.Decimal" => LogicalType::Decimal {
                scale: parameters
                    .and_then(|parameters| parse_decimal_scale(&json::members(parameters)?))
                    .ok_or(UnwrapError::Schema("a Decimal has no integer `scale`"))?,
            },
            "io.debezium.data.VariableScaleDecimal" => LogicalType::VariableScaleDecimal,
            "confluent.type.Decimal" => LogicalType::ProtobufDecimal,
            "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => LogicalType::Date,
            "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => LogicalType::Time(MILLISECOND_DIGITS),
            "io.debezium.time.MicroTime" => LogicalType::Time(MICROSECOND_DIGITS),
            "io.debezium.time.NanoTime" => LogicalType::Time(NANOSECOND_DIGITS),
            "org.apache.kafka.connect.data.Timestamp" => LogicalType::Instant,
            "io.debezium.time.Timestamp" => LogicalType::Timestamp(MILLISECOND_DIGITS),
            "io.debezium.time.MicroTimestamp" => LogicalType::Timestamp(MICROSECOND_DIGITS),
            "io.debezium.time.NanoTimestamp" => LogicalType::Timestamp(NANOSECOND_DIGITS),
            "io.debezium.time.IsoDate" => LogicalType::Iso(Temporal::Date),
            "io.debezium.time.IsoTime" => LogicalType::Iso(Temporal::Time),
            "io.debezium.time.IsoTimestamp" => LogicalType::Iso(Temporal::Timestamp),
            "io.debezium.time.StructuredDate" => LogicalType::Structured(Temporal::Date),
            "io.debezium.time.StructuredTime" => LogicalType::Structured(Temporal::Time),
            "io.debezium.time.StructuredTimestamp" => LogicalType::Structured(Temporal::Timestamp),
            "io.debezium.time.StructuredZonedTime" => LogicalType::Structured(Temporal::ZonedTime),
            "io.debezium.time.StructuredZonedTimestamp" => LogicalType::Structured(Temporal::ZonedTimestamp),
            "io.debezium.time.StructuredDuration" => LogicalType::Structured(Temporal::Duration),
            "io.debezium.data.Json" => LogicalType::Json,
            _ => return Ok(None),
        }))
    }

    /// Decodes a non-null JSON value. On failure, returns a description of the expected encoding.
    pub(super) fn decode(self, value: &str) -> Result<Cow<'_, str>, &'static str> {
        let integer = || value.parse::<i64>().map_err(|_| "a 64-bit integer");
        let text = match self {
            LogicalType::Decimal { scale } => return decimal::decode(value, scale),
            LogicalType::VariableScaleDecimal | LogicalType::ProtobufDecimal => {
                let fields = json::members(value).unwrap_or_default();
                let parts = find_field(&fields, "value").zip(parse_decimal_scale(&fields));
                let (unscaled, scale) = parts.ok_or("an object with `scale` and `value`")?;
                let is_zero = matches!(self, LogicalType::ProtobufDecimal) && unscaled == r#""""#;
                return decimal::decode(if is_zero { "0" } else { unscaled }, scale);
            }
            // Text that is not JSON stays a string, so the rest of the row is not lost.
            LogicalType::Json => {
                let document = json::string_lossy(value).filter(|text| json::is_value(text.as_bytes()));
                // In valid JSON these can only be whitespace. Tools print a row on one line.
                let one_line = document.map(|text| text.replace(['\n', '\r', '\t'], " "));
                return Ok(one_line.map_or(Cow::Borrowed(value), Cow::Owned));
            }
            LogicalType::Iso(kind) => {
                let text = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
                time::without_zone(text.ok_or("a string")?, kind).to_owned()
            }
            LogicalType::Structured(kind) => {
                structured::format(value, kind).ok_or("an object with the parts of a time")?
            }
            LogicalType::Date => time::format_date(integer()?),
            LogicalType::Time(digits) => time::format_time(integer()?, digits),
            LogicalType::Timestamp(digits) => time::format_timestamp(integer()?, digits, ""),
            LogicalType::Instant => time::format_timestamp(integer()?, MILLISECOND_DIGITS, "Z"),
        };
        Ok(Cow::Owned(format!("\"{text}\"")))
    }
}

/// The scale is a string in a schema's parameters, and a number in a value.
fn parse_decimal_scale(fields: &[(Cow<'_, str>, &str)]) -> Option<i32> {
    find_field(fields, "scale")?.trim_matches('"').parse().ok()
}
