//! Numbers as Redis reads and writes them.

/// A whole number of 64 bits in its only form: no sign but `-`, no zeroes before it, nothing around it.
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
        // Towards the sign, for the least number has no counterpart.
        number = number.checked_mul(10)?;
        number = if is_negative {
            number.checked_sub(digit)?
        } else {
            number.checked_add(digit)?
        };
    }
    Some(number)
}

/// Digits behind the point that a sum has at most.
const PLACES: u32 = 17;
/// Digits of the part before the point, up to which sums are exact.
const EXACT: usize = 20;

/// What `INCRBYFLOAT` makes of two numbers.
#[derive(Debug, Clone, PartialEq)]
pub enum Sum {
    /// Their sum, as text.
    Is(String),
    /// It would be infinite, or no number.
    NoNumber,
}

/// The sum of two decimal numbers; `None` where one of them is none. It is exact up to 10²⁰: 0.1 and 0.2 are 0.3.
pub fn sum(one: &[u8], other: &[u8]) -> Option<Sum> {
    let (one, other) = (Decimal::read(one)?, Decimal::read(other)?);
    if let (Some(one), Some(other)) = (one.exact, other.exact) {
        return Some(Sum::Is(write(one + other)));
    }
    let sum = one.about + other.about;
    Some(match sum.is_finite() {
        true => Sum::Is(format!("{sum}")),
        false => Sum::NoNumber,
    })
}

struct Decimal {
    about: f64,
    /// In units of the last place, if it fits.
    exact: Option<i128>,
}

impl Decimal {
    fn read(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let number = text.strip_prefix(['+', '-']).unwrap_or(text);
        let is_word = ["inf", "infinity"].iter().any(|word| number.eq_ignore_ascii_case(word));
        if !is_word && !number.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
            return None;
        }
        let about = text.parse::<f64>().ok()?;
        Some(Decimal {
            about,
            exact: (!is_word).then(|| exact(text)).flatten(),
        })
    }
}

fn exact(text: &str) -> Option<i128> {
    let (is_negative, number) = match text.strip_prefix('-') {
        Some(number) => (true, number),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let (digits, exponent) = match number.split_once(['e', 'E']) {
        Some((digits, exponent)) => (digits, exponent.parse::<i32>().ok()?),
        None => (number, 0),
    };
    let (before, behind) = digits.split_once('.').unwrap_or((digits, ""));
    let behind = behind.trim_end_matches('0');
    // The value is all digits together, times ten to this power.
    let power = exponent
        .checked_sub(i32::try_from(behind.len()).ok()?)?
        .checked_add(PLACES as i32)?;
    let all = before.trim_start_matches('0').len() + behind.len();
    if !(0..=(PLACES as i32 + EXACT as i32)).contains(&power) || all as i32 + power > (PLACES as usize + EXACT) as i32 {
        return (all == 0).then_some(0);
    }
    let mut value = 0_i128;
    for digit in before.bytes().chain(behind.bytes()) {
        value = value * 10 + i128::from(digit - b'0');
    }
    value *= 10_i128.pow(power as u32);
    Some(if is_negative { -value } else { value })
}

fn write(value: i128) -> String {
    let unit = 10_u128.pow(PLACES);
    let sign = if value < 0 { "-" } else { "" };
    let (whole, rest) = (value.unsigned_abs() / unit, value.unsigned_abs() % unit);
    let text = format!("{sign}{whole}.{rest:0places$}", places = PLACES as usize);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn whole_numbers_have_one_form() {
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
    fn decimal_sums_are_exact() {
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
        is("1000.1", ".1", "1000.2");
        is("1e30", "1", "1000000000000000000000000000000");
        assert_eq!(sum(b"1", b"inf"), Some(Sum::NoNumber));
        assert_eq!(sum(b"1e308", b"1e308").map(|sum| sum == Sum::NoNumber), Some(true));
        for text in ["", "x", " 1", "1 ", "nan", "1,5", "e5", "--1"] {
            assert_eq!(sum(text.as_bytes(), b"1"), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_text_is_too_much(one in "[-+0-9.eE]{0,60}", other in "[-+0-9.eE]{0,12}") {
            let _ = sum(one.as_bytes(), other.as_bytes());
        }
    }
}
