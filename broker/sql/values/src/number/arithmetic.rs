//! Exact arithmetic on `numeric`, with PostgreSQL's result scales. Each operation tries `i128` first.

use num_bigint::BigInt;
use num_integer::Integer;
use num_traits::Signed;

use super::division_by_zero;
use super::numeric::{MAX_SCALE, Numeric, Repr, pow10};
use crate::{Error, Result, Type};

/// The maximum scale of an inexact result.
pub(super) const MAX_RESULT_SCALE: i64 = 1000;
/// The minimum number of significant digits of an inexact result.
pub(super) const MIN_SIGNIFICANT_DIGITS: i64 = 16;

#[derive(Clone, Copy)]
pub(super) enum Rounding {
    /// Rounds half away from zero.
    Nearest,
    TowardZero,
    Floor,
    Ceiling,
}

impl Rounding {
    pub(super) fn divide<T: Integer + Signed>(self, dividend: &T, divisor: &T) -> T {
        let (quotient, rest) = dividend.div_rem(divisor);
        let direction = rest.signum() * divisor.signum();
        let is_away = match self {
            Rounding::Nearest => rest.abs() >= divisor.abs() - rest.abs(),
            Rounding::TowardZero => false,
            Rounding::Floor => direction.is_negative(),
            Rounding::Ceiling => direction.is_positive(),
        };
        if is_away { quotient + direction } else { quotient }
    }
}

impl Numeric {
    /// `self + other`.
    pub fn add(&self, other: &Self) -> Result<Self> {
        self.sum(other).check_overflow()
    }

    /// `self - other`.
    pub fn subtract(&self, other: &Self) -> Result<Self> {
        self.add(&other.negate())
    }

    /// `self * other`.
    pub fn multiply(&self, other: &Self) -> Result<Self> {
        let product = self.product(other);
        match product.scale() > MAX_SCALE {
            true => product.round(MAX_SCALE.into(), Rounding::Nearest).check_overflow(),
            false => product.check_overflow(),
        }
    }

    /// `self / other`, with at least 16 significant digits.
    pub fn divide(&self, other: &Self) -> Result<Self> {
        let ((one, first), (two, second)) = (self.leading_base10000_digit(), other.leading_base10000_digit());
        let scale = MIN_SIGNIFICANT_DIGITS - 4 * (one - two - i64::from(first <= second));
        let scale = scale.max(self.scale().max(other.scale()).into());
        self.quotient(other, scale.min(MAX_RESULT_SCALE), Rounding::Nearest)
    }

    /// `-self`.
    pub fn negate(&self) -> Self {
        match self.0 {
            Repr::Small(unscaled, scale) if unscaled != i128::MIN => Numeric::new(-unscaled, scale),
            Repr::Infinity { is_negative } => Numeric::infinity(!is_negative),
            Repr::NaN => Numeric::NAN,
            _ => Numeric::from_big(-self.unscaled(), self.scale().into()),
        }
    }

    /// Rounds to the nearest value of the integer type `of`.
    pub fn to_integer(&self, of: Type) -> Result<i64> {
        match self.round(0, Rounding::Nearest).0 {
            Repr::Small(integer, _) => super::integer::check_range(integer.try_into().ok(), of),
            Repr::Big(..) => Err(Error::out_of_range(of)),
            Repr::NaN => Err(Error::new("0A000", format!("cannot convert NaN to {of}"))),
            Repr::Infinity { .. } => Err(Error::new("0A000", format!("cannot convert infinity to {of}"))),
        }
    }

    /// Adds to a running total. The limits are not checked; see [`Numeric::check_overflow`].
    #[inline]
    pub fn accumulate(&mut self, other: &Self) {
        if let (Repr::Small(total, scale), Repr::Small(next, next_scale)) = (&mut self.0, &other.0)
            && scale == next_scale
            && let Some(sum) = total.checked_add(*next)
        {
            *total = sum;
        } else {
            *self = self.sum(other);
        }
    }

    pub(super) fn abs(&self) -> Self {
        if self.sign() < 0 { self.negate() } else { self.clone() }
    }

    /// Adds without checking `numeric`'s size limits.
    pub(super) fn sum(&self, other: &Self) -> Self {
        if let Some((left, right, scale)) = self.align_scales_i128(other)
            && let Some(sum) = left.checked_add(right)
        {
            return Numeric::new(sum, scale);
        }
        match (self.is_finite(), other.is_finite()) {
            (true, true) => {
                let (left, right, scale) = self.align_scales_bigint(other);
                Numeric::from_big(left + right, scale)
            }
            (true, false) => other.clone(),
            (false, false) if self != other => Numeric::NAN,
            (false, _) => self.clone(),
        }
    }

