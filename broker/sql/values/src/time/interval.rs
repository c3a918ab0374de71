//! Intervals and their arithmetic.

use super::calendar::{DAY, SECOND};
use super::overflow;
use super::unit::Unit;
use crate::{Accumulator, Aggregate, Call, Error, Result, Type, Value};

#[rustfmt::skip]
pub(super) static AGGREGATES: &[Aggregate] = &[
    Aggregate::new("sum", &[Type::Interval], Type::Interval, || Box::new(SumAccumulator::<false>::default())),
    Aggregate::new("avg", &[Type::Interval], Type::Interval, || Box::new(SumAccumulator::<true>::default())),
];

/// An `interval`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

impl Interval {
    /// The length in microseconds, with 30-day months and 24-hour days. Intervals are compared by this length.
    pub fn length(self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * i128::from(DAY) + i128::from(self.micros)
    }

    pub(super) fn from_micros(micros: i64) -> Self {
        Interval {
            months: 0,
            days: 0,
            micros,
        }
    }

    pub(super) fn try_from_parts(months: i128, days: i128, micros: i128) -> Result<Self> {
        match (months.try_into(), days.try_into(), micros.try_into()) {
            (Ok(months), Ok(days), Ok(micros)) => Ok(Interval { months, days, micros }),
            _ => Err(out_of_range()),
        }
    }

    /// Months, days and microseconds, wide enough for arithmetic without overflow.
    pub(super) fn to_i128_parts(self) -> (i128, i128, i128) {
        (self.months.into(), self.days.into(), self.micros.into())
    }

    /// `self + sign * other`
    pub(super) fn add(self, other: Self, sign: i128) -> Result<Self> {
        let (this, other) = (self.to_i128_parts(), other.to_i128_parts());
        Interval::try_from_parts(
            this.0 + sign * other.0,
            this.1 + sign * other.1,
            this.2 + sign * other.2,
        )
    }

    pub(super) fn multiply(self, factor: f64) -> Result<Self> {
        self.scale(|it| it * factor)
    }

    pub(super) fn divide(self, divisor: f64) -> Result<Self> {
        if divisor == 0.0 {
            return Err(Error::new("22012", "division by zero"));
        }
        self.scale(|it| it / divisor)
    }

    /// Fractions of months spill into days, and fractions of days into the time; nothing moves the other way.
    fn scale(self, scale: impl Fn(f64) -> f64) -> Result<Self> {
        const SECONDS_PER_DAY: f64 = (DAY / SECOND) as f64;
        let round = |it: f64| (it * 1e6).round_ties_even() / 1e6;
        let (months, days) = (scale(self.months.into()), scale(self.days.into()));
        let spilled_days = round(months.fract() * 30.0);
        let seconds = round((days.fract() + spilled_days - spilled_days.trunc()) * SECONDS_PER_DAY);
        let whole_days = (seconds / SECONDS_PER_DAY).trunc();
        let micros = scale(self.micros as f64) + (seconds - whole_days * SECONDS_PER_DAY) * 1e6;
        if !micros.is_finite() {
            return Err(out_of_range());
        }
        let days = days.trunc() + whole_days + spilled_days.trunc();
        Interval::try_from_parts(months as i128, days as i128, micros.round_ties_even() as i128)
    }

    /// Truncates to a multiple of `unit`, which must not be a week.
    pub(super) fn truncate(self, unit: Unit) -> Self {
        let Interval { months, days, micros } = self;
        let (months, days, micros) = match (unit.months(), unit.micros()) {
            (Some(length), _) => (months - months % length as i32, 0, 0),
            (_, Some(length @ ..DAY)) => (months, days, micros - micros % length),
            _ => (months, days, 0),
        };
        Interval { months, days, micros }
    }
}

pub(super) fn out_of_range() -> Error {
    overflow("interval out of range")
}

#[derive(Default)]
struct SumAccumulator<const IS_AVERAGE: bool> {
    sum: Interval,
    count: u64,
}

impl<const IS_AVERAGE: bool> Accumulator for SumAccumulator<IS_AVERAGE> {
    fn add(&mut self, arguments: &[Value], _: &Call<'_>) -> Result<()> {
        self.sum = self.sum.add(arguments[0].interval(), 1)?;
        self.count += 1;
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        match self.count {
            0 => Ok(Value::Null),
            count if IS_AVERAGE => self.sum.divide(count as f64).map(Value::from),
            _ => Ok(self.sum.into()),
        }
    }
}
