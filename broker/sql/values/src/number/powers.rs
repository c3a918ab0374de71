//! Roots, logarithms and powers of `numeric`.
//!
//! PostgreSQL chooses a result's scale from an estimate of its size. The estimates here are the same, and the digits are computed
//! in fixed point with guard digits.

use std::f64::consts::LN_10;

use num_bigint::BigInt;
use num_traits::{Signed, Zero};

use super::arithmetic::Rounding::{Nearest, TowardZero};
use super::arithmetic::{MAX_RESULT_SCALE, MIN_SIGNIFICANT_DIGITS};
use super::numeric::{MAX_DIGITS, Numeric, overflow, pow10};
use super::numeric_functions::apply_binary_op;
use super::{invalid_logarithm, invalid_power, negative_root};
use crate::Type::{Int4, Numeric as N};
use crate::{Error, Function, Result};

const GUARD_DIGITS: i64 = 20;
/// The maximum working precision of a series expansion, in digits.
const MAX_PRECISION: i64 = 5000;
/// `exp` overflows, or underflows to zero, for arguments of at least this magnitude.
const MAX_EXP_ARGUMENT: f64 = 6000.0;
/// Deliberately rounded to 15 digits: the rounding affects the scale of results near a power of ten.
#[expect(clippy::approx_constant)]
const LOG10_E: f64 = 0.434294481903252;
const TEN: Numeric = Numeric::new(10, 0);

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("sqrt", &[N], N, |a, _| Ok(sqrt(a[0].numeric())?.into())),
    Function::new("exp", &[N], N, |a, _| Ok(exp(a[0].numeric())?.into())),
    Function::new("ln", &[N], N, |a, _| Ok(ln(a[0].numeric())?.into())),
    Function::new("log", &[N], N, |a, _| Ok(log(&TEN, a[0].numeric())?.into())),
    Function::new("log10", &[N], N, |a, _| Ok(log(&TEN, a[0].numeric())?.into())),
    Function::new("log", &[N, N], N, |a, _| apply_binary_op(a, log)),
    Function::new("^", &[N, N], N, |a, _| apply_binary_op(a, power)),
    Function::new("pow", &[N, N], N, |a, _| apply_binary_op(a, power)),
    Function::new("power", &[N, N], N, |a, _| apply_binary_op(a, power)),
];

/// The square root of a finite number that is not negative.
pub(super) fn sqrt_with_scale(x: &Numeric, scale: i64) -> Numeric {
    let root = x.round(2 * scale + 2, TowardZero).unscaled().sqrt();
    Numeric::from_big(root, scale + 1).round(scale, Nearest)
}

fn sqrt(x: &Numeric) -> Result<Numeric> {
    match x.sign() {
        ..0 => Err(negative_root()),
        _ if !x.is_finite() => Ok(x.clone()),
        _ => Ok(sqrt_with_scale(
            x,
            result_scale(2 * x.leading_base10000_digit().0 + 1, [x]),
        )),
    }
}

fn exp(x: &Numeric) -> Result<Numeric> {
    if !x.is_finite() {
        return Ok(if x.sign() < 0 { Numeric::ZERO } else { x.clone() });
    }
    exp_with_scale(x, result_scale((approx_f64(x) * LOG10_E) as i32 as i64, [x]))
}

fn ln(x: &Numeric) -> Result<Numeric> {
    match x.sign() {
        sign @ ..=0 => Err(invalid_logarithm(sign == 0)),
        _ if !x.is_finite() => Ok(x.clone()),
        _ => ln_with_scale(x, result_scale(estimate_ln_magnitude(x), [x])),
    }
}

