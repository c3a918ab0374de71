//! How well a row meets a search for words, by BM25.
//!
//! Invariant: a score is a whole number that depends on the row and the [`Weights`] alone. A cursor carries these. So a row has
//! the same place on every page and at every node, whatever is written meanwhile, and whether an index or its text is asked.

use super::{MAX_MATCHES, each_word};
use crate::{Condition, Cursor, Error, FieldPath, Found, Picker, Result, Test};

/// So many words of a `matches` count for the order, and are looked up in an index.
const RANKED_WORDS: usize = 32;
/// How soon more of the same word stop to count: BM25's k1.
const SATURATION: f64 = 1.2;
/// How much a long text is held against a row: BM25's b.
const BY_LENGTH: f64 = 0.75;
/// Weights and scores are in such parts of one.
const PARTS: f64 = 1_000_000.0;
/// The usual length of a text is in such parts of a word.
const WORD_PARTS: u32 = 1_000;
/// That length where nothing is known of the texts.
const USUAL_LENGTH: u32 = 50 * WORD_PARTS;

/// The terms of a `matches` condition that contributes to the score.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SearchTerms {
    /// Where it looks.
    pub field: FieldPath,
    /// The words that count.
    pub words: Vec<String>,
}

/// What a row has of a [`SearchTerms`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counts {
    /// All words of its field.
    pub length: u32,
    /// How often each that is sought stands there.
    pub each: Vec<u32>,
}

/// Document frequencies of some [`SearchTerms`] over many rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermStatistics {
    /// Those that have any words at the field.
    pub rows: u64,
    /// All their words.
    pub length: u64,
    /// How many of them have each word that is sought.
    pub each: Vec<u64>,
}

/// What the words of a [`SearchTerms`] are worth.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Weights {
    usual_length: u32,
    each: Vec<u32>,
}

/// The order of a search for words.
#[derive(Debug, Clone)]
pub struct Relevance {
    sought: Vec<SearchTerms>,
    weights: Vec<Weights>,
    picker: Picker,
}

impl SearchTerms {
    /// Those of a condition: all that stand under no `not`, each once.
    pub fn all(condition: &Condition) -> Vec<Self> {
        let mut all = Vec::new();
        Self::collect(condition, &mut all);
        all
    }

    fn collect(condition: &Condition, all: &mut Vec<Self>) {
        match condition {
            _ if all.len() == MAX_MATCHES => {}
            Condition::And(parts) | Condition::Or(parts) => parts.iter().for_each(|part| Self::collect(part, all)),
            single => {
                let new = Self::of(single).filter(|sought| !all.contains(sought));
                all.extend(new);
            }
        }
    }

    /// That of a condition which is one `matches`.
    pub fn of(condition: &Condition) -> Option<Self> {
        match condition {
            Condition::Test {
                field,
                test: Test::Matches(words),
            } if words.extended().is_none() => Some(SearchTerms {
                field: field.clone(),
                words: words.first(RANKED_WORDS),
            }),
            _ => None,
        }
    }

    /// What a row has that has this at the field.
    pub fn count(&self, found: &Found<'_>) -> Counts {
        let (mut length, mut each) = (0_u32, vec![0_u32; self.words.len()]);
        each_word(found, &mut |word| {
            length = length.saturating_add(1);
            if let Some(place) = self.words.iter().position(|sought| sought == word) {
                each[place] = each[place].saturating_add(1);
            }
        });
        Counts { length, each }
    }
}

impl Counts {
    /// Whether the row has all words, and there are some.
    pub fn has_all(&self) -> bool {
        !self.each.is_empty() && !self.each.contains(&0)
    }
}

impl TermStatistics {
    /// Of no rows.
    pub fn new(sought: &SearchTerms) -> Self {
        TermStatistics {
            rows: 0,
            length: 0,
            each: vec![0; sought.words.len()],
        }
    }

    /// Counts one more.
    pub fn add(&mut self, counts: &Counts) {
        self.rows += u64::from(counts.length > 0);
        self.length += u64::from(counts.length);
        for (rows, count) in self.each.iter_mut().zip(&counts.each) {
            *rows += u64::from(*count > 0);
        }
    }

