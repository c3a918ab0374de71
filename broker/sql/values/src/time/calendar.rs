//! The proleptic Gregorian calendar over PostgreSQL's range, which is far larger than jiff's. Year 0 is 1 BC.

use super::overflow;
use crate::{Error, Result};

pub(super) const SECOND: i64 = 1_000_000;
pub(super) const MINUTE: i64 = 60 * SECOND;
pub(super) const HOUR: i64 = 60 * MINUTE;
pub(super) const DAY: i64 = 24 * HOUR;
/// The Julian day of 1970-01-01. Julian day 0 is the first valid date.
pub(super) const JULIAN_1970: i64 = 2_440_588;
/// Days from 1970 to PostgreSQL's epoch, which affects binary formats and rounding.
pub(super) const DAYS_TO_2000: i64 = 10_957;
pub(super) const MICROS_TO_2000: i128 = (DAYS_TO_2000 * DAY) as i128;
/// The calendar and the weekdays repeat after 400 years.
pub(super) const DAYS_PER_400_YEARS: i64 = 146_097;

#[rustfmt::skip]
pub(super) const MONTHS: [&str; 12] = [
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December",
];
#[rustfmt::skip]
pub(super) const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// A local date and time without a time zone.
#[derive(Debug, Clone, Copy)]
pub(super) struct LocalDateTime {
    /// Days since 1970-01-01.
    pub(super) days: i64,
    /// Microseconds since midnight.
    pub(super) time: i64,
}

impl LocalDateTime {
    /// Converts a finite timestamp to local time at `offset` seconds east of UTC.
    pub(super) fn from_timestamp(timestamp: i64, offset: i64) -> Self {
        let time = timestamp.rem_euclid(DAY) + offset * SECOND;
        LocalDateTime {
            days: timestamp.div_euclid(DAY) + time.div_euclid(DAY),
            time: time.rem_euclid(DAY),
        }
    }

    /// The inverse of [`LocalDateTime::from_timestamp`].
    pub(super) fn timestamp(self, offset: i64) -> Result<i64> {
        checked_timestamp(i128::from(self.days) * i128::from(DAY) + i128::from(self.time - offset * SECOND))
    }
}

pub(super) fn is_finite(value: i64) -> bool {
    value != i64::MIN && value != i64::MAX
}

pub(super) fn checked_timestamp(micros: i128) -> Result<i64> {
    const TIMESTAMP_RANGE_END: i128 = days_from_date(294_277, 1, 1) as i128 * DAY as i128;
    if !(i128::from(-JULIAN_1970 * DAY)..TIMESTAMP_RANGE_END).contains(&micros) {
        return Err(overflow("timestamp out of range"));
    }
    let fitting = i64::try_from(micros).ok().filter(|it| is_finite(*it));
    fitting.ok_or_else(|| Error::unsupported("a timestamp after 294247-01-10"))
}

pub(super) fn checked_date(days: i64) -> Result<i64> {
    const DATE_RANGE_END: i64 = days_from_date(5_874_898, 1, 1);
    let is_valid = (-JULIAN_1970..DATE_RANGE_END).contains(&days);
    is_valid.then_some(days).ok_or_else(|| overflow("date out of range"))
}

/// Returns the days since 1970. A day beyond the end of the month rolls over into the next month.
pub(super) const fn days_from_date(year: i64, month: i64, day: i64) -> i64 {
    // Years start in March here, so that the leap day comes last.
    let (year, month) = if month > 2 {
        (year, month - 3)
    } else {
        (year - 1, month + 9)
    };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (153 * month + 2) / 5 + day - 719_469
}

/// Converts days since 1970 to year, month and day.
pub(super) fn date_from_days(days: i64) -> (i64, i64, i64) {
    let quarter_days = 4 * (days + 719_468) + 3;
    let century = quarter_days.div_euclid(DAYS_PER_400_YEARS);
    let in_century = quarter_days.rem_euclid(DAYS_PER_400_YEARS) | 3;
    let (year, in_year) = (century * 100 + in_century / 1461, in_century % 1461 / 4);
    let month = (5 * in_year + 2) / 153;
    let day = in_year - (153 * month + 2) / 5 + 1;
    if month < 10 {
        (year, month + 3, day)
    } else {
        (year + 1, month - 9, day)
    }
}

pub(super) fn days_in_month(year: i64, month: i64) -> i64 {
    days_from_date(year + month / 12, month % 12 + 1, 1) - days_from_date(year, month, 1)
}

pub(super) fn is_valid_date(year: i64, month: i64, day: i64) -> bool {
    (1..=12).contains(&month) && (1..=days_in_month(year, month)).contains(&day)
}

/// From 1 for Monday to 7 for Sunday.
pub(super) fn iso_weekday(days: i64) -> i64 {
    (days + 3).rem_euclid(7) + 1
}

/// The Monday of the week that has January 4.
pub(super) fn iso_year_start(year: i64) -> i64 {
    let days = days_from_date(year, 1, 4);
    days + 1 - iso_weekday(days)
}

/// The ISO year and week. A week belongs to the year of its Thursday.
pub(super) fn iso_week(days: i64) -> (i64, i64) {
    let (year, ..) = date_from_days(days + 4 - iso_weekday(days));
    (year, (days - iso_year_start(year)) / 7 + 1)
}

/// Numbers `length`-year periods, such as centuries. Period 1 starts in 1 AD, and the preceding period is -1.
pub(super) fn period_number_of_year(year: i64, length: i64) -> i64 {
    (year - 1).div_euclid(length) + i64::from(year > 0)
}

/// The year's number in its era, AD or BC.
pub(super) fn year_of_era(year: i64) -> i64 {
    if year > 0 { year } else { 1 - year }
}

/// Splits a duration into hours, minutes and remaining microseconds, all with the sign of the argument.
pub(super) fn split_time(micros: i64) -> (i64, i64, i64) {
    (micros / HOUR, micros % HOUR / MINUTE, micros % MINUTE)
}
