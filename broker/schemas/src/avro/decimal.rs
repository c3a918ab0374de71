//! Converts between decimal digits and big-endian two's complement integers of any size.

use crate::WorkBudget;
use crate::validation_error::Result;

/// The digits per step of a long division or multiplication. A remainder and one more byte fit in 64 bits.
const STEP_DIGITS: usize = 16;

/// The digits of an integer's magnitude, without leading zeros.
pub(super) fn digits_of(bytes: &[u8], budget: &mut WorkBudget) -> Result<String> {
    let mut magnitude = bytes.to_vec();
    if is_negative(bytes) {
        negate(&mut magnitude);
    }
    let mut groups = Vec::new();
    while let Some(first) = magnitude.iter().position(|byte| *byte != 0) {
        budget.spend(magnitude.len() as u64)?;
        let (divisor, mut remainder) = (10_u64.pow(STEP_DIGITS as u32), 0);
        for byte in &mut magnitude[first..] {
            let dividend = remainder << 8 | u64::from(*byte);
            (*byte, remainder) = ((dividend / divisor) as u8, dividend % divisor);
        }
        groups.push(remainder);
    }
    let mut digits = groups.pop().unwrap_or(0).to_string();
    digits.extend(groups.iter().rev().map(|group| format!("{group:016}")));
    Ok(digits)
}

/// The shortest form of an integer that is given as digits with an optional minus sign.
pub(super) fn bytes_of(text: &str, budget: &mut WorkBudget) -> Result<Vec<u8>> {
    let digits = text.trim_start_matches('-');
    // A digit needs less than half a byte.
    let mut bytes = vec![0_u8; digits.len() / 2 + 1];
    for group in digits.as_bytes().chunks(STEP_DIGITS) {
        budget.spend(bytes.len() as u64)?;
        let mut carry = group.iter().fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0'));
        for byte in bytes.iter_mut().rev() {
            carry += u64::from(*byte) * 10_u64.pow(group.len() as u32);
            (*byte, carry) = (carry as u8, carry >> 8);
        }
    }
    if text.starts_with('-') {
        negate(&mut bytes);
    }
    let is_spare = |pair: &&[u8]| matches!(pair, [0, 0..0x80] | [0xff, 0x80..=0xff]);
    let spare = bytes.windows(2).take_while(is_spare).count();
    Ok(bytes.split_off(spare))
}

pub(super) fn is_negative(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|first| *first >= 0x80)
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}
