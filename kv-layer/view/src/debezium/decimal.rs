//! Connect's decimals: an unscaled big-endian two's complement integer in base64, written out as an exact JSON number.

use std::borrow::Cow;
use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::json;

/// Fits PostgreSQL's largest `numeric`. The conversion takes quadratic time.
const MAX_BYTES: usize = 64 * 1024;
/// A number that needs more padding is written with an exponent, so a few bytes cannot expand to gigabytes.
const MAX_PADDING_ZEROS: usize = 64;
/// The base of the intermediate digits: nine decimal digits each.
const LIMB_BASE: u64 = 1_000_000_000;

/// On failure, returns a description of the expected encoding.
pub(super) fn decode(value: &str, scale: i32) -> Result<Cow<'_, str>, &'static str> {
    // With `decimal.format=NUMERIC` the converter writes numbers.
    if value.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        return Ok(Cow::Borrowed(value));
    }
    let bytes = json::string_lossy(value).and_then(|text| STANDARD.decode(&*text).ok());
    let mut bytes = bytes
        .filter(|bytes| (1..=MAX_BYTES).contains(&bytes.len()))
        .ok_or("a decimal of at most 64 KiB in base64")?;
    let is_negative = bytes[0] >= 0x80;
    if is_negative {
        negate(&mut bytes);
    }
    let sign = if is_negative { "-" } else { "" };
    Ok(Cow::Owned(format!(
        "{sign}{}",
        apply_scale(&to_decimal_digits(&bytes), scale)
    )))
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

/// The decimal digits of an unsigned big-endian integer.
fn to_decimal_digits(bytes: &[u8]) -> String {
    // Least significant first.
    let mut limbs = vec![0];
    for chunk in bytes.chunks(4) {
        let mut carry = chunk.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
        for limb in &mut limbs {
            let sum = (*limb << (8 * chunk.len())) + carry;
            (*limb, carry) = (sum % LIMB_BASE, sum / LIMB_BASE);
        }
        while carry > 0 {
            limbs.push(carry % LIMB_BASE);
            carry /= LIMB_BASE;
        }
    }
    let mut text = String::with_capacity(9 * limbs.len());
    for limb in limbs.iter().rev() {
        let width = if text.is_empty() { 1 } else { 9 };
        write!(text, "{limb:0width$}").expect("writing to a string cannot fail");
    }
    text
}

/// `digits` × 10^−`scale`.
fn apply_scale(digits: &str, scale: i32) -> String {
    let places = scale.unsigned_abs() as usize;
    match scale {
        ..=0 if digits == "0" => digits.to_owned(),
        ..=0 if places <= MAX_PADDING_ZEROS => format!("{digits}{}", "0".repeat(places)),
        1.. if places < digits.len() => {
            let (whole, fraction) = digits.split_at(digits.len() - places);
            format!("{whole}.{fraction}")
        }
        1.. if places - digits.len() <= MAX_PADDING_ZEROS => format!("0.{}{digits}", "0".repeat(places - digits.len())),
        _ => format!("{digits}e{}", -i64::from(scale)),
    }
}
