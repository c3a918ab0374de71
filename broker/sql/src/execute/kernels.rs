//! Computes one operation for whole arrays.
//!
//! Invariant: a kernel returns what the interpreter would return for each row, or fails. Its errors never reach the client.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray, StringBuilder};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::compute::{cast, max, min};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion::physical_expr_common::datum::apply_cmp;
use values::{Numeric, Type, Value};

use super::arrays::{Builder, POWERS_OF_TEN, unpack_numeric, unpack_short_numeric};
use super::lower_scalar::operator;
use crate::tree::{Comparison, is_noop_cast};
use crate::{Error, Fault, Result};

type Cast = fn(&ArrayRef) -> Result<ArrayRef>;

/// The error that leaves a batch to the interpreter.
pub(super) fn declined() -> Error {
    Fault::Unsupported.because("the kernel does not support these values")
}

/// `of` must be `numeric`, or a type that DataFusion compares natively.
pub(super) fn compare(comparison: Comparison, of: Type, left: &ArrayRef, right: &ArrayRef) -> Result<BooleanArray> {
    if of != Type::Numeric {
        let result = apply_cmp(operator(comparison), &left.clone().into(), &right.clone().into())?;
        return Ok(result.into_array(left.len())?.as_boolean().clone());
    }
    let nulls = NullBuffer::union(left.nulls(), right.nulls());
    let (left, right) = (left.as_binary::<i32>(), right.as_binary::<i32>());
    let holds = BooleanBuffer::collect_bool(left.len(), |row| {
        nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row))
            && comparison.holds(unpack_numeric(left.value(row)).compare(&unpack_numeric(right.value(row))))
    });
    Ok(BooleanArray::new(holds, nulls))
}

/// Whether [`arithmetic`] implements this operator.
pub(super) fn is_arithmetic(name: &str, operands: &[Type]) -> bool {
    match operands {
        [Type::Numeric, Type::Numeric] | [Type::Float8, Type::Float8] => matches!(name, "+" | "-" | "*" | "/"),
        [left, right] => left.is_integer() && right.is_integer() && matches!(name, "+" | "-" | "*" | "/" | "%"),
        _ => false,
    }
}

pub(super) fn arithmetic(name: &str, returns: Type, left: &ArrayRef, right: &ArrayRef) -> Result<ArrayRef> {
    let result = match (name, returns) {
        ("+", Type::Numeric) => map_numerics(left, right, Numeric::add, add_short)?,
        ("-", Type::Numeric) => map_numerics(left, right, Numeric::subtract, |a, b| add_short(a, (-b.0, b.1)))?,
        ("*", Type::Numeric) => map_numerics(left, right, Numeric::multiply, |a, b| Some((a.0 * b.0, a.1 + b.1)))?,
        ("/", Type::Numeric) => map_numerics(left, right, Numeric::divide, |_, _| None)?,
        ("+", _) => numeric::add(left, right)?,
        ("-", _) => numeric::sub(left, right)?,
        ("*", _) => numeric::mul(left, right)?,
        ("/", _) => numeric::div(left, right)?,
        _ => numeric::rem(left, right)?,
    };
    let is_in_range = match returns {
        Type::Int2 => fits::<i16>(&result),
        Type::Int4 => fits::<i32>(&result),
        // PostgreSQL reports overflow, underflow and division by zero, where Arrow returns an infinity, 0 or NaN.
        Type::Float8 => {
            let [left, right, result] = [left, right, &result].map(|it| it.as_primitive::<Float64Type>());
            let can_underflow = matches!(name, "*" | "/");
            let underflows = |row| result.value(row) == 0.0 && left.value(row) != 0.0 && right.value(row) != 0.0;
            (0..result.len()).all(|row| {
                (result.value(row).is_finite() && !(can_underflow && underflows(row))) || result.is_null(row)
            })
        }
        _ => true,
    };
    is_in_range.then_some(result).ok_or_else(declined)
}

pub(super) fn find_cast(from: Type, to: Type) -> Option<Cast> {
    Some(match to {
        _ if is_noop_cast(from, to) => |array| Ok(array.clone()),
        Type::Text if from == Type::Bpchar => |array| Ok(trim_padding(array.as_string())),
        Type::Float8 if from.is_integer() => |array| Ok(cast(array, &DataType::Float64)?),
        Type::Numeric if from.is_integer() => |array| {
            let mut results = Builder::new(Type::Numeric, array.len());
            for integer in array.as_primitive::<Int64Type>() {
                match integer {
                    Some(integer) => results.push_decimal(integer.into(), 0),
                    None => results.push(&Value::Null),
                }
            }
            Ok(results.finish())
        },
        _ => return None,
    })
}

/// Removes the trailing blanks, which are insignificant in a `character(n)`.
pub(super) fn trim_padding(texts: &StringArray) -> ArrayRef {
    let mut trimmed = StringBuilder::with_capacity(texts.len(), texts.len());
    let length = |text: &str| text.bytes().rposition(|byte| byte != b' ').map_or(0, |last| last + 1);
    for text in texts {
        trimmed.append_option(text.map(|text| &text[..length(text)]));
    }
    Arc::new(trimmed.finish())
}

/// Digits and a scale.
type Decimal = (i128, u32);

#[inline(always)]
fn add_short(left: Decimal, right: Decimal) -> Option<Decimal> {
    let scale = left.1.max(right.1);
    let widen = |it: Decimal| Some(it.0 * POWERS_OF_TEN[..=i64::MAX.ilog10() as usize].get((scale - it.1) as usize)?);
    Some((widen(left)? + widen(right)?, scale))
}

/// Arrow's decimal kernels do not apply: they have one scale per array, 76 digits at most, and no NaN.
/// `compute_short` is a shortcut for operands of 64 bits, whose result cannot overflow.
fn map_numerics(
    left: &ArrayRef,
    right: &ArrayRef,
    compute: impl Fn(&Numeric, &Numeric) -> values::Result<Numeric>,
    compute_short: impl Fn(Decimal, Decimal) -> Option<Decimal>,
) -> Result<ArrayRef> {
    let mut results = Builder::new(Type::Numeric, left.len());
    for pair in left.as_binary::<i32>().iter().zip(right.as_binary::<i32>()) {
        let (Some(left), Some(right)) = pair else {
            results.push(&Value::Null);
            continue;
        };
        let short = unpack_short_numeric(left).and_then(|left| compute_short(left, unpack_short_numeric(right)?));
        let result = short.or_else(|| {
            let (left, right) = (unpack_numeric(left), unpack_numeric(right));
            // Long numbers need the interpreter's checks for memory and cancellation.
            (left.size() + right.size() == 0).then(|| compute(&left, &right).ok()?.as_decimal())?
        });
        let (unscaled, scale) = result.filter(|it| it.1 < u8::MAX.into()).ok_or_else(declined)?;
        results.push_decimal(unscaled, scale);
    }
    Ok(results.finish())
}

fn fits<T: TryFrom<i64>>(integers: &ArrayRef) -> bool {
    let integers = integers.as_primitive::<Int64Type>();
    let mut extremes = min(integers).into_iter().chain(max(integers));
    extremes.all(|it| T::try_from(it).is_ok())
}
