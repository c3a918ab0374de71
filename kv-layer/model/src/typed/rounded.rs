//! Tests that compare a decimal column with a double.
//!
//! A JSON argument or an `f64` may have lost digits before it became an operand, so the column is rounded too, as in PostgreSQL.
//! Its index stays exact: a lookup reads the decimals between the neighbouring doubles.

use std::ops::Range;

use super::Collation;
use crate::columns::Datum;
use crate::{ExtendedTest, FieldPath, Number, Test, Value, encode, json};

impl FieldPath {
    /// Whether this is a decimal column, the test has only numbers and nulls, and the exact digits of one are unknown.
    pub(super) fn is_rounded_for(&self, test: &Test) -> bool {
        if self.collation() != Some(Collation::Decimal) {
            return false;
        }
        let is_double = |(position, value): (usize, &Value)| {
            matches!(value, Value::Number(number) if may_be_rounded(*number))
                && self.literals.get(position, value).is_none()
        };
        let operands = operands(test);
        operands.iter().all(|it| matches!(it, Value::Number(_) | Value::Null))
            && operands.into_iter().enumerate().any(is_double)
    }

    /// Sorted, disjoint index ranges with every decimal that passes the test after rounding. `None` if the test is exact.
    pub(crate) fn rounded_ranges(&self, test: &Test) -> Option<Vec<Range<Vec<u8>>>> {
        if !self.is_rounded_for(test) {
            return None;
        }
        let between = |low, high| match (bound(low, f64::next_down), bound(high, f64::next_up)) {
            (Some(low), Some(high)) => ExtendedTest::Between(low, high).into(),
            _ => Test::IsNull,
        };
        let widened = match (test, test.extended()) {
            (Test::Lt(high) | Test::Lte(high), _) => vec![Test::Lte(bound(high, f64::next_up)?)],
            (Test::Gt(low) | Test::Gte(low), _) => vec![Test::Gte(bound(low, f64::next_down)?)],
            (_, Some(ExtendedTest::Between(low, high))) => vec![between(low, high)],
            _ => operands(test).into_iter().map(|it| between(it, it)).collect(),
        };
        let mut ranges: Vec<_> = widened.iter().flat_map(encode::ranges).collect();
        ranges.sort_by(|one, other| (&one.start, &one.end).cmp(&(&other.start, &other.end)));
        ranges.dedup_by(|next, previous| {
            let overlaps = next.start <= previous.end;
            if overlaps {
                previous.end = std::mem::take(&mut next.end);
            }
            overlaps
        });
        Some(ranges)
    }
}

/// Short integers count as exact, so that an equality on a decimal id can use the next field of an index.
pub(super) fn may_be_rounded(number: Number) -> bool {
    number
        .as_integer()
        .is_none_or(|it| it.abs() >= 10_i128.pow(json::PRESERVED_DIGITS as u32))
}

fn operands(test: &Test) -> Vec<&Value> {
    match (test, test.extended()) {
        (Test::Eq(it) | Test::Has(it) | Test::Lt(it) | Test::Lte(it) | Test::Gt(it) | Test::Gte(it), _) => vec![it],
        (Test::OneOf(values), _) => values.iter().collect(),
        (_, Some(ExtendedTest::Between(low, high))) => vec![low, high],
        _ => Vec::new(),
    }
}

/// The decimal key of the double next to an operand. `None` for null.
fn bound(operand: &Value, step: fn(f64) -> f64) -> Option<Value> {
    let Value::Number(number) = operand else { return None };
    let key = match step(number.as_f64()) {
        next if next.is_finite() => Collation::Decimal.key_of_json(&format!("{next:?}")),
        infinity => Collation::Decimal.key_of_datum(Datum::Float(infinity)),
    };
    Value::try_from_scalar(key?).ok()
}
