//! Bulk updates and deletes. Each row is written by itself, and many concurrently.

use std::sync::Mutex;

use bytes::Bytes;
use model::{Condition, Error, Find, Matcher, Result};

use super::join_all::join_all;
use super::row_decoding::Typed;
use super::{Collection, Row, Where, key_fields, stored, version};
use crate::background::lock;

/// So many rows are written at the same time, and share their wait for the disk.
const WRITTEN_TOGETHER: usize = 256;
/// So many of an upgrade are, which is to leave room for others.
const UPGRADED_TOGETHER: usize = 64;

impl<T: Row> Collection<T> {
    /// Updates every row that matches the condition, and returns how many were updated. The table may have any size.
    ///
    /// This is not atomic: each row is checked again and updated by itself, so concurrent writes are not lost. `change` runs again after a
    /// conflict and must have no side effects. After an error some rows may have been updated; after [`Error::Decode`], all that could be
    /// decoded.
    pub async fn update_where<W: Into<Where<T>>>(
        &self,
        condition: impl FnOnce(&T::Handles<T>) -> W,
        change: impl FnMut(&mut T) + Send,
    ) -> Result<u64> {
        let condition = condition(&T::handles(&[])).into().into_condition()?;
        let matcher = &Matcher::new(&condition, Typed::<T>::converted(&condition));
        let change = Mutex::new(change);
        let change = |key: &[u8], value: &[u8]| {
            let mut change = lock(&change);
            stored::changed(key, value, |row: &mut T| {
                change(row);
                Ok(())
            })
        };
        self.write_all(&condition, matcher, WRITTEN_TOGETHER, &change).await
    }

    /// Deletes every row that matches the condition, and returns how many were deleted. The table may have any size.
    ///
    /// This is not atomic: each row is checked again and deleted by itself, so concurrent writes are not lost. After an error some rows may
    /// have been deleted; after [`Error::Decode`], all that could be evaluated.
    pub async fn delete_where<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Result<u64> {
        let condition = condition(&T::handles(&[])).into().into_condition()?;
        let matcher = &Matcher::new(&condition, Typed::<T>::converted(&condition));
        self.each_match(&condition, matcher, WRITTEN_TOGETHER, |key| async move {
            while let Some(row) = self.kv.row(&key).await? {
                if matcher.look(&key, &row.value)?.is_none() {
                    break;
                }
                if self.kv.delete_at(&key, row.revision).await? {
                    return Ok(true);
                }
            }
            Ok(false)
        })
        .await
    }

    /// Rewrites every row as `T` serializes it now, and returns how many were written. Use it so that queries on new or renamed fields find
    /// old rows. After an error some rows may have been written; after [`Error::Decode`], all that could be decoded and that `before_write`
    /// accepts.
    pub async fn rewrite(&self) -> Result<u64> {
        self.rewrite_where(&Condition::All, WRITTEN_TOGETHER).await
    }

    /// The same of the rows of older versions.
    pub(super) async fn rewrite_older(&self) -> Result<u64> {
        match version::older::<T>() {
            Some(older) => self.rewrite_where(&older, UPGRADED_TOGETHER).await,
            None => Ok(0),
        }
    }

    async fn rewrite_where(&self, condition: &Condition, at_once: usize) -> Result<u64> {
        let matcher = &Matcher::new(condition, Typed::<T>::new(condition, &[]));
        let change = |key: &[u8], value: &[u8]| match stored::changed::<T>(key, value, |_| Ok(())) {
            // Nothing was changed, so it is the stored row that is refused.
            Err(Error::Invalid { reason, .. }) => Err(stored::unfit(key, reason)),
            changed => changed,
        };
        self.write_all(condition, matcher, at_once, &change).await
    }

    /// Gives each row that meets the condition the value that `change` makes of its key and value.
    async fn write_all(
        &self,
        condition: &Condition,
        matcher: &Matcher<Typed<T>>,
        at_once: usize,
        change: &(impl Fn(&[u8], &[u8]) -> Result<Vec<u8>> + Sync),
    ) -> Result<u64> {
        self.each_match(condition, matcher, at_once, |key| async move {
            let changed = self.kv.update(&key, |value| {
                if matcher.look(&key, value)?.is_none() {
                    return Err(Error::NotFound { key: String::new() });
                }
                change(&key, value)
            });
            match changed.await {
                Ok(_) => Ok(true),
                // It was deleted meanwhile, or meets the condition no more.
                Err(Error::NotFound { .. }) => Ok(false),
                Err(error) => Err(error),
            }
        })
        .await
    }

    /// Calls `write` with the key of each row that meets the condition, and counts how often it says yes.
    async fn each_match<F: Future<Output = Result<bool>>>(
        &self,
        condition: &Condition,
        matcher: &Matcher<Typed<T>>,
        at_once: usize,
        write: impl Fn(Bytes) -> F,
    ) -> Result<u64> {
        let stored = version::among_stored(condition, self.all().scan().skip_invalid()).await?;
        let find = Find {
            scan: true,
            skip_invalid: true,
            in_key: key_fields::<T>(),
            ..Find::all(stored)
        };
        let mut matches = self.kv.table().matches(&find, matcher).await?;
        let (mut count, mut keys) = (0, Vec::with_capacity(at_once));
        let mut unfit = None;
        loop {
            let next = matches.next().await?;
            let is_last = next.is_none();
            keys.extend(next.map(|row| row.key));
            if is_last || keys.len() == at_once {
                for written in join_all(keys.drain(..).map(&write)).await {
                    match written {
                        // It must not keep the others from their turn.
                        Err(error @ Error::Decode { .. }) => unfit = unfit.or(Some(error)),
                        written => count += u64::from(written?),
                    }
                }
            }
            if is_last {
                return unfit.or(matches.into_left_out()).map_or(Ok(count), Err);
            }
        }
    }
}
