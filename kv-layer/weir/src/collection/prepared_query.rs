//! Queries with a final operation: they run when awaited, and can explain their plan.

use std::fmt;
use std::pin::Pin;

use model::{Page, Result};

/// Boxed to keep the type out of the application's futures, which could otherwise exceed the compiler's recursion
/// limit.
pub(super) type QueryFuture<O> = Pin<Box<dyn Future<Output = Result<O>> + Send>>;

/// A query with a single result, such as a sum. Await it to run it.
#[must_use = "a query runs when it is awaited"]
pub struct Answer<O> {
    pub(super) run: QueryFuture<O>,
    pub(super) explain: QueryFuture<String>,
}

impl<O> Answer<O> {
    /// Describes the query, its plan and where the result is computed, without running it.
    pub async fn explain(self) -> Result<String> {
        self.explain.await
    }
}

impl<O> IntoFuture for Answer<O> {
    type Output = Result<O>;
    type IntoFuture = Pin<Box<dyn Future<Output = Result<O>> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        self.run
    }
}

impl<O> fmt::Debug for Answer<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Answer")
    }
}

/// A query with one result for each row. Await it to get a `Vec`.
#[must_use = "a query runs when it is awaited"]
pub struct Answers<O> {
    /// The argument is true if the caller needs a cursor for the next page.
    pub(super) run: Box<dyn FnOnce(bool) -> QueryFuture<Page<O>> + Send>,
    pub(super) explain: QueryFuture<String>,
}

impl<O> Answers<O> {
    /// Runs the query and also returns a cursor for the next page, like [`Query::page`](super::Query::page).
    pub async fn page(self) -> Result<Page<O>> {
        (self.run)(true).await
    }

    /// Describes the query and its plan without running it.
    pub async fn explain(self) -> Result<String> {
        self.explain.await
    }
}

impl<O: 'static> IntoFuture for Answers<O> {
    type Output = Result<Vec<O>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let page = (self.run)(false);
        Box::pin(async move { Ok(page.await?.rows) })
    }
}

impl<O> fmt::Debug for Answers<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Answers")
    }
}
