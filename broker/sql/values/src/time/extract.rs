//! `extract` and `date_part`.

use super::calendar::{self, DAY, JULIAN_1970, LocalDateTime, SECOND, is_finite, period_number_of_year, split_time};
use super::unit::{self, Unit};
use super::{Interval, convert};
use crate::Type::{Date, Float8, Text, Time, Timestamp, TimestampTz};
use crate::{Call, Function, Numeric, Result, Type, Value, cast};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("extract", &[Text, Date], Type::Numeric, extract),
    Function::new("extract", &[Text, Time], Type::Numeric, extract),
    Function::new("extract", &[Text, Timestamp], Type::Numeric, extract),
    Function::new("extract", &[Text, TimestampTz], Type::Numeric, extract),
    Function::new("extract", &[Text, Type::Interval], Type::Numeric, extract),
    Function::new("date_part", &[Text, Date], Float8, date_part),
    Function::new("date_part", &[Text, Time], Float8, date_part),
    Function::new("date_part", &[Text, Timestamp], Float8, date_part),
    Function::new("date_part", &[Text, TimestampTz], Float8, date_part),
    Function::new("date_part", &[Text, Type::Interval], Float8, date_part),
];

/// An extracted field, before its conversion to `numeric` or a float. The variants are separate because each rounds
/// differently as a float.
enum Part {
    Null,
    Infinity(f64),
    Whole(i64),
    /// Microseconds within the minute, and the number of decimal places of the requested unit.
    Seconds(i64, u32),
    /// Microseconds since 1970, or since midnight for a `time`.
    Epoch(i64),
    Length(Interval),
    Julian(LocalDateTime),
}

fn extract(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let number = match extract_part(arguments[0].text(), &arguments[1], call.types[1], call)? {
        Part::Null => return Ok(Value::Null),
        Part::Infinity(sign) => Numeric::parse(if sign < 0.0 { "-Infinity" } else { "Infinity" })?,
        Part::Whole(number) => number.into(),
        Part::Seconds(micros, scale) => Numeric::new(micros.into(), scale),
        Part::Epoch(micros) => Numeric::new(micros.into(), 6),
        // Here a year has 365.25 days instead of 360.
        Part::Length(it) => Numeric::new(it.length() + i128::from(it.months / 12) * i128::from(21 * DAY / 4), 6),
        Part::Julian(it) => Numeric::from(it.days + JULIAN_1970).add(&Numeric::from(it.time).divide(&DAY.into())?)?,
    };
    Ok(number.into())
}

fn date_part(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (name, value) = (arguments[0].text(), &arguments[1]);
    let part = match call.types[1] {
        Date => extract_part(name, &cast(value, Date, Timestamp, call.session)?, Timestamp, call)?,
        of => extract_part(name, value, of, call)?,
    };
    let seconds = |micros: i64, per_second: f64| {
        (micros / SECOND) as f64 * per_second + (micros % SECOND) as f64 / (1e6 / per_second)
    };
    Ok(Value::Float(match part {
        Part::Null => return Ok(Value::Null),
        Part::Infinity(sign) => sign * f64::INFINITY,
        Part::Whole(number) => number as f64,
        Part::Seconds(micros, scale) => seconds(micros, 10_i32.pow(6 - scale).into()),
        Part::Epoch(micros) => micros as f64 / 1e6,
        Part::Length(Interval { months, days, micros }) => {
            let parts = [
                f64::from(months / 12) * 365.25,
                f64::from(months % 12) * 30.0,
                days.into(),
            ];
            parts
                .iter()
                .fold(micros as f64 / 1e6, |sum, days| sum + days * 86_400.0)
        }
        Part::Julian(it) => (it.days + JULIAN_1970) as f64 + seconds(it.time, 1.0) / 86_400.0,
    }))
}

fn extract_part(name: &str, value: &Value, of: Type, call: &Call<'_>) -> Result<Part> {
    let unit = Unit::by_extract_field(name).ok_or_else(|| unit::unknown_unit_error(name, of))?;
    let part = match of {
        Type::Interval => interval_part(unit, value.interval()),
        Time if unit == Unit::Epoch => Some(Part::Epoch(value.int())),
        Time => time_part(unit, value.int()),
        _ => timestamp_part(unit, value.int(), of, call),
    };
    part.ok_or_else(|| unit::unsupported_unit_error(name, of))
}

fn time_part(unit: Unit, micros: i64) -> Option<Part> {
    let (hours, minutes, micros) = split_time(micros);
    Some(match unit {
        Unit::Microsecond => Part::Whole(micros),
        Unit::Millisecond => Part::Seconds(micros, 3),
        Unit::Second => Part::Seconds(micros, 6),
        Unit::Minute => Part::Whole(minutes),
        Unit::Hour => Part::Whole(hours),
        _ => return None,
    })
}

fn interval_part(unit: Unit, interval: Interval) -> Option<Part> {
    let months = i64::from(interval.months);
    Some(Part::Whole(match (unit, unit.months()) {
        (Unit::Epoch, _) => return Some(Part::Length(interval)),
        (Unit::Day, _) => interval.days.into(),
        (Unit::Month, _) => months % 12,
        (Unit::Quarter, _) => months % 12 / 3 + 1,
        (_, Some(length)) => months / length,
        _ => return time_part(unit, interval.micros),
    }))
}

fn timestamp_part(unit: Unit, value: i64, of: Type, call: &Call<'_>) -> Option<Part> {
    let is_zone = (Unit::Timezone..=Unit::TimezoneMinute).contains(&unit);
    if of == Date && (is_zone || unit < Unit::Day) {
        return None;
    }
    if !is_finite(value) {
        let grows = matches!(unit, Unit::Epoch | Unit::IsoYear | Unit::Julian) || unit.months() >= Some(12);
        return Some(if grows {
            Part::Infinity(value.signum() as f64)
        } else {
            Part::Null
        });
    }
    let local @ LocalDateTime { days, time } = convert::to_local_time(value, of, call.session);
    let (year, month, day) = calendar::date_from_days(days);
    let offset = || (of == TimestampTz).then(|| call.session.zone.rules().offset_at(value));
    Some(Part::Whole(match unit {
        Unit::Epoch if of == Date => days * (DAY / SECOND),
        Unit::Epoch => return Some(Part::Epoch(value)),
        Unit::Julian if of == Date => days + JULIAN_1970,
        Unit::Julian => return Some(Part::Julian(local)),
        Unit::Day => day,
        Unit::Week => calendar::iso_week(days).1,
        Unit::Month => month,
        Unit::Quarter => (month + 2) / 3,
        Unit::Year => period_number_of_year(year, 1),
        Unit::Decade => year.div_euclid(10),
        Unit::Century => period_number_of_year(year, 100),
        Unit::Millennium => period_number_of_year(year, 1000),
        Unit::Weekday => calendar::iso_weekday(days) % 7,
        Unit::IsoWeekday => calendar::iso_weekday(days),
        Unit::DayOfYear => days - calendar::days_from_date(year, 1, 0),
        Unit::IsoYear => period_number_of_year(calendar::iso_week(days).0, 1),
        Unit::Timezone => offset()?,
        Unit::TimezoneHour => offset()? / 3600,
        Unit::TimezoneMinute => offset()? / 60 % 60,
        _ => return time_part(unit, time),
    }))
}
