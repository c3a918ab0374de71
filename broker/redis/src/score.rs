//! The scores of sorted sets: as text, and as numbers of 64 bits that have their order.

use crate::collection::number_of;

const SIGN: u64 = 1 << 63;

/// The number that stands for a score in an entry.
pub(crate) fn number(score: f64) -> u64 {
    // There is only one zero.
    let bits = (score + 0.0).to_bits();
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

pub(crate) fn of_number(number: u64) -> f64 {
    f64::from_bits(if number & SIGN == 0 { !number } else { number ^ SIGN })
}

/// That of an entry.
pub(crate) fn of(entry: &[u8]) -> f64 {
    of_number(number_of(entry))
}

pub(crate) fn read(text: &[u8]) -> Option<f64> {
    let score: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    let is_too_large = score.is_infinite() && text.iter().any(u8::is_ascii_digit);
    (!score.is_nan() && !is_too_large).then_some(score)
}

/// All digits of a whole number; else the shortest text that is read as the same number.
pub(crate) fn text(score: f64) -> String {
    if score.fract() == 0.0 && score.abs() < 1e17 {
        return format!("{score:.0}");
    }
    if !score.is_finite() || (1e-4..1e17).contains(&score.abs()) {
        return score.to_string();
    }
    with_exponent(&format!("{score:e}"))
}

/// What Rust has written with an exponent, as C does.
pub(crate) fn with_exponent(text: &str) -> String {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    format!("{digits}e{:+03}", exponent.parse::<i32>().unwrap_or_default())
}
