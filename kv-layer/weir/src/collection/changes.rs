//! Watches on typed collections.

use model::{Change as KvChange, Condition, Error, Find, KvRow, Result, Revision, WatchFilter};

use super::row_decoding::TypedShape;
use super::{Collection, Row, Where, key_fields, stored, typed_condition, version};
use crate::changes::{KvChanges, Resume, WatchCursor};

/// A change to a row of a collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change<T> {
    /// A row was inserted or updated.
    Put {
        /// The new row.
        row: T,
        /// Its revision.
        revision: Revision,
    },
    /// A row was deleted.
    Delete {
        /// The row's key, as text.
        key: String,
        /// The revision of the deletion.
        revision: Revision,
        /// Whether the row was deleted because it expired.
        expired: bool,
    },
    /// The watch starts over. Discard your copy of the table; all current rows follow.
    Restart,
}

/// A watch on a collection: yields its changes in log order. Created by [`Collection::watch`].
pub struct Changes<T> {
    changes: KvChanges,
    /// The filter condition, or the error from converting one of its operands.
    condition: Result<Condition>,
    /// Created when the watch starts, unless the condition matches all rows.
    filter: Option<WatchFilter<TypedShape<T>>>,
    has_failed: bool,
}

impl<T: Row> Collection<T> {
    /// Returns a watch, which starts at [`Changes::begin`] or the first `next`. A lagging watch may miss overwritten values, but never the
    /// latest one.
    pub fn watch(&self) -> Changes<T> {
        Changes {
            changes: self.kv.watch(),
            condition: Ok(Condition::All),
            filter: None,
            has_failed: false,
        }
    }
}

impl<T: Row> Changes<T> {
    fn map_inner(self, change: impl FnOnce(KvChanges) -> KvChanges) -> Self {
        Changes {
            changes: change(self.changes),
            filter: None,
            ..self
        }
    }

    /// Resumes after a cursor or a revision. If compaction may have removed deletions since then, the first change is [`Change::Restart`],
    /// followed by all current rows.
    pub fn from(self, position: impl Resume) -> Self {
        self.map_inner(|changes| changes.from(position))
    }

    /// Yields all existing rows first, then the changes.
    pub fn with_current(self) -> Self {
        self.map_inner(KvChanges::with_current)
    }

    /// Resumes after the position last [confirmed](Self::confirm) under this group name, by any process. A group without a position starts
    /// as if there were no group. [`from`](Self::from) takes precedence.
    pub fn group(self, name: impl Into<String>) -> Self {
        self.map_inner(|changes| changes.group(name))
    }

    /// Durably stores the current position for the [group](Self::group), which will resume after it. Fails if no group is set.
    pub async fn confirm(&mut self) -> Result<()> {
        self.changes.confirm().await
    }

    /// Watches only this key.
    pub fn key(self, key: T::Key<'_>) -> Result<Self> {
        let key = T::key_of(key).into_key_bytes()?;
        Ok(self.map_inner(|changes| changes.key(key)))
    }

    /// Watches only keys whose text starts with `prefix`.
    pub fn prefix(self, prefix: &str) -> Self {
        self.map_inner(|changes| changes.prefix(prefix))
    }

    /// Watches only rows that match a condition. A written row that does not match arrives as [`Change::Delete`], so applying all changes
    /// gives the result of the same query. You may get a deletion for a row that you have never seen.
    pub fn find<W: Into<Where<T>>>(mut self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Self {
        let more = condition(&T::handles(&[])).into().into_condition();
        self.condition = self.condition.and_then(|condition| Ok(condition & more?));
        self.filter = None;
        self
    }

    /// Reports a row that cannot be decoded as [`Change::Delete`], instead of as an error.
    pub fn skip_invalid(self) -> Self {
        self.map_inner(KvChanges::skip_invalid)
    }

    /// Waits for the next change. A row that cannot be decoded as `T` gives [`Error::Decode`], and the watch
    /// continues. After any other error, such as a value that its registered schema does not decode, returns `None`.
    pub async fn next(&mut self) -> Option<Result<Change<T>>> {
        if self.has_failed {
            return None;
        }
        if let Err(error) = self.prepare_filter().await {
            self.has_failed = true;
            return Some(Err(error));
        }
        let skip_invalid = self.changes.skip_invalid;
        let change = loop {
            let passed = match (self.changes.next().await?, &mut self.filter) {
                (Ok(change), Some(filter)) if skip_invalid => Ok(filter.pass_skipping_invalid(change)),
                (Ok(change), Some(filter)) => filter.pass(change),
                (change, _) => change.map(Some),
            };
            match passed {
                Ok(Some(change)) => break change,
                // A change that was filtered out needs no confirmation.
                Ok(None) => self.changes.unconfirmed -= 1,
                Err(error) => return Some(Err(error)),
            }
        };
        Some(match change {
            KvChange::Put(KvRow {
                key, value, revision, ..
            }) => match stored::decode(&key, &value) {
                Err(Error::Decode { .. }) if skip_invalid => Ok(Change::Delete {
                    key: String::from_utf8_lossy(&key).into_owned(),
                    revision,
                    expired: false,
                }),
                decoded => decoded.map(|row| Change::Put { row, revision }),
            },
            KvChange::Delete { key, revision, expired } => Ok(Change::Delete {
                key: String::from_utf8_lossy(&key).into_owned(),
                revision,
                expired,
            }),
            KvChange::Restart => Ok(Change::Restart),
        })
    }

    /// Starts the watch, so that it sees every later write. Otherwise the first call of [`next`](Self::next) starts it.
    pub async fn begin(&mut self) -> Result<()> {
        self.prepare_filter().await?;
        self.changes.begin().await
    }

    async fn prepare_filter(&mut self) -> Result<()> {
        let condition = self.condition.as_ref().map_err(Clone::clone)?;
        if self.filter.is_none() && *condition != Condition::All {
            let condition = &typed_condition::<T>(&self.changes.table, condition.clone()).await?;
            // If the watch has started or belongs to a group, the watcher may already hold rows. `From::Now` keeps the
            // filter from assuming that it starts empty.
            let from = match self.changes.cursor().is_some() || self.changes.group.is_some() {
                true => &model::From::Now,
                false => &self.changes.from,
            };
            self.filter = Some(WatchFilter::new(
                condition,
                TypedShape::with_version_conversion(condition),
                from,
            ));
            self.changes.filter = Some(Find::keyed(
                version::include_older_rows::<T>(condition),
                key_fields::<T>(),
            ));
        }
        Ok(())
    }

    /// Returns the position after the last change, or `None` if the watch has not started.
    pub fn cursor(&self) -> Option<WatchCursor> {
        self.changes.cursor()
    }
}
