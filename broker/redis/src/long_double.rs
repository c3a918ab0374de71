//! The arithmetic of `INCRBYFLOAT`. Redis uses C's `long double`, which on x86-64 has a 64-bit significand, and prints 17 decimals.

use num_bigint::{BigInt, BigUint, Sign};

const PRECISION: u64 = 64;
/// The binary exponent of the lowest representable bit.
const MIN_EXPONENT: i64 = -16_445;
const MAX_EXPONENT: i64 = 16_383;
/// Redis rejects longer input.
const MAX_LITERAL_BYTES: usize = 5 * 1024 - 1;
/// A non-zero literal with a larger exponent is out of range.
const MAX_LITERAL_EXPONENT: i64 = 40_000;
const DECIMALS: usize = 17;

/// `significand` × 2^`exponent`, or infinity of either sign.
#[derive(Debug)]
pub(crate) enum LongDouble {
    Finite { significand: BigInt, exponent: i64 },
    Infinite,
}

impl LongDouble {
    /// Reads a decimal or hexadecimal number. `None` if it is invalid or out of range.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text)
            .ok()
            .filter(|text| text.len() <= MAX_LITERAL_BYTES)?
            .to_ascii_lowercase();
        let sign = if text.starts_with('-') { Sign::Minus } else { Sign::Plus };
        let text = text.strip_prefix(['+', '-']).unwrap_or(&text);
        if matches!(text, "inf" | "infinity") {
            return Some(LongDouble::Infinite);
        }
        let (text, radix, separator) = text.strip_prefix("0x").map_or((text, 10, 'e'), |text| (text, 16, 'p'));
        let (digits, power) = text.split_once(separator).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let digits = whole
            .chars()
            .chain(fraction.chars())
            .map(|digit| Some(digit.to_digit(radix)? as u8));
        let digits = digits.collect::<Option<Vec<_>>>().filter(|digits| !digits.is_empty())?;
        let (number, power) = (
            BigUint::from_radix_be(&digits, radix)?,
            i64::from(power.parse::<i32>().ok()?),
        );
        if number.bits() == 0 {
            return Some(Self::rounded(BigInt::ZERO, 0));
        }
        if power.abs() > MAX_LITERAL_EXPONENT {
            return None;
        }
        let (number, exponent) = match (radix, power - fraction.len() as i64) {
            (16, _) => (number, power - 4 * fraction.len() as i64),
            (_, power @ 0..) => (number * power_of_ten(power as u32), 0),
            (_, power) => divide_with_sticky_bit(number, &power_of_ten(-power as u32)),
        };
        match Self::rounded(BigInt::from_biguint(sign, number), exponent) {
            LongDouble::Finite { significand, .. } if significand.bits() == 0 => None,
            LongDouble::Infinite => None,
            number => Some(number),
        }
    }

    fn rounded(number: BigInt, exponent: i64) -> Self {
        let (sign, magnitude) = number.into_parts();
        let excess = magnitude
            .bits()
            .saturating_sub(PRECISION)
            .max((MIN_EXPONENT - exponent).max(0) as u64);
        let (magnitude, exponent) = (shift_right_round_even(&magnitude, excess), exponent + excess as i64);
        match magnitude.bits() as i64 + exponent > MAX_EXPONENT + 1 {
            true => LongDouble::Infinite,
            false => LongDouble::Finite {
                significand: BigInt::from_biguint(sign, magnitude),
                exponent,
            },
        }
    }

    pub(crate) fn add(self, other: Self) -> Self {
        let (
            LongDouble::Finite { significand, exponent },
            LongDouble::Finite {
                significand: other,
                exponent: of_other,
            },
        ) = (self, other)
        else {
            return LongDouble::Infinite;
        };
        let lowest = exponent.min(of_other);
        Self::rounded(
            (significand << (exponent - lowest)) + (other << (of_other - lowest)),
            lowest,
        )
    }

    /// Formats the number without an exponent or trailing zeros. `None` for infinity.
    pub(crate) fn text(&self) -> Option<String> {
        let LongDouble::Finite { significand, exponent } = self else {
            return None;
        };
        let scaled = (significand.magnitude() * power_of_ten(DECIMALS as u32)) << (*exponent).max(0);
        let scaled = shift_right_round_even(&scaled, (-exponent).max(0) as u64);
        let sign = if significand.sign() == Sign::Minus && scaled.bits() > 0 {
            "-"
        } else {
            ""
        };
        let digits = format!("{scaled:0>width$}", width = DECIMALS + 1);
        let (whole, fraction) = digits.split_at(digits.len() - DECIMALS);
        Some(
            format!("{sign}{whole}.{fraction}")
                .trim_end_matches('0')
                .trim_end_matches('.')
                .to_owned(),
        )
    }
}

fn power_of_ten(power: u32) -> BigUint {
    BigUint::from(10_u8).pow(power)
}

/// A quotient with enough bits to be rounded, and its exponent. Its lowest bit is set if the division has a remainder.
fn divide_with_sticky_bit(number: BigUint, divisor: &BigUint) -> (BigUint, i64) {
    let shift = (divisor.bits() + PRECISION + 3).saturating_sub(number.bits());
    let number = number << shift;
    let mut quotient = &number / divisor;
    if &quotient * divisor != number {
        quotient.set_bit(0, true);
    }
    (quotient, -(shift as i64))
}

/// Divides by 2^`bits`, and rounds half to even.
fn shift_right_round_even(number: &BigUint, bits: u64) -> BigUint {
    let is_half_or_more = bits > 0 && number.bit(bits - 1);
    let rounds_up = is_half_or_more && (number.bit(bits) || number.trailing_zeros() != Some(bits - 1));
    (number >> bits) + u8::from(rounds_up)
}
