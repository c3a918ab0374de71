//! The arithmetic operators.

use super::calendar::{self, DAY, LocalDateTime, MICROS_TO_2000, checked_date, checked_timestamp, is_finite};
use super::zone::Rules;
use super::{Interval, overflow, wraparound_error};
use crate::Type::{Date, Float8, Int4, Interval as Span, Time, Timestamp, TimestampTz};
use crate::{Call, Error, Function, Result, Session, Type, Value};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("+", &[Date, Int4], Date, |it, _| add_days(it[0].int(), it[1].int())),
    Function::new("+", &[Int4, Date], Date, |it, _| add_days(it[1].int(), it[0].int())),
    Function::new("-", &[Date, Int4], Date, |it, _| add_days(it[0].int(), -it[1].int())),
    Function::new("+", &[Date, Time], Timestamp, |it, _| date_plus_time(it[0].int(), it[1].int()).map(Value::Int)),
    Function::new("+", &[Time, Date], Timestamp, |it, _| date_plus_time(it[1].int(), it[0].int()).map(Value::Int)),
    Function::new("+", &[Date, Span], Timestamp, shift_by_interval::<0, 1>),
    Function::new("+", &[Span, Date], Timestamp, shift_by_interval::<1, 1>),
    Function::new("-", &[Date, Span], Timestamp, shift_by_interval::<0, -1>),
    Function::new("+", &[Time, Span], Time, shift_by_interval::<0, 1>),
    Function::new("+", &[Span, Time], Time, shift_by_interval::<1, 1>),
    Function::new("-", &[Time, Span], Time, shift_by_interval::<0, -1>),
    Function::new("+", &[Timestamp, Span], Timestamp, shift_by_interval::<0, 1>),
    Function::new("+", &[Span, Timestamp], Timestamp, shift_by_interval::<1, 1>),
    Function::new("-", &[Timestamp, Span], Timestamp, shift_by_interval::<0, -1>),
    Function::new("+", &[TimestampTz, Span], TimestampTz, shift_by_interval::<0, 1>),
    Function::new("+", &[Span, TimestampTz], TimestampTz, shift_by_interval::<1, 1>),
    Function::new("-", &[TimestampTz, Span], TimestampTz, shift_by_interval::<0, -1>),
    Function::new("-", &[Date, Date], Int4, subtract),
    Function::new("-", &[Time, Time], Span, subtract),
    Function::new("-", &[Timestamp, Timestamp], Span, subtract),
    Function::new("-", &[TimestampTz, TimestampTz], Span, subtract),
    Function::new("+", &[Span, Span], Span, |it, _| it[0].interval().add(it[1].interval(), 1).map(Value::from)),
    Function::new("-", &[Span, Span], Span, |it, _| it[0].interval().add(it[1].interval(), -1).map(Value::from)),
    Function::new("-", &[Span], Span, |it, _| Interval::default().add(it[0].interval(), -1).map(Value::from)),
    Function::new("*", &[Span, Float8], Span, |it, _| it[0].interval().multiply(it[1].float()).map(Value::from)),
    Function::new("*", &[Float8, Span], Span, |it, _| it[1].interval().multiply(it[0].float()).map(Value::from)),
    Function::new("/", &[Span, Float8], Span, |it, _| it[0].interval().divide(it[1].float()).map(Value::from)),
];

fn add_days(date: i64, days: i64) -> Result<Value> {
    Ok(if is_finite(date) {
        checked_date(date + days)?
    } else {
        date
    }
    .into())
}

fn date_plus_time(days: i64, time: i64) -> Result<i64> {
    if is_finite(days) {
        LocalDateTime { days, time }.timestamp(0)
    } else {
        Ok(days)
    }
}

/// Adds the interval to the argument at position `AT`, or subtracts it.
fn shift_by_interval<const AT: usize, const SIGN: i64>(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (value, interval) = (arguments[AT].int(), arguments[1 - AT].interval());
    add(value, call.types[AT], interval, SIGN, call.session).map(Value::Int)
}

/// `value + sign * interval`. Months and days are added in local time, in that order, and the rest in elapsed time.
pub(super) fn add(value: i64, of: Type, interval: Interval, sign: i64, session: &Session) -> Result<i64> {
    let (mut value, zone) = match of {
        Time => {
            let sum = interval.micros.checked_mul(sign).and_then(|it| it.checked_add(value));
            return Ok(sum.ok_or_else(wraparound_error)?.rem_euclid(DAY));
        }
        _ if !is_finite(value) => return Ok(value),
        Date => (date_plus_time(value, 0)?, &Rules::Fixed(0)),
        Timestamp => (value, &Rules::Fixed(0)),
        _ => (value, session.zone.rules()),
    };
    if interval.months != 0 {
        let mut local = zone.to_local_time(value);
        let (year, month, day) = calendar::date_from_days(local.days);
        let months = year * 12 + month - 1 + sign * i64::from(interval.months);
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12) + 1);
        local.days = calendar::days_from_date(year, month, day.min(calendar::days_in_month(year, month)));
        value = zone.timestamp(local)?;
    }
    if interval.days != 0 {
        let mut local = zone.to_local_time(value);
        local.days += sign * i64::from(interval.days);
        value = zone.timestamp(local)?;
    }
    let sum = i128::from(value) + i128::from(sign) * i128::from(interval.micros);
    i64::try_from(sum - MICROS_TO_2000).map_err(|_| wraparound_error())?;
    checked_timestamp(sum)
}

fn subtract(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (left, right, of) = (arguments[0].int(), arguments[1].int(), call.types[0]);
    if !is_finite(left) || !is_finite(right) {
        let what = if of == Date { "dates" } else { "timestamps" };
        return Err(overflow(format!("cannot subtract infinite {what}")));
    }
    let difference = left.checked_sub(right).ok_or_else(wraparound_error)?;
    Ok(match of {
        Date => i32::try_from(difference).map_err(|_| Error::out_of_range(Int4))?.into(),
        Time => Interval::from_micros(difference).into(),
        _ => Interval::try_from_parts(0, (difference / DAY).into(), (difference % DAY).into())?.into(),
    })
}
