//! Functions on ranges and counts: `generate_series`, `width_bucket`, `pg_size_pretty` and `num_nulls`.

use std::cmp::Ordering;

use super::arithmetic::Rounding::{Floor, TowardZero};
use super::integer::check_range;
use super::numeric::Numeric;
use crate::Type::{Any, AnyArray, AnyElement, Float8, Int4, Int8, Numeric as N, Text};
use crate::{Call, Error, Function, Result, Value, compare};

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("generate_series", &[Int4, Int4], Int4, integer_series).set(&[]),
    Function::new("generate_series", &[Int4, Int4, Int4], Int4, integer_series).set(&[]),
    Function::new("generate_series", &[Int8, Int8], Int8, integer_series).set(&[]),
    Function::new("generate_series", &[Int8, Int8, Int8], Int8, integer_series).set(&[]),
    Function::new("generate_series", &[N, N], N, numeric_series).set(&[]),
    Function::new("generate_series", &[N, N, N], N, numeric_series).set(&[]),
    Function::new("width_bucket", &[Float8, Float8, Float8, Int4], Int4, width_bucket_float),
    Function::new("width_bucket", &[N, N, N, Int4], Int4, width_bucket_numeric),
    Function::new("width_bucket", &[AnyElement, AnyArray], Int4, width_bucket_array),
    Function::new("pg_size_pretty", &[Int8], Text, |a, _| pretty_size(&a[0].int().into())),
    Function::new("pg_size_pretty", &[N], Text, |a, _| pretty_size(a[0].numeric())),
    Function::new("num_nulls", &[Any], Int4, |a, _| Ok(count_nulls(a).into())).variadic().accepts_null(),
    Function::new("num_nonnulls", &[Any], Int4, |a, _| Ok((a.len() as i64 - count_nulls(a)).into())).variadic().accepts_null(),
];

fn integer_series(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [start, stop, step] = [a[0].int(), a[1].int(), a.get(2).map_or(1, Value::int)].map(i128::from);
    let count = (stop - start + step)
        .checked_div(step)
        .ok_or_else(zero_step_error)?
        .max(0);
    let bytes = usize::try_from(count * size_of::<Value>() as i128);
    call.session.check_size(bytes.unwrap_or(usize::MAX))?;
    Ok(Value::Array(
        (0..count).map(|at| Value::Int((start + at * step) as i64)).collect(),
    ))
}

fn numeric_series(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let step = a.get(2).map_or(const { &Numeric::ONE }, Value::numeric);
    if !a.iter().all(|it| it.numeric().is_finite()) {
        return Err(Error::invalid(
            "start value, stop value and step size cannot be NaN or infinity",
        ));
    } else if step.sign() == 0 {
        return Err(zero_step_error());
    }
    let (mut next, mut rows, mut bytes) = (a[0].numeric().clone(), Vec::new(), 0);
    while next.compare(a[1].numeric()) as i32 != step.sign() {
        bytes += size_of::<Value>() + next.size();
        call.session.check_size(bytes)?;
        let following = next.sum(step);
        rows.push(std::mem::replace(&mut next, following).into());
    }
    Ok(Value::Array(rows))
}

fn zero_step_error() -> Error {
    Error::invalid("step size cannot equal zero")
}

fn width_bucket_float(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [x, low, high] = [0, 1, 2].map(|at| a[at].float());
    width_bucket(a, call, !x.is_nan() && low.is_finite() && high.is_finite(), || {
        let position = a[3].int() as f64 * (x - low) / (high - low);
        match position < f64::from(i32::MAX) && (high - low).is_finite() {
            true => Ok((position + 1.0) as i64),
            false => Err(Error::unsupported("width_bucket with values this large")),
        }
    })
}

fn width_bucket_numeric(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [x, low, high] = [0, 1, 2].map(|at| a[at].numeric());
    width_bucket(a, call, !x.is_nan() && low.is_finite() && high.is_finite(), || {
        let position = x
            .subtract(low)?
            .product(&a[3].int().into())
            .divide(&high.subtract(low)?)?;
        Ok(position.round(0, Floor).to_integer(Int4)? + 1)
    })
}

/// `inside` computes the bucket of a value between the bounds.
fn width_bucket(a: &[Value], call: &Call<'_>, is_valid: bool, inside: impl Fn() -> Result<i64>) -> Result<Value> {
    let order = |left: usize, right: usize| compare(call.types[0], &a[left], &a[right]);
    let invalid = |message| Err(Error::new("2201G", message));
    let bucket = match order(1, 2) {
        _ if a[3].int() <= 0 => invalid("count must be greater than zero"),
        _ if !is_valid => invalid("the operand cannot be NaN, and lower and upper bounds must be finite"),
        Ordering::Equal => invalid("lower bound cannot equal upper bound"),
        direction if order(0, 1) == direction => Ok(0),
        direction if order(0, 2) != direction => Ok(a[3].int() + 1),
        _ => inside(),
    };
    Ok(check_range(Some(bucket?), Int4)?.into())
}

/// The binary search is written out because its probe order determines the result for an unsorted array.
fn width_bucket_array(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let thresholds = a[1].array();
    if count_nulls(thresholds) > 0 {
        return Err(Error::new("22004", "thresholds array must not contain NULLs"));
    }
    super::require_sortable(call.types[0])?;
    let mut range = 0..thresholds.len();
    while !range.is_empty() {
        let middle = range.start.midpoint(range.end);
        match compare(call.types[0], &a[0], &thresholds[middle]) {
            Ordering::Less => range.end = middle,
            _ => range.start = middle + 1,
        }
    }
    Ok((range.start as i64).into())
}

/// Uses the first unit in which the size is below 10,240.
fn pretty_size(bytes: &Numeric) -> Result<Value> {
    let is_below = |size: &Numeric, limit: i64| size.abs().compare(&limit.into()).is_lt();
    let divide = |size: &Numeric, by: i64| size.quotient(&by.into(), 0, TowardZero);
    if is_below(bytes, 10_240) {
        return Ok(format!("{bytes} bytes").into());
    }
    let (mut halves, mut units) = (divide(bytes, 512)?, &["kB", "MB", "GB", "TB", "PB"][..]);
    while units.len() > 1 && !is_below(&halves, 2 * 10_240 - 1) {
        (halves, units) = (divide(&halves, 1024)?, &units[1..]);
    }
    let rounded = divide(&halves.sum(&Numeric::new(halves.sign().into(), 0)), 2)?;
    Ok(format!("{rounded} {}", units[0]).into())
}

fn count_nulls(values: &[Value]) -> i64 {
    values.iter().filter(|it| it.is_null()).count() as i64
}
