//! The clock, zone conversion, `age`, `justify_*`, `overlaps` and `generate_series`.

use std::cmp::Ordering;

use super::calendar::{self, DAY, LocalDateTime, SECOND, is_finite};
use super::zone::Rules;
use super::{Interval, convert, operators};
use crate::Type::{Bool, Date, Interval as Span, Text, Time, Timestamp, TimestampTz};
use crate::{Call, Error, Function, Result, Value, cast, to_text};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("now", &[], TimestampTz, |_, call| Ok(call.session.now.into())),
    Function::new("transaction_timestamp", &[], TimestampTz, |_, call| Ok(call.session.now.into())),
    Function::new("clock_timestamp", &[], TimestampTz, |_, _| Ok(jiff::Timestamp::now().as_microsecond().into())).volatile(),
    Function::new("isfinite", &[Date], Bool, |it, _| Ok(is_finite(it[0].int()).into())),
    Function::new("isfinite", &[Timestamp], Bool, |it, _| Ok(is_finite(it[0].int()).into())),
    Function::new("isfinite", &[TimestampTz], Bool, |it, _| Ok(is_finite(it[0].int()).into())),
    Function::new("isfinite", &[Span], Bool, |_, _| Ok(true.into())),
    Function::new("timezone", &[Text, Timestamp], TimestampTz, timezone),
    Function::new("timezone", &[Span, Timestamp], TimestampTz, timezone),
    Function::new("timezone", &[Text, TimestampTz], Timestamp, timezone),
    Function::new("timezone", &[Span, TimestampTz], Timestamp, timezone),
    Function::new("age", &[Timestamp], Span, age_today),
    Function::new("age", &[TimestampTz], Span, age_today),
    Function::new("age", &[Timestamp; 2], Span, |it, call| age(it[0].int(), it[1].int(), call)),
    Function::new("age", &[TimestampTz; 2], Span, |it, call| age(it[0].int(), it[1].int(), call)),
    Function::new("justify_hours", &[Span], Span, justify_hours),
    Function::new("justify_days", &[Span], Span, justify_days),
    Function::new("justify_interval", &[Span], Span, justify_interval),
    Function::new("overlaps", &[Time; 4], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[Time, Span, Time, Time], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[Time, Time, Time, Span], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[Time, Span, Time, Span], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[Timestamp; 4], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[Timestamp, Span, Timestamp, Timestamp], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[Timestamp, Timestamp, Timestamp, Span], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[Timestamp, Span, Timestamp, Span], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[TimestampTz; 4], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[TimestampTz, Span, TimestampTz, TimestampTz], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[TimestampTz, TimestampTz, TimestampTz, Span], Bool, overlaps).accepts_null(),
    Function::new("overlaps", &[TimestampTz, Span, TimestampTz, Span], Bool, overlaps).accepts_null(),
    Function::new("generate_series", &[Timestamp, Timestamp, Span], Timestamp, generate_series).set(&[]),
    Function::new("generate_series", &[TimestampTz, TimestampTz, Span], TimestampTz, generate_series).set(&[]),
];

fn timezone(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let value = arguments[1].int();
    let zone = match &arguments[0] {
        _ if !is_finite(value) => return Ok(value.into()),
        Value::Text(name) => Rules::by_abbreviation_or_name(name)?,
        Value::Interval(Interval {
            months: 0,
            days: 0,
            micros,
        }) => {
            let seconds = i32::try_from(micros / SECOND).map_err(|_| Error::unsupported("an offset of over 68 years"));
            Rules::Fixed(seconds?.into())
        }
        interval => {
            let text = to_text(Span, interval, call.session)?;
            return Err(Error::invalid(format!(
                "interval time zone \"{text}\" must not include months or days"
            )));
        }
    };
    match call.returns {
        Timestamp => zone.to_local_time(value).timestamp(0).map(Value::Int),
        _ => zone.timestamp(LocalDateTime::from_timestamp(value, 0)).map(Value::Int),
    }
}

