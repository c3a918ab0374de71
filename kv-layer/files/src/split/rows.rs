//! Splits CSV text into rows. Quoted fields may contain separators and line breaks.

use bytes::Bytes;
use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use super::RecordLimit;
use super::quotes::QuoteTracker;

const MAX_FIELDS: usize = 1 << 20;
const INITIAL_BYTES: usize = 4 << 10;

/// An incremental splitter for CSV rows.
#[derive(Debug)]
pub struct Rows {
    /// The input's name in error messages.
    source: &'static str,
    limit: RecordLimit,
    separator: u8,
    reader: Reader,
    quotes: QuoteTracker,
    /// Quotes are checked in the rows after this line.
    unchecked_lines: u64,
    /// The current row's concatenated fields. `ends` has the end offset of each.
    fields: Vec<u8>,
    written: usize,
    ends: Vec<usize>,
    field_count: usize,
    /// Number of completed rows.
    count: u64,
}

impl Rows {
    /// `source` names the input in error messages.
    pub fn new(separator: u8, source: &'static str) -> Self {
        Rows {
            source,
            limit: RecordLimit::default(),
            separator,
            quotes: QuoteTracker::new(separator),
            unchecked_lines: 0,
            reader: ReaderBuilder::new().delimiter(separator).build(),
            fields: vec![0; INITIAL_BYTES],
            written: 0,
            ends: vec![0; 8],
            field_count: 0,
            count: 0,
        }
    }

    /// Sets the maximum size of a row.
    pub fn with_limit(self, limit: RecordLimit) -> Self {
        Rows { limit, ..self }
    }

    /// Accepts misplaced quotes up to this line, as in a title above the header.
    pub(crate) fn with_unchecked_lines(self, unchecked_lines: u64) -> Self {
        Rows {
            unchecked_lines,
            ..self
        }
    }

    /// Consumes the next chunk; an empty chunk signals the end of input. Appends the completed rows with their starting
    /// line numbers. Skips empty lines.
    pub fn push(&mut self, bytes: &[u8], rows: &mut Vec<(u64, Vec<Bytes>)>) -> Result<(), String> {
        if !bytes.is_empty() {
            return self.read(bytes, rows);
        }
        // A line break completes the last row, unless a quote is still open.
        self.read(b"\n", rows)?;
        match self.written {
            0 => self.read(b"", rows),
            _ => Err(format!(
                "row {} of {} has an unclosed quote, so all that follows would be one field: close it, or double a literal \
                 quote, as in \"5\"\" pipe\"",
                self.count + 1,
                self.source
            )),
        }
    }

    fn read(&mut self, mut bytes: &[u8], rows: &mut Vec<(u64, Vec<Bytes>)>) -> Result<(), String> {
        let is_end = bytes.is_empty();
        loop {
            let (fields, ends) = (&mut self.fields[self.written..], &mut self.ends[self.field_count..]);
            let (result, read, written, ended) = self.reader.read_record(bytes, fields, ends);
            let has_ended_line = bytes[..read].ends_with(b"\n");
            self.quotes.scan(&bytes[..read]);
            bytes = &bytes[read..];
            self.written += written;
            self.field_count += ended;
            match result {
                ReadRecordResult::InputEmpty if is_end => {}
                ReadRecordResult::InputEmpty | ReadRecordResult::End => return Ok(()),
                ReadRecordResult::OutputFull if self.fields.len() >= self.limit.bytes() => {
                    let record = format!("the row at line {} of {}", self.row_start_line(false), self.source);
                    return Err(self.limit.exceeded(&record, "check for an unclosed quote"));
                }
                ReadRecordResult::OutputFull => self.fields.resize(self.limit.bytes().min(self.fields.len() * 2), 0),
                ReadRecordResult::OutputEndsFull if self.ends.len() >= MAX_FIELDS => {
                    return Err(format!(
                        "the row at line {} of {} has more than {MAX_FIELDS} fields: check its line endings",
                        self.row_start_line(false),
                        self.source
                    ));
                }
                ReadRecordResult::OutputEndsFull => self.ends.resize(self.ends.len() * 2, 0),
                ReadRecordResult::Record => {
                    let row = Bytes::copy_from_slice(&self.fields[..self.written]);
                    let ends = &self.ends[..self.field_count];
                    let starts = std::iter::once(&0).chain(ends);
                    let fields: Vec<_> = starts.zip(ends).map(|(start, end)| row.slice(*start..*end)).collect();
                    let line = self.row_start_line(has_ended_line);
                    self.check_quotes(line, &fields)?;
                    self.count += 1;
                    rows.push((line, fields));
                    (self.written, self.field_count) = (0, 0);
                    if bytes.is_empty() && !is_end {
                        // The reader would take an empty slice as the end of input.
                        return Ok(());
                    }
                }
            }
        }
    }

    /// The line in which the current row begins.
    fn row_start_line(&self, has_ended_line: bool) -> u64 {
        let within = self.fields[..self.written].iter().filter(|byte| **byte == b'\n');
        let line_ends = within.count() + usize::from(has_ended_line);
        // The reader does not count lines that end with a carriage return alone.
        self.reader.line().saturating_sub(line_ends as u64).max(self.count + 1)
    }

    /// Rejects a row in which a probably literal quote was parsed as CSV syntax.
    fn check_quotes(&mut self, line: u64, fields: &[Bytes]) -> Result<(), String> {
        let has_trailing_text = self.quotes.take_trailing_text();
        if line <= self.unchecked_lines {
            Ok(())
        } else if self.separator == b'\t' && cell_spans_rows(fields) {
            Err(format!(
                "line {line}: a cell starts with a quote and would include the following rows: write a literal quote as in \
                 \"\"\"5 pipe\", or save the file with commas if the cell really contains tabs and line breaks"
            ))
        } else if has_trailing_text {
            Err(format!(
                "line {line}: a cell has text after its closing quote, so its quotes would be lost: quote the whole cell and double \
                 the quotes in it, as in \"\"\"big\"\" pipe\""
            ))
        } else {
            Ok(())
        }
    }
}

/// Whether a cell contains a line break and as many tabs as a whole row. The cell's opening quote was then probably
/// literal text, because many programs write TSV without quoting.
fn cell_spans_rows(cells: &[Bytes]) -> bool {
    let tabs = |cell: &Bytes| cell.iter().filter(|byte| **byte == b'\t').count();
    let has_line_break = |cell: &Bytes| cell.iter().any(|byte| matches!(byte, b'\n' | b'\r'));
    let separators = cells.len().saturating_sub(1).max(1);
    cells
        .iter()
        .any(|cell| has_line_break(cell) && tabs(cell) >= separators)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_and_line_numbers_do_not_depend_on_chunk_size() {
        let text = b"a,b\r\n\r\n\"c\r\n\"\"\",\nd\n\ne,f";
        let expected = [
            (1, vec!["a", "b"]),
            (3, vec!["c\r\n\"", ""]),
            (5, vec!["d"]),
            (7, vec!["e", "f"]),
        ];
        let expected = expected.map(|(line, cells)| (line, cells.into_iter().map(Bytes::from).collect::<Vec<_>>()));
        for size in 1..=text.len() {
            let (mut rows, mut found) = (Rows::new(b',', "the text"), Vec::new());
            for piece in text.chunks(size).chain([&[][..]]) {
                rows.push(piece, &mut found).unwrap();
            }
            assert_eq!(found, expected, "in pieces of {size}");
        }
    }
}
