//! Text output of dates, times, timestamps and intervals.

use std::fmt::{self, Write};

use super::Interval;
use super::calendar::{LocalDateTime, SECOND, date_from_days, split_time, year_of_era};
use crate::{Result, Session, Type, Value};

pub(crate) fn to_text(of: Type, value: &Value, session: &Session) -> Result<String> {
    Ok(format(of, value, session, false))
}

/// A date, time, timestamp or interval as `to_json` writes it, without the quotes. The value is not NULL.
pub fn to_iso(of: Type, value: &Value, session: &Session) -> String {
    format(of, value, session, true)
}

fn format(of: Type, value: &Value, session: &Session, is_json: bool) -> String {
    let mut out = String::with_capacity(32);
    let written = match (of, value) {
        (Type::Interval, _) => write_interval(&mut out, value.interval()),
        (Type::Time, _) => write_time(&mut out, value.int()),
        (_, Value::Int(i64::MAX)) => out.write_str("infinity"),
        (_, Value::Int(i64::MIN)) => out.write_str("-infinity"),
        _ => write_timestamp(&mut out, of, value.int(), session, is_json),
    };
    written.expect("writing to a string cannot fail");
    out
}

fn write_timestamp(out: &mut String, of: Type, value: i64, session: &Session, is_json: bool) -> fmt::Result {
    let offset = (of == Type::TimestampTz).then(|| session.zone.rules().offset_at(value));
    let local = LocalDateTime::from_timestamp(value, offset.unwrap_or(0));
    let (year, month, day) = date_from_days(if of == Type::Date { value } else { local.days });
    write!(out, "{:04}-{month:02}-{day:02}", year_of_era(year))?;
    if of != Type::Date {
        out.push(if is_json { 'T' } else { ' ' });
        write_time(out, local.time)?;
    }
    if let Some(offset) = offset {
        let (sign, seconds) = (if offset < 0 { '-' } else { '+' }, offset.abs());
        write!(out, "{sign}{:02}", seconds / 3600)?;
        if is_json || seconds % 3600 != 0 {
            write!(out, ":{:02}", seconds / 60 % 60)?;
        }
        if seconds % 60 != 0 {
            write!(out, ":{:02}", seconds % 60)?;
        }
    }
    out.write_str(if year > 0 { "" } else { " BC" })
}

/// Writes the absolute value as `HH:MM:SS` with an optional fraction.
fn write_time(out: &mut String, micros: i64) -> fmt::Result {
    let (hours, minutes, micros) = split_time(micros);
    write!(
        out,
        "{:02}:{:02}:{:02}",
        hours.abs(),
        minutes.abs(),
        micros.abs() / SECOND
    )?;
    if micros % SECOND != 0 {
        write!(out, ".{:06}", micros.abs() % SECOND)?;
        out.truncate(out.trim_end_matches('0').len());
    }
    Ok(())
}

/// A positive field has a sign if it follows a negative one.
fn write_interval(out: &mut String, Interval { months, days, micros }: Interval) -> fmt::Result {
    let mut plus = "";
    for (count, unit) in [(months / 12, "year"), (months % 12, "mon"), (days, "day")] {
        if count != 0 {
            let (sign, plural) = (if count > 0 { plus } else { "" }, if count == 1 { "" } else { "s" });
            write!(out, "{sign}{count} {unit}{plural} ")?;
            plus = if count < 0 { "+" } else { "" };
        }
    }
    if micros == 0 && out.pop().is_some() {
        return Ok(());
    }
    out.push_str(if micros < 0 { "-" } else { plus });
    write_time(out, micros)
}