fn log(base: &Numeric, x: &Numeric) -> Result<Numeric> {
    let sign = base.sign().min(x.sign());
    match (base.is_finite(), x.is_finite()) {
        _ if base.is_nan() || x.is_nan() => Ok(Numeric::NAN),
        _ if sign <= 0 => Err(invalid_logarithm(sign == 0)),
        (false, false) => Ok(Numeric::NAN),
        (false, true) => Ok(Numeric::ZERO),
        (true, false) => Ok(x.clone()),
        (true, true) => {
            let exponent = estimate_ln_magnitude(x) - estimate_ln_magnitude(base);
            let scale = result_scale(exponent, [base, x]);
            let precision = scale + exponent.max(0) - estimate_ln_magnitude(base).min(0) + GUARD_DIGITS;
            ln_with_scale(x, precision)?.quotient(&ln_with_scale(base, precision)?, scale, Nearest)
        }
    }
}

fn power(x: &Numeric, y: &Numeric) -> Result<Numeric> {
    let is_whole = y.round(0, TowardZero).compare(y).is_eq();
    if x.is_nan() || y.is_nan() {
        let is_one = x.compare(&Numeric::ONE).is_eq() || y.sign() == 0;
        return Ok(if is_one { Numeric::ONE } else { Numeric::NAN });
    } else if (x.sign() == 0 && y.sign() < 0) || (x.sign() < 0 && !is_whole) {
        return Err(invalid_power(x.sign() == 0));
    }
    let size = match x.abs().compare(&Numeric::ONE) as i32 * y.sign() {
        _ if x.is_finite() && y.is_finite() => match y.to_integer(Int4) {
            Ok(count) if is_whole => integer_power(&x.abs(), count)?,
            _ => real_power(&x.abs(), y)?,
        },
        0 => Numeric::ONE,
        1 => Numeric::infinity(false),
        _ => Numeric::ZERO,
    };
    let is_negative = x.sign() < 0 && y.round(0, TowardZero).unscaled().bit(0);
    Ok(if is_negative { size.negate() } else { size })
}

fn integer_power(x: &Numeric, count: i64) -> Result<Numeric> {
    let scale = result_scale(0, [x]);
    // Compute the power exactly if it has few digits, which is cheaper than a series expansion, or if the result is too
    // large for a series.
    let exact_digits = (x.digits().len() as i64).max(x.scale().into()) * count.abs();
    let is_long = approx_f64(x).log10() * count as f64 > MAX_RESULT_SCALE as f64;
    if exact_digits > if is_long { 2 * MAX_DIGITS } else { MAX_PRECISION } {
        return match x.sign() {
            0 => Ok(Numeric::new(0, scale as u32)),
            _ => power_with_scale(x, &count.into(), scale),
        };
    }
    let unscaled = x.unscaled().pow(count.unsigned_abs() as u32);
    let exact = Numeric::from_big(unscaled, i64::from(x.scale()) * count.abs());
    match count {
        ..0 => Numeric::ONE.quotient(&exact, scale, Nearest),
        _ => exact.round(scale, Nearest).check_overflow(),
    }
}

fn real_power(x: &Numeric, y: &Numeric) -> Result<Numeric> {
    if x.sign() == 0 {
        return Ok(Numeric::new(0, MIN_SIGNIFICANT_DIGITS as u32));
    }
    let rough = (8 - estimate_ln_magnitude(x)).max(0);
    let exponent = approx_f64(&ln_with_scale(x, rough)?.product(y).round(rough, Nearest)) * LOG10_E;
    if exponent > MAX_EXP_ARGUMENT * LOG10_E {
        return Err(overflow());
    }
    power_with_scale(x, y, result_scale(exponent as i32 as i64, [x, y]))
}

fn power_with_scale(x: &Numeric, y: &Numeric, scale: i64) -> Result<Numeric> {
    let extra = y.exponent().max(0) + GUARD_DIGITS;
    let digits = approx_f64(&ln_with_scale(x, extra)?.product(y)) * LOG10_E;
    if digits > MAX_DIGITS as f64 {
        return Err(overflow());
    } else if digits > MAX_EXP_ARGUMENT * LOG10_E {
        return Err(too_precise());
    }
    exp_with_scale(
        &ln_with_scale(x, scale + digits.max(0.0) as i64 + extra)?.product(y),
        scale,
    )
}

