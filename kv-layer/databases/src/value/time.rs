//! Times as rows have them: `2030-01-31T08:00:00.000Z`.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::column_type::{Kind, TIME_DIGITS};

const DATE_BYTES: usize = "2030-01-31".len();
const TIME_BYTES: usize = "2030-01-31T08:00:00".len();

/// The time of a text, in UTC if it has a zone; and whether it has.
pub(crate) fn read(text: &str) -> Option<(DateTime, bool)> {
    if text.as_bytes().get(4) != Some(&b'-') || text.contains('[') {
        return None;
    }
    // The last day of 9999, which stands for "never" in many tables, is no `Timestamp`.
    let in_utc = ["Z", "+00", "+00:00"].iter().find_map(|zone| text.strip_suffix(zone));
    let read = match (in_utc, text.parse::<Timestamp>()) {
        (_, Ok(moment)) => (TimeZone::UTC.to_datetime(moment), true),
        (Some(time), _) => (time.parse().ok()?, true),
        (None, _) => (text.parse().ok()?, false),
    };
    (read.0.year() >= 1).then_some(read)
}

/// As a column of this kind gives it back: with as many digits in each row, so that the texts sort as the times do.
pub(crate) fn shown(time: DateTime, kind: Kind) -> String {
    match kind {
        Kind::Instant(digits) => format!("{time:.digits$}Z"),
        Kind::Local(digits) => format!("{time:.digits$}"),
        _ => time.date().to_string(),
    }
}

/// The kind of column for a text that is a date or a time as RFC 3339 writes them.
pub(crate) fn kind_of(text: &str) -> Option<Kind> {
    let (_, has_zone) = read(text)?;
    if text.len() == DATE_BYTES {
        return Some(Kind::Date);
    }
    let behind = text.get(TIME_BYTES..).filter(|_| text.as_bytes()[DATE_BYTES] == b'T')?;
    let fraction = behind.strip_prefix('.').unwrap_or_default().bytes();
    let digits = fraction.take_while(u8::is_ascii_digit).count().min(TIME_DIGITS);
    Some(if has_zone {
        Kind::Instant(digits)
    } else {
        Kind::Local(digits)
    })
}
