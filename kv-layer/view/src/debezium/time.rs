//! Dates and times as ISO 8601 text. A fraction always has all digits of its unit, so the texts of one column sort by time for the
//! years 0 to 9999.

use jiff::ToSpan;
use jiff::civil::Date;

pub(super) const MILLISECOND_DIGITS: u32 = 3;
pub(super) const MICROSECOND_DIGITS: u32 = 6;
pub(super) const NANOSECOND_DIGITS: u32 = 9;

const EPOCH: Date = Date::constant(1970, 1, 1);
const SECONDS_PER_DAY: i64 = 86_400;
/// The Gregorian calendar repeats every 400 years.
const DAYS_PER_400_YEARS: i64 = 146_097;

/// PostgreSQL's `infinity` and `-infinity` as Debezium sends them. Timestamps beyond these values are infinite too.
const INFINITE_TICKS: i64 = 9_223_372_036_825_200_000;
const NEGATIVE_INFINITE_TICKS: i64 = -9_223_372_036_832_400_000;
const INFINITE_DAYS: i64 = 2_146_033_979;
const NEGATIVE_INFINITE_DAYS: i64 = -2_147_472_691;
/// As text, those values have these years, before or after the year 0.
const INFINITE_YEARS: std::ops::RangeFrom<i64> = 5_877_611..;

/// The kinds of values that Debezium sends as text or as structs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Temporal {
    Date,
    Time,
    Timestamp,
    ZonedTime,
    ZonedTimestamp,
    Duration,
}

/// Debezium appends `Z` to the text of values that have no zone, even to dates.
pub(super) fn without_zone(text: &str, kind: Temporal) -> &str {
    let (infinity, unsigned) = match text.strip_prefix('-') {
        Some(unsigned) => ("-infinity", unsigned),
        None => ("infinity", text),
    };
    let year = unsigned.split_once('-').and_then(|(year, _)| year.parse().ok());
    match kind != Temporal::Time && year.is_some_and(|year: i64| INFINITE_YEARS.contains(&year)) {
        true => infinity,
        false => text.strip_suffix('Z').unwrap_or(text),
    }
}

/// The date `days` after 1970-01-01.
pub(super) fn format_date(days: i64) -> String {
    match days {
        INFINITE_DAYS => "infinity".to_owned(),
        NEGATIVE_INFINITE_DAYS => "-infinity".to_owned(),
        _ => format_finite_date(days),
    }
}

/// The time `ticks` after midnight. It does not wrap: PostgreSQL allows `24:00:00`, and MySQL `-838:59:59`.
pub(super) fn format_time(ticks: i64, digits: u32) -> String {
    let sign = if ticks < 0 { "-" } else { "" };
    let (ticks, per_second, width) = (ticks.unsigned_abs(), 10_u64.pow(digits), digits as usize);
    let (seconds, fraction) = (ticks / per_second, ticks % per_second);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{sign}{hour:02}:{minute:02}:{second:02}.{fraction:0width$}")
}

/// The date and time `ticks` after 1970-01-01T00:00.
pub(super) fn format_timestamp(ticks: i64, digits: u32, zone: &str) -> String {
    match ticks {
        i64::MAX => "infinity".to_owned(),
        i64::MIN => "-infinity".to_owned(),
        // In nanoseconds these are ordinary times, in 2262 and 1677.
        INFINITE_TICKS.. if digits != NANOSECOND_DIGITS => "infinity".to_owned(),
        ..=NEGATIVE_INFINITE_TICKS if digits != NANOSECOND_DIGITS => "-infinity".to_owned(),
        _ => {
            let per_day = SECONDS_PER_DAY * 10_i64.pow(digits);
            let (days, rest) = (ticks.div_euclid(per_day), ticks.rem_euclid(per_day));
            format!("{}T{}{zone}", format_finite_date(days), format_time(rest, digits))
        }
    }
}

fn format_finite_date(days: i64) -> String {
    // Databases have years beyond jiff's 9999.
    let date = EPOCH + days.rem_euclid(DAYS_PER_400_YEARS).days();
    let year = i64::from(date.year()) + 400 * days.div_euclid(DAYS_PER_400_YEARS);
    format_civil_date(year, date.month().into(), date.day().into())
}

pub(super) fn format_civil_date(year: i64, month: i64, day: i64) -> String {
    match year {
        0..=9999 => format!("{year:04}-{month:02}-{day:02}"),
        _ => format!("{year:+07}-{month:02}-{day:02}"),
    }
}
