//! Detects the separator and the header of a CSV file. The header is the first line that names the key columns, or with
//! generated keys the first line that is not empty.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::io::Read;

use bytes::Bytes;

use super::AS_TEXT;
use super::cell::{decoded, unguarded};
use crate::columns::{KEY, KEY_BASE64, is_own};
use crate::error::{SOURCE, listed, quoted};
use crate::split::Rows;
use crate::text_file::TextFile;
use crate::{At, Error, FileImport, Result};

const SEPARATORS: [u8; 4] = *b",;\t|";
/// The names are looked for in so many rows.
const MAX_ROWS: usize = 20;
/// The names of the columns stand within so many bytes.
const HEAD_BYTES: u64 = 512 << 10;

/// The header line of a CSV file, and what it implies.
#[derive(Debug)]
pub(crate) struct Header {
    pub(crate) separator: u8,
    /// The line of the names, and its cells.
    pub(super) line: u64,
    pub(super) cells: Vec<Bytes>,
    /// Whether anything but empty lines stands above it.
    pub(super) has_title: bool,
    pub(super) columns: Vec<Column>,
    /// The columns of the key that were asked for, as the file spells them.
    pub(super) keys: Vec<String>,
    /// It has the columns of an export, and so its apostrophes.
    pub(super) is_export: bool,
    /// Its cells have spaces around them that mean nothing.
    pub(super) is_padded: bool,
}

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// Its cells are text, whatever they look like.
    pub(super) is_text: bool,
}

impl Header {
    /// Reads the header of a file. Nothing if it is empty.
    pub(crate) fn read(file: &TextFile<'_>, import: &FileImport) -> Result<Option<Self>> {
        let mut beginning = Vec::new();
        file.text()?.take(HEAD_BYTES).read_to_end(&mut beginning)?;
        if beginning.len() as u64 == HEAD_BYTES && !beginning.iter().any(|byte| matches!(byte, b'\n' | b'\r')) {
            return Err(At::Line(1).wrong(format!(
                "the line exceeds the limit of {HEAD_BYTES} bytes for a CSV header: check that the file is CSV and has line breaks"
            )));
        }
        Header::find(&beginning, import)
    }

    /// The names of the columns whose type is not declared.
    pub(crate) fn untyped_columns(self) -> Vec<String> {
        let untyped = self.columns.into_iter().filter(|column| !column.is_text);
        untyped.map(|column| column.name).filter(|name| !is_own(name)).collect()
    }

    fn find(beginning: &[u8], import: &FileImport) -> Result<Option<Self>> {
        let reading = &import.options;
        let said = match beginning {
            // As Excel says it.
            [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] => Some(*separator),
            _ => None,
        };
        let separators = reading.separator.or(said).map_or(SEPARATORS.to_vec(), |it| vec![it]);
        let mut heads = Vec::new();
        for separator in separators {
            let mut rows = Vec::new();
            // The beginning may end within quotes; what is wrong with the file shows when all of it is read.
            let mut splitter = Rows::new(separator, SOURCE).with_unchecked_lines(u64::MAX);
            let _ = splitter.push(&[beginning, b"\n"].concat(), &mut rows);
            rows.retain(|(line, cells)| !(is_blank(cells) || said.is_some() && *line == 1));
            let rows = rows.into_iter().take(MAX_ROWS).enumerate();
            heads.extend(rows.map(|(above, (line, cells))| Header::of(separator, line, cells, above > 0)));
        }
        if import.generates_keys && !heads.is_empty() {
            let at = Header::first(&heads)?;
            return heads.swap_remove(at).check(&reading.texts).map(Some);
        }
        let found = heads.iter().enumerate();
        let found = found.filter_map(|(at, head)| Some((at, head, head.places(&reading.keys)?)));
        let found = found.min_by_key(|(_, head, places)| {
            let is_first = head.is_export && places[0] == 0;
            (head.line, !is_first, Reverse(head.columns.len()))
        });
        let Some((at, _, places)) = found else {
            let likely = heads.iter().min_by_key(|head| (Reverse(head.columns.len()), head.line));
            return match likely {
                Some(head) => Err(head.without_key(&reading.keys)),
                None if beginning.contains(&b'"') => Err(At::Line(1).wrong("a quote is not closed")),
                None => Ok(None),
            };
        };
        let mut head = heads.swap_remove(at);
        let keys = places.iter().take(reading.keys.len());
        head.keys = keys.map(|place| head.columns[*place].name.clone()).collect();
        head.check(&reading.texts).map(Some)
    }

