//! `numeric`: its representation, order and text format.
//!
//! Invariant: a value is `Big` only if it does not fit `Small`, so equal values with equal scales are identical.

use std::cmp::Ordering;
use std::fmt;

use num_bigint::BigInt;
use num_traits::{Signed, ToPrimitive};

use super::trim;
use crate::{Error, Result, Type};

/// The maximum number of digits before the decimal point.
pub(super) const MAX_DIGITS: i64 = 131_072;
/// The maximum number of digits after the decimal point.
pub(super) const MAX_SCALE: u32 = 16_383;

/// A `numeric`. `==` is identity, so 1.0 differs from 1.00; see [`Numeric::compare`].
#[derive(Debug, Clone, PartialEq)]
pub struct Numeric(pub(super) Repr);

/// A finite value is stored as an unscaled integer and a scale.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Repr {
    Small(i128, u32),
    Big(Box<BigInt>, u32),
    Infinity { is_negative: bool },
    NaN,
}

impl Numeric {
    pub(super) const NAN: Numeric = Numeric(Repr::NaN);
    pub(super) const ZERO: Numeric = Numeric::new(0, 0);
    pub const ONE: Numeric = Numeric::new(1, 0);

    /// `unscaled / 10^scale`, displayed with `scale` decimals.
    pub const fn new(unscaled: i128, scale: u32) -> Self {
        Numeric(Repr::Small(unscaled, scale))
    }

