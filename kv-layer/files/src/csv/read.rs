//! Reads a CSV file in two passes: the first infers the column types, and the second produces the rows.

use bytes::Bytes;

use super::cell::{Kind, cell_text, is_integer_time, push_declared, unescape_formula};
use super::column::{ColumnProfile, Dialect};
use super::decimal::Decimal;
use super::header::{Column, Header, is_blank};
use super::totals::{Totals, TotalsFinder};
use crate::columns::{KEY, KEY_BASE64, OFFSET, VALUE, VALUE_BASE64, is_own};
use crate::error::{INPUT_DESCRIPTION, quoted};
use crate::json::{ObjectBuilder, push_text};
use crate::split::{self, Rows};
use crate::text_file::TextFile;
use crate::{At, Error, FieldTypes, ImportOptions, Result};

/// A CSV file whose column types are known.
#[derive(Debug)]
pub(crate) struct CsvReader<'f> {
    file: &'f TextFile<'f>,
    head: Header,
    kinds: Vec<Kind>,
    decimal: Option<Decimal>,
    /// The rows of totals to skip, in order.
    totals: Vec<At>,
}

impl<'f> CsvReader<'f> {
    /// The first pass. Returns `None` if the file is empty. Adds warnings for the user to `notes`.
    pub(crate) fn infer_types(
        file: &'f TextFile<'f>,
        options: &ImportOptions,
        in_table: &FieldTypes,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>> {
        let decimal = options.decimal;
        let Some(head) = Header::read(file, options)? else {
            return Ok(None);
        };
        if head.has_title {
            notes.push(format!(
                "line {} is the header; the lines above it were skipped",
                head.line
            ));
        }
        // With generated keys, no key column identifies the header. Report the line taken for it, or a file without a
        // header would lose its first row unnoticed.
        if options.generates_keys {
            notes.push(format!("the header on {}", head.describe_columns()));
        }
        let mut profile: Vec<_> = head.columns.iter().map(|it| ColumnProfile::new(it.declared)).collect();
        let finds_totals = options.totals.map_or(!head.is_export, |it| it == Totals::Skip);
        let (mut finder, mut totals) = (TotalsFinder::default(), Vec::new());
        let is_totals_row = |at: At, cells: &[Bytes], is_last: bool| {
            if !finds_totals || !finder.is_totals_row(cells, is_last) {
                return Ok(false);
            }
            if options.totals.is_none() {
                let label = cells.iter().map(|it| it.trim_ascii()).find(|it| !it.is_empty());
                return Err(at.error(format!(
                    "{} may start a row of totals: leave out such rows with --totals skip, or import them with --totals keep",
                    quoted(cell_text(label.unwrap_or_default()))
                )));
            }
            totals.push(at);
            Ok(true)
        };
        each_row(file, &head, is_totals_row, |at, cells| {
            for (cell, profile) in cells.iter().zip(&mut profile) {
                profile.observe(at, cell_text(cell), decimal);
            }
            Ok(())
        })?;
        notes.extend((!totals.is_empty()).then(|| format!("rows of totals that were skipped: {}", totals.len())));
        let kinds = column_kinds(&head, &profile, in_table, decimal, notes)?;
        Ok(Some(CsvReader {
            file,
            head,
            kinds,
            decimal,
            totals,
        }))
    }

    /// The requested key columns, as spelled in the file.
    pub(crate) fn keys(&self) -> &[String] {
        &self.head.keys
    }

    /// Passes each row to `visit` as a JSON object. Empty cells are omitted.
    pub(crate) fn read(&self, mut visit: impl FnMut(At, &[u8]) -> Result<()>) -> Result<()> {
        let (head, mut object) = (&self.head, ObjectBuilder::default());
        // Exclude topic exports, which have `_offset`: there, `_value` is empty in every row whose value is a JSON
        // object.
        let has_byte_values = head.is_export && head.columns.iter().all(|column| column.name != OFFSET);
        let mut totals = self.totals.iter().peekable();
        let is_totals_row = |at: At, _: &[Bytes], _: bool| Ok(totals.next_if_eq(&&at).is_some());
        each_row(self.file, head, is_totals_row, |at, cells| {
            object.clear();
            for ((cell, column), kind) in cells.iter().zip(&head.columns).zip(&self.kinds) {
                let is_trimmed = head.is_padded || *kind != Kind::Text;
                let cell = cell_text(if is_trimmed { cell.trim_ascii() } else { &cell[..] });
                // In a table of raw bytes, an empty `_value` is a valid value.
                if cell.is_empty() && !(has_byte_values && column.name == VALUE) {
                    continue;
                }
                let out = object.begin_field(&column.name);
                match kind {
                    Kind::Time(scalar) if is_integer_time(*scalar, cell) => out.extend_from_slice(cell.as_bytes()),
                    Kind::Text | Kind::Time(_) if head.is_export => push_text(unescape_formula(cell), out),
                    Kind::Text | Kind::Time(_) => push_text(cell, out),
                    Kind::Number => {
                        let declared = self.decimal.and_then(|decimal| decimal.to_json(cell));
                        out.extend_from_slice(declared.as_deref().unwrap_or(cell).as_bytes());
                    }
                    Kind::Declared(scalar) => push_declared(*scalar, cell, out),
                    Kind::Nested => out.extend_from_slice(cell.as_bytes()),
                    Kind::CommaNumber => out.extend(cell.bytes().map(|byte| if byte == b',' { b'.' } else { byte })),
                    Kind::Bool => out.extend(cell.bytes().map(|byte| byte.to_ascii_lowercase())),
                }
            }
            visit(at, object.close())
        })
    }
}

fn column_kinds(
    head: &Header,
    profile: &[ColumnProfile],
    in_table: &FieldTypes,
    decimal: Option<Decimal>,
    notes: &mut Vec<String>,
) -> Result<Vec<Kind>> {
    // In an export, `1,5` is text and `1.200` a number, unless a spreadsheet has saved it again with other separators.
    let shows_commas = |(column, profile): (&Column, &ColumnProfile)| {
        profile.has_decimal_comma && !(head.is_export && (head.separator == b',' || column.is_text))
    };
    let dialect = Dialect {
        separator: head.separator,
        decimal,
        has_decimal_commas: head.columns.iter().zip(profile).any(shows_commas),
        has_decimal_points: profile.iter().any(ColumnProfile::shows_decimal_points),
        is_export: head.is_export,
    };
    let kinds = head.columns.iter().zip(profile).map(|(column, profile)| {
        let name = column.name.as_str();
        if column.is_text || head.is_export && [KEY, KEY_BASE64, VALUE, VALUE_BASE64].contains(&name) {
            return Ok(Kind::Text);
        }
        profile.resolve_type(name, dialect, in_table.get(name).filter(|_| !is_own(name)), notes)
    });
    kinds.collect()
}

/// Calls `visit` for each data row, after checking its number of cells. `is_skipped` also gets whether a row is the last one.
fn each_row(
    file: &TextFile<'_>,
    head: &Header,
    mut is_skipped: impl FnMut(At, &[Bytes], bool) -> Result<bool>,
    mut visit: impl FnMut(At, &[Bytes]) -> Result<()>,
) -> Result<()> {
    let rows = Rows::new(head.separator, INPUT_DESCRIPTION);
    let (mut rows, mut whole) = (rows.with_unchecked_lines(head.line), Vec::new());
    // Rows need no cells for the header's trailing empty columns.
    let (needed, count) = (head.used_cells(), head.columns.len());
    let mut check_and_visit = |(line, cells): (u64, Vec<Bytes>), is_last: bool| {
        let at = At::Line(line);
        if is_skipped(at, &cells, is_last)? {
            return Ok(());
        }
        if cells.len() < needed || !is_blank(cells.get(count..).unwrap_or_default()) {
            return Err(at.error(format!(
                "found {} cells, but the header on line {} has {needed} columns: add the missing cells, or quote cells that \
                 contain {:?}",
                cells.len(),
                head.line,
                char::from(head.separator)
            )));
        }
        if !head.is_export && cells == head.cells {
            return Err(at.error("the header is repeated, as in concatenated files: remove this line"));
        }
        visit(at, &cells)
    };
    // A row is held back until it is known whether another one follows.
    let mut held = None;
    split::for_each_chunk(file.reader_from_start()?, |chunk| {
        let outcome = rows.push(chunk, &mut whole);
        for (line, cells) in whole.drain(..) {
            let is_empty = match head.is_export {
                true => cells.iter().all(Bytes::is_empty),
                false => is_blank(&cells),
            };
            if line > head.line
                && !is_empty
                && let Some(previous) = held.replace((line, cells))
            {
                check_and_visit(previous, false)?;
            }
        }
        if let Some(previous) = held.take_if(|_| outcome.is_err()) {
            check_and_visit(previous, false)?;
        }
        outcome.map_err(Error::File)
    })?;
    held.map_or(Ok(()), |last| check_and_visit(last, true))
}
