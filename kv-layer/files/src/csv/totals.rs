//! The rows of totals that spreadsheets add to their data.

use std::str::FromStr;

use bytes::Bytes;

use super::cell::decode_text;

/// How spreadsheets and their users label such a row, in lower case.
#[rustfmt::skip]
const LABELS: &[&str] = &[
    "total", "totals", "subtotal", "subtotals", "sub-total", "sum", "total sum", "total general", "total général",
    "total geral", "totaux", "sous-total", "somme", "summe", "gesamt", "gesamtsumme", "gesamtergebnis",
    "zwischensumme", "insgesamt", "ergebnis", "totale", "totale complessivo", "totaal", "eindtotaal", "totalt",
    "i alt", "summa", "suma", "soma", "razem", "celkem", "yhteensä", "toplam", "итого", "всего", "合計", "総計", "合计",
    "总计", "합계",
];

/// What an import does with rows that are labelled as totals.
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

/// Returns the first cell that is not blank, if it is a label such as `Total:` or `North Total` and a figure follows.
pub(super) fn totals_label(cells: &[Bytes]) -> Option<&[u8]> {
    let mut filled = cells.iter().map(|it| it.trim_ascii()).filter(|it| !it.is_empty());
    let first = filled.next()?;
    // This runs for every row, and most start with a number or a code.
    if first.last().is_some_and(u8::is_ascii_digit) {
        return None;
    }
    let text = decode_text(first).to_lowercase();
    let label = text.split('(').next()?.trim_matches(|it: char| !it.is_alphanumeric());
    let is_label = label.ends_with(" total") || LABELS.contains(&label);
    (is_label && filled.any(|cell| cell.iter().any(u8::is_ascii_digit))).then_some(first)
}
