//! Rejects an input in which two rows have the same key, and names where they are.

use crate::error::quoted;
use crate::{At, Error, Result, Rows};

/// Where each spooled row is in the input. Rows are numbered from 0.
#[derive(Debug, Default)]
pub struct Positions {
    /// The first row of each run of consecutive lines or rows.
    runs: Vec<(u64, At)>,
    /// The first row of each file of a folder.
    files: Vec<(u64, String)>,
}

impl Positions {
    pub(super) fn add_row(&mut self, row: u64, at: At) {
        if self.runs.last().is_none_or(|run| advance(*run, row) != at) {
            self.runs.push((row, at));
        }
    }

    pub(super) fn add_file(&mut self, first_row: u64, path: &str) {
        self.files.push((first_row, path.to_owned()));
    }

    /// Fails if a row has replaced another. `rows` must have been spooled in the order of the input, one for each.
    pub fn reject_duplicates(&self, rows: &mut Rows) -> Result<()> {
        let Some((key, first, last)) = rows.first_replaced()? else {
            return Ok(());
        };
        let last = last.map_or("a later, expired row".to_owned(), |row| self.describe(row));
        Err(Error::File(format!(
            "{} and {last} have the same key, {}: remove one, choose unique columns with --key, or keep the last row of each \
             key with --allow-duplicates",
            self.describe(first),
            quoted(key)
        )))
    }

    fn describe(&self, row: u64) -> String {
        let run = self.runs.iter().rfind(|(first, _)| *first <= row);
        let at = advance(*run.expect("the first run starts at row 0"), row);
        match self.files.iter().rfind(|(first, _)| *first <= row) {
            Some((_, path)) => format!("{at} of {path}"),
            None => at.to_string(),
        }
    }
}

/// The position of `row`, if it belongs to this run.
fn advance((first, at): (u64, At), row: u64) -> At {
    match at {
        At::Line(line) => At::Line(line + row - first),
        At::Row(number) => At::Row(number + row - first),
    }
}
