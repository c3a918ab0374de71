//! Bulk updates and deletes. Rows are written concurrently, and not atomically.

use std::sync::Mutex;

use bytes::Bytes;
use model::{Condition, Error, Find, Matcher, Result};

use super::join_all::join_all;
use super::row_decoding::{TypedShape, typed_condition};
use super::{Collection, Row, Where, key_fields, stored, version};
use crate::background::lock;

/// Concurrent writes share an fsync.
const WRITE_CONCURRENCY: usize = 256;
/// Lower than [`WRITE_CONCURRENCY`], so that a schema upgrade leaves capacity for other writers.
const UPGRADE_CONCURRENCY: usize = 64;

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
        let condition =
            typed_condition::<T>(self.kv.table(), condition(&T::handles(&[])).into().into_condition()?).await?;
        let matcher = &Matcher::new(&condition, TypedShape::<T>::with_version_conversion(&condition));
        let change = Mutex::new(change);
        let change = |key: &[u8], value: &[u8]| stored::modify(key, value, stored::infallible(&mut *lock(&change)));
        self.update_matching_rows(&condition, matcher, WRITE_CONCURRENCY, &change)
            .await
    }

    /// Deletes every row that matches the condition, and returns how many were deleted. The table may have any size.
    ///
    /// This is not atomic: each row is checked again and deleted by itself, so concurrent writes are not lost. After an error some rows may
    /// have been deleted; after [`Error::Decode`], all that could be evaluated.
    pub async fn delete_where<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Result<u64> {
        let condition =
            typed_condition::<T>(self.kv.table(), condition(&T::handles(&[])).into().into_condition()?).await?;
        let matcher = &Matcher::new(&condition, TypedShape::<T>::with_version_conversion(&condition));
        self.write_each_match(&condition, matcher, WRITE_CONCURRENCY, |key| async move {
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
        self.rewrite_where(&Condition::All, WRITE_CONCURRENCY).await
    }

    /// Like `rewrite`, but only for rows of older schema versions.
    pub(super) async fn rewrite_older_versions(&self) -> Result<u64> {
        match version::older_rows_condition::<T>() {
            Some(older) => self.rewrite_where(&older, UPGRADE_CONCURRENCY).await,
            None => Ok(0),
        }
    }

    async fn rewrite_where(&self, condition: &Condition, concurrency: usize) -> Result<u64> {
        let matcher = &Matcher::new(condition, TypedShape::<T>::new(condition, &[]));
        let change = |key: &[u8], value: &[u8]| match stored::modify::<T>(key, value, |_| Ok(())) {
            // The caller changed nothing, so a validation error is the fault of the stored row.
            Err(Error::Invalid { reason, .. }) => Err(stored::decode_error(key, reason)),
            changed => changed,
        };
        self.update_matching_rows(condition, matcher, concurrency, &change)
            .await
    }

    /// Replaces each matching row's value with `change(key, value)`.
    async fn update_matching_rows(
        &self,
        condition: &Condition,
        matcher: &Matcher<TypedShape<T>>,
        concurrency: usize,
        change: &(impl Fn(&[u8], &[u8]) -> Result<Vec<u8>> + Sync),
    ) -> Result<u64> {
        self.write_each_match(condition, matcher, concurrency, |key| async move {
            let changed = self.kv.update(&key, |value| {
                if matcher.look(&key, value)?.is_none() {
                    return Err(Error::NotFound { key: String::new() });
                }
                change(&key, value)
            });
            match changed.await {
                Ok(_) => Ok(true),
                // The row was deleted concurrently, or no longer matches.
                Err(Error::NotFound { .. }) => Ok(false),
                Err(error) => Err(error),
            }
        })
        .await
    }

    /// Calls `write` with each matching row's key, and counts the calls that return true.
    async fn write_each_match<F: Future<Output = Result<bool>>>(
        &self,
        condition: &Condition,
        matcher: &Matcher<TypedShape<T>>,
        concurrency: usize,
        write: impl Fn(Bytes) -> F,
    ) -> Result<u64> {
        let stored = version::include_older_rows_if_any(condition, self.all().scan().skip_invalid()).await?;
        let find = Find {
            scan: true,
            skip_invalid: true,
            in_key: key_fields::<T>(),
            ..Find::all(stored)
        };
        let mut matches = self.kv.table().matches(&find, matcher).await?;
        let (mut count, mut keys) = (0, Vec::with_capacity(concurrency));
        let mut decode_error = None;
        loop {
            let next = matches.next().await?;
            let is_last = next.is_none();
            keys.extend(next.map(|row| row.key));
            if is_last || keys.len() == concurrency {
                for written in join_all(keys.drain(..).map(&write)).await {
                    match written {
                        // Report this at the end, so that one bad row does not stop the rest.
                        Err(error @ Error::Decode { .. }) => decode_error = decode_error.or(Some(error)),
                        written => count += u64::from(written?),
                    }
                }
            }
            if is_last {
                return decode_error.or(matches.into_decode_error()).map_or(Ok(count), Err);
            }
        }
    }
}
