//! Stubs for a build without the feature `text`. Queries ignore any text index that a broker has added.

use std::sync::Arc;

use model::{Error, Index, Result, SearchTerms, TermStatistics, Weights};

use crate::store::{EvictableCache, KeyHash};
use crate::table::Table;

/// Whether this build supports text indexes.
pub(crate) const TEXT_ENABLED: bool = false;

#[derive(Default)]
pub(crate) struct TextIndexes {}

impl TextIndexes {
    pub(crate) fn size(&self) -> usize {
        0
    }

    pub(crate) fn on_applied(&self, _: i64) {}
}

/// The rows of a partition that match some words, possibly with stale matches.
pub(crate) struct TextMatches {
    pub(crate) unknown: Vec<KeyHash>,
    pub(crate) end: i64,
    never: std::convert::Infallible,
}

impl TextMatches {
    pub(crate) async fn each(&self, _: &SearchTerms, _: &Weights, _: impl FnMut(KeyHash, i64, u64)) -> Result<()> {
        match self.never {}
    }
}

impl Table {
    pub(crate) fn sync_text_indexes(&self, _: &[Index]) {}

    pub(super) fn text_caches(&self) -> Vec<EvictableCache> {
        Vec::new()
    }

    pub(crate) fn text_progress(&self) -> Vec<(String, u8)> {
        Vec::new()
    }

    pub(crate) async fn await_text(self: &Arc<Self>, _: &Index) -> Result<()> {
        Ok(())
    }

    pub(crate) async fn search_text(
        &self,
        index: &Index,
        _: &SearchTerms,
        _: &mut TermStatistics,
    ) -> Result<TextMatches> {
        Err(Error::invalid(format!("index {index} needs the `text` feature")))
    }
}
