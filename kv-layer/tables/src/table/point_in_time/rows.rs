//! Iterates over a table's rows at a point in time, in key order.

use std::ops::Range;
use std::sync::Arc;

use model::{Result, encode};

use super::TableAsOf;
use super::history::{History, Version};
use crate::store::{Row, read_row};

/// The rows at one point in time, with their keys in display form.
pub(crate) struct RowsAsOf {
    snapshot: TableAsOf,
    history: Arc<History>,
    /// The remaining range, or `None` at the end.
    rest: Option<Range<Vec<u8>>>,
    found: std::vec::IntoIter<Version>,
    prefix: Vec<u8>,
}

impl TableAsOf {
    /// The rows whose displayed keys start with `prefix` and sort after `after`.
    pub(crate) async fn walk(self, prefix: &[u8], after: Option<&[u8]>) -> Result<RowsAsOf> {
        let keys = &self.table.layout.keys;
        let after = after.map(|after| keys.place(after));
        Ok(RowsAsOf {
            rest: Some(encode::keys(&keys.place_of_prefix(prefix), after.as_deref())),
            history: self.history().await?,
            found: Vec::new().into_iter(),
            prefix: prefix.to_vec(),
            snapshot: self,
        })
    }

    pub(super) fn read(&self, history: &History, version: Version) -> Result<Row> {
        let bytes = history.locate(version);
        let row = match bytes.and_then(|(file, at)| read_row(&*file, at, version.offset, |_| true)) {
            Some(stored) => stored,
            None => self
                .table
                .row_at(version.offset)?
                .ok_or_else(|| self.compacted_error())?,
        };
        Ok(Row {
            ends_ms: version.expiry_ms(),
            ..row
        })
    }
}

impl Iterator for RowsAsOf {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        let snapshot = &self.snapshot;
        loop {
            let Some(version) = self.found.next() else {
                let (found, rest) =
                    self.history
                        .visible_versions_page(self.rest.take()?, snapshot.until, snapshot.at_ms);
                (self.found, self.rest) = (found.into_iter(), rest);
                continue;
            };
            match snapshot
                .read(&self.history, version)
                .map(|row| snapshot.table.with_display_key(row))
            {
                Ok(row) if !row.key.starts_with(&self.prefix) => {}
                Ok(row) => {
                    let json = snapshot.table.decode_to_json(&row.key, &row.value);
                    return Some(json.map(|value| Row { value, ..row }));
                }
                failed => return Some(failed),
            }
        }
    }
}