    /// Multiplies without checking `numeric`'s size limits.
    pub(super) fn product(&self, other: &Self) -> Self {
        let (scale, sign) = (self.scale() + other.scale(), self.sign() * other.sign());
        if let (Repr::Small(left, _), Repr::Small(right, _)) = (&self.0, &other.0)
            && let Some(product) = left.checked_mul(*right)
        {
            Numeric::new(product, scale)
        } else if self.is_finite() && other.is_finite() {
            Numeric::from_big(self.unscaled() * other.unscaled(), scale.into())
        } else if self.is_nan() || other.is_nan() || sign == 0 {
            Numeric::NAN
        } else {
            Numeric::infinity(sign < 0)
        }
    }

    /// The quotient with `scale` decimals.
    pub(super) fn quotient(&self, other: &Self, scale: i64, rounding: Rounding) -> Result<Self> {
        match (self.is_finite(), other.is_finite()) {
            _ if self.is_nan() || other.is_nan() => return Ok(Numeric::NAN),
            _ if other.sign() == 0 => return Err(division_by_zero()),
            (false, false) => return Ok(Numeric::NAN),
            (false, true) => return Ok(Numeric::infinity(self.sign() != other.sign())),
            (true, false) => return Ok(Numeric::ZERO),
            (true, true) => {}
        }
        let shift = scale + i64::from(other.scale()) - i64::from(self.scale());
        if let (&Repr::Small(left, _), &Repr::Small(right, _)) = (&self.0, &other.0)
            && (0..=38).contains(&shift)
            && let Some(left) = left.checked_mul(10i128.pow(shift as u32))
            && left.min(right) != i128::MIN
        {
            return Ok(Numeric::new(rounding.divide(&left, &right), scale as u32));
        }
        let dividend = self.unscaled() * pow10(shift.max(0));
        let divisor = other.unscaled() * pow10((-shift).max(0));
        Numeric::from_big(rounding.divide(&dividend, &divisor), scale).check_overflow()
    }

    pub(super) fn remainder(&self, other: &Self) -> Result<Self> {
        if other.sign() == 0 && !self.is_nan() {
            Err(division_by_zero())
        } else if !self.is_finite() || other.is_nan() {
            Ok(Numeric::NAN)
        } else if !other.is_finite() {
            Ok(self.clone())
        } else if let Some((left, right, scale)) = self.align_scales_i128(other) {
            Ok(Numeric::new(left.wrapping_rem(right), scale))
        } else {
            let (left, right, scale) = self.align_scales_bigint(other);
            Ok(Numeric::from_big(left % right, scale))
        }
    }

    /// Rounds or pads to `scale` decimals. A negative scale rounds before the decimal point.
    pub(super) fn round(&self, scale: i64, rounding: Rounding) -> Self {
        let dropped = i64::from(self.scale()) - scale;
        match self.0 {
            Repr::NaN | Repr::Infinity { .. } => self.clone(),
            _ if dropped <= 0 => self.sum(&Numeric::new(0, scale as u32)),
            Repr::Small(unscaled, _) if scale >= 0 && dropped <= 38 => {
                Numeric::new(rounding.divide(&unscaled, &10i128.pow(dropped as u32)), scale as u32)
            }
            _ => Numeric::from_big(rounding.divide::<BigInt>(&self.unscaled(), &pow10(dropped)), scale),
        }
    }

    /// Removes trailing zeros after the decimal point.
    pub(super) fn trim_scale(&self) -> Self {
        let zeros = self.digits().bytes().rev().take_while(|it| *it == b'0').count();
        let scale = i64::from(self.scale()) - zeros as i64;
        self.round(if self.sign() == 0 { 0 } else { scale.max(0) }, Rounding::TowardZero)
    }

    /// The position and value of the first digit in base 10,000, in which PostgreSQL estimates the size of results.
    pub(super) fn leading_base10000_digit(&self) -> (i64, i64) {
        let exponent = self.exponent();
        let (weight, width) = (exponent.div_euclid(4), exponent.rem_euclid(4) as u32 + 1);
        let group = match self.0 {
            Repr::Small(unscaled, _) => match unscaled.unsigned_abs() {
                0 => 0,
                size if size.ilog10() >= width => (size / 10u128.pow(size.ilog10() + 1 - width)) as i64,
                size => (size * 10u128.pow(width - 1 - size.ilog10())) as i64,
            },
            Repr::Big(..) => self.digits()[..width as usize].parse().unwrap_or(0),
            _ => 0,
        };
        (weight, group)
    }
}
