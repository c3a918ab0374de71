//! JSON numbers, and the numeric types that represent them exactly.

/// An `f64` represents every integer up to this value exactly.
pub const EXACT: u64 = 1 << 53;
/// Significant digits needed to identify any `f64`.
const FLOAT_DIGITS: usize = 17;
/// An `f64` preserves every decimal number with up to this many digits.
pub const PRESERVED_DIGITS: usize = 15;
/// Maximum number of digits that cannot overflow [`Number::digits`].
const MAX_DIGITS_WITHOUT_OVERFLOW: usize = 19;
/// Maximum Parquet decimal precision that other readers support.
pub const DECIMAL_DIGITS: usize = 38;
const POWERS_OF_TEN: [f64; MAX_DIGITS_WITHOUT_OVERFLOW] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18,
];

/// A JSON number with its original text.
#[derive(Debug, Clone, Copy)]
pub struct Number<'a> {
    /// The original text.
    pub text: &'a [u8],
    /// The mantissa's digits as one integer. It has `count` digits, `decimals` of them after the point.
    digits: u64,
    count: usize,
    decimals: usize,
    has_exponent: bool,
}

impl<'a> Number<'a> {
    /// Parses the number at the start of `bytes`.
    #[inline(always)]
    pub fn first(bytes: &'a [u8]) -> Option<Self> {
        let begin = usize::from(bytes.first() == Some(&b'-'));
        let mut digits = 0;
        let whole = read_digits(&bytes[begin..], &mut digits)?;
        if whole > 1 && bytes[begin] == b'0' {
            return None;
        }
        let (mut end, mut decimals) = (begin + whole, 0);
        if bytes.get(end) == Some(&b'.') {
            decimals = read_digits(&bytes[end + 1..], &mut digits)?;
            end += 1 + decimals;
        }
        let has_exponent = matches!(bytes.get(end), Some(b'e' | b'E'));
        if has_exponent {
            end += 1 + usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
            end += read_digits(&bytes[end..], &mut 0)?;
        }
        Some(Number {
            text: &bytes[..end],
            digits,
            count: whole + decimals,
            decimals,
            has_exponent,
        })
    }

    /// Parses all of `text` as one number.
    pub fn of(text: &'a [u8]) -> Option<Self> {
        Number::first(text).filter(|number| number.text.len() == text.len())
    }

    /// Whether this is an integer literal. `-0` is not, because only a float can represent it.
    #[inline(always)]
    pub fn is_whole(&self) -> bool {
        self.decimals == 0 && !self.has_exponent && self.text != b"-0"
    }

    /// The value, if it is an integer that fits an `i64`.
    #[inline(always)]
    pub fn int(&self) -> Option<i64> {
        let digits = (self.is_whole() && self.count <= MAX_DIGITS_WITHOUT_OVERFLOW).then_some(self.digits)?;
        match self.text[0] {
            b'-' => 0i64.checked_sub_unsigned(digits),
            _ => digits.try_into().ok(),
        }
    }

    /// The value, if it is an integer of at most [`DECIMAL_DIGITS`] digits.
    pub fn decimal(&self) -> Option<i128> {
        self.parse_as().filter(|_| self.count <= DECIMAL_DIGITS)
    }

    /// The digits as one integer, and how many of them follow the point. `None` with an exponent, or beyond [`DECIMAL_DIGITS`].
    #[inline(always)]
    pub fn unscaled(&self) -> Option<(i128, u32)> {
        let magnitude = match self.count {
            count if self.has_exponent || count > DECIMAL_DIGITS => return None,
            ..=MAX_DIGITS_WITHOUT_OVERFLOW => self.digits.into(),
            _ => {
                (self.text.iter().filter(|it| it.is_ascii_digit())).fold(0, |sum, it| sum * 10 + i128::from(it - b'0'))
            }
        };
        Some((
            if self.text[0] == b'-' { -magnitude } else { magnitude },
            self.decimals as u32,
        ))
    }

    /// The nearest float.
    #[inline(always)]
    pub fn float(&self) -> Option<f64> {
        if self.has_exponent || self.count > MAX_DIGITS_WITHOUT_OVERFLOW || self.digits > EXACT {
            return self.parse_as();
        }
        // Both operands are exact, so the result is rounded only once.
        let magnitude = self.digits as f64 / POWERS_OF_TEN[self.decimals];
        Some(if self.text[0] == b'-' { -magnitude } else { magnitude })
    }

    /// Whether the number converts to `f64` without losing digits.
    #[inline(always)]
    pub fn fits_float(&self) -> bool {
        if self.is_whole() {
            return self.count <= MAX_DIGITS_WITHOUT_OVERFLOW && self.digits <= EXACT;
        }
        !self.has_exponent && self.count <= PRESERVED_DIGITS || self.round_trips_as_float()
    }

    fn round_trips_as_float(&self) -> bool {
        let is_printed = |float: f64| float.is_normal() && has_digits_of(self.text, float);
        self.float()
            .is_some_and(|float| significant_digits(self.text).is_empty() || is_printed(float))
    }

    fn parse_as<T: std::str::FromStr>(&self) -> Option<T> {
        str::from_utf8(self.text).ok()?.parse().ok()
    }
}

/// Whether `number` has the digits of `float`, in the shortest form or as `%.17g` prints them. `99999999999999.99` does not: the
/// nearest float ends in `.98`.
pub fn has_digits_of(number: &[u8], float: f64) -> bool {
    let digits = significant_digits(number);
    let is_printed_as = |text: String| significant_digits(text.as_bytes()) == digits;
    is_printed_as(format!("{float:e}")) || is_printed_as(format!("{float:.*e}", FLOAT_DIGITS - 1))
}

/// The digits before the exponent, without leading and trailing zeros.
fn significant_digits(number: &[u8]) -> Vec<u8> {
    let mantissa = number.iter().copied().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let mut digits: Vec<_> = mantissa
        .filter(u8::is_ascii_digit)
        .skip_while(|digit| *digit == b'0')
        .collect();
    while digits.pop_if(|digit| *digit == b'0').is_some() {}
    digits
}

/// Accumulates the leading digits of `bytes` into `number`. Returns their count, or `None` if there are none.
#[inline(always)]
fn read_digits(bytes: &[u8], number: &mut u64) -> Option<usize> {
    let mut count = 0;
    while let Some(digit @ b'0'..=b'9') = bytes.get(count) {
        *number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
        count += 1;
    }
    (count > 0).then_some(count)
}
