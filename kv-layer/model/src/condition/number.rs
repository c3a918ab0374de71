//! Totally ordered JSON numbers: 64-bit integers are exact, all others are `f64`.

use std::cmp::Ordering;
use std::fmt;

/// 2^53. Beyond this magnitude, `f64` cannot represent every integer.
const EXACT_F64_LIMIT: f64 = 9_007_199_254_740_992.0;
/// 2^64. Integers of smaller magnitude are formatted with all their digits.
const INTEGER_LIMIT: f64 = 18_446_744_073_709_551_616.0;

/// A number. 1 and 1.0 are the same, and so are 0 and −0; integers from `i64::MIN` to `u64::MAX` are exact.
///
/// Stored as the value rounded down to an `f64`, plus a remainder. The remainder is at most 2047, and nonzero only for
/// integers that `f64` cannot represent. The `f64` is finite and never −0, so each number has one representation.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Number {
    floor: f64,
    rest: u16,
}

impl Number {
    /// Parses a number literal from JSON or a condition. Values outside the range of `f64` are clamped.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix('-').unwrap_or(text);
        if !digits.starts_with(|char: char| char.is_ascii_digit()) {
            return None;
        }
        if let Ok(number) = text.parse::<i64>() {
            return Some(number.into());
        }
        if let Ok(number) = text.parse::<u64>() {
            return Some(number.into());
        }
        let number: f64 = text.parse().ok()?;
        Some(Self::from_finite(number.clamp(f64::MIN, f64::MAX)))
    }

    /// Converts a float. Returns `None` for infinity and NaN.
    pub fn from_f64(number: f64) -> Option<Self> {
        number.is_finite().then(|| Self::from_finite(number))
    }

    /// Also takes the infinities and NaN, which sorts last. The result may only be ordered and encoded.
    pub(crate) fn sort_key_of(float: f64) -> Self {
        Number {
            floor: if float.is_nan() { f64::NAN.abs() } else { float + 0.0 },
            rest: 0,
        }
    }

    fn from_finite(finite: f64) -> Self {
        Number {
            floor: finite + 0.0,
            rest: 0,
        }
    }

    /// `integer` comes from an `i64` or `u64`, so both conversions to `i128` are exact.
    #[inline(never)]
    fn from_integer(integer: i128) -> Self {
        let nearest = integer as f64;
        let floor = if nearest as i128 > integer {
            nearest.next_down()
        } else {
            nearest
        };
        Number {
            floor,
            rest: (integer - floor as i128) as u16,
        }
    }

    /// The exact value, if it is an integer with a magnitude below 2^64.
    #[inline(never)]
    fn to_exact_integer(self) -> Option<i128> {
        (self.floor.fract() == 0.0 && self.floor.abs() < INTEGER_LIMIT)
            .then(|| self.floor as i128 + i128::from(self.rest))
    }

    /// The value, if it fits an `i64` or a `u64`.
    #[inline]
    pub fn as_integer(self) -> Option<i128> {
        if self.floor.abs() < EXACT_F64_LIMIT {
            let integer = self.floor as i64;
            return (integer as f64 == self.floor).then_some(integer.into());
        }
        self.to_exact_integer().filter(|integer| *integer >= i64::MIN.into())
    }

    /// The value as a float. Only large integers lose precision; [`Number::as_integer`] returns those exactly.
    pub fn as_f64(self) -> f64 {
        self.floor
    }

    /// Appends an order-preserving, prefix-free encoding.
    pub(crate) fn encode(self, bytes: &mut Vec<u8>) {
        let bits = self.floor.to_bits();
        let negative = bits >> 63 == 1;
        let sortable = if negative { !bits } else { bits | 1 << 63 };
        bytes.extend_from_slice(&sortable.to_be_bytes());
        if self.floor.abs() >= EXACT_F64_LIMIT {
            bytes.extend_from_slice(&self.rest.to_be_bytes());
        }
    }

    pub(crate) fn to_json(self) -> serde_json::Value {
        match self.to_exact_integer() {
            Some(integer) => match i64::try_from(integer) {
                Ok(integer) => integer.into(),
                Err(_) => u64::try_from(integer).map_or(self.floor.into(), Into::into),
            },
            None => self.floor.into(),
        }
    }
}

impl From<i64> for Number {
    #[inline]
    fn from(number: i64) -> Self {
        // Conversions between `i128` and `f64` are slow, and would run speculatively if they were inlined.
        if number.unsigned_abs() < EXACT_F64_LIMIT as u64 {
            return Self::from_finite(number as f64);
        }
        Self::from_integer(number.into())
    }
}

impl From<u64> for Number {
    fn from(number: u64) -> Self {
        Self::from_integer(number.into())
    }
}

impl Eq for Number {}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        self.floor.total_cmp(&other.floor).then(self.rest.cmp(&other.rest))
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to_exact_integer() {
            Some(integer) => write!(f, "{integer}"),
            None => write!(f, "{:?}", self.floor),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_numbers_to_canonical_form() {
        let parse = |text| Number::parse(text).unwrap();
        assert_eq!(
            (parse("1"), parse("0"), parse("1e2")),
            (parse("1.0"), parse("-0.0"), parse("100"))
        );
        assert!(parse("9007199254740992") < parse("9007199254740993"));
        assert!(parse("18446744073709551614") < parse("18446744073709551615"));
        assert!(parse("-9223372036854775808") < parse("-9223372036854775807"));
        assert_eq!(parse("1e999"), Number::from_f64(f64::MAX).unwrap());
        assert_eq!(parse("18446744073709551615").to_string(), "18446744073709551615");
        assert_eq!(
            (parse("0.1").to_string(), parse("1e300").to_string()),
            ("0.1".into(), "1e300".into())
        );
        for text in ["", "-", "x", "inf", "-inf", "NaN", "+1", ".5", "0x10", "1_000", "--1"] {
            assert_eq!(Number::parse(text), None, "{text}");
        }
        assert_eq!(Number::from_f64(f64::NAN), None);
    }

    proptest! {
        #[test]
        fn integers_are_exact(a: i64, b: u64, near in -3_i64..3) {
            let next = a.saturating_add(near);
            prop_assert_eq!(Number::from(a).cmp(&Number::from(next)), a.cmp(&next));
            prop_assert_eq!(Number::from(a).cmp(&Number::from(b)), i128::from(a).cmp(&i128::from(b)));
            prop_assert_eq!((Number::from(a).to_string(), Number::from(b).to_string()), (a.to_string(), b.to_string()));
        }

        #[test]
        fn floats_preserve_order_and_round_trip(a: f64, b: f64) {
            if let (Some(one), Some(other)) = (Number::from_f64(a), Number::from_f64(b)) {
                prop_assert_eq!(Some(one.cmp(&other)), a.partial_cmp(&b));
                prop_assert_eq!(Number::parse(&one.to_string()), Some(one));
            }
        }
    }
}
