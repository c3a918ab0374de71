//! The text format of `real` and `double precision`.

use super::numeric::Numeric;
use super::trim;
use crate::{Error, Result, Type};

pub(super) fn parse(text: &str, of: Type) -> Result<f64> {
    let trimmed = trim(text);
    let Some(number) = parse_unchecked(trimmed, of) else {
        let unsigned = trimmed.trim_start_matches(['+', '-']).to_ascii_lowercase();
        return Err(match unsigned.starts_with("0x") || unsigned.starts_with("nan(") {
            true => Error::unsupported(format!("the notation \"{text}\" for type {of}")),
            false => Error::syntax(of, text),
        });
    };
    let mut mantissa = trimmed.bytes().take_while(|it| !it.is_ascii_alphabetic());
    if (number.is_infinite() || number == 0.0) && mantissa.any(|it| matches!(it, b'1'..=b'9')) {
        let message = format!("\"{text}\" is out of range for type {of}");
        return Err(Error::new("22003", message));
    }
    Ok(normalize_nan(number))
}

/// Formats a float with the shortest digits that round-trip or, if `extra_digits` is set, with the type's precision
/// plus that many digits.
pub(super) fn format_float(number: f64, of: Type, extra_digits: Option<i32>) -> String {
    let sign = if number.is_sign_negative() { "-" } else { "" };
    if number.is_nan() {
        return "NaN".to_owned();
    } else if number.is_infinite() {
        return format!("{sign}Infinity");
    }
    let precision = (extra_digits.unwrap_or(0) + if of == Type::Float4 { 6 } else { 15 }).max(1);
    let scientific = match extra_digits {
        Some(_) => format!("{:.*e}", precision as usize - 1, number.abs()),
        None => shortest_round_trip(number.abs(), of),
    };
    let (mut mantissa, exponent) = split_exponent(&scientific);
    if mantissa.contains('.') {
        mantissa = mantissa.trim_end_matches('0').trim_end_matches('.');
    }
    if !(-4..precision).contains(&exponent) {
        return format!("{sign}{mantissa}e{exponent:+03}");
    }
    let (digits, whole) = (mantissa.replace('.', ""), (exponent + 1).unsigned_abs() as usize);
    match exponent {
        ..0 => format!("{sign}0.{}{digits}", "0".repeat(whole)),
        _ if digits.len() <= whole => format!("{sign}{digits:0<whole$}"),
        _ => format!("{sign}{}.{}", &digits[..whole], &digits[whole..]),
    }
}

/// Splits the output of `{:e}`.
pub(super) fn split_exponent(scientific: &str) -> (&str, i32) {
    let (mantissa, exponent) = scientific.split_once('e').expect("a finite number has an exponent");
    (mantissa, exponent.parse().expect("the exponent is an integer"))
}

/// Normalizes NaN to one bit pattern, because the executor orders floats by their bits.
pub(super) fn normalize_nan(number: f64) -> f64 {
    if number.is_nan() { f64::NAN.abs() } else { number }
}

fn parse_unchecked(text: &str, of: Type) -> Option<f64> {
    match of {
        Type::Float4 => text.parse::<f32>().ok().map(f64::from),
        _ => text.parse().ok(),
    }
}

/// Unlike Rust, PostgreSQL breaks a tie between two candidates toward the even one, and never prints the midpoint of two floats.
fn shortest_round_trip(size: f64, of: Type) -> String {
    let (text, precise_digits, sparse_from) = match of {
        Type::Float4 => (format!("{:e}", size as f32), 6, 16_777_216.0),
        _ => (format!("{size:e}"), 15, 9_007_199_254_740_992.0),
    };
    let decimals = split_exponent(&text).0.len().saturating_sub(2);
    if decimals < precise_digits && size < sparse_from {
        return text;
    }
    let is_inside = |candidate: &String| {
        // From `sparse_from` on, midpoints between floats are integers. A candidate is a midpoint if moving it by 0.1
        // changes the parsed float.
        let is_stable = |step| {
            let moved = Numeric::parse(candidate).map(|it| it.sum(&Numeric::new(step, 1)));
            moved.is_ok_and(|it| parse_unchecked(&it.to_string(), of) == Some(size))
        };
        parse_unchecked(candidate, of) == Some(size) && (size < sparse_from || (is_stable(1) && is_stable(-1)))
    };
    let rounded = |decimals: usize| format!("{size:.decimals$e}");
    let longer = (decimals + 1..17).map(rounded);
    let mut candidates = [rounded(decimals), text.clone()].into_iter().chain(longer);
    candidates.find(is_inside).unwrap_or(text)
}
