//! Writes CSV in two passes: the first collects the columns, and the second writes the rows. Each top-level field is a
//! column.

use std::io::{BufWriter, Write};

use model::Values;

use super::TEXT_SUFFIX;
use super::cell::{Kind, TypeGuess, needs_guard};
use crate::columns::{self, DETAILS, EXPIRES, KEY, KEY_BASE64, REST, VALUE, VALUE_BASE64};
use crate::json::{FieldName, FieldNameTable, ObjectBuilder, Scanner, Text, is_utf_8};
use crate::records::LEADING_COLUMNS;
use crate::{Result, Row, Rows};

const BUFFER_BYTES: usize = 256 << 10;
/// Bytes that require quoting a cell, including the separators of other locales.
const BYTE_NEEDS_QUOTING: [bool; 256] = {
    let (mut is_special, special, mut at) = ([false; 256], b",\"\r\n;\t", 0);
    while at < special.len() {
        is_special[special[at] as usize] = true;
        at += 1;
    }
    is_special
};

pub(crate) fn write(rows: &mut Rows, values: Values, out: impl Write) -> Result<()> {
    write_with(CsvWriter::default(), rows, values, out)
}

/// Writes the rows of a [`crate::RecordSpool`].
pub(crate) fn write_records(rows: &mut Rows, out: impl Write) -> Result<()> {
    let mut writer = CsvWriter {
        is_topic_export: true,
        ..CsvWriter::default()
    };
    writer.locate_column_values(LEADING_COLUMNS, true);
    write_with(writer, rows, Values::Json, out)
}

fn write_with(mut writer: CsvWriter, rows: &mut Rows, values: Values, out: impl Write) -> Result<()> {
    rows.retain(|row| Ok(writer.observe(row, values).is_some()))?;
    writer.finalize_columns();
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
    let mut line = Vec::new();
    writer.write_header(values, &mut line);
    out.write_all(&line)?;
    rows.each(|row| {
        line.clear();
        writer.write_row(row, values, &mut line)?;
        Ok(out.write_all(&line)?)
    })?;
    Ok(out.flush()?)
}

/// The columns of an export, and buffers for one row.
#[derive(Default)]
struct CsvWriter {
    /// In a topic export, reserved columns are ordinary fields of the row, and the row's key is not written.
    is_topic_export: bool,
    names: FieldNameTable,
    columns: Vec<Column>,
    has_binary_keys: bool,
    has_binary_values: bool,
    has_expiry: bool,
    has_rest: bool,
    has_details: bool,
    rest: ObjectBuilder,
    scratch: Vec<u8>,
}

#[derive(Default)]
struct Column {
    /// The type that an import would infer from the cells.
    guess: TypeGuess,
    has_texts: bool,
    has_others: bool,
    /// Whether an import will read the column as text.
    is_text: bool,
    /// The byte range of this column's value in the current row. Empty if the row has none.
    span: std::ops::Range<usize>,
    /// Whether the current value is a string without escapes.
    is_plain: bool,
}

