//! The decimal separator of a CSV file, either declared by the user or detected from the cells.

use std::str::FromStr;

use crate::json::Number;

/// The decimal separator. The other character separates thousands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decimal {
    /// `1,234.5`
    Point,
    /// `1.234,5`
    Comma,
}

impl Decimal {
    /// Converts a number in this notation to JSON. Returns `None` if the cell is not such a number.
    pub(super) fn to_json(self, cell: &str) -> Option<String> {
        let (decimal, thousands) = match self {
            Decimal::Point => ('.', ','),
            Decimal::Comma => (',', '.'),
        };
        let (whole, rest) = cell.split_at(cell.find(decimal).unwrap_or(cell.len()));
        if let Some((first, groups)) = whole.split_once(thousands) {
            let first = first.strip_prefix('-').unwrap_or(first);
            let is_group = |group: &str| group.len() == 3 && is_digits(group);
            let is_first_group = first.len() <= 3 && is_digits(first) && !first.starts_with('0');
            if !is_first_group || !groups.split(thousands).all(is_group) {
                return None;
            }
        }
        let number = whole.replace(thousands, "") + &rest.replace(decimal, ".");
        Number::of(number.as_bytes()).is_some().then_some(number)
    }
}

impl FromStr for Decimal {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "point" | "." => Ok(Decimal::Point),
            "comma" | "," => Ok(Decimal::Comma),
            _ => Err("expected point or comma"),
        }
    }
}

/// Whether a cell is an amount whose comma cannot separate thousands: `1,5`, `0,125`, `1.234,500`, `12,50 €`, but not `1,500`.
pub(super) fn has_decimal_comma(cell: &str) -> bool {
    let amount = cell.trim_matches(|letter: char| letter.is_whitespace() || "$€£¥%()+-−".contains(letter));
    let is_part = |letter: char| letter.is_ascii_digit() || ".' \u{a0}\u{202f}".contains(letter);
    let is_whole = |whole: &str| whole.starts_with(|it: char| it.is_ascii_digit()) && whole.chars().all(is_part);
    amount.split_once(',').is_some_and(|(whole, fraction)| {
        is_whole(whole) && is_digits(fraction) && (fraction.len() != 3 || whole.len() > 3 || whole == "0")
    })
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
