//! Casts, precision modifiers and the binary formats.

use super::calendar::{DAY, DAYS_TO_2000, LocalDateTime, MICROS_TO_2000, checked_date, checked_timestamp, is_finite};
use super::{Interval, overflow, wraparound_error};
use crate::Type::{Date, Time, Timestamp, TimestampTz};
use crate::{Error, Result, Session, Type, Value};

pub(crate) fn cast(value: &Value, from: Type, to: Type, session: &Session) -> Result<Value> {
    let value = match (from, to) {
        (Type::Interval, _) if value.interval().micros < i64::MIN + DAY => return Err(wraparound_error()),
        (Type::Interval, _) => return Ok(value.interval().micros.rem_euclid(DAY).into()),
        (_, Type::Interval) => return Ok(Interval::from_micros(value.int()).into()),
        _ => value.int(),
    };
    if !is_finite(value) {
        return Ok((to != Time).then_some(value).into());
    }
    let local = to_local_time(value, from, session);
    let converted = match to {
        Date => local.days,
        Time => local.time,
        Timestamp => local.timestamp(0)?,
        _ => session.zone.rules().timestamp(local)?,
    };
    Ok(converted.into())
}

/// Converts a finite date or timestamp to local time in the session's zone.
pub(super) fn to_local_time(value: i64, of: Type, session: &Session) -> LocalDateTime {
    match of {
        Date => LocalDateTime { days: value, time: 0 },
        TimestampTz => session.zone.rules().to_local_time(value),
        _ => LocalDateTime::from_timestamp(value, 0),
    }
}

pub(crate) fn apply_modifiers(value: &Value, of: Type, modifiers: &[i64]) -> Result<Value> {
    let [digits @ 0..=i64::MAX] = *modifiers else {
        return Err(Error::invalid(format!("invalid precision for type {of}")));
    };
    Ok(match of {
        Type::Interval => {
            let (months, days, micros) = value.interval().to_i128_parts();
            i64::try_from(micros.abs() + rounding_step(digits) / 2).map_err(|_| wraparound_error())?;
            Interval::try_from_parts(months, days, round(micros, digits))?.into()
        }
        Time => (round(value.int().into(), digits) as i64).into(),
        _ => round_timestamp(value.int(), digits)?.into(),
    })
}

/// Rounds to `digits` fractional digits. Ties round away from PostgreSQL's epoch, 2000-01-01.
pub(super) fn round_timestamp(timestamp: i64, digits: i64) -> Result<i64> {
    match is_finite(timestamp) {
        true => checked_timestamp(round(i128::from(timestamp) - MICROS_TO_2000, digits) + MICROS_TO_2000),
        false => Ok(timestamp),
    }
}

fn round(micros: i128, digits: i64) -> i128 {
    let step = rounding_step(digits);
    (micros + micros.signum() * (step / 2)) / step * step
}

fn rounding_step(digits: i64) -> i128 {
    10_i128.pow(6 - digits.min(6) as u32)
}

pub(crate) fn from_binary(of: Type, input: &[u8], _: &Session) -> Result<Value> {
    let malformed = |_| Error::new("22P03", format!("incorrect binary data format for type {of}"));
    let value = match of {
        Type::Interval => {
            let all = i128::from_be_bytes(input.try_into().map_err(malformed)?);
            let (micros, days, months) = ((all >> 64) as i64, (all >> 32) as i32, all as i32);
            return Ok(Interval { months, days, micros }.into());
        }
        Date => match i32::from_be_bytes(input.try_into().map_err(malformed)?) {
            i32::MIN => i64::MIN,
            i32::MAX => i64::MAX,
            days => checked_date(i64::from(days) + DAYS_TO_2000)?,
        },
        _ => match i64::from_be_bytes(input.try_into().map_err(malformed)?) {
            micros @ 0..=DAY if of == Time => micros,
            _ if of == Time => return Err(overflow("time out of range")),
            micros if is_finite(micros) => checked_timestamp(i128::from(micros) + MICROS_TO_2000)?,
            infinity => infinity,
        },
    };
    Ok(value.into())
}

pub(crate) fn to_binary(of: Type, value: &Value, _: &Session, out: &mut Vec<u8>) -> Result<()> {
    match (of, value) {
        (_, Value::Interval(interval)) => {
            out.extend(interval.micros.to_be_bytes());
            out.extend(interval.days.to_be_bytes());
            out.extend(interval.months.to_be_bytes());
        }
        (Date, Value::Int(i64::MIN)) => out.extend(i32::MIN.to_be_bytes()),
        (Date, Value::Int(i64::MAX)) => out.extend(i32::MAX.to_be_bytes()),
        (Date, _) => out.extend(((checked_date(value.int())? - DAYS_TO_2000) as i32).to_be_bytes()),
        _ if of == Time || !is_finite(value.int()) => out.extend(value.int().to_be_bytes()),
        _ => out.extend((checked_timestamp(value.int().into())? - DAYS_TO_2000 * DAY).to_be_bytes()),
    }
    Ok(())
}
