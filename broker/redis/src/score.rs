//! The scores of sorted sets: as text, and as numbers of 64 bits that have their order.

use crate::collection::number_of;
use crate::long_double::LongDouble;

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

/// A score. It is an error if it has spaces or is out of range.
pub(crate) fn read(text: &[u8]) -> Option<f64> {
    parse(text)
        .filter(|(_, is_in_range)| *is_in_range)
        .map(|(score, _)| score)
}

/// Where Redis calls `strtod` directly, it accepts leading spaces, and takes empty text for 0.
pub(crate) fn read_leniently(text: &[u8]) -> Option<(f64, bool)> {
    match text.split(|byte| *byte == 0).next() {
        None | Some([]) => Some((0.0, true)),
        Some(text) => parse(text.trim_ascii_start()),
    }
}

/// A decimal or hexadecimal number, and whether it was not rounded to infinity or zero.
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

/// A number as C prints it with `%.17g`.
pub(crate) fn text(score: f64) -> String {
    if !score.is_finite() || score.fract() == 0.0 && score.abs() < 1e17 {
        return format!("{score:.0}");
    }
    let trimmed = |digits: &str| digits.trim_end_matches('0').trim_end_matches('.').to_owned();
    let scientific = format!("{score:.16e}");
    let (digits, exponent) = scientific.split_once('e').expect("the format has an exponent");
    match exponent.parse::<i32>() {
        Ok(exponent @ -4..16) => trimmed(&format!("{score:.*}", (16 - exponent) as usize)),
        _ => with_exponent(&format!("{}e{exponent}", trimmed(digits))),
    }
}

/// What Rust has written with an exponent, as C does.
pub(crate) fn with_exponent(text: &str) -> String {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    format!("{digits}e{:+03}", exponent.parse::<i32>().unwrap_or_default())
}
