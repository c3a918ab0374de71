//! Full-text search: the terms of a `matches` condition, and relevance scores.

mod relevance;
#[cfg(test)]
mod tests;
mod tokenize;

use std::collections::HashMap;

use crate::{ExtendedTest, Found};

pub use relevance::{Counts, Relevance, SearchTerms, TermStatistics, Weights};
pub use tokenize::{WORDS_VERSION, each_word};

/// The most `matches` in the text of a condition: each reads a row's field anew.
pub(crate) const MAX_MATCHES: usize = 32;
/// The most bytes of their texts together: as words a text takes many times its size, and one argument can stand behind each.
pub(crate) const MAX_SOUGHT_BYTES: usize = 256 << 10;

/// What somebody searches for. Any text will do: nothing in it means anything but its words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Words {
    text: String,
    /// Each word once, with its place among them.
    places: HashMap<Box<str>, usize>,
    /// If set, this is not a full-text search, and has no words.
    extended: Option<Box<ExtendedTest>>,
}

impl Words {
    /// Those of a text.
    pub fn new(text: &str) -> Self {
        let mut places = HashMap::new();
        each_word(&Found::Text(text.into()), &mut |word| {
            let place = places.len();
            places.entry(word.into()).or_insert(place);
        });
        Words {
            text: text.to_owned(),
            places,
            extended: None,
        }
    }

    pub(crate) fn carrying(test: ExtendedTest) -> Self {
        Words {
            extended: Some(Box::new(test)),
            ..Words::new("")
        }
    }

    pub(crate) fn extended(&self) -> Option<&ExtendedTest> {
        self.extended.as_deref()
    }

    /// The text as it was given.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether a field has all of them. Where there are none, no field has.
    pub(crate) fn are_in(&self, found: &Found<'_>) -> bool {
        let mut met: Vec<usize> = Vec::new();
        each_word(found, &mut |word| met.extend(self.places.get(word)));
        met.sort_unstable();
        met.dedup();
        !met.is_empty() && met.len() == self.places.len()
    }

    /// The first ones, in their order.
    fn first(&self, most: usize) -> Vec<String> {
        let mut first = vec![String::new(); self.places.len().min(most)];
        for (word, place) in self.places.iter().filter(|(_, place)| **place < most) {
            first[*place].push_str(word);
        }
        first
    }
}
