//! A program without the feature `text`. Where a broker has given one of its tables a text index, searches do without it.

use std::sync::Arc;

use model::{Census, Error, Index, Result, Sought, Weights};

use crate::Table;
use crate::keydir::KeyHash;

/// Whether this program has text indexes.
pub(crate) const IS_THERE: bool = false;

#[derive(Default)]
pub(crate) struct Texts {}

impl Texts {
    pub(crate) fn size(&self) -> usize {
        0
    }

    pub(crate) fn follow(&self, _: i64) {}
}

/// There is none.
pub(crate) struct Looked {
    pub(crate) unknown: Vec<KeyHash>,
    pub(crate) end: i64,
    never: std::convert::Infallible,
}

impl Looked {
    pub(crate) async fn each(&self, _: &Sought, _: &Weights, _: impl FnMut(KeyHash, i64, u64)) -> Result<()> {
        match self.never {}
    }
}

impl Table {
    pub(crate) fn list_texts(&self, _: &[Index]) {}

    pub(crate) fn texts_building(&self) -> Vec<(String, u8)> {
        Vec::new()
    }

    pub(crate) async fn await_text(self: &Arc<Self>, _: &Index) -> Result<()> {
        Ok(())
    }

    pub(crate) async fn look_for_words(&self, index: &Index, _: &Sought, _: &mut Census) -> Result<Looked> {
        Err(Error::invalid(format!("the index {index} needs the feature `text`")))
    }
}
