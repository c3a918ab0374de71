//! Strings that are ISO 8601 times sort as instants, whatever their offset, separator and precision.
//!
//! Such a string sorts as its *sort text*, and any other string as itself, so all strings have one order. The sort text is the time in
//! UTC without the parts that are zero at its end: `2026-03-01T12:00:00.5`, `2026-03-01T12:00:00`, or at midnight `2026-03-01`.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use crate::columns::{Datum, Scalar, parse_iso_date};

const DATE_LEN: usize = "2026-03-01".len();
const HOUR_LEN: usize = "2026-03-01T12".len();
const SECONDS_LEN: usize = "2026-03-01T12:00:00".len();
const MAX_FRACTION_DIGITS: usize = 18;
const SECONDS_PER_DAY: i64 = 86_400;
/// The years 1 to 9999, in days since 1970.
const DAYS: Range<i64> = -719_162..2_932_897;

/// Whether a string is a date with a time of day.
#[inline]
pub fn is_instant(text: &str) -> bool {
    has_separators(text) && in_utc(text).is_some()
}

/// The text by which a string sorts.
#[inline]
pub fn sort_text(text: &str) -> Cow<'_, str> {
    match has_separators(text) {
        true => in_utc(text).unwrap_or(Cow::Borrowed(text)),
        false => Cow::Borrowed(text),
    }
}

/// Compares two strings by their sort texts.
#[inline]
pub fn compare(one: &str, other: &str) -> Ordering {
    sort_text(one).cmp(&sort_text(other))
}

/// Converts a bound on the bytes of strings to bounds on their sort texts. A string that is bytewise at least `bound` does not sort
/// before the first, and one that is at most `bound` does not sort after the second.
pub fn widen(bound: &str) -> (String, String) {
    if !bound.starts_with(|first: char| first.is_ascii_digit()) {
        return (bound.to_owned(), bound.to_owned());
    }
    // An offset moves a time by at most one day.
    let (first, end) = days_around(bound);
    let low = DAYS.contains(&(first - 1)).then(|| date_text(first - 1));
    let high = date_text(end.min(DAYS.end - 1)) + "~";
    (low.unwrap_or_else(|| "0".to_owned()), high.max(bound.to_owned()))
}

/// The first and the last date in the sort texts of the times that start with `prefix`, if there can be any.
pub(crate) fn dates_with_prefix(prefix: &str) -> Option<(String, String)> {
    let date = &prefix[..prefix.floor_char_boundary(DATE_LEN)];
    let fits = |(byte, form): (u8, &u8)| byte == *form || byte.is_ascii_digit() && *form == b'0';
    if date.is_empty() || !date.bytes().zip(b"0000-00-00").all(fits) {
        return None;
    }
    let (first, end) = (days_around(date).0, days_around(&format!("{date}~")).1);
    (first < end).then(|| (date_text(DAYS.start.max(first - 1)), date_text(end.min(DAYS.end - 1))))
}

/// The first day that has times that are bytewise at least `bound`, and the first that has none that are at most `bound`.
fn days_around(bound: &str) -> (i64, i64) {
    let date = &bound.as_bytes()[..bound.len().min(DATE_LEN)];
    let Range { mut start, mut end } = DAYS;
    while start < end {
        let middle = start.midpoint(end).min(end - 1);
        match date_bytes(middle)[..] < *date {
            true => start = middle + 1,
            false => end = middle,
        }
    }
    (
        start,
        start + i64::from(DAYS.contains(&start) && date_bytes(start) == date),
    )
}

#[inline]
fn has_separators(text: &str) -> bool {
    matches!(
        text.as_bytes(),
        [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b't' | b' ', _, _, ..]
    )
}

fn in_utc(text: &str) -> Option<Cow<'_, str>> {
    parse_iso_date(&text.as_bytes()[..DATE_LEN]).filter(|day| DAYS.contains(day))?;
    trim_utc(text)
        .map(Cow::Borrowed)
        .or_else(|| convert_to_utc(text).map(Cow::Owned))
}

/// The fast path, for a time that is written in UTC with seconds.
fn trim_utc(text: &str) -> Option<&str> {
    let text = (text.strip_suffix('Z').or_else(|| text.strip_suffix("+00:00"))).unwrap_or(text);
    let (clock, fraction) = text.as_bytes()[DATE_LEN..].split_first_chunk::<{ SECONDS_LEN - DATE_LEN }>()?;
    let is_clock = matches!(
        clock,
        [
            b'T',
            b'0'..=b'2',
            b'0'..=b'9',
            b':',
            b'0'..=b'5',
            b'0'..=b'9',
            b':',
            b'0'..=b'5',
            b'0'..=b'9'
        ]
    );
    let is_fraction = match fraction {
        [] => true,
        [b'.', digits @ ..] => {
            (1..=MAX_FRACTION_DIGITS).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit)
        }
        _ => false,
    };
    (is_clock && is_fraction && clock[1..3] < b"24"[..]).then(|| trim_zeros(text))
}

