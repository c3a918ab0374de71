//! The running state of one aggregate function in one group. Null values are ignored.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::typed::{DecimalSum, Extreme};
use super::{Measure, text_len, to_json_text};
use crate::typed::Collation;
use crate::{Found, Number, Result, Value};

/// The state of one aggregate function.
#[derive(Debug)]
pub(super) enum Accumulator {
    Sum(RunningSum),
    Avg(RunningSum),
    Min(Value),
    Max(Value),
    DecimalSum(Box<DecimalSum>),
    DecimalAvg(Box<DecimalSum>),
    Extreme(Box<Extreme>),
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
    DecimalTotal(String, u64),
    /// The JSON text of a declared column.
    TypedExtreme(Option<String>),
}

impl Accumulator {
    pub(super) fn new(measure: Measure, collation: Option<Collation>) -> Self {
        match (measure, collation) {
            (Measure::Sum, Some(Collation::Decimal)) => Accumulator::DecimalSum(Box::default()),
            (Measure::Avg, Some(Collation::Decimal)) => Accumulator::DecimalAvg(Box::default()),
            (Measure::Sum, _) => Accumulator::Sum(RunningSum::default()),
            (Measure::Avg, _) => Accumulator::Avg(RunningSum::default()),
            (Measure::Min, Some(collation)) => Accumulator::Extreme(Extreme::new(collation, Ordering::Less).into()),
            (Measure::Max, Some(collation)) => Accumulator::Extreme(Extreme::new(collation, Ordering::Greater).into()),
            (Measure::Min, None) => Accumulator::Min(Value::Null),
            (Measure::Max, None) => Accumulator::Max(Value::Null),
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
            (Accumulator::DecimalSum(sum) | Accumulator::DecimalAvg(sum), Found::Text(json)) => sum.add(json),
            (Accumulator::Extreme(extreme), Found::Text(json)) => extreme.add(json),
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
            Accumulator::DecimalSum(sum) | Accumulator::DecimalAvg(sum) => {
                PartialAggregate::DecimalTotal(sum.total().to_plain_string(), sum.count)
            }
            Accumulator::Extreme(extreme) => PartialAggregate::TypedExtreme(extreme.json.clone()),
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
            (
                Accumulator::DecimalSum(sum) | Accumulator::DecimalAvg(sum),
                PartialAggregate::DecimalTotal(total, count),
            ) => sum.merge(total, *count)?,
            (Accumulator::Extreme(extreme), PartialAggregate::TypedExtreme(json)) => {
                json.iter().for_each(|it| extreme.add(it))
            }
            _ => return None,
        }
        Some(())
    }

    #[inline]
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Accumulator::Sum(_) | Accumulator::Avg(_) => 0,
            Accumulator::Min(value) | Accumulator::Max(value) => text_len(value),
            Accumulator::DecimalSum(sum) | Accumulator::DecimalAvg(sum) => sum.heap_bytes(),
            Accumulator::Extreme(extreme) => extreme.heap_bytes(),
        }
    }

    pub(super) fn result_json(&self) -> Result<String> {
        let rounded = match self {
            Accumulator::DecimalSum(sum) => return Ok(sum.total().to_plain_string()),
            Accumulator::DecimalAvg(sum) => return Ok(sum.average().map_or("null".into(), |it| it.to_plain_string())),
            Accumulator::Extreme(extreme) => return Ok(extreme.json.as_deref().unwrap_or("null").to_owned()),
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
