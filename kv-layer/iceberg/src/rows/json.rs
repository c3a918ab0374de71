//! Lazy JSON parsing: values stay raw text until they are converted for a column.

use std::borrow::Cow;

pub(super) use model::json::elements;
use model::json::{EXACT, PRESERVED_DIGITS, has_digits_of};

/// Years 1 to 9999 in milliseconds since 1970: the range that all readers support.
const VALID_MILLIS: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;

/// The names and values of an object, in their order.
pub(crate) type Members<'j> = Vec<(Cow<'j, str>, &'j str)>;

/// Returns `None` if the text is not a JSON object.
pub(super) fn members(text: &str) -> Option<Members<'_>> {
    model::json::members(text.trim_start_matches('\u{feff}'))
}

pub(super) fn parse_string(value: &str) -> Option<Cow<'_, str>> {
    model::json::Text::of(value.as_bytes())?.to_str()
}

/// Parses a number as a double. An integer must convert exactly; other numbers are rounded.
pub(super) fn parse_double(value: &str) -> Option<f64> {
    let is_near_enough = value.contains(['.', 'e', 'E']) || value.parse::<i64>().ok()?.unsigned_abs() <= EXACT;
    let number: f64 = value.parse().ok()?;
    (is_near_enough && number.is_finite()).then_some(number)
}

/// Whether `float`, printed in its shortest form or with `%.17g`, reproduces all digits of `value`, from which it was
/// parsed.
pub(super) fn is_exact(value: &str, float: f64) -> bool {
    value.len() <= PRESERVED_DIGITS && float.is_normal() || has_digits_of(value.as_bytes(), float)
}

/// Whether a time has digits beyond microseconds.
pub(super) fn has_nanoseconds(value: &str) -> bool {
    let fraction = value.split_once(['.', ',']).unwrap_or_default().1.bytes();
    fraction
        .take_while(u8::is_ascii_digit)
        .skip(6)
        .any(|digit| digit != b'0')
}

/// Parses a timestamp string with a time zone, or epoch milliseconds, into microseconds since 1970.
pub(super) fn parse_timestamp_micros(value: &str) -> Option<i64> {
    let Some(text) = parse_string(value) else {
        return millis_to_micros(value.parse().ok()?);
    };
    let time: jiff::Timestamp = text.parse().ok()?;
    VALID_MILLIS
        .contains(&time.as_millisecond())
        .then(|| time.as_microsecond())
}

pub(super) fn millis_to_micros(ms: i64) -> Option<i64> {
    VALID_MILLIS.contains(&ms).then(|| ms * 1000)
}

/// Whether a value consists only of `null`s and empty containers, up to `depth` levels.
pub(super) fn is_all_null(value: &str, depth: usize) -> bool {
    let within = |value: &str| is_all_null(value, depth - 1);
    match value.as_bytes().first() {
        Some(b'{') if depth > 0 => members(value).is_some_and(|all| all.iter().all(|(_, value)| within(value))),
        Some(b'[') if depth > 0 => elements(value).is_some_and(|all| all.into_iter().all(within)),
        _ => value == "null",
    }
}
