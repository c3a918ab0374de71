//! Type inference and formula escaping for CSV cells.

use model::columns::{Datum, Scalar, parse_decimal};

use crate::json::{self, Number};

/// The inferred type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    /// A number in JSON syntax, so `007` and `+47` are text.
    Number,
    /// A number with a decimal comma.
    CommaNumber,
    /// `true` or `false`, case-insensitive.
    Bool,
    /// A JSON object or array.
    Nested,
    /// A declared type that all cells fit.
    Declared(Scalar),
    /// A declared date, time or interval. Cells for which [`is_integer_time`] holds are numbers, and the others text.
    Time(Scalar),
}

/// A bit set of the cell formats seen in a column so far.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TypeGuess(u8);

const TEXT: u8 = 1;
const INTEGER: u8 = 1 << 1;
const DECIMAL_POINT: u8 = 1 << 2;
/// `1,5` has a decimal comma. In `1,500`, the comma could also be a thousands separator.
const DECIMAL_COMMA: u8 = 1 << 3;
const COMMA_OR_THOUSANDS: u8 = 1 << 4;
const BOOL: u8 = 1 << 5;
const NESTED: u8 = 1 << 6;

impl TypeGuess {
    /// The guess for a plain text cell.
    pub(super) fn text() -> Self {
        TypeGuess(TEXT)
    }

    /// Adds a UTF-8 cell to the guess. Returns whether it is a JSON number, or `None` if it is blank.
    pub(super) fn observe(&mut self, cell: &[u8]) -> Option<bool> {
        let cell = cell.trim_ascii();
        if let Some(number) = Number::of(cell) {
            self.0 |= if number.is_whole() { INTEGER } else { DECIMAL_POINT };
            return Some(true);
        }
        self.0 |= match (cell.first()?, digits_after_comma(cell)) {
            (_, Some(3)) if !cell.starts_with(b"0") => COMMA_OR_THOUSANDS,
            (_, Some(_)) => DECIMAL_COMMA,
            (b'{' | b'[', _) if json::is_value(cell) => NESTED,
            _ if cell.eq_ignore_ascii_case(b"true") || cell.eq_ignore_ascii_case(b"false") => BOOL,
            _ => TEXT,
        };
        Some(false)
    }

    pub(super) fn merge(&mut self, other: TypeGuess) {
        self.0 |= other.0;
    }

    /// Whether the column is text, which no further cell can change.
    pub(super) fn is_final(&self) -> bool {
        self.0 & TEXT != 0
    }

    /// Decimal commas are recognized only if the cell separator is not a comma.
    pub(super) fn kind(&self, separator: u8) -> Kind {
        match self.0 {
            BOOL => Kind::Bool,
            NESTED => Kind::Nested,
            forms if forms != 0 && forms & !(INTEGER | DECIMAL_POINT) == 0 => Kind::Number,
            forms if forms & !(INTEGER | COMMA_OR_THOUSANDS) == DECIMAL_COMMA && separator != b',' => Kind::CommaNumber,
            _ => Kind::Text,
        }
    }

    /// Whether any cell has looked like a number.
    pub(super) fn has_numbers(&self) -> bool {
        self.0 & (INTEGER | DECIMAL_POINT | DECIMAL_COMMA | COMMA_OR_THOUSANDS) != 0
    }
}

/// Whether a cell fits its declared type only as a JSON integer, such as milliseconds in a timestamp.
pub(super) fn is_integer_time(scalar: Scalar, cell: &str) -> bool {
    cell.parse::<i64>().is_ok()
        && json::is_value(cell.as_bytes())
        && scalar.read_text(cell).is_none()
        && scalar.read(cell).is_some()
}

/// Writes a cell of a declared type as JSON, including forms that JSON lacks: `007`, `.5`, `t`, `NaN`.
pub(super) fn push_declared(scalar: Scalar, cell: &str, out: &mut Vec<u8>) {
    match (scalar.read_text(cell), parse_decimal(cell)) {
        (Some(Datum::Bool(bool)), _) => out.extend_from_slice(bool.to_string().as_bytes()),
        _ if json::is_value(cell.as_bytes()) => out.extend_from_slice(cell.as_bytes()),
        (_, Some(number)) => out.extend_from_slice(number.to_plain_string().as_bytes()),
        _ => json::push_text(cell, out),
    }
}

/// Counts the digits after the comma in a number such as `-12,5`.
fn digits_after_comma(cell: &[u8]) -> Option<usize> {
    let whole =
        Number::first(cell).filter(|number| number.text.iter().all(|byte| matches!(byte, b'-' | b'0'..=b'9')))?;
    let digits = cell[whole.text.len()..].strip_prefix(b",")?;
    (!digits.is_empty() && digits.iter().all(u8::is_ascii_digit)).then_some(digits.len())
}

/// Whether a number is written as `1.200`, which is 1200 where the comma is the decimal separator.
pub(super) fn may_have_thousands_point(cell: &[u8]) -> bool {
    let digits = cell.strip_prefix(b"-").unwrap_or(cell);
    match digits.split_last_chunk::<4>() {
        Some((whole @ [b'1'..=b'9', ..], [b'.', group @ ..])) => {
            whole.len() <= 3 && whole.iter().chain(group).all(u8::is_ascii_digit)
        }
        _ => false,
    }
}

/// Whether a number is written as `12E3`, as product codes and hashes can be. Programs print a point or a sign with an exponent.
pub(super) fn has_bare_exponent(number: &[u8]) -> bool {
    number.iter().all(u8::is_ascii_alphanumeric) && !number.iter().all(u8::is_ascii_digit)
}

/// Whether the text looks like a formatted amount: `1,234.50`, `$ 5`, `(7)`, `12 %`. Excludes dates and codes with
/// leading zeros.
pub(super) fn is_formatted_amount(cell: &str) -> bool {
    let digits = cell.trim_matches(|letter: char| letter.is_whitespace() || "$€£¥%()-−".contains(letter));
    let is_part = |letter: char| letter.is_numeric() || ".,' \u{a0}\u{202f}".contains(letter);
    let is_code = digits.starts_with('0') && !digits[1..].starts_with(['.', ',']);
    digits.starts_with(char::is_numeric) && digits.chars().all(is_part) && digits.matches('.').count() < 2 && !is_code
}

/// Whether the text needs a leading apostrophe so that spreadsheets do not evaluate it as a formula. Includes text that
/// already looks escaped, so that an import can always strip exactly one apostrophe.
pub fn needs_guard(text: &[u8]) -> bool {
    let first = text.iter().find(|byte| !matches!(byte, b'\'' | b' '));
    matches!(first, Some(b'=' | b'+' | b'-' | b'@' | b'\t' | b'\r' | b'\n'))
}

/// Strips the apostrophe that [`needs_guard`] calls for.
pub(super) fn unescape_formula(cell: &str) -> &str {
    let text = cell.strip_prefix('\'').filter(|text| needs_guard(text.as_bytes()));
    text.unwrap_or(cell)
}

/// The text of a cell. The whole file has been converted to UTF-8, but the search for its header may end within a character.
pub(super) fn cell_text(cell: &[u8]) -> &str {
    str::from_utf8(cell).unwrap_or_default()
}
