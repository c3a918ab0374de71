//! Dates, times, timestamps, intervals and time zones.

use crate::{Aggregate, Error, Function, Result, Session, Type, Value};

pub(crate) static FUNCTIONS: &[&[Function]] = &[];
pub(crate) static AGGREGATES: &[Aggregate] = &[];

pub(crate) fn from_text(of: Type, _: &str, _: &Session) -> Result<Value> {
    Err(Error::unsupported(of))
}
pub(crate) fn to_text(of: Type, _: &Value, _: &Session) -> Result<String> {
    Err(Error::unsupported(of))
}
pub(crate) fn from_binary(of: Type, _: &[u8], _: &Session) -> Result<Value> {
    Err(Error::unsupported(of))
}
pub(crate) fn to_binary(of: Type, _: &Value, _: &Session, _: &mut Vec<u8>) -> Result<()> {
    Err(Error::unsupported(of))
}
pub(crate) fn cast(_: &Value, _: Type, to: Type, _: &Session) -> Result<Value> {
    Err(Error::unsupported(to))
}
pub(crate) fn apply_modifiers(_: &Value, to: Type, _: &[i64]) -> Result<Value> {
    Err(Error::unsupported(to))
}

/// An `interval`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Interval {
    /// Months.
    pub months: i32,
    /// Days.
    pub days: i32,
    /// Microseconds.
    pub micros: i64,
}
impl Interval {
    /// In microseconds, with 30-day months and 24-hour days. Intervals compare by this.
    pub fn length(self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * 86_400_000_000 + i128::from(self.micros)
    }
}
/// Reads `interval 'input' first [to last]`. The fields are in lower case, and equal if there is one.
pub fn interval_with_fields(_input: &str, _first: &str, _last: &str) -> Result<Interval> {
    Err(Error::unsupported("interval"))
}
/// A time zone. The default is UTC.
#[derive(Debug, Clone, Default)]
pub struct Zone;
impl Zone {
    /// Reads a value of the `TimeZone` setting.
    pub fn parse(_name: &str) -> Result<Self> {
        Ok(Zone)
    }
    /// The name that `SHOW TimeZone` returns.
    pub fn name(&self) -> &str {
        "UTC"
    }
}
