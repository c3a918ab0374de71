//! The running state of one aggregate function in one group. Null values are ignored.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::typed::{DecimalSum, Extreme};
use super::{Measure, heap_bytes};
use crate::condition::json_text;
use crate::typed::Collation;
use crate::{Found, Number, Result, Value};

/// A fraction with up to six decimal places is added as millionths, if it is below this.
const MAX_SHORT_FRACTION: f64 = 1e9;
const MILLIONTHS_SCALE: u32 = 6;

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

/// An exact sum. The usual numbers are added as integers, of which 2^63 cannot overflow.
#[derive(Debug, Default)]
pub(super) struct RunningSum {
    integers: i128,
    millionths: i128,
    /// How many numbers those two include.
    count: u64,
    others: Option<Box<DecimalSum>>,
}

/// An accumulator as nodes send it to each other.
#[derive(Serialize, Deserialize)]
pub(super) enum PartialAggregate {
    /// A sum, and the number of its terms.
    Total(String, u64),
    /// JSON text.
    Extreme(String),
}

/// A minimum or maximum was given values of two types, which have no common order.
pub(super) struct MixedTypes;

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
    pub(super) fn add(&mut self, value: &Found<'_>) -> Result<(), MixedTypes> {
        match (self, value) {
            (_, Found::Null) => {}
            (Accumulator::Sum(total) | Accumulator::Avg(total), Found::Number(number)) => total.add(number),
            (Accumulator::Min(min), _) => keep_extreme(min, value, Ordering::Less)?,
            (Accumulator::Max(max), _) => keep_extreme(max, value, Ordering::Greater)?,
            (Accumulator::DecimalSum(sum) | Accumulator::DecimalAvg(sum), Found::Text(json)) => sum.add(json),
            (Accumulator::Extreme(extreme), Found::Text(json)) => extreme.add(json),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn to_partial(&self) -> PartialAggregate {
        let total = |sum: &DecimalSum| PartialAggregate::Total(sum.total().to_plain_string(), sum.count);
        match self {
            Accumulator::Sum(sum) | Accumulator::Avg(sum) => total(&sum.to_decimal()),
            Accumulator::DecimalSum(sum) | Accumulator::DecimalAvg(sum) => total(sum),
            Accumulator::Min(value) | Accumulator::Max(value) => PartialAggregate::Extreme(value.to_json_text()),
            Accumulator::Extreme(extreme) => PartialAggregate::Extreme(extreme.json().to_owned()),
        }
    }

    /// Merges a partial result computed over other rows. Returns `None` if it belongs to a different function.
    pub(super) fn merge(&mut self, partial: &PartialAggregate) -> Option<Result<(), MixedTypes>> {
        match (&mut *self, partial) {
            (Accumulator::Sum(sum) | Accumulator::Avg(sum), PartialAggregate::Total(total, count)) => {
                sum.others.get_or_insert_default().merge(total, *count).map(Ok)
            }
            (Accumulator::DecimalSum(sum) | Accumulator::DecimalAvg(sum), PartialAggregate::Total(total, count)) => {
                sum.merge(total, *count).map(Ok)
            }
            (Accumulator::Min(_) | Accumulator::Max(_), PartialAggregate::Extreme(json)) => {
                Some(self.add(&Found::from(&Value::from_json(json).ok()?)))
            }
            (Accumulator::Extreme(_), PartialAggregate::Extreme(json)) => Some(self.add(&json_text(json))),
            _ => None,
        }
    }

    #[inline]
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Accumulator::Sum(sum) | Accumulator::Avg(sum) => sum.others.as_ref().map_or(0, |it| it.heap_bytes()),
            Accumulator::Min(value) | Accumulator::Max(value) => heap_bytes(value),
            Accumulator::DecimalSum(sum) | Accumulator::DecimalAvg(sum) => sum.heap_bytes(),
            Accumulator::Extreme(extreme) => extreme.heap_bytes(),
        }
    }

    pub(super) fn result_json(&self) -> String {
        let average = |sum: &DecimalSum| sum.average().map_or("null".into(), |it| it.to_plain_string());
        match self {
            Accumulator::Sum(sum) if sum.millionths == 0 && sum.others.is_none() => sum.integers.to_string(),
            Accumulator::Sum(sum) => sum.to_decimal().total().to_plain_string(),
            Accumulator::DecimalSum(sum) => sum.total().to_plain_string(),
            Accumulator::Avg(sum) => {
                let digits = average(&sum.to_decimal());
                let double = digits.parse().ok().and_then(serde_json::Number::from_f64);
                double.map_or(digits, |it| it.to_string())
            }
            Accumulator::DecimalAvg(sum) => average(sum),
            Accumulator::Min(value) | Accumulator::Max(value) => value.to_json_text(),
            Accumulator::Extreme(extreme) => extreme.json().to_owned(),
        }
    }
}

/// Of two spellings of one time it keeps the least, so that the result does not depend on the order of the rows.
#[inline]
fn keep_extreme(kept: &mut Value, value: &Found<'_>, wanted: Ordering) -> Result<(), MixedTypes> {
    let is_better = match Found::from(&*kept) {
        Found::Null => true,
        best if best.type_rank() != value.type_rank() => return Err(MixedTypes),
        best => match value.order(&best) {
            Ordering::Equal => value.order_by_bytes(&best).is_lt(),
            order => order == wanted,
        },
    };
    if is_better {
        *kept = Value::try_from_scalar(value.clone()).unwrap_or(Value::Null);
    }
    Ok(())
}

impl RunningSum {
    #[inline]
    fn add(&mut self, number: &Number) {
        if let Some(integer) = number.as_integer() {
            self.integers += integer;
        } else if let Some(millionths) = to_millionths(number) {
            self.millionths += i128::from(millionths);
        } else {
            return self.others.get_or_insert_default().add(&number.to_string());
        }
        self.count += 1;
    }

    fn to_decimal(&self) -> DecimalSum {
        let mut sum = self.others.as_deref().cloned().unwrap_or_default();
        sum.add_scaled(self.integers, 0);
        sum.add_scaled(self.millionths, MILLIONTHS_SCALE);
        sum.count += self.count;
        sum
    }
}

/// No two decimals of up to 15 digits have the same double, so one that gives the number's double is the number.
fn to_millionths(number: &Number) -> Option<i64> {
    let (double, unit) = (number.as_f64(), f64::from(10_u32.pow(MILLIONTHS_SCALE)));
    let millionths = (double * unit + 0.5_f64.copysign(double)) as i64;
    (!number.is_wide() && double.abs() < MAX_SHORT_FRACTION && millionths as f64 / unit == double).then_some(millionths)
}
