//! Numbers as Redis reads and writes them.

use crate::long_double::LongDouble;

/// Parses an `i64` in canonical form: no `+`, leading zeros or whitespace.
pub fn whole(text: &[u8]) -> Option<i64> {
    let (is_negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    match digits {
        [b'0'] if !is_negative => return Some(0),
        [b'1'..=b'9', ..] if digits.len() < 20 => {}
        _ => return None,
    }
    let mut number = 0_i64;
    for digit in digits {
        let digit = i64::from(digit.is_ascii_digit().then(|| digit - b'0')?);
        // Accumulates negative numbers downwards, because `i64::MIN` has no positive counterpart.
        number = number.checked_mul(10)?;
        number = if is_negative {
            number.checked_sub(digit)?
        } else {
            number.checked_add(digit)?
        };
    }
    Some(number)
}

/// The result of an `INCRBYFLOAT` addition.
#[derive(Debug, Clone, PartialEq)]
pub enum Sum {
    /// The formatted sum.
    Is(String),
    /// The sum is infinite or NaN.
    NoNumber,
}

/// The sum of two numbers as Redis computes it on x86-64; `None` if one of them is invalid.
pub fn sum(one: &[u8], other: &[u8]) -> Option<Sum> {
    let sum = LongDouble::parse(one)?.add(LongDouble::parse(other)?);
    Some(sum.text().map_or(Sum::NoNumber, Sum::Is))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_only_canonical_integers() {
        for number in [0, 1, -1, 10, i64::MAX, i64::MIN, -100] {
            assert_eq!(whole(number.to_string().as_bytes()), Some(number));
        }
        for text in [
            "",
            "-",
            "-0",
            "01",
            "+1",
            " 1",
            "1 ",
            "1.0",
            "9223372036854775808",
            "-9223372036854775809",
            "x",
        ] {
            assert_eq!(whole(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn sums_are_rounded_as_in_redis() {
        let is = |one: &str, other: &str, expected: &str| {
            assert_eq!(
                sum(one.as_bytes(), other.as_bytes()),
                Some(Sum::Is(expected.to_owned())),
                "{one} + {other}"
            );
        };
        is("10.50", "0.1", "10.6");
        is("5.0e3", "2.0e2", "5200");
        is("0.1", "0.2", "0.3");
        is("3", "-5", "-2");
        is("-0.5", "0.5", "0");
        is("1000.1", ".1", "1000.19999999999999996");
        is("0x1.8p1", "1e-30", "3");
        is("1e30", "1", "1000000000000000000024696061952");
        assert_eq!(sum(b"1", b"inf"), Some(Sum::NoNumber));
        assert_eq!(sum(b"1e4932", b"1e4932").map(|sum| sum == Sum::NoNumber), Some(true));
        for text in [
            "", "x", " 1", "1 ", "nan", "1,5", "e5", "--1", "1e5000", "1e-5000", "1e", ".",
        ] {
            assert_eq!(sum(text.as_bytes(), b"1"), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn sum_never_panics(one in "[-+0-9.eE]{0,60}", other in "[-+0-9.eE]{0,12}") {
            let _ = sum(one.as_bytes(), other.as_bytes());
        }
    }
}
