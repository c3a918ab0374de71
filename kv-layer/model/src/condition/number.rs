//! JSON numbers, which compare exactly whatever their length.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use twox_hash::XxHash3_128;

use super::decimal::Decimal;
use crate::json::PRESERVED_DIGITS;

/// 2^53. Beyond this magnitude, `f64` cannot represent every integer.
const EXACT_F64_LIMIT: f64 = 9_007_199_254_740_992.0;
/// The doubles from -2^63 up to 2^64, in which an anchor counts integers.
const INTEGERS: std::ops::Range<f64> = -9_223_372_036_854_775_808.0..18_446_744_073_709_551_616.0;
/// Enough for any double that `serde_json` writes.
const MAX_FLOAT_BYTES: usize = 32;

/// An exact decimal number. 1 and 1.0 are the same, and so are 0 and −0. A float stands for the digits that JSON has for it.
///
/// Each number has an *anchor*: a 64-bit integer or a double next to it, such that a greater number never has a smaller anchor.
/// Most numbers equal their anchor, and need no allocation.
#[derive(Debug, Clone)]
pub struct Number {
    /// The anchor, rounded down. Never −0.
    floor: f64,
    /// What that rounding took from an integer. At most 2047.
    rest: u16,
    /// How the value compares with the anchor.
    side: Ordering,
    /// The value, unless it equals the anchor.
    digits: Option<Arc<Decimal>>,
}

impl Number {
    /// Parses a number literal from JSON or a condition.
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
        let nearest: f64 = text.parse().ok()?;
        let is_short = digits.len() <= PRESERVED_DIGITS + 1 && !digits.contains(['e', 'E']);
        if is_short || nearest.abs() < EXACT_F64_LIMIT && float_text(nearest, &mut [0; MAX_FLOAT_BYTES]) == text {
            return Some(Self::from_double(nearest));
        }
        Some(Self::from_decimal(Decimal::parse(text), nearest))
    }

    /// Converts a float. Returns `None` for infinity and NaN.
    pub fn from_f64(number: f64) -> Option<Self> {
        match number.abs() < EXACT_F64_LIMIT {
            true => Some(Self::from_double(number)),
            false => Self::parse(float_text(number, &mut [0; MAX_FLOAT_BYTES])),
        }
    }

    /// Also takes the infinities and NaN, which sorts last. Those may only be ordered and encoded.
    pub(crate) fn sort_key_of(float: f64) -> Self {
        Self::from_double(if float.is_nan() { f64::NAN.abs() } else { float })
    }

    fn from_double(double: f64) -> Self {
        Number {
            floor: double + 0.0,
            rest: 0,
            side: Ordering::Equal,
            digits: None,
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
            side: Ordering::Equal,
            digits: None,
        }
    }

    fn from_decimal(decimal: Decimal, nearest: f64) -> Self {
        let is_wide = |it: &i128| {
            it.abs() >= EXACT_F64_LIMIT as i128 && (i128::from(i64::MIN)..=i128::from(u64::MAX)).contains(it)
        };
        let mut number = match decimal.truncated().filter(is_wide) {
            Some(integer) => Self::from_integer(integer),
            None => Self::from_double(nearest.clamp(f64::MIN, f64::MAX)),
        };
        number.side = decimal.cmp(&number.to_decimal());
        number.digits = number.side.is_ne().then(|| decimal.into());
        number
    }

    #[cold]
    fn to_decimal(&self) -> Arc<Decimal> {
        let of_anchor = || Decimal::parse(&self.to_string()).into();
        self.digits.clone().unwrap_or_else(of_anchor)
    }

    /// The value, if it fits an `i64` or a `u64`.
    #[inline]
    pub fn as_integer(&self) -> Option<i128> {
        if self.is_wide() {
            return None;
        }
        if self.floor.abs() < EXACT_F64_LIMIT {
            let integer = self.floor as i64;
            return (integer as f64 == self.floor).then_some(integer.into());
        }
        self.large_integer()
    }

    #[inline(never)]
    fn large_integer(&self) -> Option<i128> {
        (INTEGERS.contains(&self.floor)).then(|| self.floor as i128 + i128::from(self.rest))
    }

    /// A float next to the value. Formatting gives all digits.
    pub fn as_f64(&self) -> f64 {
        self.floor
    }

    /// Whether the number is neither a 64-bit integer nor a double.
    #[inline]
    pub(crate) fn is_wide(&self) -> bool {
        self.digits.is_some()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        (self.digits.as_ref()).map_or(0, |it| size_of::<Decimal>() + it.digit_count())
    }

    /// Compares the anchors, and the sides of them. Only [wide](Number::is_wide) numbers can be a tie without being equal.
    #[inline]
    pub(crate) fn compare_positions(&self, other: &Self) -> Ordering {
        (self.floor.total_cmp(&other.floor)).then((self.rest, self.side).cmp(&(other.rest, other.side)))
    }

    /// Appends a prefix-free encoding in the order of [`Number::compare_positions`].
    pub(crate) fn encode_position(&self, bytes: &mut Vec<u8>) {
        let bits = self.floor.to_bits();
        let negative = bits >> 63 == 1;
        let sortable = if negative { !bits } else { bits | 1 << 63 };
        bytes.extend_from_slice(&sortable.to_be_bytes());
        if self.floor.abs() >= EXACT_F64_LIMIT {
            bytes.extend_from_slice(&self.rest.to_be_bytes());
        }
        bytes.push((self.side as i8 + 1) as u8);
    }

    /// Appends the position, and what distinguishes the numbers that share it. Those are not in order.
    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        self.encode_position(bytes);
        if let Some(digits) = &self.digits {
            bytes.extend_from_slice(&XxHash3_128::oneshot(digits.to_string().as_bytes()).to_be_bytes());
        }
    }

    /// Rounds a [wide](Number::is_wide) number, because `serde_json` has no such value.
    pub(crate) fn to_json(&self) -> serde_json::Value {
        let integer = self.as_integer().and_then(serde_json::Number::from_i128);
        integer.map_or(self.floor.into(), serde_json::Value::Number)
    }
}

