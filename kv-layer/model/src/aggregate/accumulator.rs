//! The running state of one aggregate function in one group. Null values are ignored.

use serde::{Deserialize, Serialize};

use super::{Measure, text_len, to_json_text};
use crate::{Found, Number, Result, Value};

/// The state of one aggregate function.
#[derive(Debug)]
pub(super) enum Accumulator {
    Sum(RunningSum),
    Avg(RunningSum),
    Min(Value),
    Max(Value),
}

/// A running sum. Integers are added separately from floats so that they stay exact; 2^63 of them cannot overflow.
#[derive(Debug, Default)]
pub(super) struct RunningSum {
    integers: i128,
    floats: f64,
    /// Accumulated rounding error of `floats` (compensated summation).
    compensation: f64,
    has_floats: bool,
    count: u64,
}

/// An accumulator as nodes send it to each other. Floats are sent as bits, because a sum may be infinite.
#[derive(Serialize, Deserialize)]
pub(super) enum PartialAggregate {
    Total(i128, Option<(u64, u64)>, u64),
    Extreme(serde_json::Value),
}

impl Accumulator {
    pub(super) fn new(measure: Measure) -> Self {
        match measure {
            Measure::Sum => Accumulator::Sum(RunningSum::default()),
            Measure::Avg => Accumulator::Avg(RunningSum::default()),
            Measure::Min => Accumulator::Min(Value::Null),
            Measure::Max => Accumulator::Max(Value::Null),
        }
    }

    /// `value` must be a scalar.
    #[inline]
    pub(super) fn add(&mut self, value: &Found<'_>) {
        let order = |current: &Value| value.order(&current.into());
        let owned = || Value::try_from_scalar(value.clone()).unwrap_or(Value::Null);
        match (self, value) {
            (_, Found::Null) => {}
            (Accumulator::Sum(total) | Accumulator::Avg(total), Found::Number(number)) => total.add(*number),
            (Accumulator::Min(min), _) if *min == Value::Null || order(min).is_lt() => *min = owned(),
            (Accumulator::Max(max), _) if order(max).is_gt() => *max = owned(),
            _ => {}
        }
    }

    pub(super) fn to_partial(&self) -> PartialAggregate {
        match self {
            Accumulator::Sum(total) | Accumulator::Avg(total) => {
                let floats = total
                    .has_floats
                    .then(|| (total.floats.to_bits(), total.compensation.to_bits()));
                PartialAggregate::Total(total.integers, floats, total.count)
            }
            Accumulator::Min(value) | Accumulator::Max(value) => PartialAggregate::Extreme(value.into()),
        }
    }

    /// Merges a partial result computed over other rows. Returns `None` if it belongs to a different function.
    pub(super) fn merge(&mut self, partial: &PartialAggregate) -> Option<()> {
        match (&mut *self, partial) {
            (Accumulator::Sum(total) | Accumulator::Avg(total), PartialAggregate::Total(integers, floats, count)) => {
                total.integers = total.integers.checked_add(*integers)?;
                total.count = total.count.checked_add(*count)?;
                if let Some((floats, compensation)) = floats {
                    total.add_float(f64::from_bits(*floats));
                    total.compensation += f64::from_bits(*compensation);
                }
            }
            (Accumulator::Min(_) | Accumulator::Max(_), PartialAggregate::Extreme(value)) => {
                self.add(&Found::from(&Value::try_from(value).ok()?));
            }
            _ => return None,
        }
        Some(())
    }

    /// Length in bytes of the retained string, for memory accounting.
    pub(super) fn text_len(&self) -> usize {
        match self {
            Accumulator::Sum(_) | Accumulator::Avg(_) => 0,
            Accumulator::Min(value) | Accumulator::Max(value) => text_len(value),
        }
    }

    pub(super) fn result_json(&self) -> Result<String> {
        let rounded = match self {
            Accumulator::Min(value) | Accumulator::Max(value) => return Ok(to_json_text(value)),
            Accumulator::Sum(total) if !total.has_floats => return Ok(total.integers.to_string()),
            Accumulator::Avg(total) if total.count == 0 => return Ok(to_json_text(&Value::Null)),
            Accumulator::Sum(total) => total.to_f64(),
            Accumulator::Avg(total) => total.to_f64() / total.count as f64,
        };
        match rounded.is_finite() {
            true => Ok(serde_json::Value::from(rounded).to_string()),
            false => bail!("a sum overflows the largest floating-point number (1.8e308)"),
        }
    }
}

impl RunningSum {
    fn add(&mut self, number: Number) {
        self.count += 1;
        if let Some(integer) = number.as_integer() {
            self.integers += integer;
            return;
        }
        self.add_float(number.as_f64());
    }

    fn add_float(&mut self, number: f64) {
        let sum = self.floats + number;
        self.compensation += match self.floats.abs() >= number.abs() {
            true => (self.floats - sum) + number,
            false => (number - sum) + self.floats,
        };
        (self.floats, self.has_floats) = (sum, true);
    }

    fn to_f64(&self) -> f64 {
        self.integers as f64 + self.floats + self.compensation
    }
}
