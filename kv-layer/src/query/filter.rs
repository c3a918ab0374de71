//! Evaluates a condition on candidate rows, one at a time.

use std::ops::Deref;

use model::{Error, Find, KvRow, Matcher, Result, Shape};

use super::ROWS_AT_ONCE;
use crate::runtime::yield_now;
use crate::topic::Rows;

/// The rows that meet a condition.
pub struct Matches<M> {
    rows: Rows,
    matcher: M,
    prefix: Vec<u8>,
    skip_invalid: bool,
    /// Why the first row was left out that does not have its shape.
    left_out: Option<Error>,
    read: usize,
}

impl<S: Shape, M: Deref<Target = Matcher<S>>> Matches<M> {
    pub(super) fn new(rows: Rows, matcher: M, find: &Find) -> Self {
        Matches {
            rows,
            matcher,
            prefix: find.prefix.clone(),
            skip_invalid: find.skip_invalid,
            left_out: None,
            read: 0,
        }
    }

    /// Why a row was left out because it does not have its shape, if one was.
    pub fn into_left_out(self) -> Option<Error> {
        self.left_out
    }

    /// The next row. It loses nothing when it is given up, and called again.
    pub async fn next(&mut self) -> Result<Option<KvRow>> {
        loop {
            self.read += 1;
            if self.read.is_multiple_of(ROWS_AT_ONCE) {
                yield_now().await;
            }
            let Some(row) = self.rows.next() else {
                return Ok(None);
            };
            if row.as_ref().is_ok_and(|row| !row.key.starts_with(&self.prefix)) {
                continue;
            }
            match row.and_then(|row| self.matcher.complete(row)) {
                Ok(None) => {}
                Err(error @ Error::Decode { .. }) if self.skip_invalid => {
                    self.left_out.get_or_insert(error);
                }
                found => return found,
            }
        }
    }
}