    /// The index of the first line, as split by the separator that gives the most lines its number of cells. Without a key column, a
    /// title cannot be told from a short header, so a line that looks like one is refused instead of skipped.
    fn first(heads: &[Header]) -> Result<usize> {
        let firsts = heads.iter().enumerate().filter(|(_, head)| !head.has_title);
        let best = firsts.min_by_key(|(_, first)| {
            let width = first.cells.len();
            let alike = heads
                .iter()
                .filter(|head| head.separator == first.separator && head.cells.len() == width);
            Reverse((width > 1, alike.count(), width))
        });
        let (at, first) = best.expect("each separator's lines have a first one");
        if first.cells.iter().any(|cell| cell.contains(&0)) {
            let problem = "found a zero byte, so the file is not CSV, or needs --encoding";
            return Err(At::Line(first.line).wrong(problem));
        }
        let mut below = heads
            .iter()
            .filter(|head| first.cells.len() == 1 || head.separator == first.separator);
        match below.find(|head| head.used_cells() >= 2 * first.used_cells().max(1)) {
            Some(wider) => Err(Error::File(format!(
                "{}, but line {} has {} cells: with --generate-key the header must come first, so remove any title above it, or \
                 specify --separator",
                first.names(),
                wider.line,
                wider.used_cells()
            ))),
            None => Ok(at),
        }
    }

    /// The number of cells up to the last one that is not blank.
    pub(super) fn used_cells(&self) -> usize {
        let last = self.cells.iter().rposition(|cell| !cell.trim_ascii().is_empty());
        last.map_or(0, |last| last + 1)
    }

    fn of(separator: u8, line: u64, cells: Vec<Bytes>, has_title: bool) -> Self {
        let is_export = cells.iter().any(|cell| cell == KEY || cell == KEY_BASE64);
        let column = |(place, cell): (usize, &Bytes)| {
            let cell = decoded(cell.trim_ascii());
            let cell = if is_export { unguarded(&cell) } else { &cell };
            let name = cell.strip_suffix(AS_TEXT);
            Column {
                is_text: name.is_some(),
                name: match name.unwrap_or(cell) {
                    "" => format!("column_{}", place + 1),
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

    /// Where the columns of the key are, if it has all.
    fn places(&self, keys: &[String]) -> Option<Vec<usize>> {
        match keys {
            [] => Some(vec![
                self.cells.iter().position(|cell| cell == KEY || cell == KEY_BASE64)?,
            ]),
            _ => keys.iter().map(|key| self.place(key)).collect(),
        }
    }

    /// Capitals count only where they make a difference.
    fn place(&self, name: &str) -> Option<usize> {
        let names = || self.columns.iter().map(|column| &column.name);
        let exactly = names().position(|known| known == name);
        exactly.or_else(|| names().position(|known| known.eq_ignore_ascii_case(name)))
    }

    fn check(mut self, texts: &[String]) -> Result<Self> {
        let mut names = HashSet::new();
        if let Some(twin) = self.columns.iter().find(|column| !names.insert(&column.name)) {
            let name = quoted(&twin.name);
            return Err(At::Line(self.line).wrong(format!("two columns are named {name}: rename one")));
        }
        for name in texts {
            let missing = || Error::File(format!("--text: there is no column {}; {}", quoted(name), self.names()));
            let place = self.place(name).ok_or_else(missing)?;
            self.columns[place].is_text = true;
        }
        Ok(self)
    }

    fn without_key(&self, keys: &[String]) -> Error {
        let is_utf_8 = self.cells.iter().all(|cell| str::from_utf8(cell).is_ok());
        Error::File(match keys {
            [] => format!(
                "specify the key column with --key COLUMN, or use --generate-key; {}",
                self.names()
            ),
            _ if !is_utf_8 => format!(
                "no header line has the --key column {}; {}, which is not UTF-8: specify the file's encoding with --encoding",
                listed(keys),
                self.names()
            ),
            _ => format!(
                "no header line has the --key column {}; {}. If the file has no header, add one; if it has no key column, use --generate-key",
                listed(keys),
                self.names()
            ),
        })
    }

    pub(super) fn names(&self) -> String {
        let names = listed(self.columns.iter().map(|column| &column.name));
        format!("line {} has {names}", self.line)
    }
}

/// Spreadsheets write rows of empty cells.
pub(super) fn is_blank(cells: &[Bytes]) -> bool {
    cells.iter().all(|cell| cell.trim_ascii().is_empty())
}
