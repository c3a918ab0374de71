//! Searches one partition for words: in the segments of its text index, and in the records that are not indexed yet.

use std::sync::Arc;

use model::{Counts, Error, Index, Result, SearchTerms, TermStatistics, Weights};
use text::SegmentSet;

use super::apply::extract_field;
use super::{State, worker};
use crate::runtime::yield_now;
use crate::store::{KeyHash, unavailable};
use crate::table::Table;

/// A search reads up to this many unindexed records itself. If there are more, it waits for the index.
const MAX_UNINDEXED_RECORDS: i64 = 2_000;
/// From this lag on, a search schedules an index update, to speed up the next search.
const INDEX_UPDATE_LAG_THRESHOLD: i64 = 16;

/// The rows of a partition that match some words, possibly with stale matches.
pub(crate) struct TextMatches {
    shelf: SegmentSet,
    /// The matches among the records that are not indexed yet.
    unindexed: Vec<(KeyHash, i64, Counts)>,
    /// Rows that were overwritten during the search, so their content is unknown.
    pub(crate) unknown: Vec<KeyHash>,
    /// A row that changes during the search gets at least this offset.
    pub(crate) end: i64,
}

impl Table {
    /// Builds a text index if necessary, and waits until its lag is below [`MAX_UNINDEXED_RECORDS`].
    pub(crate) async fn await_text(self: &Arc<Self>, index: &Index) -> Result<()> {
        self.apply_committed()?;
        let (text, end) = match self.text_index(index) {
            Err(Error::Full(_)) => return Ok(()),
            text => (text?, self.decided_offset()),
        };
        self.mark_index_used(&text.used_ms);
        let mut state = text.state.subscribe();
        let lags = |state: &State, records: i64| !state.is_built || end - state.indexed_to >= records;
        if lags(&state.borrow(), INDEX_UPDATE_LAG_THRESHOLD) {
            worker::try_schedule(&text)?;
        }
        let ready = state.wait_for(|state| state.error.is_some() || !lags(state, MAX_UNINDEXED_RECORDS));
        let ended = ready.await.map_err(unavailable)?.error.clone();
        ended
            .filter(|error| !matches!(error, Error::Full(_)))
            .map_or(Ok(()), Err)
    }

    /// Searches for the terms, and adds their frequencies to `stats`. Call it after [`Table::await_text`].
    pub(crate) async fn search_text(
        self: &Arc<Self>,
        index: &Index,
        terms: &SearchTerms,
        stats: &mut TermStatistics,
    ) -> Result<TextMatches> {
        let State {
            shelf, mut indexed_to, ..
        } = match self.text_index(index) {
            // Without memory for the index, all records count as not indexed yet.
            Err(Error::Full(_)) => State::default(),
            text => text?.state.borrow().clone(),
        };
        // Read `end` after the snapshot, so that it includes the successor of any record that the index has skipped.
        self.apply_committed()?;
        let (deferred, picker) = (self.deferred_range(), index.picker());
        let end = deferred.start;
        let (mut unindexed, mut unknown) = (Vec::new(), Vec::new());
        while indexed_to < deferred.end {
            indexed_to = self.visit_values(indexed_to, deferred.end, |hash, offset, value| {
                match self.keydir.find(hash).map(|location| location.offset) {
                    Some(latest) if latest == offset => {
                        let counts = terms.count(&extract_field(&picker, value));
                        stats.add(&counts);
                        unindexed.extend(counts.has_all().then_some((hash, offset, counts)));
                    }
                    Some(latest) if latest >= end => unknown.push(hash),
                    _ => {}
                }
                Ok(())
            })?;
            yield_now().await;
        }
        for segment in shelf.segments() {
            segment.count(&terms.words, stats)?;
        }
        Ok(TextMatches {
            shelf,
            unindexed,
            unknown,
            end,
        })
    }
}

impl TextMatches {
    /// Visits the key hash, offset and score of each match.
    pub(crate) async fn each(
        &self,
        terms: &SearchTerms,
        weights: &Weights,
        mut visit: impl FnMut(KeyHash, i64, u64),
    ) -> Result<()> {
        for (hash, offset, counts) in &self.unindexed {
            visit(*hash, *offset, weights.score(counts.length, &counts.each));
        }
        for segment in self.shelf.segments() {
            segment.find(&terms.words, weights, |mark, score| {
                visit(KeyHash::from_bytes(&mark.key), mark.offset, score);
            })?;
            yield_now().await;
        }
        Ok(())
    }
}