fn convert_to_utc(text: &str) -> Option<String> {
    let whole: &str = if text.len() == HOUR_LEN {
        &format!("{text}:00")
    } else {
        text
    };
    let Datum::Timestamp(micros) = Scalar::TimestampTz(None).read_text(whole)? else {
        return None;
    };
    let seconds = micros.div_euclid(1_000_000);
    let (day, time) = (seconds.div_euclid(SECONDS_PER_DAY), seconds.rem_euclid(SECONDS_PER_DAY));
    let rest = text.split_once(['.', ',']).map_or("", |(_, rest)| rest);
    let fraction = &rest[..rest.bytes().take_while(u8::is_ascii_digit).count()];
    let (hour, minute, second) = (time / 3_600, time / 60 % 60, time % 60);
    let date = DAYS.contains(&day).then(|| date_text(day))?;
    let mut utc = format!("{date}T{hour:02}:{minute:02}:{second:02}.{fraction}");
    utc.truncate(trim_zeros(&utc).len());
    Some(utc)
}

fn trim_zeros(utc: &str) -> &str {
    let fraction = utc[SECONDS_LEN..].trim_end_matches(['0', '.']);
    let trimmed = &utc[..SECONDS_LEN + fraction.len()];
    trimmed.strip_suffix("T00:00:00").unwrap_or(trimmed)
}

fn date_text(day: i64) -> String {
    date_bytes(day).into_iter().map(char::from).collect()
}

/// Formats a day in [`DAYS`].
fn date_bytes(day: i64) -> [u8; DATE_LEN] {
    // Count from March of the year 0, so that a leap day ends its year, its four years and its four centuries.
    let (mut rest, mut year) = (day + 719_468, 0);
    for (days, years, max) in [(146_097, 400, i64::MAX), (36_524, 100, 3), (1_461, 4, 24), (365, 1, 3)] {
        let periods = max.min(rest / days);
        (rest, year) = (rest - periods * days, year + periods * years);
    }
    let mut month = 3;
    for days in [31, 30, 31, 30, 31, 31, 30, 31, 30, 31, 31] {
        if rest < days {
            break;
        }
        (rest, month) = (rest - days, month + 1);
    }
    let (year, month) = if month > 12 {
        (year + 1, month - 12)
    } else {
        (year, month)
    };
    let (mut digits, mut text) = (year * 10_000 + month * 100 + rest + 1, *b"0000-00-00");
    for byte in text.iter_mut().rev().filter(|byte| **byte != b'-') {
        (*byte, digits) = (b'0' + (digits % 10) as u8, digits / 10);
    }
    text
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Times around a new year and a leap day, in many spellings.
    pub(crate) const TIME: &str = "(1999-12-31|2000-01-01|2000-02-29|2000-03-01)[T ](00|12|23):(00|30)(:00(\\.(0|5|50|000001))?)?\
                                   (|Z|\\+00:00|\\+01|-05:30|\\+1400)";

    #[test]
    fn only_times_have_another_sort_text() {
        for (text, sorted) in [
            ("2026-03-01T13:30:00.120000000+01:00", "2026-03-01T12:30:00.12"),
            ("2026-03-01T12:30:00.000000001Z", "2026-03-01T12:30:00.000000001"),
            ("2026-03-01 12", "2026-03-01T12:00:00"),
            ("2026-02-28T24:00:00", "2026-03-01"),
            ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59"),
        ] {
            assert_eq!((&*sort_text(text), is_instant(text)), (sorted, true));
        }
        for text in [
            "2026-03-01",
            "2026-02-30T12:00:00Z",
            "2026-03-01 report",
            "2026-03-01T12:00:00Zé",
            "2026-03-01 é",
        ] {
            assert_eq!((&*sort_text(text), is_instant(text)), (text, false));
        }
    }

    proptest! {
        #[test]
        fn dates_round_trip(day in DAYS) {
            prop_assert_eq!(parse_iso_date(&date_bytes(day)), Some(day));
        }

        #[test]
        fn times_sort_as_instants(one in TIME, other in TIME) {
            let micros = |text| match Scalar::TimestampTz(None).read_text(text) {
                Some(Datum::Timestamp(micros)) => micros,
                other => panic!("{other:?}"),
            };
            prop_assert_eq!(compare(&one, &other), micros(&one).cmp(&micros(&other)));
        }

        #[test]
        fn widened_bounds_keep_every_string(text in TIME, bound in TIME, length in 0_usize..30) {
            let bound = &bound[..length.min(bound.len())];
            let (low, high) = widen(bound);
            prop_assert!(*text < *bound || compare(&text, &low).is_ge());
            prop_assert!(*text > *bound || compare(&text, &high).is_le());
        }
    }
}
