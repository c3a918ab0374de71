//! The state of one group of a version-2 aggregate. Every number is added as the decimal that the source wrote, so a
//! sum depends neither on the order of its inputs nor on those that were retracted.
//!
//! ```text
//! totals   optional window end | int count | sum or extreme, for each measure
//! sum      int inputs | int style | int integers | optional scale
//!          with a scale: bytes unscaled sum of the other numbers | int NaNs | int infinities | int negative infinities
//! extreme  bytes input, empty if there is none or if the view retracts
//! ```

use model::Measure as AggregateFunction;
use model::columns::bigdecimal::num_bigint::BigInt;
use model::columns::bigdecimal::{RoundingMode, Zero};
use model::columns::{BigDecimal, parse_decimal};

use crate::FormatError;
use crate::definition::Measure;
use crate::entry::Member;
use crate::typed::{FLOAT_STYLE, UNTYPED_STYLE, sorted_value};
use crate::varint::{get_bytes, get_int, get_optional, put_bytes, put_int, put_optional};

const NON_FINITE: [&str; 3] = ["NaN", "inf", "-inf"];
/// An average that becomes a float is first computed with this many more digits than the sum has.
const FLOAT_GUARD_DIGITS: i64 = 40;

#[derive(Debug)]
pub(crate) struct Totals {
    window_end_ms: Option<i64>,
    pub(crate) count: i64,
    measures: Vec<Accumulator>,
}

#[derive(Debug)]
enum Accumulator {
    Sum(Sum),
    Extreme(Vec<u8>),
}

#[derive(Debug, Default)]
struct Sum {
    inputs: i64,
    style: i64,
    /// The sum of the inputs that are integers of 64 bits, which need no allocation.
    integers: i128,
    others: BigDecimal,
    /// The number of inputs of each kind in [`NON_FINITE`].
    non_finite: [i64; 3],
}

impl Totals {
    pub(crate) fn new(window_end_ms: Option<i64>, measures: &[Measure]) -> Self {
        let empty = |measure: &Measure| match measure.is_extreme() {
            true => Accumulator::Extreme(Vec::new()),
            false => Accumulator::Sum(Sum::default()),
        };
        Totals {
            window_end_ms,
            count: 0,
            measures: measures.iter().map(empty).collect(),
        }
    }

    /// Adds a member to the count and the sums if `sign` is 1, and retracts it if it is -1.
    pub(crate) fn add(&mut self, member: Member<'_>, sign: i64) -> Result<(), FormatError> {
        self.count += sign;
        if self.count < 0 {
            return Err(FormatError("a row was retracted from an empty group".to_owned()));
        }
        for (accumulator, input) in self.measures.iter_mut().zip(member.each_input()) {
            if let (Accumulator::Sum(sum), [_, ..]) = (accumulator, input) {
                let added = sum.add(input, sign);
                added.ok_or_else(|| FormatError("the input of a sum is not a number".to_owned()))?;
            }
        }
        Ok(())
    }

    /// Updates the minimums and maximums of a view that never retracts.
    pub(crate) fn keep_extremes(&mut self, member: Member<'_>, measures: &[Measure]) {
        for ((accumulator, input), measure) in self.measures.iter_mut().zip(member.each_input()).zip(measures) {
            if let (Accumulator::Extreme(best), [_, ..]) = (accumulator, input)
                && (best.is_empty() || (input > &best[..]) == (measure.function == AggregateFunction::Max))
            {
                input.clone_into(best);
            }
        }
    }

    /// The group's row: the fields of the JSON object `group`, the count, and the measures. `ranked` returns the
    /// extreme of a measure of a view that retracts.
    pub(crate) fn to_row_json<'a>(
        &'a self,
        group: &[u8],
        measures: &[Measure],
        ranked: impl Fn(usize) -> Option<&'a [u8]>,
    ) -> Vec<u8> {
        let mut row = group.strip_suffix(b"}").unwrap_or(group).to_vec();
        let comma = if row.len() > 1 { "," } else { "" };
        row.extend(format!("{comma}\"count\":{}", self.count).bytes());
        for (slot, (accumulator, measure)) in self.measures.iter().zip(measures).enumerate() {
            row.push(b',');
            model::json::push_text(&measure.column, &mut row);
            row.push(b':');
            match accumulator {
                Accumulator::Sum(sum) => row.extend(sum.to_json(measure).bytes()),
                Accumulator::Extreme(best) if !best.is_empty() => row.extend(sorted_value(best)),
                Accumulator::Extreme(_) => row.extend(ranked(slot).map_or(&b"null"[..], sorted_value)),
            }
        }
        row.push(b'}');
        row
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32);
        put_optional(&mut out, self.window_end_ms);
        put_int(&mut out, self.count);
        for accumulator in &self.measures {
            match accumulator {
                Accumulator::Sum(sum) => sum.encode(&mut out),
                Accumulator::Extreme(best) => put_bytes(&mut out, best),
            }
        }
        out
    }

    pub(crate) fn decode(mut bytes: &[u8], measures: &[Measure]) -> Result<Self, FormatError> {
        let mut totals = Totals::new(get_optional(&mut bytes)?, measures);
        totals.count = get_int(&mut bytes)?;
        for accumulator in &mut totals.measures {
            match accumulator {
                Accumulator::Sum(sum) => *sum = Sum::decode(&mut bytes)?,
                Accumulator::Extreme(best) => *best = get_bytes(&mut bytes)?.to_vec(),
            }
        }
        Ok(totals)
    }
}

