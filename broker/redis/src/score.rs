//! Sorted set scores: parsing, formatting, and an order-preserving `u64` encoding.

use crate::collection::sequence_or_score;
use crate::long_double::LongDouble;

const SIGN: u64 = 1 << 63;

/// Encodes a score as a `u64` with the same sort order.
pub(crate) fn encode(score: f64) -> u64 {
    // Adding 0.0 normalizes -0.0.
    let bits = (score + 0.0).to_bits();
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

pub(crate) fn decode(number: u64) -> f64 {
    f64::from_bits(if number & SIGN == 0 { !number } else { number ^ SIGN })
}

/// The score of a sorted set entry.
pub(crate) fn of_entry(entry: &[u8]) -> f64 {
    decode(sequence_or_score(entry))
}

/// Parses a score. Returns `None` if it has spaces or is out of range.
pub(crate) fn parse_strict(text: &[u8]) -> Option<f64> {
    parse(text)
        .filter(|(_, is_in_range)| *is_in_range)
        .map(|(score, _)| score)
}

/// Parses as Redis does where it calls `strtod` directly: leading spaces are allowed, and empty text is 0.
pub(crate) fn parse_lenient(text: &[u8]) -> Option<(f64, bool)> {
    match text.split(|byte| *byte == 0).next() {
        None | Some([]) => Some((0.0, true)),
        Some(text) => parse(text.trim_ascii_start()),
    }
}

/// Parses a decimal or hexadecimal number. The flag is false if it overflowed to infinity or underflowed to zero.
fn parse(text: &[u8]) -> Option<(f64, bool)> {
    let text = str::from_utf8(text).ok()?;
    let Ok(score) = text.parse::<f64>() else {
        let hexadecimal = text
            .contains(['x', 'X'])
            .then(|| LongDouble::parse(text.as_bytes()))??;
        return parse(hexadecimal.text()?.as_bytes());
    };
    let digits = text.split(['e', 'E']).next().unwrap_or_default();
    let is_rounded = (score.is_infinite() || score == 0.0) && digits.contains(|digit| matches!(digit, '1'..='9'));
    (!score.is_nan()).then_some((score, !is_rounded))
}

/// Formats a number like C's `%.17g`.
pub(crate) fn format(score: f64) -> String {
    // Integers format much faster than floats. Zero may have a sign.
    if (1.0..1e17).contains(&score.abs()) && score as i64 as f64 == score {
        return (score as i64).to_string();
    }
    if !score.is_finite() || score == 0.0 {
        return format!("{score:.0}");
    }
    let trimmed = |digits: &str| digits.trim_end_matches('0').trim_end_matches('.').to_owned();
    let scientific = format!("{score:.16e}");
    let (digits, exponent) = scientific.split_once('e').expect("the format has an exponent");
    match exponent.parse::<i32>() {
        Ok(exponent @ -4..16) => trimmed(&format!("{score:.*}", (16 - exponent) as usize)),
        _ => c_style_exponent(&format!("{}e{exponent}", trimmed(digits))),
    }
}

/// Rewrites Rust's exponent notation (`1e5`) in C's style (`1e+05`).
pub(crate) fn c_style_exponent(text: &str) -> String {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    format!("{digits}e{:+03}", exponent.parse::<i32>().unwrap_or_default())
}
