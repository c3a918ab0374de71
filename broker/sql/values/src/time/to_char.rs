//! `to_char` for timestamps and intervals.

use std::fmt::Write;

use super::calendar::{self, JULIAN_1970, MONTHS, SECOND, WEEKDAYS, is_finite, year_of_era};
use super::convert;
use super::pattern::{self, Field, Key, Node, ROMAN_MONTHS};
use crate::Type::{Interval, Text, Timestamp, TimestampTz};
use crate::number::ordinal_suffix;
use crate::{Call, Error, Function, Result, Value, Zone};

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("to_char", &[Timestamp, Text], Text, to_char),
    Function::new("to_char", &[TimestampTz, Text], Text, to_char),
    Function::new("to_char", &[Interval, Text], Text, to_char),
];

struct DateTimeParts<'a> {
    year: i64,
    month: i64,
    day: i64,
    day_of_year: i64,
    micros: i64,
    /// Days since 1970, or `None` for an interval.
    days: Option<i64>,
    /// The session's zone and the instant, if the value is a `timestamptz`.
    zone: Option<(&'a Zone, i64)>,
}

fn to_char(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (value, template) = (&arguments[0], arguments[1].text());
    if template.is_empty() || matches!(value, Value::Int(it) if !is_finite(*it)) {
        return Ok(Value::Null);
    }
    let (source, mut out) = (DateTimeParts::new(value, call), String::with_capacity(32));
    for node in pattern::compile(template, call.session)?.iter() {
        match node {
            Node::Separator(it) | Node::Literal(it) => out.push(*it),
            Node::Field(field) => source.write(field, &mut out)?,
        }
    }
    Ok(out.into())
}

impl<'a> DateTimeParts<'a> {
    fn new(value: &Value, call: &Call<'a>) -> Self {
        if let Value::Interval(interval) = value {
            let (months, day) = (i64::from(interval.months), i64::from(interval.days));
            return DateTimeParts {
                year: months / 12,
                month: months % 12,
                day,
                day_of_year: months * 30 + day,
                micros: interval.micros,
                days: None,
                zone: None,
            };
        }
        let local = convert::to_local_time(value.int(), call.types[0], call.session);
        let (year, month, day) = calendar::date_from_days(local.days);
        DateTimeParts {
            year,
            month,
            day,
            day_of_year: local.days - calendar::days_from_date(year, 1, 0),
            micros: local.time,
            days: Some(local.days),
            zone: (call.types[0] == TimestampTz).then_some((&call.session.zone, value.int())),
        }
    }

    fn days_since_epoch(&self) -> Result<i64> {
        self.days
            .ok_or_else(|| Error::new("22007", "invalid format specification for an interval value"))
    }

    fn write(&self, field: &Field, out: &mut String) -> Result<()> {
        let (start, has_dots) = (out.len(), field.name.contains('.'));
        let offset = || self.zone.map_or(0, |(zone, at)| zone.rules().offset_at(at));
        match field.key {
            Key::Exact => {}
            Key::Meridiem => {
                let is_pm = calendar::split_time(self.micros).0 % 24 >= 12;
                out.push_str([["AM", "PM"], ["A.M.", "P.M."]][usize::from(has_dots)][usize::from(is_pm)]);
            }
            Key::Era => {
                self.days_since_epoch()?;
                out.push_str([["AD", "BC"], ["A.D.", "B.C."]][usize::from(has_dots)][usize::from(self.year <= 0)]);
            }
            Key::MonthName => write_name(
                self.days_since_epoch().map(|_| MONTHS[self.month as usize - 1])?,
                field,
                out,
            ),
            Key::WeekdayName => write_name(
                WEEKDAYS[calendar::iso_weekday(self.days_since_epoch()?) as usize % 7],
                field,
                out,
            ),
            Key::RomanMonth if (self.year, self.month) == (0, 0) => {}
            Key::RomanMonth => {
                let is_negative = self.month < 0 || (self.month == 0 && self.year < 0);
                out.push_str(ROMAN_MONTHS[(self.month - i64::from(!is_negative)).rem_euclid(12) as usize]);
                pad(out, start, if field.is_compact { 0 } else { 4 });
            }
            Key::Zone => {
                self.days_since_epoch()?;
                out.extend(self.zone.map(|(zone, at)| zone.describe(at).0));
            }
            Key::ZoneMinute => write_digits(self.days_since_epoch().map(|_| offset().abs() / 60 % 60)?, 2, out),
            Key::ZoneHour | Key::Offset => {
                let (offset, is_full) = (self.days_since_epoch().map(|_| offset())?, field.key == Key::Offset);
                out.push(if offset < 0 { '-' } else { '+' });
                write_digits(
                    offset.abs() / 3600,
                    if is_full && field.is_compact { 0 } else { 2 },
                    out,
                );
                if is_full && offset % 3600 != 0 {
                    out.push(':');
                    write_digits(offset.abs() / 60 % 60, 2, out);
                }
            }
            Key::Quarter if self.month == 0 => {}
            _ => {
                self.write_number(field, out)?;
                out.extend(
                    field
                        .ordinal
                        .map(|upper| ordinal_suffix(&out.as_bytes()[start..], upper)),
                );
                return Ok(());
            }
        }
        if field.is_lower_case {
            out[start..].make_ascii_lowercase();
        }
        Ok(())
    }

