//! Detects the separator and the header of a CSV file. The header is the first line that names the key columns, or with
//! generated keys the first line that is not empty.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::io::Read;

use bytes::Bytes;
use model::columns::{ColumnType, Columns};

use super::TEXT_SUFFIX;
use super::cell::{cell_text, unescape_formula};
use crate::columns::{KEY, KEY_BASE64, is_own};
use crate::error::{INPUT_DESCRIPTION, listed, quoted};
use crate::split::Rows;
use crate::text_file::TextFile;
use crate::{At, Error, ImportOptions, Result};

const SEPARATORS: [u8; 4] = *b",;\t|";
/// The header must be among this many leading rows.
const HEADER_SEARCH_ROWS: usize = 20;
/// The header must be within this many leading bytes.
const HEADER_SEARCH_BYTES: u64 = 512 << 10;

/// The header line of a CSV file, and what it implies.
#[derive(Debug)]
pub(crate) struct Header {
    pub(crate) separator: u8,
    /// The header's line number.
    pub(super) line: u64,
    pub(super) cells: Vec<Bytes>,
    /// Whether non-empty lines precede the header.
    pub(super) has_title: bool,
    pub(super) columns: Vec<Column>,
    /// The requested key columns, as spelled in the file.
    pub(super) keys: Vec<String>,
    /// Whether the file is a Weir export, in which formulas are escaped with an apostrophe.
    pub(super) is_export: bool,
    /// Whether cells are padded with spaces that should be trimmed.
    pub(super) is_padded: bool,
}

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// Whether the column is declared as text, which disables type inference.
    pub(super) is_text: bool,
    /// The type that the table declares. It is not set in an export, whose cells show their types.
    pub(super) declared: Option<ColumnType>,
}

impl Header {
    /// Returns `None` if the file is empty.
    pub(crate) fn read(file: &TextFile<'_>, options: &ImportOptions) -> Result<Option<Self>> {
        let mut prefix = Vec::new();
        file.reader_from_start()?
            .take(HEADER_SEARCH_BYTES)
            .read_to_end(&mut prefix)?;
        if prefix.len() as u64 == HEADER_SEARCH_BYTES && !prefix.iter().any(|byte| matches!(byte, b'\n' | b'\r')) {
            return Err(At::Line(1).error(format!(
                "the line exceeds the limit of {HEADER_SEARCH_BYTES} bytes for a CSV header: check that the file is CSV and has line breaks"
            )));
        }
        Header::find(&prefix, options)
    }

    /// The names of the columns whose type is not declared.
    pub(crate) fn untyped_columns(self) -> Vec<String> {
        let untyped = self
            .columns
            .into_iter()
            .filter(|column| !column.is_text && column.declared.is_none());
        untyped.map(|column| column.name).filter(|name| !is_own(name)).collect()
    }

    fn find(prefix: &[u8], options: &ImportOptions) -> Result<Option<Self>> {
        let table = options.declared()?;
        let declared = match prefix {
            // Excel's separator declaration.
            [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] => Some(*separator),
            _ => None,
        };
        let separators = options
            .separator
            .or(declared)
            .map_or(SEPARATORS.to_vec(), |it| vec![it]);
        let mut heads = Vec::new();
        for separator in separators {
            let mut rows = Vec::new();
            // Ignore errors: the prefix may end inside quotes, and real errors are reported when the whole file is
            // read.
            let mut splitter = Rows::new(separator, INPUT_DESCRIPTION).with_unchecked_lines(u64::MAX);
            let _ = splitter.push(&[prefix, b"\n"].concat(), &mut rows);
            rows.retain(|(line, cells)| !(is_blank(cells) || declared.is_some() && *line == 1));
            let rows = rows.into_iter().take(HEADER_SEARCH_ROWS).enumerate();
            heads.extend(rows.map(|(above, (line, cells))| Header::new(separator, line, cells, above > 0)));
        }
        if options.generates_keys && !heads.is_empty() {
            let at = Header::choose_first_line_header(&heads)?;
            return heads.swap_remove(at).check(&options.texts, &table).map(Some);
        }
        let keys = match options.keys.is_empty() && !heads.iter().any(|head| head.is_export) {
            true => &table.key,
            false => &options.keys,
        };
        let found = heads.iter().enumerate();
        let found = found.filter_map(|(at, head)| Some((at, head, head.key_indexes(keys)?)));
        let found = found.min_by_key(|(_, head, indexes)| {
            let is_first = head.is_export && indexes[0] == 0;
            (head.line, !is_first, Reverse(head.columns.len()))
        });
        let Some((at, _, indexes)) = found else {
            let likely = heads.iter().min_by_key(|head| (Reverse(head.columns.len()), head.line));
            return match likely {
                Some(head) => Err(head.missing_key_error(keys)),
                None if prefix.contains(&b'"') => Err(At::Line(1).error("a quote is not closed")),
                None => Ok(None),
            };
        };
        let mut head = heads.swap_remove(at);
        let keys = indexes.iter().take(keys.len());
        head.keys = keys.map(|index| head.columns[*index].name.clone()).collect();
        head.check(&options.texts, &table).map(Some)
    }