/// Enough decimals for 16 digits of a result near `10^exponent`, and no fewer than the arguments have.
fn result_scale<const N: usize>(exponent: i64, arguments: [&Numeric; N]) -> i64 {
    let scales = arguments.iter().map(|it| i64::from(it.scale()));
    scales
        .fold(MIN_SIGNIFICANT_DIGITS - exponent, i64::max)
        .min(MAX_RESULT_SCALE)
}

fn approx_f64(x: &Numeric) -> f64 {
    x.to_string().parse().unwrap_or(f64::NAN)
}

/// Estimates the decimal exponent of `ln(x)` from the first two base-10,000 digits of `x`.
fn estimate_ln_magnitude(x: &Numeric) -> i64 {
    let distance = x.sum(&Numeric::new(-1, 0));
    if distance.abs().compare(&Numeric::new(1, 1)).is_le() {
        return distance.exponent();
    }
    let last = 4 * (x.leading_base10000_digit().0 - 1);
    let leading = x.digits().into_bytes().into_iter().chain(std::iter::repeat(b'0'));
    let leading = leading.take((x.exponent() - last + 1) as usize);
    let leading = leading.fold(0.0, |sum, digit| sum * 10.0 + f64::from(digit - b'0'));
    (leading.ln() + last as f64 * LN_10).abs().log10() as i64
}

fn ln_with_scale(x: &Numeric, scale: i64) -> Result<Numeric> {
    let precision = scale + GUARD_DIGITS;
    if precision > MAX_PRECISION {
        return Err(too_precise());
    }
    let one = pow10(precision);
    let mantissa = x.unscaled() * &one / pow10(x.exponent() + i64::from(x.scale()));
    let mut sum = ln_series(mantissa, &one);
    if x.exponent() != 0 {
        sum += ln_series(&one * 10, &one) * x.exponent();
    }
    Ok(Numeric::from_big(sum, precision).round(scale, Nearest))
}

/// `ln(x) = 2 atanh((x - 1) / (x + 1))`, after square roots have brought `x` near 1.
fn ln_series(mut x: BigInt, one: &BigInt) -> BigInt {
    let mut factor = 2;
    while x > one + (one >> 2) {
        (x, factor) = ((x * one).sqrt(), factor * 2);
    }
    let mut term = (&x - one) * one / (x + one);
    let (square, mut sum, mut odd) = (&term * &term / one, BigInt::ZERO, 1);
    while !term.is_zero() {
        sum += &term / odd;
        (term, odd) = (term * &square / one, odd + 2);
    }
    sum * factor
}

/// Sums the series for `x / 2^n`, and squares the sum `n` times.
fn exp_with_scale(x: &Numeric, scale: i64) -> Result<Numeric> {
    let size = approx_f64(x);
    if size >= MAX_EXP_ARGUMENT {
        return Err(overflow());
    } else if size <= -MAX_EXP_ARGUMENT {
        return Ok(Numeric::new(0, scale as u32));
    }
    let precision = scale + (size * LOG10_E).max(0.0) as i64 + GUARD_DIGITS;
    let (one, halvings) = (pow10(precision), size.abs().max(1.0).log2() as u32 + 6);
    let reduced = x.round(precision, Nearest).unscaled() >> halvings;
    let (mut sum, mut term, mut count) = (BigInt::ZERO, one.clone(), 1);
    while term.abs().is_positive() {
        sum += &term;
        (term, count) = (term * &reduced / &one / count, count + 1);
    }
    let result = (0..halvings).fold(sum, |it, _| &it * &it / &one);
    // Round twice. If the true value is exactly halfway between two results, the approximation may be just below it.
    // Rounding off the inexact guard digits first restores the tie, which then rounds up.
    let result = Numeric::from_big(result, precision).round(scale + GUARD_DIGITS / 2, Nearest);
    Ok(result.round(scale, Nearest))
}

fn too_precise() -> Error {
    Error::unsupported("a logarithm or power with thousands of digits")
}
