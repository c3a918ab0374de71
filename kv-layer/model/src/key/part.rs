//! Validation and order-preserving encoding of one field of a text key.

use super::parse_canonical;
use crate::encode::escape_zero_bytes;

/// The type of one field of a text key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    String,
    /// An `i64` or `u64` in decimal.
    Int,
    /// A UUID in lower case with hyphens.
    Uuid,
    /// A date, or a date and time in UTC, as RFC 3339 writes them: `2026-05-01`, `2026-05-01T09:30:00.25Z`.
    Time,
}

const ALL_PART_TYPES: [Part; 4] = [Part::String, Part::Int, Part::Uuid, Part::Time];

impl Part {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        ALL_PART_TYPES.into_iter().find(|part| part.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Part::String => "string",
            Part::Int => "int",
            Part::Uuid => "uuid",
            Part::Time => "time",
        }
    }

    /// Describes the expected format for error messages.
    pub(super) fn expected_format(self) -> &'static str {
        match self {
            Part::String => "a string",
            Part::Int => "an integer such as 42",
            Part::Uuid => "a lowercase UUID, such as 0f8fad5b-d9cb-469f-a165-70867728950e",
            Part::Time => "a date such as 2026-05-01, or a time in UTC such as 2026-05-01T09:30:00Z",
        }
    }

    pub(super) fn is_valid(self, field: &str) -> bool {
        match self {
            Part::String => true,
            Part::Int => parse_int(field).is_some(),
            Part::Uuid => is_uuid(field.as_bytes()),
            Part::Time => is_time(field),
        }
    }

    /// Appends the order-preserving, prefix-free encoding of a valid field.
    pub(super) fn encode(self, field: &str, bytes: &mut Vec<u8>) {
        match self {
            Part::String => {
                escape_zero_bytes(field.as_bytes(), bytes);
                bytes.extend_from_slice(&[0, 1]);
            }
            Part::Int => {
                let number = parse_int(field).unwrap_or_default();
                bytes.push(u8::from(number >= 0));
                // In two's complement, the low 64 bits also order negative numbers correctly.
                bytes.extend_from_slice(&(number as u64).to_be_bytes());
            }
            Part::Uuid => decode_hex(field, bytes),
            // Replace the Z with a 00 terminator, so that a shorter fraction sorts first.
            Part::Time => {
                bytes.extend_from_slice(field.trim_end_matches('Z').as_bytes());
                bytes.push(0);
            }
        }
    }

    /// Appends the common prefix of [`Part::encode`] for all fields that start with `prefix`.
    pub(super) fn encode_prefix(self, prefix: &str, bytes: &mut Vec<u8>) {
        match self {
            Part::String => escape_zero_bytes(prefix.as_bytes(), bytes),
            // 1, 10 and 100 share a prefix but are not adjacent in numeric order.
            Part::Int => {}
            Part::Uuid => decode_hex(prefix, bytes),
            Part::Time => bytes.extend_from_slice(prefix.trim_end_matches('Z').as_bytes()),
        }
    }
}

fn parse_int(field: &str) -> Option<i128> {
    parse_canonical::<i128>(field).filter(|number| (i64::MIN.into()..=u64::MAX.into()).contains(number))
}

fn is_uuid(field: &[u8]) -> bool {
    field.len() == 36
        && field.iter().enumerate().all(|(index, byte)| match index {
            8 | 13 | 18 | 23 => *byte == b'-',
            _ => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        })
}

/// Decodes pairs of hex digits, ignoring all other characters.
fn decode_hex(text: &str, bytes: &mut Vec<u8>) {
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
    bytes.extend(hex::decode(&digits[..digits.len() / 2 * 2]).expect("these are pairs of hex digits"));
}

fn is_time(field: &str) -> bool {
    let Some((date, time)) = field.split_once('T') else {
        return is_date(field);
    };
    let Some(time) = time.strip_suffix('Z') else {
        return false;
    };
    let (clock, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let fraction_fits = (1..=9).contains(&fraction.len()) && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let clock_fits = matches!(parse_triple(clock, ':', [2, 2, 2]), Some([0..24, 0..60, 0..60]));
    is_date(date) && clock_fits && fraction_fits
}

fn is_date(date: &str) -> bool {
    let Some([year, month, day]) = parse_triple(date, '-', [4, 2, 2]) else {
        return false;
    };
    let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = match month {
        1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
        4 | 6 | 9 | 11 => 30,
        2 if leap => 29,
        2 => 28,
        _ => 0,
    };
    (1..=days).contains(&day)
}

/// Parses three numbers with the given digit counts.
fn parse_triple(text: &str, separator: char, digits: [usize; 3]) -> Option<[u32; 3]> {
    let mut numbers = [0; 3];
    let mut fields = text.split(separator);
    for (number, digits) in numbers.iter_mut().zip(digits) {
        let field = fields.next()?;
        if field.len() != digits || !field.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        *number = field.parse().ok()?;
    }
    fields.next().is_none().then_some(numbers)
}
