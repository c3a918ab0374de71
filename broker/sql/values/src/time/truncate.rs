//! `date_trunc` and `date_bin`.

use super::calendar::{self, LocalDateTime, checked_timestamp, is_finite};
use super::unit::{self, Unit};
use super::zone::Rules;
use super::{interval, overflow};
use crate::Type::{Interval, Text, Timestamp, TimestampTz};
use crate::{Call, Error, Function, Result, Value};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("date_trunc", &[Text, Timestamp], Timestamp, |it, call| truncate(it, &Rules::Fixed(0), call)),
    Function::new("date_trunc", &[Text, TimestampTz], TimestampTz, |it, call| truncate(it, call.session.zone.rules(), call)),
    Function::new("date_trunc", &[Text, TimestampTz, Text], TimestampTz, truncate_in_zone),
    Function::new("date_trunc", &[Text, Interval], Interval, truncate_interval),
    Function::new("date_bin", &[Interval, Timestamp, Timestamp], Timestamp, date_bin),
    Function::new("date_bin", &[Interval, TimestampTz, TimestampTz], TimestampTz, date_bin),
];

fn parse_unit(name: &str, call: &Call<'_>) -> Result<Unit> {
    match Unit::by_name(name) {
        None => Err(unit::unknown_unit_error(name, call.returns)),
        Some(unit) if unit > Unit::Millennium || (unit, call.returns) == (Unit::Week, Interval) => {
            Err(unit::unsupported_unit_error(name, call.returns))
        }
        Some(unit) => Ok(unit),
    }
}

fn truncate_interval(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(arguments[1]
        .interval()
        .truncate(parse_unit(arguments[0].text(), call)?)
        .into())
}

fn truncate_in_zone(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    if !is_finite(arguments[1].int()) {
        return Ok(arguments[1].clone());
    }
    match Rules::by_abbreviation_or_name(arguments[2].text())? {
        Rules::MoscowStandard(zone) => truncate(arguments, &Rules::Changing(zone), call),
        zone => truncate(arguments, &zone, call),
    }
}

fn truncate(arguments: &[Value], zone: &Rules, call: &Call<'_>) -> Result<Value> {
    let value = arguments[1].int();
    if !is_finite(value) {
        return Ok(value.into());
    }
    let (unit, LocalDateTime { days, time }) = (parse_unit(arguments[0].text(), call)?, zone.to_local_time(value));
    let days = match (unit, unit.micros(), unit.months()) {
        (Unit::Day, ..) => days,
        // Keep the UTC offset, so that the two occurrences of an hour that daylight saving time repeats stay distinct.
        (_, Some(length), _) => {
            return checked_timestamp(i128::from(value) - i128::from(time % length)).map(Value::Int);
        }
        (_, _, Some(length)) => {
            let (year, month, _) = calendar::date_from_days(days);
            // Centuries and millennia start in year 1, and decades in year 0.
            let origin = if unit > Unit::Decade { 12 } else { 0 };
            let months = year * 12 + month - 1;
            let months = months - (months - origin).rem_euclid(length);
            calendar::days_from_date(months.div_euclid(12), months.rem_euclid(12) + 1, 1)
        }
        _ => days + 1 - calendar::iso_weekday(days),
    };
    zone.timestamp(LocalDateTime { days, time: 0 }).map(Value::Int)
}

fn date_bin(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let (stride, value, origin) = (arguments[0].interval(), arguments[1].int(), arguments[2].int());
    if !is_finite(value) {
        return Ok(value.into());
    }
    if !is_finite(origin) {
        return Err(overflow("origin out of range"));
    }
    if stride.months != 0 {
        let message = "timestamps cannot be binned into intervals containing months or years";
        return Err(Error::new("0A000", message));
    }
    let stride = i64::try_from(stride.length()).map_err(|_| interval::out_of_range())?;
    if stride <= 0 {
        return Err(overflow("stride must be greater than zero"));
    }
    let distance = value.checked_sub(origin).ok_or_else(interval::out_of_range)?;
    checked_timestamp(i128::from(value) - i128::from(distance.rem_euclid(stride))).map(Value::Int)
}
