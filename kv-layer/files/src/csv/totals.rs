//! The rows of totals that spreadsheets add to their data.
//!
//! A row is recognized by its label, or because its numbers are the sums of those above. Small numbers add up by chance, as 1, 2 and 3
//! do, so their sums count only if the first cell suggests a total too.

use std::str::FromStr;

use bytes::Bytes;

use super::cell::cell_text;

/// Amounts are summed in units of 1/10,000.
const SCALE: i64 = 10_000;
const HALF_CENT: i64 = SCALE / 200;

/// How spreadsheets and their users label such a row, in lower case.
#[rustfmt::skip]
const LABELS: &[&str] = &[
    "total", "totals", "subtotal", "subtotals", "sub-total", "sum", "total sum", "total general", "total général",
    "total geral", "totaux", "sous-total", "somme", "summe", "gesamt", "gesamtsumme", "gesamtergebnis",
    "zwischensumme", "insgesamt", "ergebnis", "totale", "totale complessivo", "totaal", "eindtotaal", "totalt",
    "i alt", "summa", "suma", "soma", "razem", "celkem", "yhteensä", "toplam", "итого", "всего", "合計", "総計", "合计",
    "总计", "합계",
];

/// What an import does with rows of totals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Totals {
    Skip,
    Keep,
}

impl FromStr for Totals {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "skip" => Ok(Totals::Skip),
            "keep" => Ok(Totals::Keep),
            _ => Err("expected skip or keep"),
        }
    }
}

/// Finds the rows of totals among the rows of a file, in order.
#[derive(Debug, Default)]
pub(super) struct TotalsFinder {
    /// For each column, with a decimal point and with a decimal comma: the sums of all data rows, and of those since the last total.
    all: Vec<[Sum; 2]>,
    section: Vec<[Sum; 2]>,
    /// Whether the first cell of some data row was not a number, and whether one was blank.
    has_names: bool,
    has_blanks: bool,
}

impl TotalsFinder {
    pub(super) fn is_totals_row(&mut self, cells: &[Bytes], is_last: bool) -> bool {
        let first = cells.first().map_or(&[][..], |it| it.trim_ascii());
        let has_name = amounts(first) == [None; 2];
        let label = Label::of(cells);
        let is_unlike_others = has_name && !self.has_names || first.is_empty() && !self.has_blanks;
        let stands_out = label == Label::Possible || is_last && is_unlike_others;
        let is_sum = |sums: &[[Sum; 2]]| (0..2).any(|notation| are_sums(sums, notation, cells, stands_out));
        if label == Label::Certain
            || (stands_out || is_last && has_name) && (is_sum(&self.all) || is_sum(&self.section))
        {
            self.section.clear();
            return true;
        }
        self.has_names |= has_name;
        self.has_blanks |= first.is_empty();
        for sums in [&mut self.all, &mut self.section] {
            sums.resize(sums.len().max(cells.len()), Default::default());
        }
        for ((cell, all), section) in cells.iter().zip(&mut self.all).zip(&mut self.section) {
            for (notation, amount) in amounts(cell).into_iter().enumerate() {
                if let Some(amount) = amount.filter(|amount| *amount != 0) {
                    all[notation].add(amount);
                    section[notation].add(amount);
                }
            }
        }
        false
    }
}

/// Whether at least half of a row's numbers are the sums of their columns. The others may be averages or years.
fn are_sums(sums: &[[Sum; 2]], notation: usize, cells: &[Bytes], accepts_small: bool) -> bool {
    let (mut equal, mut different, mut is_evident) = (0, 0, accepts_small);
    for (cell, sum) in cells.iter().zip(sums) {
        let sum = sum[notation];
        match amounts(cell)[notation].filter(|amount| *amount != 0) {
            Some(amount) if sum.equals(amount) => {
                equal += 1;
                is_evident |= sum.terms > 1 && !sum.is_small();
            }
            Some(_) => different += 1,
            None => {}
        }
    }
    let has_terms = sums.iter().any(|sum| sum[notation].terms > 1);
    has_terms && is_evident && equal >= different.max(1)
}

/// The sum of a column's amounts other than 0.
#[derive(Debug, Clone, Copy, Default)]
struct Sum {
    total: i64,
    terms: i64,
    /// The greatest common divisor of the terms.
    unit: u64,
}

