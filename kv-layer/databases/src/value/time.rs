//! Parses and formats the timestamps in rows, such as `2030-01-31T08:00:00.000Z`.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::column_type::{Kind, MAX_FRACTIONAL_SECOND_DIGITS};

const DATE_BYTES: usize = "2030-01-31".len();
const TIME_BYTES: usize = "2030-01-31T08:00:00".len();

/// Returns the time, converted to UTC if it has a time zone, and whether it had one.
pub(crate) fn parse(text: &str) -> Option<(DateTime, bool)> {
    if text.as_bytes().get(4) != Some(&b'-') || text.contains('[') {
        return None;
    }
    // 9999-12-31, which many tables use for "never", is outside the range of `Timestamp`.
    let in_utc = ["Z", "+00", "+00:00"].iter().find_map(|zone| text.strip_suffix(zone));
    let read = match (in_utc, text.parse::<Timestamp>()) {
        (_, Ok(moment)) => (TimeZone::UTC.to_datetime(moment), true),
        (Some(time), _) => (time.parse().ok()?, true),
        (None, _) => (text.parse().ok()?, false),
    };
    (read.0.year() >= 1).then_some(read)
}

/// Formats a time as it is imported from a column of this kind. The width is fixed, so that the strings sort
/// chronologically.
pub(crate) fn format(time: DateTime, kind: Kind) -> String {
    match kind {
        Kind::TimestampTz(digits) => format!("{time:.digits$}Z"),
        Kind::Timestamp(digits) => format!("{time:.digits$}"),
        _ => time.date().to_string(),
    }
}

/// Returns the column kind for an RFC 3339 date or timestamp.
pub(crate) fn kind_of(text: &str) -> Option<Kind> {
    let (_, has_zone) = parse(text)?;
    if text.len() == DATE_BYTES {
        return Some(Kind::Date);
    }
    let suffix = text.get(TIME_BYTES..).filter(|_| text.as_bytes()[DATE_BYTES] == b'T')?;
    let fraction = suffix.strip_prefix('.').unwrap_or_default().bytes();
    let digits = fraction
        .take_while(u8::is_ascii_digit)
        .count()
        .min(MAX_FRACTIONAL_SECOND_DIGITS);
    Some(if has_zone {
        Kind::TimestampTz(digits)
    } else {
        Kind::Timestamp(digits)
    })
}
