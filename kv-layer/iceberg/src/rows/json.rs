//! JSON, a level at a time: values stay the text that they are written as, until a column asks for them.

use std::borrow::Cow;

pub(super) use model::json::elements;
use model::json::{EXACT, PRESERVED_DIGITS, has_digits_of};

/// Milliseconds since 1970 of the years 1 to 9999, which all readers have.
const TIMES: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;

/// The names and values of an object, in their order.
pub(crate) type Members<'j> = Vec<(Cow<'j, str>, &'j str)>;

/// Nothing where the text is no object.
pub(super) fn members(text: &str) -> Option<Members<'_>> {
    model::json::members(text.trim_start_matches('\u{feff}'))
}

pub(super) fn text(value: &str) -> Option<Cow<'_, str>> {
    model::json::Text::of(value.as_bytes())?.to_str()
}

/// A whole number has to be exact, another is the nearest.
pub(super) fn double(value: &str) -> Option<f64> {
    let is_near_enough = value.contains(['.', 'e', 'E']) || value.parse::<i64>().ok()?.unsigned_abs() <= EXACT;
    let number: f64 = value.parse().ok()?;
    (is_near_enough && number.is_finite()).then_some(number)
}

/// Whether a float has all digits of the number that it was parsed from, in its shortest form or as `%.17g` prints it.
pub(super) fn is_exact(value: &str, float: f64) -> bool {
    value.len() <= PRESERVED_DIGITS && float.is_normal() || has_digits_of(value.as_bytes(), float)
}

/// Whether a time has digits beyond microseconds.
pub(super) fn has_nanoseconds(value: &str) -> bool {
    let time = text(value).and_then(|text| text.parse::<jiff::Timestamp>().ok());
    time.is_some_and(|time| time.subsec_nanosecond() % 1000 != 0)
}

/// Microseconds since 1970, of a text with a zone or of milliseconds.
pub(super) fn time(value: &str) -> Option<i64> {
    let Some(text) = text(value) else {
        return micros(value.parse().ok()?);
    };
    let time: jiff::Timestamp = text.parse().ok()?;
    TIMES.contains(&time.as_millisecond()).then(|| time.as_microsecond())
}

pub(super) fn micros(ms: i64) -> Option<i64> {
    TIMES.contains(&ms).then(|| ms * 1000)
}

/// Whether a value has nothing but `null` in it, down to a depth.
pub(super) fn is_hollow(value: &str, depth: usize) -> bool {
    let within = |value: &str| is_hollow(value, depth - 1);
    match value.as_bytes().first() {
        Some(b'{') if depth > 0 => members(value).is_some_and(|all| all.iter().all(|(_, value)| within(value))),
        Some(b'[') if depth > 0 => elements(value).is_some_and(|all| all.into_iter().all(within)),
        _ => value == "null",
    }
}
