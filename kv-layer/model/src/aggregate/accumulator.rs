//! The running state of one aggregate function in one group. Null values are ignored.

use serde::{Deserialize, Serialize};

use super::{Measure, json, text_len};
use crate::{Error, Found, Number, Result, Value};

/// The state of one aggregate function.
#[derive(Debug)]
pub(super) enum Accumulator {
    Sum(Total),
    Avg(Total),
    Min(Value),
    Max(Value),
}

/// Whole numbers are added apart from the others, and so stay exact: 2^63 of them fit.
#[derive(Debug, Default)]
pub(super) struct Total {
    whole: i128,
    others: f64,
    /// What rounding has taken from `others`.
    lost: f64,
    has_others: bool,
    count: u64,
}

/// An accumulator as nodes send it to each other. Floats are sent as bits, because a sum may be infinite.
#[derive(Serialize, Deserialize)]
pub(super) enum Partial {
    Total(i128, Option<(u64, u64)>, u64),
    Extreme(serde_json::Value),
}

impl Accumulator {
    pub(super) fn new(measure: Measure) -> Self {
        match measure {
            Measure::Sum => Accumulator::Sum(Total::default()),
            Measure::Avg => Accumulator::Avg(Total::default()),
            Measure::Min => Accumulator::Min(Value::Null),
            Measure::Max => Accumulator::Max(Value::Null),
        }
    }

    /// `value` must be a scalar.
    #[inline]
    pub(super) fn add(&mut self, value: &Found<'_>) {
        let order = |kept: &Value| value.order(&kept.into());
        let owned = || Value::scalar(value.clone()).unwrap_or(Value::Null);
        match (self, value) {
            (_, Found::Null) => {}
            (Accumulator::Sum(total) | Accumulator::Avg(total), Found::Number(number)) => total.add(*number),
            (Accumulator::Min(least), _) if *least == Value::Null || order(least).is_lt() => *least = owned(),
            (Accumulator::Max(greatest), _) if order(greatest).is_gt() => *greatest = owned(),
            _ => {}
        }
    }

    pub(super) fn partial(&self) -> Partial {
        match self {
            Accumulator::Sum(total) | Accumulator::Avg(total) => {
                let others = total.has_others.then(|| (total.others.to_bits(), total.lost.to_bits()));
                Partial::Total(total.whole, others, total.count)
            }
            Accumulator::Min(value) | Accumulator::Max(value) => Partial::Extreme(value.into()),
        }
    }

    /// Adds the state of the same function over other rows. Returns `None` if it is that of another function.
    pub(super) fn merge(&mut self, partial: &Partial) -> Option<()> {
        match (&mut *self, partial) {
            (Accumulator::Sum(total) | Accumulator::Avg(total), Partial::Total(whole, others, count)) => {
                total.whole = total.whole.checked_add(*whole)?;
                total.count = total.count.checked_add(*count)?;
                if let Some((others, lost)) = others {
                    total.add_float(f64::from_bits(*others));
                    total.lost += f64::from_bits(*lost);
                }
            }
            (Accumulator::Min(_) | Accumulator::Max(_), Partial::Extreme(value)) => {
                self.add(&Found::from(&Value::try_from(value).ok()?));
            }
            _ => return None,
        }
        Some(())
    }

    /// Bytes of the text that it keeps.
    pub(super) fn text_len(&self) -> usize {
        match self {
            Accumulator::Sum(_) | Accumulator::Avg(_) => 0,
            Accumulator::Min(value) | Accumulator::Max(value) => text_len(value),
        }
    }

    pub(super) fn json(&self) -> Result<String> {
        let rounded = match self {
            Accumulator::Min(value) | Accumulator::Max(value) => return Ok(json(value)),
            Accumulator::Sum(total) if !total.has_others => return Ok(total.whole.to_string()),
            Accumulator::Avg(total) if total.count == 0 => return Ok(json(&Value::Null)),
            Accumulator::Sum(total) => total.rounded(),
            Accumulator::Avg(total) => total.rounded() / total.count as f64,
        };
        match rounded.is_finite() {
            true => Ok(serde_json::Value::from(rounded).to_string()),
            false => Err(Error::invalid(
                "a sum overflows the largest floating-point number (1.8e308)",
            )),
        }
    }
}

impl Total {
    fn add(&mut self, number: Number) {
        self.count += 1;
        if let Some(whole) = number.as_integer() {
            self.whole += whole;
            return;
        }
        self.add_float(number.as_f64());
    }

    fn add_float(&mut self, number: f64) {
        let sum = self.others + number;
        self.lost += match self.others.abs() >= number.abs() {
            true => (self.others - sum) + number,
            false => (number - sum) + self.others,
        };
        (self.others, self.has_others) = (sum, true);
    }

    fn rounded(&self) -> f64 {
        self.whole as f64 + self.others + self.lost
    }
}