/// The shortest digits that identify a double, or `null` if it is not finite.
fn float_text(float: f64, buffer: &mut [u8; MAX_FLOAT_BYTES]) -> &str {
    let mut free = &mut buffer[..];
    serde_json::to_writer(&mut free, &float).expect("the buffer holds any double");
    let length = MAX_FLOAT_BYTES - free.len();
    str::from_utf8(&buffer[..length]).expect("a number is ASCII")
}

impl From<i64> for Number {
    #[inline]
    fn from(number: i64) -> Self {
        // Conversions between `i128` and `f64` are slow, and would run speculatively if they were inlined.
        if number.unsigned_abs() < EXACT_F64_LIMIT as u64 {
            return Self::from_double(number as f64);
        }
        Self::from_integer(number.into())
    }
}

impl From<u64> for Number {
    fn from(number: u64) -> Self {
        Self::from_integer(number.into())
    }
}

impl PartialEq for Number {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.compare_positions(other).is_eq() && self.digits == other.digits
    }
}

impl Eq for Number {}

impl Ord for Number {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match self.compare_positions(other) {
            Ordering::Equal if self.is_wide() => self.digits.cmp(&other.digits),
            order => order,
        }
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Writes the exact value as a JSON number.
impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.digits, self.as_integer()) {
            (Some(digits), _) => write!(f, "{digits}"),
            (None, Some(integer)) => write!(f, "{integer}"),
            (None, None) if !self.floor.is_finite() => write!(f, "{}", self.floor),
            (None, None) => {
                (float_text(self.floor, &mut [0; MAX_FLOAT_BYTES]).split('+')).try_for_each(|it| f.write_str(it))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::columns::BigDecimal;

    /// Numbers around the points at which the anchor changes its kind, and others that share their first digits.
    const NEARBY: &str = "-?(0|1|900719925474099[0-3]|922337203685477580[6-9]|1844674407370955161[4-7]|12345678901234567890123[0-2])\
                          (\\.(0|5|1|0{18}1|9{18}|10{15}[0-2]))?(e-?(0|1|400))?";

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
        assert!(parse("1e999") > Number::from_f64(f64::MAX).unwrap() && parse("1e-999") > parse("0"));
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
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn numbers_of_any_length_are_exact(one in NEARBY, other in NEARBY) {
            let [a, b] = [&one, &other].map(|text| Number::parse(text).unwrap());
            let [x, y] = [&one, &other].map(|text| text.parse::<BigDecimal>().unwrap());
            let [encoded_a, encoded_b] = [&a, &b].map(|number| {
                let mut bytes = Vec::new();
                number.encode(&mut bytes);
                bytes
            });
            prop_assert_eq!((a.cmp(&b), a == b, encoded_a == encoded_b), (x.cmp(&y), x == y, x == y));
            prop_assert_eq!(a.to_string().parse::<BigDecimal>().unwrap(), x);
        }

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