fn age_today(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let today = call.session.zone.rules().to_local_time(call.session.now).days;
    let midnight = cast(&today.into(), Date, call.types[0], call.session)?;
    age(midnight.int(), arguments[0].int(), call)
}

/// Subtracts field by field in local time. A negative day difference borrows a month, with as many days as the earlier
/// timestamp's month.
fn age(left: i64, right: i64, call: &Call<'_>) -> Result<Value> {
    if !is_finite(left) || !is_finite(right) {
        return Err(Error::unsupported("the age of an infinite timestamp"));
    }
    let [early, late] =
        [left.min(right), left.max(right)].map(|it| convert::to_local_time(it, call.types[0], call.session));
    let (from, to) = (
        calendar::date_from_days(early.days),
        calendar::date_from_days(late.days),
    );
    let micros = late.time - early.time;
    let (mut months, mut days) = (
        (to.0 - from.0) * 12 + to.1 - from.1,
        to.2 - from.2 + micros.div_euclid(DAY),
    );
    while days < 0 {
        (months, days) = (months - 1, days + calendar::days_in_month(from.0, from.1));
    }
    let signed = |field: i64| i128::from(if left < right { -field } else { field });
    Interval::try_from_parts(signed(months), signed(days), signed(micros.rem_euclid(DAY))).map(Value::from)
}

/// Carries whole multiples of `factor` from `small` into `large`, and gives both the same sign.
fn carry(large: i128, small: i128, factor: i128) -> (i128, i128) {
    let total = large * factor + small;
    (total / factor, total % factor)
}

fn justify_hours(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let (months, days, micros) = arguments[0].interval().to_i128_parts();
    let (days, micros) = carry(days, micros, DAY.into());
    Interval::try_from_parts(months, days, micros).map(Value::from)
}

fn justify_days(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let (months, days, micros) = arguments[0].interval().to_i128_parts();
    let (months, days) = carry(months, days, 30);
    Interval::try_from_parts(months, days, micros).map(Value::from)
}

fn justify_interval(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let (days, micros) = carry(0, arguments[0].interval().length(), DAY.into());
    Interval::try_from_parts(days / 30, days % 30, micros).map(Value::from)
}

fn overlaps(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    // A period's start and end, in order. If only one is known, it is the start.
    let period = |at: usize| -> Result<Option<(i64, Option<i64>)>> {
        let (one, other) = match (&arguments[at], &arguments[at + 1]) {
            (Value::Int(start), Value::Interval(length)) => {
                (*start, operators::add(*start, call.types[0], *length, 1, call.session)?)
            }
            (Value::Int(one), Value::Int(other)) => (*one, *other),
            (Value::Int(only), _) | (_, Value::Int(only)) => return Ok(Some((*only, None))),
            _ => return Ok(None),
        };
        Ok(Some((one.min(other), Some(one.max(other)))))
    };
    let (Some(one), Some(other)) = (period(0)?, period(2)?) else {
        return Ok(Value::Null);
    };
    let (first, second) = (one.min(other), one.max(other));
    Ok(match (first.1, second.1) {
        (Some(end), _) if first.0 < second.0 && second.0 < end => true.into(),
        (Some(_), Some(_)) => (first.0 == second.0).into(),
        _ => Value::Null,
    })
}

fn generate_series(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (mut next, last, step) = (arguments[0].int(), arguments[1].int(), arguments[2].interval());
    let (mut rows, beyond) = (Vec::new(), step.length().cmp(&0));
    if beyond == Ordering::Equal {
        return Err(Error::invalid("step size cannot equal zero"));
    }
    while next.cmp(&last) != beyond {
        call.session.check_size((rows.len() + 1) * size_of::<Value>())?;
        rows.push(Value::Int(next));
        next = operators::add(next, call.returns, step, 1, call.session)?;
    }
    Ok(rows.into())
}
