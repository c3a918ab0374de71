//! The rows that a table had, in the order of their keys.

use std::ops::Range;
use std::sync::Arc;

use model::{Result, encode};

use super::TableAsOf;
use super::history::{History, Version};
use crate::store::{Row, read_row};

/// The rows at one point in time, with their keys in display form.
pub(crate) struct RowsAsOf {
    then: TableAsOf,
    history: Arc<History>,
    /// What is still to be looked at; `None` behind the last key.
    rest: Option<Range<Vec<u8>>>,
    found: std::vec::IntoIter<Version>,
    prefix: Vec<u8>,
}

impl TableAsOf {
    /// The rows whose keys, as they are shown, begin with `prefix`, from the one behind the key `behind` on.
    pub(crate) async fn walk(self, prefix: &[u8], behind: Option<&[u8]>) -> Result<RowsAsOf> {
        let keys = &self.table.layout.keys;
        let behind = behind.map(|behind| keys.place(behind));
        Ok(RowsAsOf {
            rest: Some(encode::keys(&keys.place_of_prefix(prefix), behind.as_deref())),
            history: self.history().await?,
            found: Vec::new().into_iter(),
            prefix: prefix.to_vec(),
            then: self,
        })
    }

    pub(super) fn read(&self, history: &History, version: Version) -> Result<Row> {
        let bytes = history.bytes_of(version);
        let row = match bytes.and_then(|(file, place)| read_row(&*file, place, version.offset, |_| true)) {
            Some(stored) => stored,
            None => self
                .table
                .row_at(version.offset)?
                .ok_or_else(|| self.cleaned_meanwhile())?,
        };
        Ok(Row {
            ends_ms: version.ends_ms(),
            ..row
        })
    }
}

impl Iterator for RowsAsOf {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        let then = &self.then;
        loop {
            let Some(version) = self.found.next() else {
                let (found, rest) = self.history.first(self.rest.take()?, then.until, then.at_ms);
                (self.found, self.rest) = (found.into_iter(), rest);
                continue;
            };
            match then.read(&self.history, version).map(|row| then.table.shown(row)) {
                Ok(row) if !row.key.starts_with(&self.prefix) => {}
                Ok(row) => {
                    let json = then.table.json_of(&row.key, &row.value);
                    return Some(json.map(|value| Row { value, ..row }));
                }
                failed => return Some(failed),
            }
        }
    }
}
