//! Searches one partition for words: in the segments of its text index, and in the records that are not indexed yet.

use std::sync::Arc;

use model::{Counts, Error, Index, Result, SearchTerms, TermStatistics, Weights};
use text::Shelf;

use super::apply::field;
use super::{State, worker};
use crate::runtime::yield_now;
use crate::store::{KeyHash, unavailable};
use crate::table::Table;

/// A search reads so many records itself that the index lacks. Where they are more it waits.
const MAX_BEHIND: i64 = 2_000;
/// From so many on it has them taken in, for the sake of the next one.
const FEW_BEHIND: i64 = 16;

/// The rows of a partition that match some words, possibly with stale matches.
pub(crate) struct TextMatches {
    shelf: Shelf,
    /// Those that are not on the shelf, each with its offset.
    newer: Vec<(KeyHash, i64, Counts)>,
    /// Rows that were written while it was looked: what they have is not known.
    pub(crate) unknown: Vec<KeyHash>,
    /// It knows all records below.
    pub(crate) end: i64,
}

impl Table {
    /// Has a text index built, unless the table has it, and waits until little is missing.
    pub(crate) async fn await_text(self: &Arc<Self>, index: &Index) -> Result<()> {
        self.apply_to(self.reader.high_watermark().offset)?;
        let (text, end) = match self.text(index) {
            Err(Error::Full(_)) => return Ok(()),
            text => (text?, self.applied()),
        };
        self.touch(&text.used_ms);
        let mut state = text.state.subscribe();
        let lacks = |state: &State, records: i64| !state.is_built || end - state.upto >= records;
        if lacks(&state.borrow(), FEW_BEHIND) {
            worker::try_to_ask(&text)?;
        }
        let ready = state.wait_for(|state| state.ended.is_some() || !lacks(state, MAX_BEHIND));
        let ended = ready.await.map_err(unavailable)?.ended.clone();
        ended
            .filter(|error| !matches!(error, Error::Full(_)))
            .map_or(Ok(()), Err)
    }

    /// Looks for words, and adds what it learns of them to a census. After [`Table::await_text`].
    pub(crate) async fn look_for_words(
        self: &Arc<Self>,
        index: &Index,
        sought: &SearchTerms,
        census: &mut TermStatistics,
    ) -> Result<TextMatches> {
        let State { shelf, mut upto, .. } = match self.text(index) {
            // Without memory for the index, all records count as not indexed yet.
            Err(Error::Full(_)) => State::default(),
            text => text?.state.borrow().clone(),
        };
        // Only now: a row that the shelf has left out for a later record has that below the end.
        self.apply_to(self.reader.high_watermark().offset)?;
        let (end, picker) = (self.applied(), index.picker());
        let (mut newer, mut unknown) = (Vec::new(), Vec::new());
        while upto < end {
            upto = self.each_text(upto, end, |hash, offset, value| {
                match self.keydir.find(hash).map(|place| place.offset) {
                    Some(latest) if latest >= end => unknown.push(hash),
                    Some(latest) if latest == offset => {
                        let counts = sought.count(&field(&picker, value));
                        census.add(&counts);
                        newer.extend(counts.has_all().then_some((hash, offset, counts)));
                    }
                    _ => {}
                }
                Ok(())
            })?;
            yield_now().await;
        }
        for segment in shelf.segments() {
            segment.count(&sought.words, census)?;
        }
        Ok(TextMatches {
            shelf,
            newer,
            unknown,
            end,
        })
    }
}

impl TextMatches {
    /// Tells each row with the offset of its record, and its score.
    pub(crate) async fn each(
        &self,
        sought: &SearchTerms,
        weights: &Weights,
        mut tell: impl FnMut(KeyHash, i64, u64),
    ) -> Result<()> {
        for (hash, offset, counts) in &self.newer {
            tell(*hash, *offset, weights.score(counts.length, &counts.each));
        }
        for segment in self.shelf.segments() {
            segment.find(&sought.words, weights, |mark, score| {
                tell(KeyHash::from_bytes(&mark.key), mark.offset, score);
            })?;
            yield_now().await;
        }
        Ok(())
    }
}
