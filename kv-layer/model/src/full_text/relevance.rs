//! BM25 relevance scoring.
//!
//! Invariant: a score is an integer that depends only on the row and the [`Weights`], which the cursor carries. A row
//! therefore ranks the same on every page and every node, despite concurrent writes, and with or without an index.

use super::{MAX_MATCH_CLAUSES, each_word};
use crate::{Condition, Cursor, Error, FieldPath, Found, Picker, Result, Test};

/// Only this many words of a `matches` are scored and looked up in an index.
const MAX_SCORED_WORDS: usize = 32;
/// Term frequency saturation.
const BM25_K1: f64 = 1.2;
/// Strength of the document length normalization.
const BM25_B: f64 = 0.75;
/// Fixed-point scale of weights and scores.
const SCORE_SCALE: f64 = 1_000_000.0;
/// Fixed-point scale of the average document length in words.
const LENGTH_SCALE: u32 = 1_000;
/// Used if there are no statistics.
const DEFAULT_AVG_LENGTH: u32 = 50 * LENGTH_SCALE;

/// The terms of a `matches` condition that contributes to the score.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SearchTerms {
    /// The searched field.
    pub field: FieldPath,
    /// The words that are scored.
    pub words: Vec<String>,
}

/// One row's term frequencies for some [`SearchTerms`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counts {
    /// The number of words in the field.
    pub length: u32,
    /// The number of occurrences of each search term.
    pub each: Vec<u32>,
}

/// Document frequencies of some [`SearchTerms`] over many rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermStatistics {
    /// The number of rows with at least one word in the field.
    pub rows: u64,
    /// The total number of words in these rows.
    pub length: u64,
    /// The number of rows that contain each search term.
    pub each: Vec<u64>,
}

/// The BM25 inputs for some [`SearchTerms`]: average document length, and each term's inverse document frequency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Weights {
    avg_length: u32,
    idf: Vec<u32>,
}

/// Scores rows for a full-text search.
#[derive(Debug, Clone)]
pub struct Relevance {
    terms: Vec<SearchTerms>,
    weights: Vec<Weights>,
    picker: Picker,
}

impl SearchTerms {
    /// The distinct terms of all `matches` in the condition that are not under a `not`.
    pub fn all(condition: &Condition) -> Vec<Self> {
        let mut all = Vec::new();
        Self::collect(condition, &mut all);
        all
    }

    fn collect(condition: &Condition, all: &mut Vec<Self>) {
        match condition {
            _ if all.len() == MAX_MATCH_CLAUSES => {}
            Condition::And(parts) | Condition::Or(parts) => parts.iter().for_each(|part| Self::collect(part, all)),
            single => {
                let new = Self::of(single).filter(|terms| !all.contains(terms));
                all.extend(new);
            }
        }
    }

    /// Returns the terms if the condition is a single `matches`.
    pub fn of(condition: &Condition) -> Option<Self> {
        match condition {
            Condition::Test {
                field,
                test: Test::Matches(words),
            } => Some(SearchTerms {
                field: field.clone(),
                words: words.first_distinct_words(MAX_SCORED_WORDS),
            }),
            _ => None,
        }
    }

    /// Counts the terms in a field value.
    pub fn count(&self, found: &Found<'_>) -> Counts {
        let (mut length, mut each) = (0_u32, vec![0_u32; self.words.len()]);
        each_word(found, &mut |word| {
            length = length.saturating_add(1);
            if let Some(index) = self.words.iter().position(|term| term == word) {
                each[index] = each[index].saturating_add(1);
            }
        });
        Counts { length, each }
    }
}

impl Counts {
    /// Whether the row contains every term. False if there are no terms.
    pub fn has_all(&self) -> bool {
        !self.each.is_empty() && !self.each.contains(&0)
    }
}

impl TermStatistics {
    /// Creates empty statistics.
    pub fn new(terms: &SearchTerms) -> Self {
        TermStatistics {
            rows: 0,
            length: 0,
            each: vec![0; terms.words.len()],
        }
    }

    /// Adds one row's counts.
    pub fn add(&mut self, counts: &Counts) {
        self.rows += u64::from(counts.length > 0);
        self.length += u64::from(counts.length);
        for (rows, count) in self.each.iter_mut().zip(&counts.each) {
            *rows += u64::from(*count > 0);
        }
    }

