//! Collects the fields that `to_date` and `to_timestamp` parse, and resolves them to a date and time.

use super::calendar::{self, HOUR, LocalDateTime, MINUTE, SECOND, days_from_date};
use super::pattern::{Field, Key};
use super::tokens::{Fault, ParseResult, require};
use crate::{Error, Result};

/// PostgreSQL's arithmetic wraps around on larger fields.
const MAX_FIELD_VALUE: i64 = 100_000_000;

/// As in PostgreSQL, a field that is zero counts as absent.
#[derive(Default)]
pub(super) struct ParsedFields {
    year: i64,
    is_bc: i64,
    month: i64,
    day: i64,
    day_of_year: i64,
    week: i64,
    week_of_month: i64,
    /// 1 is Sunday.
    weekday: i64,
    julian: i64,
    hour: i64,
    is_pm: i64,
    minute: i64,
    second: i64,
    second_of_day: i64,
    millis: i64,
    micros: i64,
    zone_hour: i64,
    zone_minute: i64,
    is_twelve_hour: bool,
    /// Whether the date is an ISO week date.
    is_iso: Option<bool>,
    pub(super) zone_sign: Option<i64>,
    /// The fractional precision that `FF1` to `FF6` request.
    pub(super) precision: Option<i64>,
}

impl ParsedFields {
    /// Records a number that was written with `length` characters.
    pub(super) fn set_number(&mut self, field: &Field, value: i64, length: usize) -> Result<()> {
        if field.key == Key::Quarter {
            return Ok(());
        }
        if value.abs() > MAX_FIELD_VALUE {
            return Err(Error::unsupported(format_args!(
                "the value {value} for \"{}\"",
                field.name
            )));
        }
        let slot = self.checked_field_mut(field, value)?;
        *slot = match field.key {
            Key::Fraction(_) => {
                let digits: usize = if field.name == "MS" { 3 } else { 6 };
                value * 10_i64.pow(digits.saturating_sub(length) as u32)
            }
            // An abbreviated year means the year nearest to 2020.
            Key::Year | Key::IsoYear if field.name.len() < 4 && length < 4 => match value {
                ..70 | 100..520 => value + 2000,
                70..100 => value + 1900,
                _ => value + 1000,
            },
            Key::IsoWeekday if value >= 7 => 1,
            Key::IsoWeekday => value + 1,
            _ => value,
        };
        match field.key {
            Key::Fraction(digits) if field.name.starts_with("FF") => self.precision = Some(digits.into()),
            Key::ZoneMinute => self.zone_sign = self.zone_sign.or(Some(1)),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn set(&mut self, field: &Field, value: i64) -> Result<()> {
        self.checked_field_mut(field, value).map(|slot| *slot = value)
    }

    /// Returns the storage for a field. Fails if the value conflicts with earlier fields.
    fn checked_field_mut(&mut self, field: &Field, value: i64) -> Result<&mut i64> {
        self.is_twelve_hour |= matches!(field.key, Key::Hour12 | Key::Meridiem);
        let (slot, is_iso) = match field.key {
            Key::Year => (&mut self.year, Some(false)),
            Key::Month | Key::MonthName | Key::RomanMonth => (&mut self.month, Some(false)),
            Key::Day => (&mut self.day, Some(false)),
            Key::DayOfYear => (&mut self.day_of_year, Some(false)),
            Key::WeekOfYear => (&mut self.week, Some(false)),
            Key::WeekOfMonth => (&mut self.week_of_month, Some(false)),
            Key::Weekday => (&mut self.weekday, Some(false)),
            Key::IsoYear => (&mut self.year, Some(true)),
            Key::IsoDayOfYear => (&mut self.day_of_year, Some(true)),
            Key::IsoWeek => (&mut self.week, Some(true)),
            Key::IsoWeekday => (&mut self.weekday, Some(true)),
            Key::WeekdayName => (&mut self.weekday, None),
            Key::Era => (&mut self.is_bc, None),
            Key::Julian => (&mut self.julian, None),
            Key::Hour12 | Key::Hour24 => (&mut self.hour, None),
            Key::Meridiem => (&mut self.is_pm, None),
            Key::Minute => (&mut self.minute, None),
            Key::Second => (&mut self.second, None),
            Key::SecondOfDay => (&mut self.second_of_day, None),
            Key::Fraction(_) if field.name == "MS" => (&mut self.millis, None),
            Key::Fraction(_) => (&mut self.micros, None),
            Key::ZoneHour => (&mut self.zone_hour, None),
            Key::ZoneMinute => (&mut self.zone_minute, None),
            key => unreachable!("{key:?} is not recorded"),
        };
        if is_iso.is_some_and(|it| *self.is_iso.get_or_insert(it) != it) {
            return Err(Error::new("22007", "invalid combination of date conventions"));
        }
        // Weekdays are stored from 1, but the conflict check uses the 0-based index of a weekday's name.
        if *slot != 0 && *slot != value - i64::from(field.key == Key::WeekdayName) {
            let message = format!("conflicting values for \"{}\" field in formatting string", field.name);
            return Err(Error::new("22007", message));
        }
        Ok(slot)
    }

    /// The local time, and the offset if one was given.
    pub(super) fn to_local_and_offset(&self) -> ParseResult<(LocalDateTime, Option<i64>)> {
        let (time, days) = (self.micros_of_day()?, self.days_since_epoch()?);
        require(
            (0..16).contains(&self.zone_hour) && (0..60).contains(&self.zone_minute),
            Fault::Offset,
        )?;
        let offset = self
            .zone_sign
            .map(|sign| sign * (self.zone_hour * 3600 + self.zone_minute * 60));
        Ok((LocalDateTime { days, time }, offset))
    }

    fn micros_of_day(&self) -> ParseResult<i64> {
        let mut hour = nonzero_or(self.hour, self.second_of_day / 3600);
        if self.is_twelve_hour {
            if !(1..=12).contains(&hour) {
                return Err(Error::new("22007", format!("hour \"{hour}\" is invalid for the 12-hour clock")).into());
            }
            hour = hour % 12 + 12 * self.is_pm;
        }
        let (minute, second) = (
            nonzero_or(self.minute, self.second_of_day / 60 % 60),
            nonzero_or(self.second, self.second_of_day % 60),
        );
        let micros = self.millis * 1000 + self.micros;
        let limits = [(hour, 24), (minute, 60), (second, 60), (micros, SECOND)];
        require(
            limits.iter().all(|(value, end)| (0..*end).contains(value)),
            Fault::Field,
        )?;
        Ok(hour * HOUR + minute * MINUTE + second * SECOND + micros)
    }

    fn days_since_epoch(&self) -> ParseResult<i64> {
        let from_days = |days: i64| (calendar::date_from_days(days), true);
        let is_iso = self.is_iso == Some(true);
        let year = if self.is_bc == 1 { -self.year } else { self.year };
        require(
            self.julian >= 0 && (!is_iso || (-4712..5_000_000).contains(&year)),
            Fault::Unsupported,
        )?;
        let (mut date, mut is_complete) = match self.julian {
            0 => ((year + i64::from(year < 0), 1, 1), false),
            julian => from_days(julian - calendar::JULIAN_1970),
        };
        let mut day_of_year = self.day_of_year;
        if self.week != 0 && is_iso {
            let weekday = if self.weekday > 1 {
                self.weekday - 2
            } else {
                6 * i64::from(self.weekday != 0)
            };
            (date, is_complete) = from_days(calendar::iso_year_start(date.0) + (self.week - 1) * 7 + weekday);
        } else if self.week != 0 {
            day_of_year = self.week * 7 - 6;
        }
        let day = if self.week_of_month == 0 {
            self.day
        } else {
            self.week_of_month * 7 - 6
        };
        date = (date.0, nonzero_or(self.month, date.1), nonzero_or(day, date.2));
        if day_of_year != 0 && (date.1 <= 1 || date.2 <= 1) {
            if date.0 == 0 && self.is_bc == 0 {
                return Err(Error::new("22007", "cannot calculate day of year without year information").into());
            }
            if is_iso {
                (date, is_complete) = from_days(calendar::iso_year_start(date.0) + day_of_year - 1);
            } else {
                let (year, month, day) = calendar::date_from_days(days_from_date(date.0, 1, day_of_year));
                let has_both = date.1 <= 1 && date.2 <= 1;
                require(year == date.0, if has_both { Fault::Field } else { Fault::Unsupported })?;
                date = (
                    year,
                    if date.1 <= 1 { month } else { date.1 },
                    if date.2 <= 1 { day } else { date.2 },
                );
            }
        }
        // Without a year, a day beyond the end of the month rolls over into the next month.
        let (year, month, day) = date;
        let is_valid = match is_complete || self.year != 0 {
            true => calendar::is_valid_date(year, month, day),
            false => (1..=12).contains(&month) && (1..=31).contains(&day),
        };
        require(is_valid, Fault::Field)?;
        Ok(days_from_date(year, month, day))
    }
}

fn nonzero_or(field: i64, default: i64) -> i64 {
    if field == 0 { default } else { field }
}
