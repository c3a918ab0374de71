//! Accumulators for declared columns. They take values as JSON text.

use std::cmp::Ordering;

use crate::Found;
use crate::columns::bigdecimal::RoundingMode;
use crate::columns::{BigDecimal, Datum, Scalar};
use crate::typed::{Collation, PlainDecimal};

/// An average has this many more fractional digits than the sum.
const AVERAGE_DIGITS: i64 = 20;

/// An exact sum of decimals.
#[derive(Debug, Default, Clone)]
pub(super) struct DecimalSum {
    /// Part of the sum, times 10^`scale`. Adding to it allocates nothing.
    small: i128,
    scale: u32,
    large: BigDecimal,
    pub(super) count: u64,
}

impl DecimalSum {
    /// Whether a value is a finite decimal.
    pub(super) fn accepts(json: &str) -> bool {
        PlainDecimal::of_json(json).is_some() || matches!(Scalar::Numeric(None).read(json), Some(Datum::Decimal(_)))
    }

    pub(super) fn add(&mut self, json: &str) {
        self.count += 1;
        if self.add_small(json).is_none()
            && let Some(Datum::Decimal(decimal)) = Scalar::Numeric(None).read(json)
        {
            self.large += decimal;
        }
    }

    fn add_small(&mut self, json: &str) -> Option<()> {
        let (addend, own_scale) = PlainDecimal::of_json(json)?.scaled();
        let scale = self.scale.max(own_scale);
        let rescale = |value: i128, from: u32| value.checked_mul(10_i128.checked_pow(scale - from)?);
        self.small = rescale(self.small, self.scale)?.checked_add(rescale(addend, own_scale)?)?;
        self.scale = scale;
        Some(())
    }

    /// Adds `digits` × 10^-`scale` without counting a term.
    pub(super) fn add_scaled(&mut self, digits: i128, scale: u32) {
        self.large += BigDecimal::new(digits.into(), scale.into());
    }

    pub(super) fn merge(&mut self, total: &str, count: u64) -> Option<()> {
        self.large += total.parse::<BigDecimal>().ok()?;
        self.count = self.count.checked_add(count)?;
        Some(())
    }

    /// The sum without trailing zeros.
    pub(super) fn total(&self) -> BigDecimal {
        (&self.large + BigDecimal::new(self.small.into(), self.scale.into())).normalized()
    }

    pub(super) fn average(&self) -> Option<BigDecimal> {
        let total = (self.count > 0).then(|| self.total())?;
        let scale = total.fractional_digit_count().max(0) + AVERAGE_DIGITS;
        let (digits, _) = total.with_scale(scale + 1).into_bigint_and_exponent();
        let quotient = BigDecimal::new(digits / self.count, scale + 1);
        Some(quotient.with_scale_round(scale, RoundingMode::HalfUp).normalized())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<Self>() + self.large.as_bigint_and_scale().0.bits() as usize / 8
    }
}

/// A minimum or maximum, as it is stored.
#[derive(Debug)]
pub(super) struct Extreme {
    collation: Collation,
    /// How a better value compares with the current one.
    wanted: Ordering,
    key: Found<'static>,
    json: Option<String>,
}

impl Extreme {
    pub(super) fn new(collation: Collation, wanted: Ordering) -> Self {
        Extreme {
            collation,
            wanted,
            key: Found::Null,
            json: None,
        }
    }

    pub(super) fn json(&self) -> &str {
        self.json.as_deref().unwrap_or("null")
    }

    /// Of equal values it keeps the least spelling, so that the result does not depend on the order of the rows.
    pub(super) fn add(&mut self, json: &str) {
        let key = self.collation.sort_key(&Found::Text(json.into()));
        let order = key.order(&self.key);
        if self
            .json
            .as_deref()
            .is_none_or(|best| order == self.wanted || order.is_eq() && json < best)
        {
            (self.key, self.json) = (key, Some(json.to_owned()));
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let key = if let Found::Text(key) = &self.key { key.len() } else { 0 };
        size_of::<Self>() + key + self.json.as_ref().map_or(0, String::len)
    }
}
