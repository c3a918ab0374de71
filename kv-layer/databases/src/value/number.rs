//! An exact decimal representation of JSON numbers.

/// A number as `0.DIGITS × 10^point`, without zeros at either end of the digits.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NormalizedDecimal {
    digits: String,
    point: i64,
}

impl NormalizedDecimal {
    /// Returns `None` unless `text` is a JSON number.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
        let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
        if !are_digits(whole) || !are_digits(fraction) || (whole.len() > 1 && whole.starts_with('0')) {
            return None;
        }
        let exponent = i64::from(exponent.parse::<i16>().ok()?);
        let all = format!("{whole}{fraction}");
        let significant = all.trim_start_matches('0');
        let point = match significant.len() {
            0 => 0,
            count => count as i64 - fraction.len() as i64 + exponent,
        };
        let digits = significant.trim_end_matches('0').to_owned();
        Some(NormalizedDecimal { digits, point })
    }

    /// Number of digits before the decimal point.
    pub(crate) fn integer_digits(&self) -> u32 {
        u32::try_from(self.point.max(0)).unwrap_or(u32::MAX)
    }

    /// Number of digits after the decimal point.
    pub(crate) fn scale(&self) -> u32 {
        u32::try_from((self.digits.len() as i64 - self.point).max(0)).unwrap_or(u32::MAX)
    }

    /// Whether the shortest decimal form of `float` has exactly these digits.
    pub(crate) fn matches_float(&self, float: f64) -> bool {
        NormalizedDecimal::parse(&format!("{float:e}")).as_ref() == Some(self)
    }
}

/// Parses an `i64` in canonical form, so `007` is rejected.
pub(crate) fn parse_int(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}
