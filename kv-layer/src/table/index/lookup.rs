//! Iterates over the rows in ranges of a secondary index.

use std::collections::{HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use model::{Lookup, Result};

use super::{catch_all_range, list_range};
use crate::store::{IndexKind, KeyHash, Row};
use crate::table::multi_get::AT_ONCE;
use crate::table::{Scan, Table};

/// Rows that can meet a condition, each once, read while others write. Whether they meet it is still to be looked at.
///
/// A row that is written meanwhile can move from a part of the index that is still to come to one that is done. So at the end
/// all that was written since the beginning is looked at.
pub struct Search {
    table: Arc<Table>,
    over: IndexKind,
    /// What is to be looked at of the index, part after part.
    ranges: VecDeque<Range<Vec<u8>>>,
    rest: Option<Range<Vec<u8>>>,
    /// Whether the last part is looked at from its end on.
    backwards: bool,
    /// Each with the offset of its entry's record.
    found: std::vec::IntoIter<(KeyHash, i64)>,
    /// So many of the next ones are on their way into the processor.
    fetched: usize,
    /// A row can have several entries, and get others meanwhile.
    seen: HashSet<KeyHash>,
    /// All below was in the index at the beginning; `None` once what came later was looked at.
    began_at: Option<i64>,
    /// The record of the last row's entry, where rows come in the order of the last part.
    in_place: Option<i64>,
    /// Returns the remaining rows if the index is not in memory.
    scan: Option<Scan>,
}

impl Table {
    /// The rows that can meet a condition, which `lookup` is of, by an index that is built if the table has none.
    pub async fn search(self: &Arc<Self>, over: &model::Index, lookup: &Lookup) -> Result<Search> {
        let ranges = std::iter::once(catch_all_range()).chain(lookup.ranges.iter().cloned());
        self.search_parts(over, ranges.collect(), false).await
    }

    /// The same by an index that has them in the order of a field ([`model::Index::lookup_in_order`]), those of this part. First come the
    /// ones of which it does not say that; of the others, whether they come from the last one on.
    pub(crate) async fn search_in_order(
        self: &Arc<Self>,
        over: &model::Index,
        (field, part): (usize, Range<Vec<u8>>),
        backwards: bool,
    ) -> Result<Search> {
        let parts = [catch_all_range(), list_range(field), part];
        self.search_parts(over, parts.into(), backwards).await
    }

    async fn search_parts(
        self: &Arc<Self>,
        over: &model::Index,
        ranges: VecDeque<Range<Vec<u8>>>,
        backwards: bool,
    ) -> Result<Search> {
        let over = IndexKind::fields(over);
        let mut is_indexed = self.try_index(&over).await?;
        self.apply_to(self.reader.high_watermark().offset)?;
        if is_indexed && let Err(error) = self.place_late(&over).await {
            // It may have been evicted meanwhile.
            is_indexed = self.check_rebuild(&over).is_ok();
            if is_indexed {
                return Err(error);
            }
        }
        Ok(Search {
            table: self.clone(),
            over,
            ranges,
            rest: None,
            backwards,
            found: Vec::new().into_iter(),
            fetched: 0,
            seen: HashSet::new(),
            began_at: Some(self.applied()),
            in_place: None,
            scan: (!is_indexed).then(|| self.scan()).transpose()?,
        })
    }
}

impl Search {
    /// Whether the last row is still what the index had at its place: then all that come behind it stand behind it, but for those
    /// that are written meanwhile.
    pub(crate) fn is_in_place(&self, row: &Row) -> bool {
        self.in_place == Some(row.offset)
    }

    /// Leaves out the rows that are still to come of the index.
    pub(crate) fn skip_rest(&mut self) {
        self.ranges.clear();
        (self.rest, self.found, self.fetched) = (None, Vec::new().into_iter(), 0);
    }
}

impl Iterator for Search {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(scan) = &mut self.scan {
                let is_seen = |row: &Row| self.seen.contains(&self.table.keydir.hash(&row.key));
                return scan.find(|row| !row.as_ref().is_ok_and(is_seen));
            }
            if self.fetched == 0 {
                let next = self.found.as_slice();
                self.fetched = next.len().min(AT_ONCE);
                let next: Vec<_> = next[..self.fetched].iter().map(|(hash, _)| *hash).collect();
                self.table.prefetch(&next);
            }
            if let Some((hash, offset)) = self.found.next() {
                self.fetched -= 1;
                self.in_place = Some(offset).filter(|_| self.ranges.is_empty() && self.began_at.is_some());
                if self.seen.insert(hash)
                    && let Some(row) = self.table.latest(hash).transpose()
                {
                    return Some(row);
                }
                continue;
            }
            self.rest = self.rest.take().or_else(|| self.ranges.pop_front());
            let found = match &self.rest {
                Some(_) => {
                    let backwards = self.backwards && self.ranges.is_empty();
                    self.table
                        .look_up(&self.over, &mut self.rest, backwards)
                        .or_else(|_evicted| {
                            (self.scan, self.in_place) = (Some(self.table.scan()?), None);
                            Ok(Vec::new())
                        })
                }
                None => self.table.written_since(self.began_at.take()?).map(|written| {
                    let unplaced = written.into_iter().map(|hash| (hash, i64::MAX));
                    unplaced.collect()
                }),
            };
            match found {
                Ok(found) => self.found = found.into_iter(),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