    /// Picks the first line as header, using the separator that gives the most consistent cell count. Returns its index
    /// in `heads`. Without a key column, a title is indistinguishable from a short header, so a likely title is
    /// rejected instead of skipped.
    fn choose_first_line_header(heads: &[Header]) -> Result<usize> {
        let firsts = heads.iter().enumerate().filter(|(_, head)| !head.has_title);
        let best = firsts.min_by_key(|(_, first)| {
            let width = first.cells.len();
            let alike = heads
                .iter()
                .filter(|head| head.separator == first.separator && head.cells.len() == width);
            Reverse((width > 1, alike.count(), width))
        });
        let (at, first) = best.expect("the candidates include a first line");
        if first.cells.iter().any(|cell| cell.contains(&0)) {
            let problem = "found a zero byte, so the file is not CSV, or needs --encoding";
            return Err(At::Line(first.line).error(problem));
        }
        let mut below = heads
            .iter()
            .filter(|head| first.cells.len() == 1 || head.separator == first.separator);
        match below.find(|head| head.used_cells() >= 2 * first.used_cells().max(1)) {
            Some(wider) => bail!(
                "{}, but line {} has {} cells: with --generate-key the header must come first, so remove any title above it, or \
                 specify --separator",
                first.describe_columns(),
                wider.line,
                wider.used_cells()
            ),
            None => Ok(at),
        }
    }

    /// The number of cells up to the last one that is not blank.
    pub(super) fn used_cells(&self) -> usize {
        let last = self.cells.iter().rposition(|cell| !cell.trim_ascii().is_empty());
        last.map_or(0, |last| last + 1)
    }

    fn new(separator: u8, line: u64, cells: Vec<Bytes>, has_title: bool) -> Self {
        let is_export = cells.iter().any(|cell| cell == KEY || cell == KEY_BASE64);
        let column = |(index, cell): (usize, &Bytes)| {
            let cell = cell_text(cell.trim_ascii());
            let cell = if is_export { unescape_formula(cell) } else { cell };
            let name = cell.strip_suffix(TEXT_SUFFIX);
            Column {
                is_text: name.is_some(),
                declared: None,
                name: match name.unwrap_or(cell) {
                    "" => format!("column_{}", index + 1),
                    name => name.to_owned(),
                },
            }
        };
        Header {
            separator,
            line,
            has_title,
            columns: cells.iter().enumerate().map(column).collect(),
            keys: Vec::new(),
            is_export,
            is_padded: cells.iter().skip(1).any(|cell| cell.starts_with(b" ")),
            cells,
        }
    }

    /// Returns the indexes of the key columns, or `None` if any is missing.
    fn key_indexes(&self, keys: &[String]) -> Option<Vec<usize>> {
        match keys {
            [] => Some(vec![
                self.cells.iter().position(|cell| cell == KEY || cell == KEY_BASE64)?,
            ]),
            _ => keys.iter().map(|key| self.column_index(key)).collect(),
        }
    }

    /// Prefers an exact match, and falls back to a case-insensitive one.
    fn column_index(&self, name: &str) -> Option<usize> {
        let names = || self.columns.iter().map(|column| &column.name);
        let exactly = names().position(|known| known == name);
        exactly.or_else(|| names().position(|known| known.eq_ignore_ascii_case(name)))
    }

    fn check(mut self, texts: &[String], table: &Columns) -> Result<Self> {
        let mut names = HashSet::new();
        if let Some(duplicate) = self.columns.iter().find(|column| !names.insert(&column.name)) {
            let name = quoted(&duplicate.name);
            return Err(At::Line(self.line).error(format!("two columns are named {name}: rename one")));
        }
        for name in texts {
            let missing = || {
                Error::File(format!(
                    "--text: there is no column {}; {}",
                    quoted(name),
                    self.describe_columns()
                ))
            };
            let index = self.column_index(name).ok_or_else(missing)?;
            self.columns[index].is_text = true;
        }
        for column in self.columns.iter_mut().filter(|_| !self.is_export) {
            column.declared = table.type_of(&column.name);
        }
        Ok(self)
    }

    fn missing_key_error(&self, keys: &[String]) -> Error {
        let is_utf_8 = self.cells.iter().all(|cell| str::from_utf8(cell).is_ok());
        Error::File(match keys {
            [] => format!(
                "specify the key column with --key COLUMN, or use --generate-key; {}",
                self.describe_columns()
            ),
            _ if !is_utf_8 => format!(
                "no header line has the --key column {}; {}, which is not UTF-8: specify the file's encoding with --encoding",
                listed(keys),
                self.describe_columns()
            ),
            _ => format!(
                "no header line has the --key column {}; {}. If the file has no header, add one; if it has no key column, use --generate-key",
                listed(keys),
                self.describe_columns()
            ),
        })
    }

    pub(super) fn describe_columns(&self) -> String {
        let names = listed(self.columns.iter().map(|column| &column.name));
        format!("line {} has {names}", self.line)
    }
}

/// Whether all cells of a row are blank. Spreadsheets write such rows.
pub(super) fn is_blank(cells: &[Bytes]) -> bool {
    cells.iter().all(|cell| cell.trim_ascii().is_empty())
}