    /// The rarer a word, the more it is worth. Of no rows all are worth the same.
    pub fn weights(&self) -> Weights {
        let rarity = |with: &u64| {
            let without = self.rows.saturating_sub(*with) as f64;
            // Also a word that all of many rows have tells those apart that have it more often.
            (((without + 0.5) / (*with as f64 + 0.5)).ln_1p().max(0.01) * PARTS) as u32
        };
        let usual = self
            .length
            .saturating_mul(u64::from(WORD_PARTS))
            .checked_div(self.rows)
            .and_then(|usual| usual.try_into().ok());
        Weights {
            usual_length: usual.unwrap_or(USUAL_LENGTH),
            each: self.each.iter().map(rarity).collect(),
        }
    }
}

impl Weights {
    /// The score of a text of this length that has each word so often.
    pub fn score(&self, length: u32, each: &[u32]) -> u64 {
        let long = f64::from(length) * f64::from(WORD_PARTS) / f64::from(self.usual_length.max(1));
        let damping = SATURATION * (1.0 - BY_LENGTH + BY_LENGTH * long);
        let of_word = |(weight, count): (&u32, &u32)| {
            let count = f64::from(*count);
            (f64::from(*weight) * count * (SATURATION + 1.0) / (count + damping)) as u64
        };
        self.each.iter().zip(each).map(of_word).sum()
    }
}

impl Relevance {
    /// That of these, with weights for each.
    pub fn new(sought: Vec<SearchTerms>, weights: Vec<Weights>) -> Self {
        Relevance {
            picker: Picker::new(sought.iter().map(|sought| &sought.field)),
            sought,
            weights,
        }
    }

    /// That of a condition where all words are worth the same.
    pub fn even(condition: &Condition) -> Self {
        let sought = SearchTerms::all(condition);
        let weights = sought
            .iter()
            .map(|sought| TermStatistics::new(sought).weights())
            .collect();
        Relevance::new(sought, weights)
    }

    /// The same with the weights that a cursor has, and the score of the row that it is behind.
    pub(crate) fn behind_cursor(mut self, cursor: &Cursor) -> Result<(Self, u64)> {
        let other = || {
            Error::invalid("the cursor does not belong to this full-text query: use it with the query that returned it")
        };
        let mut numbers = cursor.numbers().ok_or_else(other)?.into_iter();
        let score = numbers.next().ok_or_else(other)?;
        for weights in &mut self.weights {
            for weight in std::iter::once(&mut weights.usual_length).chain(&mut weights.each) {
                *weight = numbers.next().and_then(|it| it.try_into().ok()).ok_or_else(other)?;
            }
        }
        numbers.next().map_or(Ok((self, score)), |_| Err(other()))
    }

    /// The place behind the row of this score and key.
    pub(crate) fn cursor(&self, score: u64, key: &[u8]) -> Cursor {
        let weights = self.weights.iter();
        let weights = weights.flat_map(|weights| std::iter::once(&weights.usual_length).chain(&weights.each));
        Cursor::ranked(
            std::iter::once(score).chain(weights.map(|weight| u64::from(*weight))),
            key,
        )
    }

    /// The place before all rows: who goes on from there has them in this order.
    pub fn beginning(&self) -> Cursor {
        self.cursor(u64::MAX, &[])
    }

    /// The weights, in the order of [`SearchTerms::all`].
    pub fn weights(&self) -> &[Weights] {
        &self.weights
    }

    /// The score of a row: the sum over each [`SearchTerms`] whose words it has.
    pub fn score(&self, value: &[u8]) -> Result<u64> {
        let found = self.picker.pick(value)?;
        let counts = self
            .sought
            .iter()
            .zip(&found)
            .map(|(sought, found)| sought.count(found));
        let met = counts.zip(&self.weights).filter(|(counts, _)| counts.has_all());
        Ok(met
            .map(|(counts, weights)| weights.score(counts.length, &counts.each))
            .sum())
    }
}
