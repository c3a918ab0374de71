//! Operators and functions on floats. `real` is computed in `f64`, where double rounding adds no error.

use std::f64::consts::PI;

use super::float_format::normalize_nan;
use super::{division_by_zero, invalid_logarithm, invalid_power, negative_root};
use crate::Type::{Float4, Float8};
use crate::{Call, Error, Function, Result, Type, Value};

const RADIANS_PER_DEGREE: f64 = PI / 180.0;

macro_rules! operators {
    ($($left:ident $right:ident $returns:ident),*; $($of:ident),*) => {&[$(
        Function::new("+", &[$left, $right], $returns, |a, call| add(a[0].float(), a[1].float(), call.returns)),
        Function::new("-", &[$left, $right], $returns, |a, call| add(a[0].float(), -a[1].float(), call.returns)),
        Function::new("*", &[$left, $right], $returns, |a, call| multiply(a[0].float(), a[1].float(), call.returns)),
        Function::new("/", &[$left, $right], $returns, |a, call| divide(a[0].float(), a[1].float(), call.returns)),
    )* $(
        Function::new("+", &[$of], $of, |a, _| Ok(a[0].clone())),
        Function::new("-", &[$of], $of, |a, _| Ok(normalize_nan(-a[0].float()).into())),
        Function::new("@", &[$of], $of, |a, _| Ok(a[0].float().abs().into())),
        Function::new("abs", &[$of], $of, |a, _| Ok(a[0].float().abs().into())),
    )*]};
}

/// Functions of one `double precision`.
macro_rules! unary {
    ($($($name:literal)|+ => $compute:expr,)*) => {&[$($(
        Function::new($name, &[Float8], Float8, |a, _| apply(a[0].float(), $compute)),
    )+)*]};
}

pub(super) const OPERATORS: &[Function] =
    operators!(Float4 Float4 Float4, Float4 Float8 Float8, Float8 Float4 Float8, Float8 Float8 Float8; Float4, Float8);

#[rustfmt::skip]
pub(super) const UNARY: &[Function] = unary![
    "round" => |x| Ok(x.round_ties_even()),
    "trunc" => |x| Ok(x.trunc()),
    "ceil" | "ceiling" => |x| Ok(x.ceil()),
    "floor" => |x| Ok(x.floor()),
    "sign" => |x| Ok(f64::from(i8::from(x > 0.0) - i8::from(x < 0.0))),
    "sqrt" | "|/" => |x| if x < 0.0 { Err(negative_root()) } else { Ok(x.sqrt()) },
    // Rust's cube root differs from the C library's in the last digit.
    "||/" => |_| Err(Error::unsupported("the operator ||/, unlike cbrt,")),
    "exp" => |x| checked(x.exp(), x.is_infinite(), x.is_infinite()),
    "ln" => |x| logarithm(x, f64::ln),
    "log" | "log10" => |x| logarithm(x, f64::log10),
    "degrees" => |x| checked(x / RADIANS_PER_DEGREE, x.is_infinite(), x == 0.0),
    "radians" => |x| checked(x * RADIANS_PER_DEGREE, x.is_infinite(), x == 0.0),
    "sin" => |x| check_domain(x, x.sin()),
    "cos" => |x| check_domain(x, x.cos()),
    "tan" => |x| check_domain(x, x.tan()),
    "cot" => |x| check_domain(x, 1.0 / x.tan()),
    "asin" => |x| check_domain(x, x.asin()),
    "acos" => |x| check_domain(x, x.acos()),
    "atan" => |x| Ok(x.atan()),
    "sinh" => |x| Ok(x.sinh()),
    "cosh" => |x| Ok(x.cosh()),
    "tanh" => |x| Ok(x.tanh()),
];

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("^", &[Float8, Float8], Float8, power),
    Function::new("pow", &[Float8, Float8], Float8, power),
    Function::new("power", &[Float8, Float8], Float8, power),
    Function::new("atan2", &[Float8, Float8], Float8, |a, _| Ok(normalize_nan(a[0].float().atan2(a[1].float())).into())),
    Function::new("pi", &[], Float8, |_, _| Ok(PI.into())),
    Function::new("random", &[], Float8, |_, _| Ok(rand::random::<f64>().into())).volatile(),
];

/// Rounds to the type `of`. An infinite or zero result is an error, unless the matching flag allows it.
pub(super) fn checked_value(number: f64, of: Type, may_be_infinite: bool, may_be_zero: bool) -> Result<Value> {
    let number = if of == Float4 { (number as f32).into() } else { number };
    checked(number, may_be_infinite, may_be_zero).map(Value::Float)
}

pub(super) fn checked(number: f64, may_be_infinite: bool, may_be_zero: bool) -> Result<f64> {
    if number.is_infinite() && !may_be_infinite {
        Err(Error::new("22003", "value out of range: overflow"))
    } else if number == 0.0 && !may_be_zero {
        Err(Error::new("22003", "value out of range: underflow"))
    } else {
        Ok(normalize_nan(number))
    }
}

pub(super) fn add(x: f64, y: f64, of: Type) -> Result<Value> {
    checked_value(x + y, of, x.is_infinite() || y.is_infinite(), true)
}

fn multiply(x: f64, y: f64, of: Type) -> Result<Value> {
    checked_value(x * y, of, x.is_infinite() || y.is_infinite(), x == 0.0 || y == 0.0)
}

fn divide(x: f64, y: f64, of: Type) -> Result<Value> {
    if y == 0.0 && !x.is_nan() {
        return Err(division_by_zero());
    }
    checked_value(x / y, of, x.is_infinite(), x == 0.0 || y.is_infinite())
}

fn power(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (x, y) = (a[0].float(), a[1].float());
    if (x == 0.0 && y < 0.0) || (x < 0.0 && y.floor() != y && !y.is_nan()) {
        return Err(invalid_power(x == 0.0));
    }
    let is_infinite = x.is_infinite() || y.is_infinite();
    checked_value(x.powf(y), Float8, is_infinite, is_infinite || x == 0.0)
}

fn apply(x: f64, compute: impl Fn(f64) -> Result<f64>) -> Result<Value> {
    Ok(normalize_nan(compute(x)?).into())
}

fn logarithm(x: f64, compute: fn(f64) -> f64) -> Result<f64> {
    match x <= 0.0 {
        true => Err(invalid_logarithm(x == 0.0)),
        false => Ok(compute(x)),
    }
}

fn check_domain(x: f64, result: f64) -> Result<f64> {
    match result.is_nan() && !x.is_nan() {
        true => Err(Error::new("22003", "input is out of range")),
        false => Ok(result),
    }
}