impl Sum {
    fn add(&mut self, amount: i64) {
        (self.total, self.terms) = (self.total.saturating_add(amount), self.terms + 1);
        let mut rest = amount.unsigned_abs();
        while self.unit != 0 {
            (rest, self.unit) = (self.unit, rest % self.unit);
        }
        self.unit = rest;
    }

    /// Allows for terms that were rounded to cents after they were summed.
    fn equals(self, amount: i64) -> bool {
        let has_fractions = !self.unit.is_multiple_of(SCALE.unsigned_abs());
        let rounding = (self.terms * HALF_CENT).min(amount.abs() / 1_000);
        self.total.abs_diff(amount) <= if has_fractions { rounding.unsigned_abs() } else { 0 }
    }

    /// Whether ordinary data has such sums: 10, 20, 30, or 3, 4, 7.
    fn is_small(self) -> bool {
        let total = self.total.unsigned_abs();
        let is_digit = total < 10 * SCALE.unsigned_abs() && self.unit.is_multiple_of(SCALE.unsigned_abs());
        total <= self.unit.saturating_mul(3) || self.terms < 3 && is_digit
    }
}

/// The value of a cell such as `-1,234.50`, `12,5 €` or `(7)`, if its decimal separator is a point, and if it is a comma.
fn amounts(cell: &[u8]) -> [Option<i64>; 2] {
    let is_numeric = |byte: &u8| byte.is_ascii_digit() || b".,".contains(byte);
    let (Some(start), Some(last)) = (cell.iter().position(is_numeric), cell.iter().rposition(is_numeric)) else {
        return [None; 2];
    };
    let (before, digits, after) = (&cell[..start], &cell[start..=last], &cell[last + 1..]);
    let is_unit = |text: &[u8]| match text.trim_ascii() {
        code @ [_, _, _] if text.len() > 3 && code.iter().all(u8::is_ascii_uppercase) => true,
        symbol => !symbol.iter().any(u8::is_ascii_alphabetic),
    };
    if !is_unit(before) || !is_unit(after) {
        return [None; 2];
    }
    let sign = if before.iter().any(|it| b"-(".contains(it)) {
        -1
    } else {
        1
    };
    b".,".map(|separator| {
        let (mut value, mut place) = (0i64, None::<i64>);
        for &byte in digits {
            match (byte, place) {
                (b'0'..=b'9', None) => value = value.checked_mul(10)?.checked_add(i64::from(byte - b'0') * SCALE)?,
                (b'0'..=b'9', Some(weight)) => {
                    (value, place) = (value.checked_add(i64::from(byte - b'0') * weight)?, Some(weight / 10));
                }
                (_, None) if byte == separator => place = Some(SCALE / 10),
                // Separators of thousands, which include no-break spaces.
                (b'.' | b',' | b' ' | b'\'' | 0x80.., None) => {}
                _ => return None,
            }
        }
        Some(sign * value)
    })
}

/// What the first cell that is not blank says about a row with figures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Label {
    /// `Total:`, `North Total` or `Summe Q1`.
    Certain,
    /// `Total sales`, but also `Total Recall`.
    Possible,
    Other,
}

impl Label {
    fn of(cells: &[Bytes]) -> Self {
        let mut filled = cells.iter().map(|it| it.trim_ascii()).filter(|it| !it.is_empty());
        // This runs for every row, and most start with a number or a code.
        let is_code = |cell: &[u8]| cell.last().is_some_and(u8::is_ascii_digit) && !cell.contains(&b' ');
        let Some(first) = filled.next().filter(|first| !is_code(first)) else {
            return Label::Other;
        };
        let text = cell_text(first).to_lowercase();
        let words = text.split('(').next().unwrap_or_default().split_whitespace();
        let words = words.map(|word| word.trim_matches(|it: char| !it.is_alphanumeric()));
        let is_period = |word: &str| word.contains(|it: char| it.is_ascii_digit());
        let words: Vec<_> = words.filter(|word| !word.is_empty() && !is_period(word)).collect();
        let label = if words.last() == Some(&"total") || LABELS.contains(&words.join(" ").as_str()) {
            Label::Certain
        } else if words.iter().any(|word| LABELS.contains(word)) {
            Label::Possible
        } else {
            return Label::Other;
        };
        match filled.any(|cell| cell.iter().any(u8::is_ascii_digit)) {
            true => label,
            false => Label::Other,
        }
    }
}
