//! Decimals of any length, for the numbers that neither a 64-bit integer nor a double holds.

use std::cmp::Ordering;
use std::fmt;

/// A decimal that needs more padding zeros is written with an exponent.
const MAX_PADDING: i64 = 40;

/// The value is 0.`digits` × 10^`exponent`. Each value has one representation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decimal {
    is_negative: bool,
    /// Has no leading or trailing zeros, so it is empty for zero.
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// `text` must be a valid number.
    pub(super) fn parse(text: &str) -> Self {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        let digits = all.trim_start_matches('0');
        if digits.is_empty() {
            return Decimal::default();
        }
        let limit = if exponent.starts_with('-') { i64::MIN } else { i64::MAX } / 2;
        let exponent = exponent.parse().unwrap_or(limit).clamp(i64::MIN / 2, i64::MAX / 2);
        Decimal {
            is_negative: unsigned.len() < text.len(),
            exponent: exponent + digits.len() as i64 - fraction.len() as i64,
            digits: digits.trim_end_matches('0').to_owned(),
        }
    }

    /// The value without its fraction, if that has 1 to 20 digits.
    pub(super) fn truncated(&self) -> Option<i128> {
        let width = usize::try_from(self.exponent).ok().filter(|width| *width <= 20)?;
        let magnitude: i128 = format!("{:0<width$.width$}", self.digits).parse().ok()?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    pub(super) fn digit_count(&self) -> usize {
        self.digits.len()
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        let magnitudes = [self, other].map(|it| (!it.digits.is_empty(), it.exponent, &it.digits));
        match (self.is_negative, other.is_negative) {
            (false, false) => magnitudes[0].cmp(&magnitudes[1]),
            (true, true) => magnitudes[1].cmp(&magnitudes[0]),
            (one, other) => other.cmp(&one),
        }
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Writes a JSON number.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Decimal { digits, exponent, .. } = self;
        let (sign, length) = (if self.is_negative { "-" } else { "" }, digits.len() as i64);
        let zeros = |count: i64| "0".repeat(count as usize);
        match *exponent {
            _ if digits.is_empty() => f.write_str("0"),
            point if point < -MAX_PADDING || point > length + MAX_PADDING => {
                write!(f, "{sign}{digits}e{}", point - length)
            }
            point @ ..=0 => write!(f, "{sign}0.{}{digits}", zeros(-point)),
            point if point >= length => write!(f, "{sign}{digits}{}", zeros(point - length)),
            point => write!(f, "{sign}{}.{}", &digits[..point as usize], &digits[point as usize..]),
        }
    }
}
