//! Full-text search: the terms of a `matches` condition, and relevance scores.

mod relevance;
#[cfg(test)]
mod tests;
mod tokenize;

use std::collections::HashMap;

use crate::Found;

pub use relevance::{Counts, Relevance, SearchTerms, TermStatistics, Weights};
pub use tokenize::{WORDS_VERSION, each_word};

/// Maximum number of `matches` in a condition. Each one tokenizes the field again.
pub(crate) const MAX_MATCH_CLAUSES: usize = 32;
/// Maximum total size of `matches` operands. Tokenizing multiplies their size, and one argument can be used in all of
/// them.
pub(crate) const MAX_SEARCH_BYTES: usize = 256 << 10;

/// A tokenized search string. Any string is valid, because there is no query syntax.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Words {
    text: String,
    /// Maps each distinct word to its position in order of first occurrence.
    positions: HashMap<Box<str>, usize>,
}

impl Words {
    /// Tokenizes a search string.
    pub fn new(text: &str) -> Self {
        let mut positions = HashMap::new();
        each_word(&Found::Text(text.into()), &mut |word| {
            let position = positions.len();
            positions.entry(word.into()).or_insert(position);
        });
        Words {
            text: text.to_owned(),
            positions,
        }
    }

    /// The original search string.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether the field contains every word. An empty search matches nothing.
    pub(crate) fn matches(&self, found: &Found<'_>) -> bool {
        let mut matched: Vec<usize> = Vec::new();
        each_word(found, &mut |word| matched.extend(self.positions.get(word)));
        matched.sort_unstable();
        matched.dedup();
        !matched.is_empty() && matched.len() == self.positions.len()
    }

    /// The first `limit` distinct words, in order.
    fn first_distinct_words(&self, limit: usize) -> Vec<String> {
        let mut first = vec![String::new(); self.positions.len().min(limit)];
        for (word, position) in self.positions.iter().filter(|(_, position)| **position < limit) {
            first[*position].push_str(word);
        }
        first
    }
}
