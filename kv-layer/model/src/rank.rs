//! Sort keys for query results.

use std::borrow::Cow;
use std::cmp::Ordering;

use bytes::Bytes;

use crate::condition::json_text;
use crate::typed::stored_value;
use crate::{Cursor, FieldPath, Find, Found, KeyFormat, Order, Picker, Relevance, Result, encode, instant};

/// A query's compiled sort order, which computes and compares [`Rank`]s. Ties are broken by typed key order.
#[derive(Debug, Clone)]
pub struct Ranking {
    order: Vec<Order>,
    picker: Picker,
    keys: KeyFormat,
    /// Set in a full-text search, in which the score is the only sort field.
    relevance: Option<Relevance>,
}

/// A row's sort key.
#[derive(Debug, Clone)]
pub struct Rank {
    /// The row's values in the sort fields.
    fields: Vec<Found<'static>>,
    /// The position and the stored value of each field that has a collation, and so a key in `fields`. A cursor holds these, so
    /// that it needs no declaration to be read.
    stored: Vec<(usize, Found<'static>)>,
    key: Bytes,
    /// The order-preserving encoding of `key`.
    encoded_key: Bytes,
}

/// Converts a time to UTC once, instead of in each comparison.
fn sort_key(found: Found<'_>) -> Found<'static> {
    match found {
        Found::Text(text) if instant::is_instant(&text) => Found::Text(instant::sort_text(&text).into_owned().into()),
        other => other.into_sorted(),
    }
}

impl Rank {
    /// The row's value in the first sort field.
    pub fn first(&self) -> Option<&Found<'static>> {
        self.fields.first()
    }

    /// The row's score in a full-text search.
    pub fn score(&self) -> u64 {
        self.first().and_then(|score| score.to_json().as_u64()).unwrap_or(0)
    }
}

impl Ranking {
    /// Sorts by `order`, then by key.
    pub fn new(order: Vec<Order>, keys: KeyFormat) -> Self {
        Ranking {
            picker: Picker::new(order.iter().map(|order| &order.field)),
            order,
            keys,
            relevance: None,
        }
    }

    /// The ranking for a query; `order` includes its tie-breakers. A full-text search takes its term weights from the
    /// cursor, or uses equal weights if it has none.
    pub fn of(find: &Find, order: Vec<Order>, keys: KeyFormat) -> Result<Self> {
        if !find.is_ranked() {
            return Ok(Ranking::new(order, keys));
        }
        let even = Relevance::even(&find.condition);
        let relevance = match &find.after {
            Some(after) => even.resume(after)?.0,
            None => even,
        };
        Ok(Ranking::best_first(relevance, keys))
    }

    /// Sorts by descending score.
    pub fn best_first(relevance: Relevance, keys: KeyFormat) -> Self {
        let score = Order {
            field: FieldPath::named("score"),
            descending: true,
        };
        Ranking {
            relevance: Some(relevance),
            ..Ranking::new(vec![score], keys)
        }
    }

    /// The scorer, if this is a full-text search.
    pub fn relevance(&self) -> Option<&Relevance> {
        self.relevance.as_ref()
    }

    /// The sort key of a row whose score is already known.
    pub fn scored(&self, key: &Bytes, score: u64) -> Rank {
        self.build_rank(vec![Found::Number(score.into())], key)
    }

    /// Computes a row's sort key.
    pub fn rank(&self, key: &Bytes, value: &[u8]) -> Result<Rank> {
        if let Some(relevance) = &self.relevance {
            return Ok(self.scored(key, relevance.score(value)?));
        }
        let picked = match self.order.is_empty() {
            true => Vec::new(),
            false => self.picker.pick(value)?,
        };
        let mut stored = Vec::new();
        let fields = picked.into_iter().enumerate().map(|(position, found)| {
            let Some(collation) = self.order[position].field.collation() else {
                return sort_key(found);
            };
            stored.push((position, stored_value(&found).into_sorted()));
            collation.sort_key(&found).into_sorted()
        });
        let rank = self.build_rank(fields.collect(), key);
        Ok(Rank { stored, ..rank })
    }

    /// The sort key of the row after which the cursor resumes.
    pub fn rank_of(&self, cursor: &Cursor) -> Result<Rank> {
        if let Some(relevance) = &self.relevance {
            let (_, score) = relevance.clone().resume(cursor)?;
            return Ok(self.scored(&Bytes::copy_from_slice(cursor.key()), score));
        }
        let (fields, key) = cursor.place(&self.order)?;
        let mut rank = self.build_rank(fields.to_vec(), &Bytes::copy_from_slice(key));
        for (position, (order, value)) in self.order.iter().zip(fields).enumerate() {
            if let Some(collation) = order.field.collation() {
                rank.fields[position] = collation.sort_key(&json_text(&value.to_json_text())).into_sorted();
                rank.stored.push((position, value.clone()));
            }
        }
        Ok(rank)
    }

    fn build_rank(&self, fields: Vec<Found<'static>>, key: &Bytes) -> Rank {
        Rank {
            fields,
            stored: Vec::new(),
            encoded_key: match self.keys.place(key) {
                Cow::Owned(encoded) => encoded.into(),
                Cow::Borrowed(_) => key.clone(),
            },
            key: key.clone(),
        }
    }

    /// The cursor that resumes after a row.
    pub fn behind(&self, rank: &Rank) -> Cursor {
        match &self.relevance {
            Some(relevance) => relevance.cursor(rank.score(), &rank.key),
            None => {
                let mut values = rank.fields.clone();
                for (position, value) in &rank.stored {
                    values[*position] = value.clone();
                }
                Cursor::behind(&self.order, values, &rank.key)
            }
        }
    }

    /// Whether `one` definitely sorts after `other` by the first field alone, so that an index on that field orders
    /// them the same way.
    pub fn is_beyond(&self, one: &Rank, other: &Rank) -> bool {
        let (Some(order), Some(first), Some(second)) = (self.order.first(), one.first(), other.first()) else {
            return false;
        };
        // An array is indexed under its elements, not at its sort position.
        if *first == Found::Other {
            return false;
        }
        let compared = encode::compare_in_index(first, second);
        match order.descending {
            true => compared.is_lt(),
            false => compared.is_gt(),
        }
    }

    /// Compares two sort keys.
    pub fn compare(&self, one: &Rank, other: &Rank) -> Ordering {
        let by_keys = || encode::compare_keys(&one.encoded_key, &other.encoded_key);
        Order::compare(&self.order, &one.fields, &other.fields).then_with(by_keys)
    }
}
