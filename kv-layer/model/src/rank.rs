//! Where a row stands among the others that a search gives.

use std::borrow::Cow;
use std::cmp::Ordering;

use bytes::Bytes;

use crate::encode::{self, TEXT_SURE};
use crate::{Cursor, FieldPath, Find, Found, KeyFormat, Order, Picker, Relevance, Result};

/// The order of a search, ready to be asked where rows stand in it. Between rows that are equal in its fields the keys decide, by
/// their types.
#[derive(Debug, Clone)]
pub struct Ranking {
    order: Vec<Order>,
    picker: Picker,
    keys: KeyFormat,
    /// In a search for words. Then the one field of the order stands for a row's score.
    relevance: Option<Relevance>,
}

/// Where a row stands.
#[derive(Debug, Clone)]
pub struct Rank {
    /// What the row has where the order looks.
    fields: Vec<Found<'static>>,
    key: Bytes,
    /// What the key is sorted by.
    sorted_by: Bytes,
}

/// The bytes of a text that an order and an index both see.
fn seen_alike(text: &str) -> &[u8] {
    &text.as_bytes()[..text.len().min(TEXT_SURE)]
}

impl Rank {
    /// What the row has at the first field of the order.
    pub fn first(&self) -> Option<&Found<'static>> {
        self.fields.first()
    }

    /// Its score, in a search for words.
    pub fn score(&self) -> u64 {
        self.first().and_then(|score| score.to_json().as_u64()).unwrap_or(0)
    }
}

impl Ranking {
    /// That by these fields, of rows with such keys.
    pub fn new(order: Vec<Order>, keys: KeyFormat) -> Self {
        Ranking {
            picker: Picker::new(order.iter().map(|order| &order.field)),
            order,
            keys,
            relevance: None,
        }
    }

    /// That of a search whose whole order is this. Words are worth what its cursor says, and without one all the same.
    pub fn of(find: &Find, order: Vec<Order>, keys: KeyFormat) -> Result<Self> {
        if !find.is_ranked() {
            return Ok(Ranking::new(order, keys));
        }
        let even = Relevance::even(&find.condition);
        let relevance = match &find.after {
            Some(after) => even.behind_cursor(after)?.0,
            None => even,
        };
        Ok(Ranking::best_first(relevance, keys))
    }

    /// That by the rows' scores.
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

    /// What it goes by, in a search for words.
    pub fn relevance(&self) -> Option<&Relevance> {
        self.relevance.as_ref()
    }

    /// Where the row of a key stands there, which has this score.
    pub fn scored(&self, key: &Bytes, score: u64) -> Rank {
        self.ranked(vec![Found::Number(score.into())], key)
    }

    /// Where the row of a key stands, which has this value.
    pub fn rank(&self, key: &Bytes, value: &[u8]) -> Result<Rank> {
        if let Some(relevance) = &self.relevance {
            return Ok(self.scored(key, relevance.score(value)?));
        }
        let fields = match self.order.is_empty() {
            true => Vec::new(),
            false => self.picker.pick(value)?.into_iter().map(Found::into_sorted).collect(),
        };
        Ok(self.ranked(fields, key))
    }

    /// The place of the row that a cursor is behind.
    pub fn rank_of(&self, cursor: &Cursor) -> Result<Rank> {
        if let Some(relevance) = &self.relevance {
            let (_, score) = relevance.clone().behind_cursor(cursor)?;
            return Ok(self.scored(&Bytes::copy_from_slice(cursor.key()), score));
        }
        let (fields, key) = cursor.place(&self.order)?;
        Ok(self.ranked(fields.to_vec(), &Bytes::copy_from_slice(key)))
    }

    fn ranked(&self, fields: Vec<Found<'static>>, key: &Bytes) -> Rank {
        Rank {
            fields,
            sorted_by: match self.keys.place(key) {
                Cow::Owned(place) => place.into(),
                Cow::Borrowed(_) => key.clone(),
            },
            key: key.clone(),
        }
    }

    /// The place behind a row.
    pub fn behind(&self, rank: &Rank) -> Cursor {
        match &self.relevance {
            Some(relevance) => relevance.cursor(rank.score(), &rank.key),
            None => Cursor::behind(&self.order, rank.fields.clone(), &rank.key),
        }
    }

    /// Whether a row surely stands behind another one by the first field alone, so that an index over that field has it there, too.
    pub fn is_beyond(&self, one: &Rank, other: &Rank) -> bool {
        let (Some(order), Some(first), Some(second)) = (self.order.first(), one.first(), other.first()) else {
            return false;
        };
        let compared = match (first, second) {
            // Of long texts the two see some bytes more or less.
            (Found::Text(one), Found::Text(other)) => seen_alike(one).cmp(seen_alike(other)),
            // A list lies at its elements.
            (Found::Other, _) => return false,
            (one, other) => one.order(other),
        };
        match order.descending {
            true => compared.is_lt(),
            false => compared.is_gt(),
        }
    }

    /// Which of two comes first.
    pub fn compare(&self, one: &Rank, other: &Rank) -> Ordering {
        let by_keys = || encode::compare_keys(&one.sorted_by, &other.sorted_by);
        Order::compare(&self.order, &one.fields, &other.fields).then_with(by_keys)
    }
}
