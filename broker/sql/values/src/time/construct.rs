//! Functions that build values from numbers.

use super::calendar::{self, DAY, DAYS_TO_2000, HOUR, LocalDateTime, MINUTE, SECOND, checked_date, checked_timestamp};
use super::tokens::{self, Fault};
use super::zone::Rules;
use super::{Interval, interval, overflow, wraparound_error};
use crate::Type::{Date, Float8, Int4, Text, Time, Timestamp, TimestampTz};
use crate::{Call, Error, Function, Result, Type, Value};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("make_date", &[Int4; 3], Date, |it, _| checked_date(make_date(it)?).map(Value::Int)),
    Function::new("make_time", &[Int4, Int4, Float8], Time, |it, _| make_time(it).map(Value::Int)),
    Function::new("make_timestamp", &[Int4, Int4, Int4, Int4, Int4, Float8], Timestamp, make_timestamp),
    Function::new("make_timestamptz", &[Int4, Int4, Int4, Int4, Int4, Float8], TimestampTz, make_timestamp),
    Function::new("make_timestamptz", &[Int4, Int4, Int4, Int4, Int4, Float8, Text], TimestampTz, make_timestamp),
    Function::new("make_interval", &[], Type::Interval, make_interval),
    Function::new("make_interval", &[Int4; 1], Type::Interval, make_interval),
    Function::new("make_interval", &[Int4; 2], Type::Interval, make_interval),
    Function::new("make_interval", &[Int4; 3], Type::Interval, make_interval),
    Function::new("make_interval", &[Int4; 4], Type::Interval, make_interval),
    Function::new("make_interval", &[Int4; 5], Type::Interval, make_interval),
    Function::new("make_interval", &[Int4; 6], Type::Interval, make_interval),
    Function::new("make_interval", &[Int4, Int4, Int4, Int4, Int4, Int4, Float8], Type::Interval, make_interval),
    Function::new("to_timestamp", &[Float8], TimestampTz, |it, _| from_epoch(it[0].float()).map(Value::Int)),
];

/// A negative year is BC.
fn make_date(arguments: &[Value]) -> Result<i64> {
    let (given, month, day) = (arguments[0].int(), arguments[1].int(), arguments[2].int());
    let year = given + i64::from(given < 0);
    match given != 0 && calendar::is_valid_date(year, month, day) {
        true => Ok(calendar::days_from_date(year, month, day)),
        false => Err(overflow(format!(
            "date field value out of range: {given}-{month:02}-{day:02}"
        ))),
    }
}

fn make_time(arguments: &[Value]) -> Result<i64> {
    let (hour, minute, second) = (arguments[0].int(), arguments[1].int(), arguments[2].float());
    let micros = (second * 1e6).round_ties_even();
    let is_valid = (0..=24).contains(&hour) && (0..60).contains(&minute) && (0.0..=6e7).contains(&micros);
    let time = is_valid.then(|| hour * HOUR + minute * MINUTE + micros as i64);
    time.filter(|it| *it <= DAY)
        .ok_or_else(|| overflow(format!("time field value out of range: {hour}:{minute:02}:{second:02}")))
}

fn make_timestamp(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let local = LocalDateTime {
        days: make_date(arguments)?,
        time: make_time(&arguments[3..])?,
    };
    let plain = local.timestamp(0)?;
    Ok(Value::Int(match arguments.get(6) {
        Some(name) => parse_zone(name.text())?.timestamp(local)?,
        None if call.returns == Timestamp => plain,
        None => call.session.zone.rules().timestamp(local)?,
    }))
}

/// Unlike in `AT TIME ZONE`, a bare offset counts east of Greenwich.
fn parse_zone(name: &str) -> Result<Rules> {
    let offset = name
        .strip_prefix(['+', '-'])
        .map(|it| tokens::parse_utc_offset(it.trim_start_matches(tokens::is_space), name.starts_with('-')));
    match offset {
        Some(Ok(offset)) => Ok(Rules::Fixed(offset)),
        Some(Err(Fault::Offset)) => Err(Error::invalid(format!("numeric time zone \"{name}\" out of range"))),
        _ if name.starts_with(|it: char| it.is_ascii_digit()) => Err(Error::invalid(format!(
            "invalid input syntax for type numeric time zone: \"{name}\""
        ))),
        _ => Rules::by_abbreviation_or_name(name),
    }
}

fn make_interval(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let field = |at: usize| arguments.get(at).map_or(0, |it| i128::from(it.int()));
    let seconds = arguments.get(6).map_or(0.0, Value::float);
    if !seconds.is_finite() {
        return Err(interval::out_of_range());
    }
    let micros =
        ((field(4) * 60 + field(5)) * i128::from(MINUTE)).saturating_add((seconds * 1e6).round_ties_even() as i128);
    let interval = Interval::try_from_parts(field(0) * 12 + field(1), field(2) * 7 + field(3), micros);
    interval.map(Value::from).map_err(|_| wraparound_error())
}

fn from_epoch(seconds: f64) -> Result<i64> {
    if seconds.is_nan() {
        return Err(overflow("timestamp cannot be NaN"));
    }
    if seconds.is_infinite() {
        return Ok(if seconds < 0.0 { i64::MIN } else { i64::MAX });
    }
    let since_2000 = ((seconds - (DAYS_TO_2000 * DAY / SECOND) as f64) * 1e6).round_ties_even();
    checked_timestamp((since_2000 as i128).saturating_add((DAYS_TO_2000 * DAY).into()))
}
