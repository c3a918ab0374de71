//! Queries (condition, order, limit, cursor), and how they decode stored rows.

use std::borrow::Cow;

use crate::{Condition, Cursor, Error, Filter, KeyFields, KeyFormat, KvRow, Order, Result, Revision, Select};

/// What a search is for.
#[derive(Debug, Clone)]
pub struct Find {
    /// The rows that are meant.
    pub condition: Condition,
    /// The only row that can meet it, where that is known.
    pub key: Option<Vec<u8>>,
    /// Fields that stored rows can leave out, for they stand in the key: an index over one would miss rows.
    pub in_key: KeyFields,
    /// Only rows whose keys begin so.
    pub prefix: Vec<u8>,
    /// What they are sorted by. The key decides between rows that are equal in it.
    pub order: Vec<Order>,
    /// At most so many.
    pub limit: Option<usize>,
    /// Together at most so many bytes, if it is not a single row.
    pub most_bytes: usize,
    /// Only what comes behind this place. Without an order the rows are sorted by their keys then.
    pub after: Option<Cursor>,
    /// All rows of a large table may be read.
    pub scan: bool,
    /// Rows that do not have their shape are left out instead of reported.
    pub skip_invalid: bool,
}

impl Find {
    /// All rows that meet a condition.
    pub fn all(condition: Condition) -> Self {
        Find {
            condition,
            key: None,
            in_key: KeyFields::default(),
            prefix: Vec::new(),
            order: Vec::new(),
            limit: None,
            most_bytes: usize::MAX,
            after: None,
            scan: false,
            skip_invalid: false,
        }
    }

    /// The same of rows whose keys are made of these fields: a condition can name one key, or how keys begin.
    pub fn keyed(condition: Condition, in_key: KeyFields) -> Self {
        Find {
            key: in_key.key(&condition),
            prefix: in_key.prefix(&condition),
            in_key,
            ..Find::all(condition)
        }
    }

    /// Whether the rows come in an order: one that was asked for, or where all rows are meant that of their keys.
    pub fn has_order(&self) -> bool {
        let is_all = self.condition == Condition::All && self.key.is_none();
        !self.order.is_empty() || self.after.is_some() || is_all || self.is_ranked()
    }

    /// Whether the best rows come first: it asks for words, and for no other order.
    pub fn is_ranked(&self) -> bool {
        self.order.is_empty() && self.condition.seeks_words()
    }

    /// The same for who does not care in which order the rows come: an order stays where it says which rows are meant.
    pub fn as_set(&self) -> Self {
        let mut find = self.clone();
        if find.limit.is_none() && find.after.is_none() {
            find.order.clear();
        }
        find
    }

    /// Reads a row that was found; nothing if it does not have its shape, and such rows are left out.
    pub fn read<S: Shape>(&self, shape: &S, row: KvRow) -> Result<Option<S::Row>> {
        match shape.read(row) {
            Ok(row) => Ok(Some(row)),
            Err(Error::Decode { .. }) if self.skip_invalid => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// One page of query results.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Page<R> {
    /// The rows.
    pub rows: Vec<R>,
    /// The cursor for the next page, or `None` if there are no more rows. The last page may also have a cursor.
    pub next: Option<Cursor>,
}

impl<R> Page<R> {
    /// Creates a page. `next` is the cursor after its last row, if more rows may follow.
    pub fn new(rows: Vec<R>, next: Option<Cursor>) -> Self {
        Page { rows, next }
    }
}

/// The part of a table that a query is guaranteed to have read: everything written before it began.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct QuerySnapshot {
    /// For each partition the place of the first record that may have come later.
    pub ends: Vec<Revision>,
    /// What the table's keys are, which says their order.
    pub keys: KeyFormat,
}

/// A query that a transaction depends on, in addition to the revisions of the rows that it returned.
#[derive(Debug, Clone)]
pub struct PredicateRead {
    /// What was searched for. How many rows were wanted says nothing here.
    pub find: Find,
    /// Rows behind this place do not count: nobody has asked for them.
    pub until: Option<Cursor>,
    /// For each partition the place of the first record that may have come after the search began.
    pub ends: Vec<Revision>,
    /// What it has found all the same of these records.
    pub found: Vec<Revision>,
}

/// How stored rows are read.
pub trait Shape {
    /// What they become.
    type Row;

    /// The JSON text that conditions and orders look at; `None` where values are bytes that only their readers know.
    fn json<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>>;

    /// Reads a row, whose value is what [`Shape::json`] has made of it. [`Error::Decode`]: it does not have this shape.
    fn read(&self, row: KvRow) -> Result<Self::Row>;

    /// The order, and what decides between rows that are equal in it.
    fn whole_order(&self, order: &[Order]) -> Vec<Order> {
        order.to_vec()
    }

    /// The fields that [`Shape::read`] looks at, if not at all: a broker need not send the others.
    fn select(&self) -> Option<&Select> {
        None
    }
}

/// A condition, ready to be asked of many stored rows.
pub struct Matcher<S> {
    filter: Filter,
    asks: bool,
    shape: S,
}

impl<S: Shape> Matcher<S> {
    /// Makes a condition ready for rows of this shape.
    pub fn new(condition: &Condition, shape: S) -> Self {
        Matcher {
            filter: Filter::new(condition),
            asks: *condition != Condition::All,
            shape,
        }
    }

    /// The same where an order looks at the rows, too.
    pub fn sorted_by(mut self, order: &[Order]) -> Self {
        self.asks |= !order.is_empty();
        self
    }

    /// How the rows are read.
    pub fn shape(&self) -> &S {
        &self.shape
    }

    /// A row that meets the condition, with its value as [`Shape::read`] takes it; else nothing.
    pub fn complete(&self, mut row: KvRow) -> Result<Option<KvRow>> {
        match self.look(&row.key, &row.value)? {
            None => return Ok(None),
            Some(Cow::Borrowed(_)) => {}
            Some(Cow::Owned(completed)) => row.value = completed.into(),
        }
        Ok(Some(row))
    }

    /// The value of a row that meets the condition, as [`Shape::read`] takes it; else nothing.
    pub fn look<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        self.evaluate(key, value, false)
    }

    /// Like [`Matcher::look`], but faster, for a value that is known to be a valid JSON object.
    pub fn look_valid<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        self.evaluate(key, value, true)
    }

    #[inline]
    fn evaluate<'v>(&self, key: &[u8], value: &'v [u8], is_valid: bool) -> Result<Option<Cow<'v, [u8]>>> {
        let unfit = |error: Error| error.in_row(key);
        let Some(json) = self.shape.json(key, value)? else {
            return match self.asks {
                true => Err(Error::invalid(
                    "this table's values are opaque bytes, so they cannot be filtered or sorted by field",
                )),
                false => Ok(Some(Cow::Borrowed(value))),
            };
        };
        // The shape may have returned other bytes.
        let holds = match is_valid && std::ptr::eq(&*json, value) {
            true => self.filter.holds_for_valid(value),
            false => self.filter.holds(&json),
        };
        Ok(holds.map_err(unfit)?.then_some(json))
    }
}
