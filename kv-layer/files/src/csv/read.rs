//! A file is read twice: for what its columns are, and for its rows.

use std::fs::File;
use std::io::Read;

use bytes::Bytes;

use super::SOURCE;
use super::cell::{Guess, Kind, decoded, is_amount, may_have_thousands_point, unguarded};
use super::head::{Head, is_blank};
use crate::columns::{KEY, KEY_BASE64, VALUE, VALUE_BASE64};
use crate::error::quoted;
use crate::json::{Object, push_text};
use crate::pieces::{self, Rows};
use crate::{At, Error, Reading, Result};

/// The names of the columns stand within so many bytes.
const HEAD_BYTES: u64 = 512 << 10;

/// A file whose columns are known.
#[derive(Debug)]
pub(crate) struct Sheet<'f> {
    file: &'f File,
    head: Head,
    kinds: Vec<Kind>,
}

/// What is seen of a column.
#[derive(Debug, Clone, Default)]
struct Seen {
    guess: Guess,
    /// The first cell that is no number.
    other: Option<(At, String)>,
    /// Whether people would take that for one.
    is_amount: bool,
    /// The first number such as `1.200`.
    ambiguous_point: Option<(At, String)>,
    /// Whether a number such as `1.5` shows that points are decimal separators.
    has_decimal_point: bool,
}

impl Seen {
    fn note_point(&mut self, at: At, number: &[u8]) {
        if may_have_thousands_point(number) {
            self.ambiguous_point.get_or_insert_with(|| (at, quoted(number)));
        } else {
            self.has_decimal_point |= number.contains(&b'.');
        }
    }
}

impl<'f> Sheet<'f> {
    /// Reads a file through. Nothing if it is empty. What its user should know is added to `notes`.
    pub(crate) fn survey(file: &'f File, reading: &Reading, notes: &mut Vec<String>) -> Result<Option<Self>> {
        let mut beginning = Vec::new();
        pieces::text_of(file)?.take(HEAD_BYTES).read_to_end(&mut beginning)?;
        let Some(head) = Head::find(&beginning, reading)? else {
            return Ok(None);
        };
        if head.has_title {
            notes.push(format!(
                "line {} names the columns; what stands above it was left out",
                head.line
            ));
        }
        let mut seen = vec![Seen::default(); head.columns.len()];
        let (mut in_utf_8, mut in_other) = (None, None);
        let mut note_encoding = |at: At, cell: &[u8]| match str::from_utf8(cell) {
            Ok(text) if text.is_ascii() => {}
            Ok(_) => in_utf_8 = in_utf_8.or(Some(at)),
            Err(_) => in_other = in_other.or(Some(at)),
        };
        head.cells
            .iter()
            .for_each(|cell| note_encoding(At::Line(head.line), cell));
        let mut sums = None;
        each_row(file, &head, |at, cells| {
            sums = Some(at).filter(|_| !head.is_export && is_of_sums(cells));
            for (cell, seen) in cells.iter().zip(&mut seen) {
                note_encoding(at, cell);
                let is_number = seen.guess.note(decoded(cell).as_bytes());
                if is_number == Some(true) {
                    seen.note_point(at, cell.trim_ascii());
                }
                if is_number == Some(false) && seen.other.is_none() {
                    seen.is_amount = is_amount(&decoded(cell));
                    seen.other = Some((at, quoted(decoded(cell).as_bytes())));
                }
            }
            Ok(())
        })?;
        match (in_other, in_utf_8) {
            (Some(at), Some(utf_8)) => {
                return Err(at.wrong(format!("it is no UTF-8, though {utf_8} is: save the whole file as UTF-8")));
            }
            (Some(at), None) => notes.push(format!(
                "{at} is no UTF-8, so the file was read as Windows-1252; convert one of another encoding first, as with iconv"
            )),
            (None, _) => {}
        }
        notes.extend(sums.map(|at| format!("{at} looks like a line of sums, and is a row like the others")));
        let kinds = kinds(&head, &seen, notes);
        Ok(Some(Sheet { file, head, kinds }))
    }

    /// The columns of the key that were asked for, as the file spells them.
    pub(crate) fn keys(&self) -> &[String] {
        &self.head.keys
    }

    /// Shows each row as an object. An empty cell is no field.
    pub(crate) fn read(&self, mut take: impl FnMut(At, &[u8]) -> Result<()>) -> Result<()> {
        let (head, mut object) = (&self.head, Object::default());
        each_row(self.file, head, |at, cells| {
            object.clear();
            for ((cell, column), kind) in cells.iter().zip(&head.columns).zip(&self.kinds) {
                let is_trimmed = head.is_padded || *kind != Kind::Text;
                let cell = decoded(if is_trimmed { cell.trim_ascii() } else { &cell[..] });
                // A value of no bytes is one.
                if cell.is_empty() && !(head.is_export && column.name == VALUE) {
                    continue;
                }
                let out = object.named(&column.name);
                match kind {
                    Kind::Text if head.is_export => push_text(unguarded(&cell), out),
                    Kind::Text => push_text(&cell, out),
                    Kind::Number | Kind::Nested => out.extend_from_slice(cell.as_bytes()),
                    Kind::CommaNumber => out.extend(cell.bytes().map(|byte| if byte == b',' { b'.' } else { byte })),
                    Kind::Bool => out.extend(cell.bytes().map(|byte| byte.to_ascii_lowercase())),
                }
            }
            take(at, object.close())
        })
    }
}

