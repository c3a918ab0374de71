//! Rows that a query gives one by one.

use std::vec::IntoIter;

use model::Result;

use super::{Query, Row};

/// Rows that are fetched at first.
const FIRST: usize = 1_000;
/// Then it is twice as many each time, for an index is looked through anew, up to so many.
const MAX: usize = 64_000;

/// The rows of a query, one at a time: `while let Some(user) = users.next().await`. A sorted query fetches all rows at once.
#[derive(Debug)]
pub struct Stream<T> {
    /// What is still to be asked for.
    rest: Option<Query<T>>,
    rows: IntoIter<T>,
    /// So many more are wanted.
    wanted: usize,
    /// So many are fetched next.
    at_once: usize,
}

impl<T: Row> Stream<T> {
    pub(super) fn new(query: Query<T>) -> Self {
        Stream {
            wanted: query.find.as_ref().map_or(1, |find| find.limit.unwrap_or(usize::MAX)),
            rest: Some(query),
            rows: Vec::new().into_iter(),
            at_once: FIRST,
        }
    }

    /// Returns the next row. Returns `None` at the end, and after an error.
    pub async fn next(&mut self) -> Option<Result<T>> {
        loop {
            if let Some(row) = self.rows.next() {
                return Some(Ok(row));
            }
            let query = self.rest.take()?;
            let is_sorted = query.find.as_ref().is_ok_and(|find| !find.order.is_empty());
            let count = match is_sorted {
                true => self.wanted,
                false => self.wanted.min(self.at_once),
            };
            self.at_once = (2 * self.at_once).min(MAX);
            let page = match count {
                0 => return None,
                usize::MAX => query.clone().page().await,
                _ => query.clone().limit(count).page().await,
            };
            let page = match page {
                Ok(page) => page,
                Err(error) => return Some(Err(error)),
            };
            self.wanted = self.wanted.saturating_sub(page.rows.len());
            self.rest = page.next.map(|next| query.after(next));
            self.rows = page.rows.into_iter();
        }
    }
}