    fn write_number(&self, field: &Field, out: &mut String) -> Result<()> {
        let (hours, minutes, micros) = calendar::split_time(self.micros);
        let year = if self.days.is_some() {
            year_of_era(self.year)
        } else {
            self.year
        };
        // For these fields PostgreSQL treats an interval as a date, which Weir rejects.
        let date = || {
            self.days
                .ok_or_else(|| Error::unsupported(format_args!("{} for an interval", field.name)))
        };
        // For most fields, a minus sign does not count toward the width.
        let signed = |value: i64, width: usize| (value, width + usize::from(value < 0));
        let last_digits = |year: i64| match field.name.len() {
            4 => signed(year, 4),
            1 => (year % 10, 1),
            length => (year % 10_i64.pow(length as u32), signed(year, length).1),
        };
        let (value, width) = match field.key {
            Key::Hour12 => (if hours % 12 == 0 { 12 } else { hours % 12 }, signed(hours, 2).1),
            Key::Hour24 => signed(hours, 2),
            Key::Minute => signed(minutes, 2),
            Key::Second => signed(micros / SECOND, 2),
            Key::Fraction(length) => (micros % SECOND / 10_i64.pow(6 - length), length as usize),
            Key::SecondOfDay => (self.micros / SECOND, 0),
            Key::Year => last_digits(year),
            Key::IsoYear => last_digits(year_of_era(calendar::iso_week(date()?).0)),
            Key::YearWithComma => {
                write_digits(year / 1000, 0, out);
                out.push(',');
                (year % 1000, 3)
            }
            Key::Century if self.days.is_none() => signed(year / 100, 2),
            Key::Century => signed(calendar::period_number_of_year(self.year, 100), 2),
            Key::Quarter => ((self.month - 1) / 3 + 1, 0),
            Key::Month => signed(self.month, 2),
            Key::WeekOfYear | Key::DayOfYear if self.day_of_year.abs() > i32::MAX.into() => (date()?, 0),
            Key::WeekOfYear => ((self.day_of_year - 1) / 7 + 1, 2),
            Key::WeekOfMonth => ((self.day - 1) / 7 + 1, 0),
            Key::IsoWeek => (calendar::iso_week(date()?).1, 2),
            Key::Day => (self.day, 2),
            Key::DayOfYear => (self.day_of_year, 3),
            Key::IsoDayOfYear => (
                (calendar::iso_week(date()?).1 - 1) * 7 + calendar::iso_weekday(date()?),
                3,
            ),
            Key::Weekday => (calendar::iso_weekday(self.days_since_epoch()?) % 7 + 1, 0),
            Key::IsoWeekday => (calendar::iso_weekday(self.days_since_epoch()?), 0),
            Key::Julian => (date()? + JULIAN_1970, 0),
            key => unreachable!("{key:?} is not written as a plain number"),
        };
        let is_padded = !field.is_compact || matches!(field.key, Key::Fraction(_) | Key::YearWithComma);
        write_digits(value, if is_padded { width } else { 0 }, out);
        Ok(())
    }
}

fn write_digits(value: i64, width: usize, out: &mut String) {
    write!(out, "{value:0width$}").expect("writing to a string cannot fail");
}

fn pad(out: &mut String, start: usize, width: usize) {
    out.extend(std::iter::repeat_n(' ', (start + width).saturating_sub(out.len())));
}

fn write_name(name: &str, field: &Field, out: &mut String) {
    let (start, is_short) = (out.len(), matches!(field.name, "MON" | "Mon" | "DY" | "Dy"));
    out.push_str(if is_short { &name[..3] } else { name });
    pad(
        out,
        start,
        if is_short || field.is_compact || field.is_translated {
            0
        } else {
            9
        },
    );
    if field.name.ends_with(|it: char| it.is_ascii_uppercase()) {
        out[start..].make_ascii_uppercase();
    }
}
