//! Operators and functions on integers. They compute in `i64`, and check the result against the type of the call.

use num_integer::Integer;

use super::{division_by_zero, trim};
use crate::Type::{Bool, Int2, Int4, Int8, Text};
use crate::{Call, Error, Function, Result, Type, Value};

/// An operator on every pair of integer types.
macro_rules! each_type_pair {
    ($name:literal, $body:expr) => {
        each_type_pair!($name, $body, Int2 Int2 Int2, Int2 Int4 Int4, Int2 Int8 Int8, Int4 Int2 Int4, Int4 Int4 Int4, Int4 Int8 Int8,
            Int8 Int2 Int8, Int8 Int4 Int8, Int8 Int8 Int8)
    };
    ($name:literal, $body:expr, $($left:ident $right:ident $returns:ident),*) => {{
        const BODY: crate::Body = $body;
        &[$(Function::new($name, &[$left, $right], $returns, BODY)),*]
    }};
}

macro_rules! each_width {
    ($($of:ident),*) => {&[$(
        Function::new("%", &[$of, $of], $of, remainder),
        Function::new("mod", &[$of, $of], $of, remainder),
        Function::new("+", &[$of], $of, |a, _| Ok(a[0].clone())),
        Function::new("-", &[$of], $of, |a, call| result(a[0].int().checked_neg(), call)),
        Function::new("@", &[$of], $of, |a, call| result(a[0].int().checked_abs(), call)),
        Function::new("abs", &[$of], $of, |a, call| result(a[0].int().checked_abs(), call)),
        Function::new("~", &[$of], $of, |a, _| Ok((!a[0].int()).into())),
        Function::new("&", &[$of, $of], $of, |a, _| Ok((a[0].int() & a[1].int()).into())),
        Function::new("|", &[$of, $of], $of, |a, _| Ok((a[0].int() | a[1].int()).into())),
        Function::new("#", &[$of, $of], $of, |a, _| Ok((a[0].int() ^ a[1].int()).into())),
        Function::new("<<", &[$of, Int4], $of, |a, _| Ok(shift(a, $of, i64::wrapping_shl))),
        Function::new(">>", &[$of, Int4], $of, |a, _| Ok(shift(a, $of, i64::wrapping_shr))),
    )*]};
}

pub(super) const ADD: &[Function] = each_type_pair!("+", |a, call| result(a[0].int().checked_add(a[1].int()), call));
pub(super) const SUBTRACT: &[Function] =
    each_type_pair!("-", |a, call| result(a[0].int().checked_sub(a[1].int()), call));
pub(super) const MULTIPLY: &[Function] =
    each_type_pair!("*", |a, call| result(a[0].int().checked_mul(a[1].int()), call));
pub(super) const DIVIDE: &[Function] =
    each_type_pair!("/", |a, call| result(a[0].int().checked_div(divisor(a)?), call));
pub(super) const OPERATORS: &[Function] = each_width!(Int2, Int4, Int8);

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("gcd", &[Int4, Int4], Int4, |a, call| gcd_or_lcm(a, call, i128::gcd)),
    Function::new("gcd", &[Int8, Int8], Int8, |a, call| gcd_or_lcm(a, call, i128::gcd)),
    Function::new("lcm", &[Int4, Int4], Int4, |a, call| gcd_or_lcm(a, call, i128::lcm)),
    Function::new("lcm", &[Int8, Int8], Int8, |a, call| gcd_or_lcm(a, call, i128::lcm)),
    Function::new("to_hex", &[Int4], Text, |a, _| Ok(format!("{:x}", a[0].int() as i32).into())),
    Function::new("to_hex", &[Int8], Text, |a, _| Ok(format!("{:x}", a[0].int()).into())),
    Function::new("booleq", &[Bool, Bool], Bool, |a, _| Ok((a[0] == a[1]).into())),
    Function::new("boolne", &[Bool, Bool], Bool, |a, _| Ok((a[0] != a[1]).into())),
];

/// Fails with an out-of-range error if `integer` is `None` or does not fit the type.
pub(super) fn check_range(integer: Option<i64>, of: Type) -> Result<i64> {
    let fitting = integer.filter(|it| wrap(*it, of) == *it);
    fitting.ok_or_else(|| Error::out_of_range(of))
}

/// Truncates an integer to the width of the type.
pub(super) fn wrap(integer: i64, of: Type) -> i64 {
    match of {
        Int2 => (integer as i16).into(),
        Int4 => (integer as i32).into(),
        Int8 => integer,
        _ => (integer as u32).into(),
    }
}

/// Reads an integer or an OID. An OID can be written as a negative `integer`.
pub(super) fn parse(text: &str, of: Type) -> Result<i64> {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    match trim(text).parse::<i64>() {
        Ok(integer) if wrap(integer, of) == integer => Ok(integer),
        Ok(integer) if of.is_oid() && wrap(integer, Int4) == integer => Ok(wrap(integer, of)),
        Err(error) if !matches!(error.kind(), PosOverflow | NegOverflow) => Err(Error::syntax(of, text)),
        _ => {
            let message = format!("value \"{text}\" is out of range for type {of}");
            Err(Error::new("22003", message))
        }
    }
}

fn result(integer: Option<i64>, call: &Call<'_>) -> Result<Value> {
    check_range(integer, call.returns).map(Value::Int)
}

fn divisor(a: &[Value]) -> Result<i64> {
    Some(a[1].int()).filter(|it| *it != 0).ok_or_else(division_by_zero)
}

fn remainder(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(a[0].int().wrapping_rem(divisor(a)?).into())
}

fn gcd_or_lcm(a: &[Value], call: &Call<'_>, compute: fn(&i128, &i128) -> i128) -> Result<Value> {
    result(compute(&a[0].int().into(), &a[1].int().into()).try_into().ok(), call)
}

/// The distance is taken modulo the width of the register, which has 32 bits for `smallint` too.
fn shift(a: &[Value], of: Type, shift: fn(i64, u32) -> i64) -> Value {
    let distance = a[1].int() as u32 % if of == Int8 { 64 } else { 32 };
    wrap(shift(a[0].int(), distance), of).into()
}
