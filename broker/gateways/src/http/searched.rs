//! Searches that a transaction rests on: it is done only if each would find nothing new.

use model::{Error, Result, Revision, Searched};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::search;

/// A search that was answered before, with the same words.
#[derive(Deserialize)]
pub(super) struct Search {
    pub(super) topic: String,
    /// What its answer had under this name.
    seen: Vec<String>,
    /// Revisions of rows that it has found.
    #[serde(default)]
    found: Vec<String>,
    /// Nothing behind this place counts: the `next` of a page.
    until: Option<String>,
    #[serde(flatten)]
    words: Map<String, Value>,
}

impl Search {
    pub(super) fn read(self) -> Result<Searched> {
        let revisions = |texts: &[String]| texts.iter().map(|text| revision(text)).collect::<Result<Vec<_>>>();
        Ok(Searched {
            find: search::Asked::of_json(self.words)?.into_find()?,
            until: self.until.map(|until| until.parse()).transpose()?,
            ends: revisions(&self.seen)?,
            found: revisions(&self.found)?,
        })
    }
}

/// Reads a revision.
pub(super) fn revision(text: &str) -> Result<Revision> {
    text.parse()
        .map_err(|error: model::NotARevision| Error::invalid(error.to_string()))
}