fn kinds(head: &Head, seen: &[Seen], notes: &mut Vec<String>) -> Vec<Kind> {
    let mut kinds = Vec::new();
    // Spreadsheets separate with semicolons where the comma is the decimal separator.
    let has_decimal_commas =
        head.separator == b';' || seen.iter().any(|it| it.guess.kind(head.separator) == Kind::CommaNumber);
    for (column, seen) in head.columns.iter().zip(seen) {
        let is_bytes = head.is_export && [KEY, KEY_BASE64, VALUE, VALUE_BASE64].contains(&column.name.as_str());
        if column.is_text || is_bytes {
            kinds.push(Kind::Text);
            continue;
        }
        let (kind, name) = (seen.guess.kind(head.separator), quoted(&column.name));
        if let Some((at, cell)) = &seen.ambiguous_point
            && kind == Kind::Number
            && has_decimal_commas
            && !seen.has_decimal_point
        {
            notes.push(format!(
                "the column {name} is text, since the point in {cell} ({at}) may separate thousands; save the file without \
                 thousands separators"
            ));
            kinds.push(Kind::Text);
            continue;
        }
        match (kind, &seen.other) {
            (Kind::Text, Some((at, cell))) if (seen.guess.has_numbers() || seen.is_amount) && !head.is_export => notes
                .push(format!(
                    "the column {name} is text, its numbers too, since {at} has {cell}; numbers are written as 1234.5"
                )),
            (Kind::CommaNumber, _) => {
                notes.push(format!("the commas in the column {name} were read as decimal points"))
            }
            _ => {}
        }
        kinds.push(kind);
    }
    kinds
}

/// Sheets often end so.
fn is_of_sums(cells: &[Bytes]) -> bool {
    let first = cells.iter().map(|cell| cell.trim_ascii()).find(|cell| !cell.is_empty());
    let words = ["total", "totals", "grand total", "sum"];
    first.is_some_and(|first| words.iter().any(|word| first.eq_ignore_ascii_case(word.as_bytes())))
}

/// Whether a cell has a line break and the tabs of a whole row. Many programs write TSV without any quoting, so its first quote
/// was probably text.
fn holds_rows(cell: &[u8], columns: usize) -> bool {
    let tabs = || cell.iter().filter(|byte| **byte == b'\t').count();
    columns > 1 && cell.iter().any(|byte| matches!(byte, b'\n' | b'\r')) && tabs() >= columns - 1
}

/// Shows the rows below the names, each with a cell for every column.
fn each_row(file: &File, head: &Head, mut take: impl FnMut(At, &[Bytes]) -> Result<()>) -> Result<()> {
    let (mut rows, mut whole) = (Rows::new(head.separator, SOURCE), Vec::new());
    // Separators behind the last name stand for no cells that a row must have.
    let needed = head.cells.iter().rposition(|cell| !cell.trim_ascii().is_empty());
    let (needed, count) = (needed.map_or(0, |last| last + 1), head.columns.len());
    pieces::each(file, |chunk| {
        let outcome = rows.push(chunk, &mut whole);
        for (line, cells) in whole.drain(..) {
            let is_empty = match head.is_export {
                true => cells.iter().all(Bytes::is_empty),
                false => is_blank(&cells),
            };
            if line <= head.line || is_empty {
                continue;
            }
            let at = At::Line(line);
            if head.separator == b'\t' && cells.iter().any(|cell| holds_rows(cell, needed)) {
                return Err(at.wrong(
                    "a cell starts with a quote and would take in the rows below it: write a quote that is text as in \
                     \"\"\"5 pipe\", or save the file with commas if the cell really has tabs and line breaks",
                ));
            }
            if cells.len() < needed || !is_blank(cells.get(count..).unwrap_or_default()) {
                return Err(at.wrong(format!(
                    "it has {} cells, and line {} names {needed} columns: give each a cell, and put quotes around one that has {:?} in it",
                    cells.len(),
                    head.line,
                    char::from(head.separator)
                )));
            }
            if !head.is_export && cells == head.cells {
                return Err(at.wrong("it names the columns again, as where files were joined: take it out"));
            }
            take(at, &cells)?;
        }
        outcome.map_err(Error::File)
    })
}
