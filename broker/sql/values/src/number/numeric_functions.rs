//! Operators and exact functions on `numeric`.

use num_integer::Integer;

use super::arithmetic::Rounding::{self, Ceiling, Floor, Nearest, TowardZero};
use super::numeric::{MAX_DIGITS, MAX_SCALE, Numeric, overflow};
use crate::Type::{Int4, Int8, Numeric as N};
use crate::{Call, Error, Function, Result, Value};

/// 32,177! is the largest factorial that fits.
const MAX_FACTORIAL: i64 = 32_177;

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("+", &[N, N], N, |a, _| apply_binary_op(a, Numeric::add)),
    Function::new("-", &[N, N], N, |a, _| apply_binary_op(a, Numeric::subtract)),
    Function::new("*", &[N, N], N, |a, _| apply_binary_op(a, Numeric::multiply)),
    Function::new("/", &[N, N], N, |a, _| apply_binary_op(a, Numeric::divide)),
    Function::new("%", &[N, N], N, |a, _| apply_binary_op(a, Numeric::remainder)),
    Function::new("mod", &[N, N], N, |a, _| apply_binary_op(a, Numeric::remainder)),
    Function::new("div", &[N, N], N, |a, _| apply_binary_op(a, |x, y| x.quotient(y, 0, TowardZero))),
    Function::new("gcd", &[N, N], N, |a, _| apply_binary_op(a, |x, y| gcd_or_lcm(x, y, Integer::gcd))),
    Function::new("lcm", &[N, N], N, |a, _| apply_binary_op(a, |x, y| gcd_or_lcm(x, y, Integer::lcm))),
    Function::new("+", &[N], N, |a, _| Ok(a[0].clone())),
    Function::new("-", &[N], N, |a, _| Ok(a[0].numeric().negate().into())),
    Function::new("@", &[N], N, |a, _| Ok(a[0].numeric().abs().into())),
    Function::new("abs", &[N], N, |a, _| Ok(a[0].numeric().abs().into())),
    Function::new("sign", &[N], N, sign),
    Function::new("round", &[N], N, |a, _| round(a, Nearest)),
    Function::new("round", &[N, Int4], N, |a, _| round(a, Nearest)),
    Function::new("trunc", &[N], N, |a, _| round(a, TowardZero)),
    Function::new("trunc", &[N, Int4], N, |a, _| round(a, TowardZero)),
    Function::new("ceil", &[N], N, |a, _| round(a, Ceiling)),
    Function::new("ceiling", &[N], N, |a, _| round(a, Ceiling)),
    Function::new("floor", &[N], N, |a, _| round(a, Floor)),
    Function::new("scale", &[N], Int4, |a, _| Ok(scale(a[0].numeric()))),
    Function::new("min_scale", &[N], Int4, |a, _| Ok(scale(&a[0].numeric().trim_scale()))),
    Function::new("trim_scale", &[N], N, |a, _| Ok(a[0].numeric().trim_scale().into())),
    Function::new("factorial", &[Int8], N, factorial),
];

pub(super) fn apply_binary_op(a: &[Value], compute: impl Fn(&Numeric, &Numeric) -> Result<Numeric>) -> Result<Value> {
    compute(a[0].numeric(), a[1].numeric()).map(Value::Numeric)
}

fn round(a: &[Value], rounding: Rounding) -> Result<Value> {
    let scale = a.get(1).map_or(0, Value::int).clamp(-MAX_DIGITS - 1, MAX_SCALE.into());
    Ok(a[0].numeric().round(scale, rounding).check_overflow()?.into())
}

fn sign(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(match a[0].numeric() {
        x if x.is_nan() => Numeric::NAN.into(),
        x => Numeric::new(x.sign().into(), 0).into(),
    })
}

fn scale(x: &Numeric) -> Value {
    x.is_finite().then(|| x.scale()).into()
}

fn gcd_or_lcm(
    x: &Numeric,
    y: &Numeric,
    compute: fn(&num_bigint::BigInt, &num_bigint::BigInt) -> num_bigint::BigInt,
) -> Result<Numeric> {
    if !x.is_finite() || !y.is_finite() {
        return Ok(Numeric::NAN);
    }
    let (x, y, scale) = x.align_scales_bigint(y);
    // The library's binary algorithm is quadratic in the number of bits.
    if x.bits().max(y.bits()) > 1 << 15 {
        return Err(Error::unsupported(
            "gcd or lcm of numbers with about 10,000 digits or more",
        ));
    }
    Ok(Numeric::from_big(compute(&x, &y), scale))
}

fn factorial(a: &[Value], _: &Call<'_>) -> Result<Value> {
    match a[0].int() {
        ..0 => Err(Error::new("22003", "factorial of a negative number is undefined")),
        last @ ..=MAX_FACTORIAL => Ok(Numeric::from_big((1..=last).product(), 0).into()),
        _ => Err(overflow()),
    }
}
