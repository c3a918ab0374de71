//! Queries: what `find` gives, goes on with `order_by` and `limit`, and ends with `.await`.

use std::marker::PhantomData;
use std::pin::Pin;

use model::{Condition, Cursor, Find, Page, Result, Shape};

use super::answer::Work;
use super::shape::Typed;
use super::stream::Stream;
use super::{OrderBy, Row, key_fields};
use crate::KvIn;
use crate::side::Table;

/// A search that runs when it is awaited: it gives a `Vec` of rows. [`first`](Self::first), [`page`](Self::page),
/// [`count`](Self::count) and [`explain`](Self::explain) end it in other ways, and so do [`select`](Self::select), [`sum`](Self::sum),
/// [`group_by`](Self::group_by), [`with_many`](Self::with_many) and their kin.
///
/// It reads the rows that an index names, or all, one after the other while others write: so they are not all of one moment.
/// They come in no particular order unless [`order_by`](Self::order_by) gives one; all rows come by their keys.
#[must_use = "a query runs when it is awaited"]
#[derive(Debug)]
pub struct Query<T> {
    pub(super) of: Source,
    /// What to search for, or why a value in its condition cannot be compared with.
    pub(super) find: Result<Find>,
    rows: PhantomData<fn() -> T>,
}

/// Where it searches.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Table(Table),
    /// In a transaction.
    In(KvIn),
}

impl From<KvIn> for Source {
    fn from(rows: KvIn) -> Self {
        Source::In(rows)
    }
}

impl From<Table> for Source {
    fn from(table: Table) -> Self {
        Source::Table(table)
    }
}

impl<T> Clone for Query<T> {
    fn clone(&self) -> Self {
        Query {
            of: self.of.clone(),
            find: self.find.clone(),
            rows: PhantomData,
        }
    }
}

impl<T: Row> Query<T> {
    pub(crate) fn new(of: Source, condition: Result<Condition>) -> Self {
        Query {
            of,
            find: condition.map(|condition| Find::keyed(condition, key_fields::<T>())),
            rows: PhantomData,
        }
    }

    pub(super) fn with(mut self, change: impl FnOnce(&mut Find)) -> Self {
        let _ = self.find.as_mut().map(change);
        self
    }

    /// Sorts the rows by a field: `order_by(|u| u.age.desc())`. Called again, the next field decides between equal
    /// ones; at last the key does.
    pub fn order_by<O: Into<OrderBy<T>>>(self, order: impl FnOnce(&T::Handles<T>) -> O) -> Self {
        let order = order(&T::handles(&[])).into().into_order();
        self.with(|find| find.order.push(order))
    }

    /// Only rows whose keys begin so, as text: of a key of several fields the first ones with `/` behind each.
    pub fn prefix(self, prefix: &str) -> Self {
        self.with(|find| prefix.as_bytes().clone_into(&mut find.prefix))
    }

    /// Gives at most so many rows.
    pub fn limit(self, rows: usize) -> Self {
        self.with(|find| find.limit = Some(rows))
    }

    /// Goes on behind a [`page`](Self::page), whose `next` this is. Condition and order have to be the same.
    pub fn after(self, cursor: Cursor) -> Self {
        self.with(|find| find.after = Some(cursor))
    }

    /// Allows a search without an index on a table of more than 100,000 rows, which is
    /// [`Error::NeedsIndex`](crate::Error::NeedsIndex) otherwise.
    pub fn scan(self) -> Self {
        self.with(|find| find.scan = true)
    }

    /// Leaves out stored rows that do not fit the type, instead of ending with [`Error::Decode`](crate::Error::Decode).
    pub fn skip_invalid(self) -> Self {
        self.with(|find| find.skip_invalid = true)
    }

    /// The rows one after the other. Without an order they come by their keys, and only some are in memory at a time: for tables of any
    /// size.
    pub fn stream(self) -> Stream<T> {
        Stream::new(self)
    }

    /// The first row, if there is any.
    pub async fn first(self) -> Result<Option<T>> {
        let rows = self
            .with(|find| find.limit = Some(find.limit.map_or(1, |limit| limit.min(1))))
            .await?;
        Ok(rows.into_iter().next())
    }

    /// The rows, with the place to go on from. Without an order they are sorted by their keys.
    pub async fn page(self) -> Result<Page<T>> {
        self.rows(true).await
    }

    /// The rows; where it `is_page`, in an order and with the place to go on from.
    pub(super) fn rows(self, is_page: bool) -> Work<Page<T>> {
        Box::pin(async move {
            let find = self.find.as_ref().map_err(Clone::clone)?;
            let shape = Typed::<T>::new(&find.condition, &find.order);
            self.fetch(shape, is_page).await
        })
    }

    /// The same in any shape.
    pub(super) async fn fetch<S: Shape>(self, shape: S, is_page: bool) -> Result<Page<S::Row>> {
        let find = self.find?;
        match &self.of {
            Source::Table(table) if is_page => table.page(&find, shape).await,
            Source::Table(table) => Ok(Page::new(table.find(&find, shape).await?, None)),
            Source::In(rows) => rows.page(&find, shape).await,
        }
    }

    /// Explains a search whose rows may come in any order, with a line that says what becomes of them.
    pub(super) fn explain_set(&self, then: String) -> Work<String> {
        let query = self.clone().with(|find| *find = find.as_set());
        let then = match self.of {
            Source::Table(_) => then,
            Source::In(_) => then.replace("where the rows are", "in the transaction, which reads the rows"),
        };
        Box::pin(async move { Ok(format!("{}\n{then}", query.explain().await?)) })
    }

    /// How many rows there are. They are counted as they are stored, whether they fit the type or not.
    pub async fn count(self) -> Result<u64> {
        let find = self.find?;
        let shape = Typed::<T>::new(&find.condition, &[]);
        match &self.of {
            Source::Table(table) => table.count(&find, shape).await,
            Source::In(rows) => rows.count(&find, shape).await,
        }
    }

    /// Says what the search is and how it runs, without running it.
    pub async fn explain(self) -> Result<String> {
        let table = match &self.of {
            Source::Table(table) => table,
            Source::In(rows) => rows.table(),
        };
        table.explain(&self.find?).await
    }

    /// The condition as text, as HTTP and the shell take it: `city = 'Oslo' and age >= 18`.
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
        Box::pin(async move { Ok(self.rows(false).await?.rows) })
    }
}
