//! Evaluates a condition on candidate rows, one at a time.

use std::borrow::Cow;
use std::ops::Deref;

use bytes::Bytes;
use model::{Error, Find, KvRow, Matcher, Result, Shape};

use super::YieldBudget;
use crate::runtime::yield_now;
use crate::store::{RowBlock, RowRef};
use crate::topic::{Blocks, Rows};

/// The rows that may meet a condition.
pub(super) enum Candidates {
    Rows(Rows),
    /// All rows. Only those that match are copied out of their block.
    Blocks(Blocks),
}

/// The rows that meet a condition.
pub struct Matches<M> {
    candidates: Candidates,
    /// The current block, its partition, and the number of its next row.
    block: RowBlock,
    partition: i32,
    next_row: usize,
    matcher: M,
    prefix: Vec<u8>,
    skip_invalid: bool,
    /// The error of the first row that was skipped because it cannot be decoded.
    first_skipped: Option<Error>,
    has_started: bool,
    pace: YieldBudget,
}

impl<S: Shape, M: Deref<Target = Matcher<S>>> Matches<M> {
    pub(super) fn new(candidates: Candidates, matcher: M, find: &Find) -> Self {
        debug_assert!(matches!(candidates, Candidates::Rows(_)) || find.prefix.is_empty());
        Matches {
            candidates,
            block: RowBlock::default(),
            partition: 0,
            next_row: 0,
            matcher,
            prefix: find.prefix.clone(),
            skip_invalid: find.skip_invalid,
            first_skipped: None,
            has_started: false,
            pace: YieldBudget::default(),
        }
    }

    /// The error of the first row that was skipped because it cannot be decoded, if any.
    pub fn into_left_out(self) -> Option<Error> {
        self.first_skipped
    }

    /// Returns the next matching row. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<KvRow>> {
        let copy = |partition: i32, row: RowRef<'_>, json: Cow<'_, [u8]>| {
            let mut row = row.to_row().into_kv(partition);
            if let Cow::Owned(completed) = json {
                row.value = Bytes::from(completed);
            }
            row
        };
        self.map_next_match(|row| row, copy).await
    }

    /// The candidates, before any is read, if they come in blocks. They are not filtered.
    pub fn blocks(&mut self) -> Option<&mut Blocks> {
        match &mut self.candidates {
            Candidates::Blocks(blocks) if !self.has_started => Some(blocks),
            _ => None,
        }
    }

    /// Counts the remaining rows, up to `limit`.
    pub(super) async fn count(mut self, limit: u64) -> Result<u64> {
        let mut count = 0;
        while count < limit && self.map_next_match(drop, |_, _, _| ()).await?.is_some() {
            count += 1;
        }
        Ok(count)
    }

    /// Returns the next match, converted by `of_row` if the candidates are single rows, or by `of_block` if they come
    /// in blocks.
    async fn map_next_match<T>(
        &mut self,
        of_row: impl Fn(KvRow) -> T,
        of_block: impl Fn(i32, RowRef<'_>, Cow<'_, [u8]>) -> T,
    ) -> Result<Option<T>> {
        self.has_started = true;
        loop {
            self.pace.yield_if_due().await;
            let found = match (&mut self.candidates, self.block.get(self.next_row)) {
                (Candidates::Rows(rows), _) => match rows
                    .next()
                    .inspect(|row| self.pace.add_row(row.as_ref().map_or(0, |row| row.value.len())))
                {
                    None => return Ok(None),
                    Some(Ok(row)) if !row.key.starts_with(&self.prefix) => continue,
                    Some(row) => row.and_then(|row| Ok(self.matcher.complete(row)?.map(&of_row))),
                },
                (Candidates::Blocks(_), Some(row)) => {
                    self.next_row += 1;
                    self.pace.add_row(row.value.len());
                    let json = self.matcher.look_valid(row.key, row.value);
                    json.map(|json| json.map(|json| of_block(self.partition, row, json)))
                }
                (Candidates::Blocks(blocks), None) => {
                    // Drop the block first, so that the scan can reuse its buffer.
                    self.block = RowBlock::default();
                    let Some(next) = blocks.next_block()? else {
                        return Ok(None);
                    };
                    ((self.partition, self.block), self.next_row) = (next, 0);
                    yield_now().await;
                    continue;
                }
            };
            match found {
                Ok(None) => {}
                Err(error @ Error::Decode { .. }) if self.skip_invalid => {
                    self.first_skipped.get_or_insert(error);
                }
                found => return found,
            }
        }
    }
}
