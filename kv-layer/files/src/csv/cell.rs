//! What a cell says.

use std::borrow::Cow;

use crate::json::{self, Number};

/// The characters of Windows-1252 from 0x80 to 0x9f. Its others are Unicode's first.
const WINDOWS_1252: [char; 32] = [
    '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}', '\u{90}', '‘', '’',
    '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
];

/// What the cells of a column are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    /// As JSON writes them: `007` and `+47` are text.
    Number,
    /// With a comma for the point.
    CommaNumber,
    /// `true` and `false`, in capitals or not.
    Bool,
    /// JSON's objects and lists.
    Nested,
}

/// The set of forms that the cells of a column have had so far.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Guess(u8);

const TEXT: u8 = 1;
const WHOLE: u8 = 1 << 1;
const POINT: u8 = 1 << 2;
/// `1,5`, and `1,500`, which may be a thousand times as much.
const COMMA: u8 = 1 << 3;
const COMMA_OR_THOUSANDS: u8 = 1 << 4;
const BOOL: u8 = 1 << 5;
const NESTED: u8 = 1 << 6;

impl Guess {
    /// What a cell of text looks like.
    pub(super) fn text() -> Self {
        Guess(TEXT)
    }

    /// Looks at a cell in UTF-8. Says whether it is a number as JSON writes them, unless it is blank.
    pub(super) fn note(&mut self, cell: &[u8]) -> Option<bool> {
        let cell = cell.trim_ascii();
        if let Some(number) = Number::of(cell) {
            self.0 |= if number.is_whole() { WHOLE } else { POINT };
            return Some(true);
        }
        self.0 |= match (cell.first()?, behind_comma(cell)) {
            (_, Some(3)) if !cell.starts_with(b"0") => COMMA_OR_THOUSANDS,
            (_, Some(_)) => COMMA,
            (b'{' | b'[', _) if json::is_value(cell) => NESTED,
            _ if cell.eq_ignore_ascii_case(b"true") || cell.eq_ignore_ascii_case(b"false") => BOOL,
            _ => TEXT,
        };
        Some(false)
    }

    /// Adds what was seen of other cells.
    pub(super) fn merge(&mut self, other: Guess) {
        self.0 |= other.0;
    }

    /// No further cell changes what it is.
    pub(super) fn is_settled(&self) -> bool {
        self.0 & TEXT != 0
    }

    /// Where commas separate the cells, they are not for decimals.
    pub(super) fn kind(&self, separator: u8) -> Kind {
        match self.0 {
            BOOL => Kind::Bool,
            NESTED => Kind::Nested,
            forms if forms != 0 && forms & !(WHOLE | POINT) == 0 => Kind::Number,
            forms if forms & !(WHOLE | COMMA_OR_THOUSANDS) == COMMA && separator != b',' => Kind::CommaNumber,
            _ => Kind::Text,
        }
    }

    /// Whether any cell has looked like a number.
    pub(super) fn has_numbers(&self) -> bool {
        self.0 & (WHOLE | POINT | COMMA | COMMA_OR_THOUSANDS) != 0
    }
}

/// How many digits stand behind the comma of a number such as `-12,5`.
fn behind_comma(cell: &[u8]) -> Option<usize> {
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

/// Whether people would take a text for an amount: `1,234.50`, `$ 5`, `(7)`, `12 %`. Dates and codes with leading zeros are none.
pub(super) fn is_amount(cell: &str) -> bool {
    let digits = cell.trim_matches(|letter: char| letter.is_whitespace() || "$€£¥%()-−".contains(letter));
    let is_part = |letter: char| letter.is_numeric() || ".,' \u{a0}\u{202f}".contains(letter);
    let is_code = digits.starts_with('0') && !digits[1..].starts_with(['.', ',']);
    digits.starts_with(char::is_numeric) && digits.chars().all(is_part) && digits.matches('.').count() < 2 && !is_code
}

/// Whether a text is written behind an apostrophe, so that no sheet takes it for a formula. Those that only look as if they were are
/// among them, so that one apostrophe can be taken off again.
pub fn needs_guard(text: &[u8]) -> bool {
    let first = text.iter().find(|byte| !matches!(byte, b'\'' | b' '));
    matches!(first, Some(b'=' | b'+' | b'-' | b'@' | b'\t' | b'\r' | b'\n'))
}

/// A text without that apostrophe.
pub(super) fn unguarded(cell: &str) -> &str {
    let text = cell.strip_prefix('\'').filter(|text| needs_guard(text.as_bytes()));
    text.unwrap_or(cell)
}

/// UTF-8, or else Windows-1252.
pub(super) fn decoded(cell: &[u8]) -> Cow<'_, str> {
    let letter = |byte: &u8| match byte {
        0x80..0xa0 => WINDOWS_1252[usize::from(byte - 0x80)],
        _ => char::from(*byte),
    };
    str::from_utf8(cell).map_or_else(|_| cell.iter().map(letter).collect(), Cow::Borrowed)
}
