//! Streams query results by fetching them page by page.

use std::vec::IntoIter;

use model::Result;

use super::{Query, Row};

const FIRST_PAGE_ROWS: usize = 1_000;
/// The page size doubles up to this limit, because each page scans the index again.
const MAX_PAGE_ROWS: usize = 64_000;

/// The rows of a query, one at a time: `while let Some(user) = users.next().await`. A sorted query fetches all rows at once.
#[derive(Debug)]
pub struct Stream<T> {
    /// The query for the next page, if any.
    next_query: Option<Query<T>>,
    rows: IntoIter<T>,
    /// Rows left before the query's limit is reached.
    remaining: usize,
    page_size: usize,
}

impl<T: Row> Stream<T> {
    pub(super) fn new(query: Query<T>) -> Self {
        Stream {
            remaining: query.find.as_ref().map_or(1, |find| find.limit.unwrap_or(usize::MAX)),
            next_query: Some(query),
            rows: Vec::new().into_iter(),
            page_size: FIRST_PAGE_ROWS,
        }
    }

    /// Returns the next row. Returns `None` at the end, and after an error.
    pub async fn next(&mut self) -> Option<Result<T>> {
        loop {
            if let Some(row) = self.rows.next() {
                return Some(Ok(row));
            }
            let query = self.next_query.take()?;
            let is_sorted = query.find.as_ref().is_ok_and(|find| !find.order.is_empty());
            let count = match is_sorted {
                true => self.remaining,
                false => self.remaining.min(self.page_size),
            };
            self.page_size = (2 * self.page_size).min(MAX_PAGE_ROWS);
            let page = match count {
                0 => return None,
                usize::MAX => query.clone().page().await,
                _ => query.clone().limit(count).page().await,
            };
            let page = match page {
                Ok(page) => page,
                Err(error) => return Some(Err(error)),
            };
            self.remaining = self.remaining.saturating_sub(page.rows.len());
            self.next_query = page.next.map(|next| query.after(next));
            self.rows = page.rows.into_iter();
        }
    }
}
