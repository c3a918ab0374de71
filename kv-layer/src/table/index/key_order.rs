//! Iterates over rows in key order.

use std::ops::Range;
use std::sync::Arc;

use model::{Result, encode};

use crate::store::{IndexKind, KeyHash, Row};
use crate::table::Table;

/// Reads rows in the order of their keys while others write: a key that stays is seen exactly once.
///
/// It rests on an index over the keys, where an entry never moves.
pub struct Walk {
    table: Arc<Table>,
    /// What is still to be looked at; `None` behind the last one.
    rest: Option<Range<Vec<u8>>>,
    found: std::vec::IntoIter<(KeyHash, i64)>,
    /// What the keys begin with, where that is not all that the index has at a place.
    prefix: Option<Vec<u8>>,
}

impl Table {
    /// The rows whose keys, as they are shown, begin with `prefix`, from the one behind the key `behind` on. The first walk through a table waits
    /// until its keys are sorted.
    pub async fn walk(self: &Arc<Self>, prefix: &[u8], behind: Option<&[u8]>) -> Result<Walk> {
        self.build_index(&IndexKind::Keys).await?;
        self.apply_to(self.reader.high_watermark().offset)?;
        let keys = &self.layout.keys;
        let behind = behind.map(|behind| keys.place(behind));
        Ok(Walk {
            table: self.clone(),
            prefix: (!keys.is_plain() && !prefix.is_empty()).then(|| prefix.to_vec()),
            rest: Some(encode::keys(&keys.place_of_prefix(prefix), behind.as_deref())),
            found: Vec::new().into_iter(),
        })
    }
}

impl Iterator for Walk {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((hash, _)) = self.found.next() {
                // It may have been deleted since.
                let Some(row) = self.table.latest(hash).transpose() else {
                    continue;
                };
                let is_meant = |row: &Row| match &self.prefix {
                    Some(prefix) => self.table.layout.keys.shown(row.key.clone()).starts_with(prefix),
                    None => true,
                };
                match &row {
                    Ok(found) if !is_meant(found) => continue,
                    _ => return Some(row),
                }
            }
            self.rest.as_ref()?;
            match self.table.look_up(&IndexKind::Keys, &mut self.rest, false) {
                Ok(found) => self.found = found.into_iter(),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
