//! Queries (condition, order, limit, cursor), and how they decode stored rows.

use std::borrow::Cow;

use crate::{Condition, Cursor, Error, Filter, KeyFields, KeyFormat, KvRow, Order, Result, Revision, Select};

/// A query on one table.
#[derive(Debug, Clone)]
pub struct Find {
    /// The condition that rows must match.
    pub condition: Condition,
    /// The only key that can match, if known.
    pub key: Option<Vec<u8>>,
    /// The key fields. Stored values may omit them, so an index on one of them would miss rows.
    pub in_key: KeyFields,
    /// Restricts the query to keys with this prefix.
    pub prefix: Vec<u8>,
    /// The sort order. Ties are broken by key.
    pub order: Vec<Order>,
    /// Maximum number of rows.
    pub limit: Option<usize>,
    /// Maximum total size of the rows in bytes. A single row may exceed it.
    pub most_bytes: usize,
    /// Resume after this cursor. If `order` is empty, the rows are then sorted by key.
    pub after: Option<Cursor>,
    /// Allows a full scan of a large table.
    pub scan: bool,
    /// Skip rows that cannot be decoded or compared, instead of failing.
    pub skip_invalid: bool,
    /// A string never matches a number or a boolean. Otherwise the query fails where that decides its result.
    pub as_stored: bool,
}

impl Find {
    /// A query for all rows that match a condition.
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
            as_stored: false,
        }
    }

    /// Like [`Find::all`], but narrows the query to a key or key prefix if the condition fixes the key fields.
    pub fn keyed(condition: Condition, in_key: KeyFields) -> Self {
        Find {
            key: in_key.key(&condition),
            prefix: in_key.prefix(&condition),
            in_key,
            ..Find::all(condition)
        }
    }

    /// Whether the results have a defined order: by sort fields, by relevance, or by key for unfiltered and resumed
    /// queries.
    pub fn has_order(&self) -> bool {
        let is_all = self.condition == Condition::All && self.key.is_none();
        !self.order.is_empty() || self.after.is_some() || is_all || self.is_ranked()
    }

    /// Whether results are sorted by relevance, as in a full-text search without an explicit order.
    pub fn is_ranked(&self) -> bool {
        self.order.is_empty() && self.condition.has_text_search()
    }

    /// Returns the query without its sort order, unless a limit or cursor makes the set of results depend on it.
    pub fn as_set(&self) -> Self {
        let mut find = self.clone();
        if find.limit.is_none() && find.after.is_none() {
            find.order.clear();
        }
        find
    }

    /// Decodes a result row. Returns `None` if decoding fails and `skip_invalid` is set.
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
    /// For each partition, the first offset that may have been written after the query began.
    pub ends: Vec<Revision>,
    /// The table's key format, which determines the key order.
    pub keys: KeyFormat,
}

/// A query that a transaction depends on, in addition to the revisions of the rows that it returned.
#[derive(Debug, Clone)]
pub struct PredicateRead {
    /// The query. Its limit is ignored.
    pub find: Find,
    /// The end of the range that was read. Rows after this cursor cannot conflict.
    pub until: Option<Cursor>,
    /// For each partition, the first offset that may have been written after the query began.
    pub ends: Vec<Revision>,
    /// The revisions at or after `ends` that the query did return.
    pub found: Vec<Revision>,
}

/// Decodes stored rows.
pub trait Shape {
    /// The decoded row type.
    type Row;

    /// The JSON on which conditions and sort orders are evaluated, or `None` if values are opaque bytes.
    fn json<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>>;

    /// Decodes a row whose value came from [`Shape::json`]. Fails with [`Error::Decode`] if it does not fit the type.
    fn read(&self, row: KvRow) -> Result<Self::Row>;

    /// Returns `order` with any tie-breakers appended.
    fn whole_order(&self, order: &[Order]) -> Vec<Order> {
        order.to_vec()
    }

    /// The fields that [`Shape::read`] needs, so that a broker can omit the rest. `None` means all fields.
    fn select(&self) -> Option<&Select> {
        None
    }
}

/// A compiled condition, together with the [`Shape`] of the stored rows that it filters.
pub struct Matcher<S> {
    filter: Filter,
    needs_fields: bool,
    as_stored: bool,
    shape: S,
}

impl<S: Shape> Matcher<S> {
    /// Compiles a condition for rows of this shape.
    pub fn new(condition: &Condition, shape: S) -> Self {
        Matcher {
            filter: Filter::new(condition),
            needs_fields: *condition != Condition::All,
            as_stored: false,
            shape,
        }
    }

    /// Compiles the condition of a query.
    pub fn for_query(find: &Find, shape: S) -> Self {
        Matcher {
            as_stored: find.as_stored,
            ..Matcher::new(&find.condition, shape)
        }
    }

    /// Declares the sort order, so that sorting opaque values by a field is rejected.
    pub fn sorted_by(mut self, order: &[Order]) -> Self {
        self.needs_fields |= !order.is_empty();
        self
    }

    /// The row decoder.
    pub fn shape(&self) -> &S {
        &self.shape
    }

    /// Returns the row if it matches, with its value prepared for [`Shape::read`].
    pub fn complete(&self, mut row: KvRow) -> Result<Option<KvRow>> {
        match self.look(&row.key, &row.value)? {
            None => return Ok(None),
            Some(Cow::Borrowed(_)) => {}
            Some(Cow::Owned(completed)) => row.value = completed.into(),
        }
        Ok(Some(row))
    }

    /// Returns the row's value, prepared for [`Shape::read`], if the row matches.
    pub fn look<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        self.json_if_matching(key, value, false)
    }

    /// Like [`Matcher::look`], but faster, for a value that is known to be a valid JSON object.
    pub fn look_valid<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        self.json_if_matching(key, value, true)
    }

    #[inline]
    fn json_if_matching<'v>(&self, key: &[u8], value: &'v [u8], is_valid: bool) -> Result<Option<Cow<'v, [u8]>>> {
        let decode_error = |error: Error| error.into_decode_error(key);
        let Some(json) = self.shape.json(key, value)? else {
            return match self.needs_fields {
                true => bail!("this table's values are opaque bytes, so they cannot be filtered or sorted by field"),
                false => Ok(Some(Cow::Borrowed(value))),
            };
        };
        // Use the fast path only if the shape returned the validated bytes themselves.
        let holds = match is_valid && std::ptr::eq(&*json, value) {
            _ if self.as_stored && self.needs_fields => self.filter.holds(&json),
            true => self.filter.matches_valid_json(value),
            false => self.filter.matches(&json),
        };
        Ok(holds.map_err(decode_error)?.then_some(json))
    }
}
