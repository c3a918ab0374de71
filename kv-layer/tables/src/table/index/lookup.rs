//! Iterates over the rows in ranges of a secondary index.

use std::collections::{HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use model::{Lookup, Result};

use super::{catch_all_range, list_rows_range};
use crate::store::{IndexKind, KeyHash, Row};
use crate::table::multi_get::LOOKUP_BATCH;
use crate::table::{ReadBudget, Scan, Table};

/// Returns each candidate row of an index lookup once, concurrently with writes. The caller must filter them.
///
/// A concurrent write can move a row from an unread range of the index into one that was already read. The search
/// therefore ends with all rows that were written since it started.
pub struct Search {
    table: Arc<Table>,
    kind: IndexKind,
    /// The index ranges that remain to be read.
    ranges: VecDeque<Range<Vec<u8>>>,
    rest: Option<Range<Vec<u8>>>,
    /// Whether the last range is read in descending order.
    backwards: bool,
    /// The key hashes and offsets of the entries to return next.
    found: std::vec::IntoIter<(KeyHash, i64)>,
    /// How many of the next rows were prefetched into the CPU cache.
    prefetched: usize,
    /// The rows already returned. A row can have several entries, and gain new ones during the search.
    seen: HashSet<KeyHash>,
    /// [`Table::deferred_range`] at the start. `None` after the later writes were read.
    start: Option<Range<i64>>,
    /// The record offset in the index entry of the row returned last. `None` unless that entry is in the final range,
    /// the only one that is in sort order.
    ordered_offset: Option<i64>,
    /// Returns the remaining rows if the index is not in memory.
    scan: Option<Scan>,
}

impl Table {
    /// Returns the candidate rows of `lookup`. Builds the index if necessary.
    pub async fn search(self: &Arc<Self>, index: &model::Index, lookup: &Lookup) -> Result<Search> {
        let ranges = std::iter::once(catch_all_range()).chain(lookup.ranges.iter().cloned());
        self.search_ranges(index, ranges.collect(), false).await
    }

    /// Like [`Table::search`], in the order of a field ([`model::Index::lookup_in_order`]). Rows that the index cannot
    /// sort come first, then those in `range`, descending if `backwards`.
    pub(crate) async fn search_in_order(
        self: &Arc<Self>,
        index: &model::Index,
        (field, range): (usize, Range<Vec<u8>>),
        backwards: bool,
    ) -> Result<Search> {
        let ranges = [catch_all_range(), list_rows_range(field), range];
        self.search_ranges(index, ranges.into(), backwards).await
    }

    /// Like [`Table::search`] with [`Search::with_keys`], if the index and the rows are in memory and within `budget`. It also
    /// returns `None` after an error, which an ordinary search then reports.
    pub(crate) fn search_cached(
        &self,
        kind: &IndexKind,
        ranges: &[Range<Vec<u8>>],
        keys: &[Vec<u8>],
        budget: &mut ReadBudget,
    ) -> Option<Vec<Row>> {
        self.is_nearly_applied().then(|| self.apply_committed())?.ok()?;
        let (start, mut found) = (self.deferred_range(), Vec::new());
        let mut add = |hash| match found.contains(&hash) {
            true => Some(()),
            false => budget.admits(self, hash).then(|| found.push(hash)),
        };
        self.own_hashes(keys).try_for_each(&mut add)?;
        for range in std::iter::once(catch_all_range()).chain(ranges.iter().cloned()) {
            let mut rest = Some(range);
            let entries = self.read_index_entries(kind, &mut rest, false).ok();
            entries
                .filter(|_| rest.is_none())?
                .into_iter()
                .try_for_each(|(hash, _)| add(hash))?;
        }
        self.keys_written_since(start).ok()?.into_iter().try_for_each(add)?;
        let rows = found.into_iter().filter_map(|hash| self.latest_row(hash).transpose());
        rows.collect::<Result<_>>().ok()
    }

    /// The hashes of those displayed keys that belong to this partition.
    fn own_hashes(&self, keys: &[Vec<u8>]) -> impl Iterator<Item = KeyHash> {
        let stored = keys.iter().filter_map(|key| self.layout.keys.stored(key).ok());
        let own = stored.filter(|key| self.layout.partition(key) == self.partition_index());
        own.map(|key| self.keydir.hash(&key))
    }

    async fn search_ranges(
        self: &Arc<Self>,
        kind: &model::Index,
        ranges: VecDeque<Range<Vec<u8>>>,
        backwards: bool,
    ) -> Result<Search> {
        let kind = IndexKind::for_index_fields(kind);
        let mut is_indexed = match self.try_build_index(&kind).await {
            // The indexes or the declared columns have changed since the query was planned.
            Err(_) if self.indexes.is_dropped(&kind) => false,
            built => built?,
        };
        self.apply_committed()?;
        if is_indexed && let Err(error) = self.reindex_catch_all(&kind).await {
            // The index may have been evicted meanwhile.
            is_indexed = self.check_rebuild_delay(&kind).is_ok();
            if is_indexed {
                return Err(error);
            }
        }
        Ok(Search {
            table: self.clone(),
            kind,
            ranges,
            rest: None,
            backwards,
            found: Vec::new().into_iter(),
            prefetched: 0,
            seen: HashSet::new(),
            start: Some(self.deferred_range()),
            ordered_offset: None,
            scan: (!is_indexed).then(|| self.scan()).transpose()?,
        })
    }
}

impl Search {
    /// Also returns the rows with these displayed keys. Call it before the first row is read.
    pub(crate) fn with_keys(mut self, keys: &[Vec<u8>]) -> Self {
        self.found = Vec::from_iter(self.table.own_hashes(keys).map(|hash| (hash, i64::MAX))).into_iter();
        self
    }

    /// Whether the last row is still the version in its ordered entry. If so, all later rows sort after it, except for
    /// concurrent writes.
    pub(crate) fn is_in_order(&self, row: &Row) -> bool {
        self.ordered_offset == Some(row.offset)
    }

    /// Skips the remaining index entries.
    pub(crate) fn skip_rest(&mut self) {
        self.ranges.clear();
        (self.rest, self.found, self.prefetched) = (None, Vec::new().into_iter(), 0);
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
            if self.prefetched == 0 {
                let next = self.found.as_slice();
                self.prefetched = next.len().min(LOOKUP_BATCH);
                let next: Vec<_> = next[..self.prefetched].iter().map(|(hash, _)| *hash).collect();
                self.table.prefetch(&next);
            }
            if let Some((hash, offset)) = self.found.next() {
                self.prefetched -= 1;
                self.ordered_offset = (self.ranges.is_empty() && self.start.is_some()).then_some(offset);
                if self.seen.insert(hash)
                    && let Some(row) = self.table.latest_row(hash).transpose()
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
                        .read_index_entries(&self.kind, &mut self.rest, backwards)
                        .or_else(|_evicted| {
                            (self.scan, self.ordered_offset) = (Some(self.table.scan()?), None);
                            Ok(Vec::new())
                        })
                }
                None => self.table.keys_written_since(self.start.take()?).map(|written| {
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
