//! The names of units in intervals, and of fields in `extract` and `date_trunc`.

use super::calendar::{DAY, HOUR, MINUTE, SECOND};
use crate::{Error, Type};

/// The units from `Microsecond` to `Millennium` are in order of length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
    Century,
    Millennium,
    Timezone,
    TimezoneHour,
    TimezoneMinute,
    Epoch,
    Weekday,
    IsoWeekday,
    DayOfYear,
    IsoYear,
    Julian,
}

impl Unit {
    /// Looks up a unit case-insensitively. As in PostgreSQL, only the first ten letters are significant.
    pub(super) fn by_name(name: &str) -> Option<Unit> {
        let mut letters = [0; 10];
        let letters = &mut letters[..name.len().min(10)];
        letters.copy_from_slice(&name.as_bytes()[..letters.len()]);
        letters.make_ascii_lowercase();
        Some(match &*letters {
            b"microsecon" | b"us" | b"usec" | b"usecs" | b"usecond" | b"useconds" => Unit::Microsecond,
            b"millisecon" | b"ms" | b"msec" | b"msecs" | b"msecond" | b"mseconds" => Unit::Millisecond,
            b"second" | b"seconds" | b"s" | b"sec" | b"secs" => Unit::Second,
            b"minute" | b"minutes" | b"m" | b"min" | b"mins" => Unit::Minute,
            b"hour" | b"hours" | b"h" | b"hr" | b"hrs" => Unit::Hour,
            b"day" | b"days" | b"d" => Unit::Day,
            b"week" | b"weeks" | b"w" => Unit::Week,
            b"month" | b"months" | b"mon" | b"mons" => Unit::Month,
            b"quarter" | b"qtr" => Unit::Quarter,
            b"year" | b"years" | b"y" | b"yr" | b"yrs" => Unit::Year,
            b"decade" | b"decades" | b"dec" | b"decs" => Unit::Decade,
            b"century" | b"centuries" | b"c" | b"cent" => Unit::Century,
            b"millennium" | b"millennia" | b"mil" | b"mils" => Unit::Millennium,
            b"timezone" => Unit::Timezone,
            b"timezone_h" => Unit::TimezoneHour,
            b"timezone_m" => Unit::TimezoneMinute,
            _ => return None,
        })
    }

    /// A unit, or another field that `extract` knows.
    pub(super) fn by_extract_field(name: &str) -> Option<Unit> {
        Unit::by_name(name).or_else(|| match &*name.to_ascii_lowercase() {
            "epoch" => Some(Unit::Epoch),
            "dow" => Some(Unit::Weekday),
            "isodow" => Some(Unit::IsoWeekday),
            "doy" => Some(Unit::DayOfYear),
            "isoyear" => Some(Unit::IsoYear),
            "julian" | "j" | "jd" => Some(Unit::Julian),
            "mm" => Some(Unit::Minute),
            _ => None,
        })
    }

    /// The unit's length in microseconds, if it is a day or shorter.
    pub(super) fn micros(self) -> Option<i64> {
        [1, 1000, SECOND, MINUTE, HOUR, DAY].get(self as usize).copied()
    }

    /// The unit's length in months, if it is a month or longer.
    pub(super) fn months(self) -> Option<i64> {
        let at = (self as usize).checked_sub(Unit::Month as usize)?;
        [1, 3, 12, 120, 1200, 12_000].get(at).copied()
    }
}

pub(super) fn unknown_unit_error(name: &str, of: Type) -> Error {
    Error::invalid(format!(
        "unit \"{}\" not recognized for type {of}",
        name.to_ascii_lowercase()
    ))
}

pub(super) fn unsupported_unit_error(name: &str, of: Type) -> Error {
    Error::new(
        "0A000",
        format!("unit \"{}\" not supported for type {of}", name.to_ascii_lowercase()),
    )
}