impl Sum {
    fn add(&mut self, mut input: &[u8], sign: i64) -> Option<()> {
        let style = get_int(&mut input).ok()?;
        self.style = if self.inputs == 0 { style } else { self.style.max(style) };
        let text = str::from_utf8(input).ok()?;
        self.inputs += sign;
        if let Ok(integer) = text.parse::<i64>() {
            self.integers += i128::from(integer) * i128::from(sign);
        } else if let Some(kind) = NON_FINITE.iter().position(|name| *name == text) {
            self.non_finite[kind] += sign;
        } else {
            let decimal = parse_decimal(text)?;
            self.others += if sign < 0 { -decimal } else { decimal };
        }
        Some(())
    }

    fn to_json(&self, measure: &Measure) -> String {
        match self.non_finite {
            _ if self.inputs == 0 => return "null".to_owned(),
            [0, 0, 0] => {}
            [0, _, 0] => return float_json(f64::INFINITY),
            [0, 0, _] => return float_json(f64::NEG_INFINITY),
            _ => return float_json(f64::NAN),
        }
        if measure.function == AggregateFunction::Sum
            && matches!(self.style, UNTYPED_STYLE | 0)
            && self.others.is_zero()
        {
            return self.integers.to_string();
        }
        let sum = (&self.others + BigDecimal::from(self.integers)).normalized();
        let scale = sum.fractional_digit_count().max(self.style).max(0);
        let float = |decimal: BigDecimal| float_json(decimal.to_string().parse().expect("a decimal is a valid float"));
        match (measure.function, self.style) {
            (AggregateFunction::Sum, FLOAT_STYLE) => float(sum),
            (AggregateFunction::Sum, _) => sum.with_scale(scale).to_plain_string(),
            (_, UNTYPED_STYLE | FLOAT_STYLE) => float(divide(&sum, self.inputs, scale + FLOAT_GUARD_DIGITS)),
            _ => divide(&sum, self.inputs, scale.max(quotient_scale(&sum, self.inputs))).to_plain_string(),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.inputs);
        put_int(out, self.style);
        put_int(out, self.integers);
        if self.others.is_zero() && self.non_finite == [0; 3] {
            return put_optional(out, None::<i64>);
        }
        let (unscaled, scale) = self.others.normalized().into_bigint_and_scale();
        put_optional(out, Some(scale));
        put_bytes(out, &unscaled.to_signed_bytes_be());
        self.non_finite.iter().for_each(|count| put_int(out, *count));
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, FormatError> {
        let mut sum = Sum {
            inputs: get_int(bytes)?,
            style: get_int(bytes)?,
            integers: get_int(bytes)?,
            ..Sum::default()
        };
        if let Some(scale) = get_optional(bytes)? {
            sum.others = BigDecimal::new(BigInt::from_signed_bytes_be(get_bytes(bytes)?), scale);
            sum.non_finite = [get_int(bytes)?, get_int(bytes)?, get_int(bytes)?];
        }
        Ok(sum)
    }
}

fn divide(sum: &BigDecimal, count: i64, scale: i64) -> BigDecimal {
    let (unscaled, _) = sum.with_scale(scale + 1).into_bigint_and_scale();
    BigDecimal::new(unscaled / count, scale + 1).with_scale_round(scale, RoundingMode::HalfUp)
}

/// PostgreSQL's scale of a quotient: 16 significant digits, estimated from the leading digits in base 10,000.
fn quotient_scale(sum: &BigDecimal, count: i64) -> i64 {
    let leading = |number: &BigDecimal| {
        let weight = (number.digits() as i64 - number.fractional_digit_count() - 1).div_euclid(4);
        (weight, number.abs().with_scale(-4 * weight).into_bigint_and_scale().0)
    };
    let ((sum_weight, sum_digit), (count_weight, count_digit)) = (leading(sum), leading(&count.into()));
    16 - 4 * (sum_weight - count_weight - i64::from(sum_digit <= count_digit))
}

fn float_json(float: f64) -> String {
    match float {
        f64::INFINITY => "\"Infinity\"".to_owned(),
        f64::NEG_INFINITY => "\"-Infinity\"".to_owned(),
        _ if float.is_nan() => "\"NaN\"".to_owned(),
        _ => serde_json::Value::from(float).to_string(),
    }
}