    /// Computes the weights; rarer terms weigh more. Without any rows, all terms weigh the same.
    pub fn weights(&self) -> Weights {
        let idf = |with: &u64| {
            let without = self.rows.saturating_sub(*with) as f64;
            // Keep a minimum weight, so that a term found in every row still ranks rows by its frequency.
            (((without + 0.5) / (*with as f64 + 0.5)).ln_1p().max(0.01) * SCORE_SCALE) as u32
        };
        let average = self
            .length
            .saturating_mul(u64::from(LENGTH_SCALE))
            .checked_div(self.rows)
            .and_then(|average| average.try_into().ok());
        Weights {
            avg_length: average.unwrap_or(DEFAULT_AVG_LENGTH),
            idf: self.each.iter().map(idf).collect(),
        }
    }
}

impl Weights {
    /// The BM25 score of a document with this length and these term frequencies.
    pub fn score(&self, length: u32, counts: &[u32]) -> u64 {
        let relative_length = f64::from(length) * f64::from(LENGTH_SCALE) / f64::from(self.avg_length.max(1));
        let damping = BM25_K1 * (1.0 - BM25_B + BM25_B * relative_length);
        let term_score = |(weight, count): (&u32, &u32)| {
            let count = f64::from(*count);
            (f64::from(*weight) * count * (BM25_K1 + 1.0) / (count + damping)) as u64
        };
        self.idf.iter().zip(counts).map(term_score).sum()
    }
}

impl Relevance {
    /// Creates a scorer. `weights` has one entry per entry of `terms`.
    pub fn new(terms: Vec<SearchTerms>, weights: Vec<Weights>) -> Self {
        Relevance {
            picker: Picker::new(terms.iter().map(|terms| &terms.field)),
            terms,
            weights,
        }
    }

    /// Creates a scorer in which all of the condition's terms weigh the same.
    pub fn even(condition: &Condition) -> Self {
        let terms = SearchTerms::all(condition);
        let weights = terms.iter().map(|terms| TermStatistics::new(terms).weights()).collect();
        Relevance::new(terms, weights)
    }

    /// Restores the weights from a cursor, and also returns the score of the cursor's row.
    pub(crate) fn resume(mut self, cursor: &Cursor) -> Result<(Self, u64)> {
        let mismatch = || {
            Error::invalid("the cursor does not belong to this full-text query: use it with the query that returned it")
        };
        let mut numbers = cursor.ranking_state().ok_or_else(mismatch)?.into_iter();
        let score = numbers.next().ok_or_else(mismatch)?;
        for weights in &mut self.weights {
            for weight in std::iter::once(&mut weights.avg_length).chain(&mut weights.idf) {
                *weight = numbers.next().and_then(|n| n.try_into().ok()).ok_or_else(mismatch)?;
            }
        }
        numbers.next().map_or(Ok((self, score)), |_| Err(mismatch()))
    }

    /// The cursor after the row with this score and key.
    pub(crate) fn cursor(&self, score: u64, key: &[u8]) -> Cursor {
        let weights = self.weights.iter();
        let weights = weights.flat_map(|weights| std::iter::once(&weights.avg_length).chain(&weights.idf));
        Cursor::for_ranked_search(
            std::iter::once(score).chain(weights.map(|weight| u64::from(*weight))),
            key,
        )
    }

    /// A cursor before the first row. A query that resumes from it uses these weights.
    pub fn beginning(&self) -> Cursor {
        self.cursor(u64::MAX, &[])
    }

    /// The weights, in the order of [`SearchTerms::all`].
    pub fn weights(&self) -> &[Weights] {
        &self.weights
    }

    /// The score of a row: the sum over all [`SearchTerms`] that the row fully matches.
    pub fn score(&self, value: &[u8]) -> Result<u64> {
        let found = self.picker.pick(value)?;
        let counts = self.terms.iter().zip(&found).map(|(terms, found)| terms.count(found));
        let matched = counts.zip(&self.weights).filter(|(counts, _)| counts.has_all());
        Ok(matched
            .map(|(counts, weights)| weights.score(counts.length, &counts.each))
            .sum())
    }
}
