//! ISO 8601 dates and UTC timestamps of any year. jiff ends just before 9999-12-31, so it sees only one 400-year cycle
//! of the Gregorian calendar.

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::Offset;

pub(crate) const SECOND_NANOSECONDS: i128 = 1_000_000_000;
pub(crate) const DAY_NANOSECONDS: i128 = 86_400 * SECOND_NANOSECONDS;
const CYCLE_YEARS: i128 = 400;
const CYCLE_DAYS: i128 = 146_097;

/// Formats days since 1970. Years outside 0 to 9999 have a sign and at least six digits.
pub(crate) fn format_date(days: i128) -> String {
    let at = Timestamp::from_second(days.rem_euclid(CYCLE_DAYS) as i64 * 86_400);
    let date = Offset::UTC.to_datetime(at.expect("the cycle ends in 2370")).date();
    let (month, day) = (date.month(), date.day());
    match i128::from(date.year()) + days.div_euclid(CYCLE_DAYS) * CYCLE_YEARS {
        year @ 0..=9999 => format!("{year:04}-{month:02}-{day:02}"),
        year => format!("{year:+07}-{month:02}-{day:02}"),
    }
}

/// Formats nanoseconds since 1970 with this many fractional digits, or else as few as possible.
pub(crate) fn format_timestamp(nanoseconds: i128, digits: Option<usize>) -> String {
    let date = format_date(nanoseconds.div_euclid(DAY_NANOSECONDS));
    let time = nanoseconds.rem_euclid(DAY_NANOSECONDS) as u64;
    let (seconds, fraction) = (time / 1_000_000_000, format!(".{:09}", time % 1_000_000_000));
    let fraction = match digits {
        Some(digits) => &fraction[..=digits],
        None => fraction.trim_end_matches('0').trim_end_matches('.'),
    };
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{date}T{hour:02}:{minute:02}:{second:02}{fraction}Z")
}

/// The inverse of [`format_date`].
pub(crate) fn parse_date(text: &str) -> Option<i128> {
    let (shifted, days) = shift_year(text)?;
    let date = shifted.parse::<Date>().ok().filter(|it| it.to_string() == shifted)?;
    let at = Offset::UTC.to_timestamp(date.at(0, 0, 0, 0)).ok()?;
    Some(at.as_nanosecond() / DAY_NANOSECONDS + days)
}

/// Parses a timestamp with an offset into nanoseconds since 1970.
pub(crate) fn parse_timestamp(text: &str) -> Option<i128> {
    let (shifted, days) = shift_year(text).unwrap_or_else(|| (text.to_owned(), 0));
    Some(shifted.parse::<Timestamp>().ok()?.as_nanosecond() + days * DAY_NANOSECONDS)
}

/// Moves the year into the cycle that begins in 2000. Also returns the days that lead back.
fn shift_year(text: &str) -> Option<(String, i128)> {
    let (year, rest) = text.split_at(1 + text.get(1..)?.find('-')?);
    let is_year = year.len() == 4 || year.starts_with(['+', '-']);
    let year = i128::from(year.parse::<i64>().ok().filter(|_| is_year && year.len() <= 16)?) - 2000;
    let shifted = format!("{}{rest}", 2000 + year.rem_euclid(CYCLE_YEARS));
    Some((shifted, year.div_euclid(CYCLE_YEARS) * CYCLE_DAYS))
}