/// How a value is represented in a cell.
enum Cell<'a> {
    /// A value that a cell cannot represent: `null`, the empty string, or a string with a lone surrogate.
    Empty,
    Text(&'a [u8]),
    Json(&'a [u8]),
}

impl<'a> Cell<'a> {
    #[inline]
    fn of(value: &'a [u8], is_plain: bool, scratch: &'a mut Vec<u8>) -> Self {
        let text = match value {
            [b'"', text @ .., b'"'] if is_plain => Some(Some(text)),
            [b'"', ..] => Text::of(value).map(|text| text.read(scratch)),
            _ => None,
        };
        match text {
            Some(None | Some([])) => Cell::Empty,
            Some(Some(text)) => Cell::Text(text),
            None if value == b"null" => Cell::Empty,
            None => Cell::Json(value),
        }
    }
}

impl CsvWriter {
    /// Updates the columns for one row. Returns `None` if the value is not a valid row.
    fn observe(&mut self, row: Row<'_>, values: Values) -> Option<()> {
        if values == Values::Json {
            is_utf_8(row.value).then_some(())?;
            let known = self.columns.len();
            if self.locate_column_values(row.value, true).is_none() {
                self.truncate_columns(known);
                return None;
            }
            self.has_rest |= !self.rest.is_empty();
        }
        for column in self.columns.iter_mut().filter(|column| !column.span.is_empty()) {
            let cell = match Cell::of(&row.value[column.span.clone()], column.is_plain, &mut self.scratch) {
                Cell::Empty => {
                    self.has_rest = true;
                    continue;
                }
                Cell::Text(text) => {
                    column.has_texts = true;
                    if needs_guard(text) { b"'" } else { text }
                }
                Cell::Json(value) => {
                    column.has_others = true;
                    value
                }
            };
            if !column.guess.is_final() {
                column.guess.observe(cell);
            }
        }
        self.has_binary_keys |= row.key.is_empty() || !is_utf_8(row.key);
        self.has_binary_values |= values == Values::Bytes && !is_utf_8(row.value);
        self.has_expiry |= row.expires.is_some();
        self.has_details |= !row.details.is_empty();
        Some(())
    }

    /// Locates each column's value; the last duplicate wins. Unknown fields get a new column if allowed, or else go to
    /// `_rest`.
    fn locate_column_values(&mut self, object: &[u8], may_add: bool) -> Option<()> {
        self.columns.iter_mut().for_each(|column| column.span = 0..0);
        self.rest.clear();
        let begin = Scanner::new(object);
        let (mut scanner, mut likely) = (begin.clone(), 0);
        let mut has_more = scanner.open(b'{', b'}')?;
        while has_more {
            let named = match self.names.read(&mut scanner, likely, true)? {
                FieldName::Other(name) if may_add => self.try_add_column(name),
                named => named,
            };
            let (first, start) = (scanner.peek()?, scanner.since(&begin).len());
            let is_plain = match first {
                b'"' => scanner.text()?.is_plain(),
                _ => scanner.value().map(|_| false)?,
            };
            let span = start..scanner.since(&begin).len();
            match named {
                FieldName::Known(number) => {
                    let column = &mut self.columns[number];
                    (column.span, column.is_plain, likely) = (span, is_plain, number + 1);
                }
                FieldName::Other(name) => self.rest.push(name, &object[span]),
            }
            has_more = scanner.has_next(b'}')?;
        }
        scanner.end()
    }

    fn try_add_column<'a>(&mut self, name: Text<'a>) -> FieldName<'a> {
        let is_free = |name: &str| self.is_topic_export || !columns::is_own(name);
        let round_trips = |name: &str| is_free(name) && name.trim_ascii() == name && !name.ends_with(TEXT_SUFFIX);
        match name.to_str() {
            Some(name)
                if self.columns.len() < columns::MAX_FIELD_COLUMNS
                    && columns::is_valid_name(&name)
                    && round_trips(&name) =>
            {
                self.columns.push(Column::default());
                FieldName::Known(self.names.add(&name))
            }
            _ => FieldName::Other(name),
        }
    }

    fn truncate_columns(&mut self, count: usize) {
        self.columns.truncate(count);
        self.names.truncate(count);
    }

    /// Finalizes the column types after the first pass.
    fn finalize_columns(&mut self) {
        for column in &mut self.columns {
            column.is_text = column.has_texts || column.guess.kind(b',') == Kind::Text;
            self.has_rest |= column.is_text && column.has_others;
        }
    }

    fn write_header(&self, values: Values, line: &mut Vec<u8>) {
        let own = |name: &str| name.to_owned();
        let key = if self.has_binary_keys { KEY_BASE64 } else { KEY };
        let mut names = Vec::from_iter((!self.is_topic_export).then(|| own(key)));
        names.extend((values == Values::Bytes).then(|| own(if self.has_binary_values { VALUE_BASE64 } else { VALUE })));
        names.extend(self.columns.iter().enumerate().map(|(number, column)| {
            // Infer with `;`, because a spreadsheet may save the file with semicolons, and commas would then be read as
            // decimal separators.
            let name = self.names.get(number);
            let is_misread = column.has_texts && column.guess.kind(b';') != Kind::Text && !columns::is_own(name);
            [name, if is_misread { TEXT_SUFFIX } else { "" }].concat()
        }));
        names.extend(self.has_expiry.then(|| own(EXPIRES)));
        names.extend(self.has_rest.then(|| own(REST)));
        names.extend(self.has_details.then(|| own(DETAILS)));
        for name in names {
            push_text(name.as_bytes(), line);
            line.push(b',');
        }
        line.pop();
        line.push(b'\n');
    }

    fn write_row(&mut self, row: Row<'_>, values: Values, line: &mut Vec<u8>) -> Result<()> {
        if !self.is_topic_export {
            push_bytes(row.key, self.has_binary_keys, line);
        }
        match values {
            Values::Json => self
                .locate_column_values(row.value, false)
                .expect("the first pass parsed this row"),
            Values::Bytes => {
                line.push(b',');
                push_bytes(row.value, self.has_binary_values, line);
            }
        }
        for (number, column) in self.columns.iter().enumerate() {
            if number > 0 || !self.is_topic_export {
                line.push(b',');
            }
            let value = &row.value[column.span.clone()];
            if value.is_empty() {
                continue;
            }
            let round_trips = match Cell::of(value, column.is_plain, &mut self.scratch) {
                Cell::Empty => false,
                Cell::Text(text) => {
                    push_text(text, line);
                    true
                }
                Cell::Json(value) => {
                    push_cell(b"", value, line);
                    !column.is_text
                }
            };
            if !round_trips {
                self.rest.begin_field(self.names.get(number)).extend_from_slice(value);
            }
        }
        debug_assert!(
            self.has_expiry || row.expires.is_none(),
            "the export would omit an expiry"
        );
        debug_assert!(self.has_rest || self.rest.is_empty(), "the export would omit fields");
        if self.has_expiry {
            line.push(b',');
            row.expires.map_or(Ok(()), |end| write!(line, "{end}"))?;
        }
        if self.has_rest {
            line.push(b',');
            if !self.rest.is_empty() {
                push_cell(b"", self.rest.close(), line);
            }
        }
        if self.has_details {
            line.push(b',');
            push_cell(b"", row.details, line);
        }
        line.push(b'\n');
        Ok(())
    }
}

fn push_bytes(bytes: &[u8], as_base64: bool, line: &mut Vec<u8>) {
    match as_base64 {
        true => push_text(columns::to_base64(bytes).as_bytes(), line),
        false => push_text(bytes, line),
    }
}

fn push_text(text: &[u8], line: &mut Vec<u8>) {
    push_cell(if needs_guard(text) { b"'" } else { b"" }, text, line);
}

fn push_cell(guard: &[u8], cell: &[u8], line: &mut Vec<u8>) {
    if !cell
        .iter()
        .fold(false, |found, byte| found | BYTE_NEEDS_QUOTING[usize::from(*byte)])
    {
        line.extend(guard.first());
        return line.extend_from_slice(cell);
    }
    line.push(b'"');
    line.extend_from_slice(guard);
    for piece in cell.split_inclusive(|byte| *byte == b'"') {
        line.extend_from_slice(piece);
        line.extend(piece.last().filter(|byte| **byte == b'"'));
    }
    line.push(b'"');
}