    /// Parses PostgreSQL's text format.
    pub fn parse(text: &str) -> Result<Self> {
        let (trimmed, invalid) = (trim(text), || Error::syntax(Type::Numeric, text));
        let is_negative = trimmed.starts_with('-');
        let unsigned = trimmed.strip_prefix(['-', '+']).unwrap_or(trimmed);
        if unsigned.eq_ignore_ascii_case("inf") || unsigned.eq_ignore_ascii_case("infinity") {
            return Ok(Numeric::infinity(is_negative));
        } else if trimmed.eq_ignore_ascii_case("nan") {
            return Ok(Numeric::NAN);
        }
        let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, trim(exponent).parse::<i128>().map_err(|_| invalid())?),
            None => (unsigned, 0),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = whole.bytes().chain(fraction.bytes());
        if whole.len() + fraction.len() == 0 || !digits.clone().all(|it| it.is_ascii_digit()) {
            return Err(invalid());
        } else if exponent.unsigned_abs() >= (1 << 30) - 1 {
            return Err(overflow());
        }
        let digits = digits.skip_while(|it| *it == b'0').map(|it| it - b'0');
        let (count, scale) = (digits.clone().count() as i64, fraction.len() as i64 - exponent as i64);
        if scale > MAX_SCALE.into() || (count > 0 && count - scale > MAX_DIGITS) {
            return Err(overflow());
        } else if count == 0 || (count <= 38 && scale >= 0) {
            let size = digits.fold(0, |sum, digit| sum * 10 + i128::from(digit));
            let unscaled = if is_negative { -size } else { size };
            return Ok(Numeric::new(unscaled, scale.max(0) as u32));
        }
        let size =
            BigInt::from_radix_be(num_bigint::Sign::Plus, &digits.collect::<Vec<_>>(), 10).ok_or_else(invalid)?;
        Ok(Numeric::from_big(if is_negative { -size } else { size }, scale))
    }

    /// Compares by value. NaN is greater than all numbers.
    pub fn compare(&self, other: &Self) -> Ordering {
        if let Some((left, right, _)) = self.align_scales_i128(other) {
            left.cmp(&right)
        } else if self.is_finite() && other.is_finite() {
            let (left, right, _) = self.align_scales_bigint(other);
            left.cmp(&right)
        } else {
            self.sign_sort_rank().cmp(&other.sign_sort_rank())
        }
    }

    /// The number of decimals that are displayed.
    pub fn scale(&self) -> u32 {
        match self.0 {
            Repr::Small(_, scale) | Repr::Big(_, scale) => scale,
            _ => 0,
        }
    }

    /// Whether it is neither NaN nor infinite.
    pub fn is_finite(&self) -> bool {
        matches!(self.0, Repr::Small(..) | Repr::Big(..))
    }

    /// Appends an order-preserving key: the sign class, the exponent, and the digits without trailing zeros. The last
    /// two are inverted for negative numbers.
    pub(crate) fn sort_key(&self, out: &mut Vec<u8>) {
        out.push(self.sign_sort_rank());
        if self.is_finite() && self.sign() != 0 {
            let (digits, start) = (self.digits(), out.len());
            out.extend((digits.len() as u32 + (1 << 30) - self.scale()).to_be_bytes());
            out.extend(digits.trim_end_matches('0').bytes().chain([0]));
            if self.sign() < 0 {
                out[start..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
    }

    /// The arguments of [`Numeric::new`], if it can create this value.
    #[inline]
    pub fn as_decimal(&self) -> Option<(i128, u32)> {
        match self.0 {
            Repr::Small(unscaled, scale) => Some((unscaled, scale)),
            _ => None,
        }
    }

    /// Heap memory usage in bytes.
    #[inline]
    pub fn size(&self) -> usize {
        match &self.0 {
            Repr::Big(unscaled, _) => size_of::<BigInt>() + unscaled.bits() as usize / 8,
            _ => 0,
        }
    }

    pub(super) const fn infinity(is_negative: bool) -> Self {
        Numeric(Repr::Infinity { is_negative })
    }

    /// A negative scale appends zeros. The limits are not checked; see [`Numeric::check_overflow`].
    pub(super) fn from_big(unscaled: BigInt, scale: i64) -> Self {
        if scale < 0 {
            return Numeric::from_big(unscaled * pow10(-scale), 0);
        }
        match unscaled.to_i128() {
            Some(small) => Numeric::new(small, scale as u32),
            None => Numeric(Repr::Big(Box::new(unscaled), scale as u32)),
        }
    }

    /// Fails if it has too many digits before the decimal point.
    #[inline]
    pub fn check_overflow(self) -> Result<Self> {
        match &self.0 {
            Repr::Big(unscaled, _) if unscaled.bits() > 3 * MAX_DIGITS as u64 && self.exponent() >= MAX_DIGITS => {
                Err(overflow())
            }
            _ => Ok(self),
        }
    }

    pub(super) fn is_nan(&self) -> bool {
        self.0 == Repr::NaN
    }

    /// -1, 0 or 1. NaN counts as positive.
    pub(super) fn sign(&self) -> i32 {
        match &self.0 {
            Repr::Small(unscaled, _) => i128::signum(*unscaled) as i32,
            Repr::Big(unscaled, _) if unscaled.is_negative() => -1,
            Repr::Infinity { is_negative: true } => -1,
            _ => 1,
        }
    }

    /// The value times `10^scale`, or 0 if it is not finite.
    pub(super) fn unscaled(&self) -> BigInt {
        match &self.0 {
            Repr::Small(unscaled, _) => BigInt::from(*unscaled),
            Repr::Big(unscaled, _) => (**unscaled).clone(),
            _ => BigInt::ZERO,
        }
    }

    /// The digits without sign, decimal point or leading zeros.
    pub(super) fn digits(&self) -> String {
        match &self.0 {
            Repr::Small(unscaled, _) => unscaled.unsigned_abs().to_string(),
            _ => self.unscaled().magnitude().to_string(),
        }
    }

    /// The power of ten of the first digit, or 0 for zero.
    pub(super) fn exponent(&self) -> i64 {
        let last = match self.0 {
            Repr::Small(0, _) => return 0,
            Repr::Small(unscaled, _) => unscaled.unsigned_abs().ilog10().into(),
            _ => self.digits().len() as i64 - 1,
        };
        last - i64::from(self.scale())
    }

    /// Both values as integers at the larger scale, if they fit.
    #[inline]
    pub(super) fn align_scales_i128(&self, other: &Self) -> Option<(i128, i128, u32)> {
        let (&Repr::Small(left, one), &Repr::Small(right, two)) = (&self.0, &other.0) else {
            return None;
        };
        Some(match one.cmp(&two) {
            Ordering::Equal => (left, right, one),
            Ordering::Less => (left.checked_mul(10i128.checked_pow(two - one)?)?, right, two),
            Ordering::Greater => (left, right.checked_mul(10i128.checked_pow(one - two)?)?, one),
        })
    }

    /// Both values as integers at the larger scale.
    pub(super) fn align_scales_bigint(&self, other: &Self) -> (BigInt, BigInt, i64) {
        let scale = self.scale().max(other.scale());
        let widen = |it: &Self| it.unscaled() * pow10((scale - it.scale()).into());
        (widen(self), widen(other), scale.into())
    }

    fn sign_sort_rank(&self) -> u8 {
        match self.0 {
            Repr::NaN => 5,
            Repr::Infinity { .. } => (2 + 2 * self.sign()) as u8,
            _ => (2 + self.sign()) as u8,
        }
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.sign() < 0 { "-" } else { "" };
        if !self.is_finite() {
            return write!(f, "{sign}{}", if self.is_nan() { "NaN" } else { "Infinity" });
        }
        let (digits, scale) = (self.digits(), self.scale() as usize);
        match digits.split_at(digits.len().saturating_sub(scale)) {
            (whole, "") => write!(f, "{sign}{whole}"),
            ("", fraction) => write!(f, "{sign}0.{fraction:0>scale$}"),
            (whole, fraction) => write!(f, "{sign}{whole}.{fraction}"),
        }
    }
}

impl From<i64> for Numeric {
    fn from(integer: i64) -> Self {
        Numeric::new(integer.into(), 0)
    }
}

/// `exponent` must not be negative.
pub(super) fn pow10(exponent: i64) -> BigInt {
    BigInt::from(10).pow(exponent as u32)
}

pub(super) fn overflow() -> Error {
    Error::new("22003", "value overflows numeric format")
}
