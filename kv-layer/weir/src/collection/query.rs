//! The query builder that `find` and `all` return.

use std::marker::PhantomData;
use std::pin::Pin;

use model::{Condition, Cursor, Find, Page, Result, Shape};

use super::aggregate::count_after_cursor;
use super::prepared_query::QueryFuture;
use super::row_decoding::TypedShape;
use super::stream::Stream;
use super::{OrderBy, Row, key_fields, version};
use crate::KvIn;
use crate::backend::Table;

/// A query on a collection. Await it to get a `Vec` of rows, or finish it with a method such as [`first`](Self::first),
/// [`page`](Self::page), [`count`](Self::count), [`select`](Self::select), [`sum`](Self::sum), [`group_by`](Self::group_by) or
/// [`with_many`](Self::with_many).
///
/// A query is not a snapshot: it reads rows one at a time, through an index or a full scan, while others write. Without
/// [`order_by`](Self::order_by) the order is unspecified, except that a query for all rows returns them in key order.
#[must_use = "a query runs when it is awaited"]
#[derive(Debug)]
pub struct Query<T> {
    pub(super) source: Source,
    /// The query, or the error from converting one of its operands.
    pub(super) find: Result<Find>,
    rows: PhantomData<fn() -> T>,
}

/// Whether a query runs directly on a table or within a transaction.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Table(Table),
    Transaction(KvIn),
}

impl Source {
    pub(crate) fn table(&self) -> &Table {
        match self {
            Source::Table(table) => table,
            Source::Transaction(rows) => rows.table(),
        }
    }
}

impl<T> Clone for Query<T> {
    fn clone(&self) -> Self {
        Query {
            source: self.source.clone(),
            find: self.find.clone(),
            rows: PhantomData,
        }
    }
}

impl<T: Row> Query<T> {
    pub(crate) fn new(source: Source, condition: Result<Condition>) -> Self {
        Query {
            source,
            find: condition.map(|condition| Find::keyed(condition, key_fields::<T>())),
            rows: PhantomData,
        }
    }

    pub(super) fn modify_find(mut self, change: impl FnOnce(&mut Find)) -> Self {
        let _ = self.find.as_mut().map(change);
        self
    }

    /// Sorts by a field: `order_by(|u| u.age.desc())`. Further calls break ties, and the key breaks the remaining ones.
    pub fn order_by<O: Into<OrderBy<T>>>(self, order: impl FnOnce(&T::Handles<T>) -> O) -> Self {
        let order = order(&T::handles(&[])).into().order;
        self.modify_find(|find| find.order.push(order))
    }

    /// Keeps only rows whose key, as text, starts with `prefix`. For a composite key, give its first fields, each followed by `/`.
    pub fn prefix(self, prefix: &str) -> Self {
        self.modify_find(|find| prefix.as_bytes().clone_into(&mut find.prefix))
    }

    /// Returns at most this many rows.
    pub fn limit(self, rows: usize) -> Self {
        self.modify_find(|find| find.limit = Some(rows))
    }

    /// Continues after a [`page`](Self::page), given its `next` cursor. The condition and the order must be the same.
    pub fn after(self, cursor: Cursor) -> Self {
        self.modify_find(|find| find.after = Some(cursor))
    }

    /// Allows a full scan of a table with more than 100,000 rows. Otherwise such a query fails with
    /// [`Error::NeedsIndex`](crate::Error::NeedsIndex).
    pub fn scan(self) -> Self {
        self.modify_find(|find| find.scan = true)
    }

    /// Skips rows that cannot be decoded as `T`, instead of failing with [`Error::Decode`](crate::Error::Decode).
    pub fn skip_invalid(self) -> Self {
        self.modify_find(|find| find.skip_invalid = true)
    }

    /// Returns the rows as a stream. Without `order_by` they come in key order and are fetched in chunks, so the table may have any size.
    pub fn stream(self) -> Stream<T> {
        Stream::new(self)
    }

    /// Runs the query and returns its first row, if any.
    pub async fn first(self) -> Result<Option<T>> {
        let rows = self
            .modify_find(|find| find.limit = Some(find.limit.map_or(1, |limit| limit.min(1))))
            .await?;
        Ok(rows.into_iter().next())
    }

    /// Runs the query and returns the rows with a cursor for [`after`](Self::after). Without `order_by` they are in key order.
    pub async fn page(self) -> Result<Page<T>> {
        self.fetch_rows(true).await
    }

    /// Runs the query. If `is_page`, the rows are sorted and come with a cursor.
    pub(super) fn fetch_rows(self, is_page: bool) -> QueryFuture<Page<T>> {
        Box::pin(async move {
            let find = self.find.as_ref().map_err(Clone::clone)?;
            let shape = TypedShape::<T>::new(&find.condition, &find.order);
            self.fetch(shape, is_page).await
        })
    }

    /// Like [`Query::fetch_rows`], but decodes with the given shape.
    pub(super) async fn fetch<S: Shape>(self, shape: S, is_page: bool) -> Result<Page<S::Row>> {
        let find = self.find?;
        version::check_comparable::<T>(self.source.table(), &find).await?;
        match &self.source {
            Source::Table(table) if is_page => table.page(&find, shape).await,
            Source::Table(table) => Ok(Page::new(table.find(&find, shape).await?, None)),
            Source::Transaction(rows) => rows.page(&find, shape).await,
        }
    }

    /// The plan of a query whose row order does not matter, followed by `step`.
    pub(super) fn explain_unordered(&self, step: String) -> QueryFuture<String> {
        let query = self.clone().modify_find(|find| *find = find.as_set());
        let step = match self.source {
            Source::Table(_) => step,
            Source::Transaction(_) => step.replace("where the rows are", "in the transaction, which reads the rows"),
        };
        Box::pin(async move { Ok(format!("{}\n{step}", query.explain().await?)) })
    }

    /// Counts the matching rows, including those that cannot be decoded as `T`. After a cursor, their keys must be
    /// decodable.
    pub async fn count(self) -> Result<u64> {
        let find = self.find?;
        version::check_comparable::<T>(self.source.table(), &find).await?;
        let shape = |order| TypedShape::<T>::new(&find.condition, order);
        match &self.source {
            Source::Table(table) if find.after.is_some() => count_after_cursor::<T>(table, &find).await,
            Source::Table(table) => table.count(&find, shape(&[])).await,
            Source::Transaction(rows) if find.after.is_some() => rows.count(&find, shape(&find.order)).await,
            Source::Transaction(rows) => rows.count(&find, shape(&[])).await,
        }
    }

    /// Describes the query and its plan without running it.
    pub async fn explain(self) -> Result<String> {
        let table = self.source.table();
        table.explain(&self.find?).await
    }

    /// Returns the condition in the syntax of the HTTP API and the command line: `city = 'Oslo' and age >= 18`.
    pub fn condition(&self) -> Result<String> {
        self.find
            .as_ref()
            .map(|find| find.condition.to_string())
            .map_err(Clone::clone)
    }
}

impl<T: Row> IntoFuture for Query<T> {
    type Output = Result<Vec<T>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(self.fetch_rows(false).await?.rows) })
    }
}
