//! Watches on key-value tables.

use std::str::FromStr;

use bytes::Bytes;
use model::{Change as KvChange, Error, Find, From, Result, Revision, WatchPlace};

use crate::backend::{Table, Watch};

/// A position in a table's changes, from which a watch can resume. Store it as text with `Display` and `FromStr`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchCursor(WatchPlace);

impl std::fmt::Display for WatchCursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for WatchCursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        text.parse().map(WatchCursor)
    }
}

/// A position from which a watch can resume: a [`WatchCursor`] or a [`Revision`].
pub trait Resume {
    /// Where the watch starts.
    fn place(self) -> From;
}

impl Resume for WatchCursor {
    fn place(self) -> From {
        From::Place(self.0)
    }
}

impl Resume for Revision {
    fn place(self) -> From {
        From::Revision(self)
    }
}

/// A watch on a [`Kv`] table: yields its changes in log order. Created by [`Kv::watch`].
pub struct KvChanges {
    pub(crate) table: Table,
    pub(crate) from: From,
    /// Lets the backend omit rows that do not match, or report them as deleted.
    pub(crate) filter: Option<Find>,
    pub(crate) skip_invalid: bool,
    prefix: Bytes,
    key: Option<Bytes>,
    watch: Option<Watch>,
    has_failed: bool,
    /// The group under which the position is committed.
    pub(crate) group: Option<String>,
    /// The number of changes delivered since the last `confirm`.
    pub(crate) unconfirmed: u64,
}

impl KvChanges {
    pub(crate) fn new(table: &Table) -> Self {
        KvChanges {
            table: table.clone(),
            from: From::Now,
            filter: None,
            skip_invalid: false,
            prefix: Bytes::new(),
            key: None,
            watch: None,
            has_failed: false,
            group: None,
            unconfirmed: 0,
        }
    }

    /// Resumes after a cursor or a revision. If compaction may have removed deletions since then, the first change is
    /// [`KvChange::Restart`], followed by all current rows.
    pub fn from(mut self, position: impl Resume) -> Self {
        self.from = position.place();
        self
    }

    /// Yields all existing rows first, then the changes.
    pub fn with_current(mut self) -> Self {
        self.from = From::Current;
        self
    }

    /// Resumes after the position last [confirmed](Self::confirm) under this group name, by any process. A group without a position starts
    /// as if there were no group. [`from`](Self::from) takes precedence.
    pub fn group(mut self, name: impl Into<String>) -> Self {
        self.group = Some(name.into());
        self
    }

    /// Watches only this key.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.prefix = Bytes::copy_from_slice(key.as_ref());
        self.key = Some(self.prefix.clone());
        self
    }

    /// Watches only keys that start with `prefix`.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.prefix = Bytes::copy_from_slice(prefix.as_ref());
        self
    }

    /// Reports a row that its registered schema does not decode as deleted. Otherwise the watch ends with [`Error::Decode`].
    pub fn skip_invalid(mut self) -> Self {
        self.skip_invalid = true;
        self
    }

    /// Waits for the next change. After an error, returns `None`.
    pub async fn next(&mut self) -> Option<Result<KvChange>> {
        if self.has_failed {
            return None;
        }
        let change = self.next_change().await;
        self.has_failed = change.is_err();
        Some(change)
    }

    async fn next_change(&mut self) -> Result<KvChange> {
        self.begin().await?;
        let watch = self.watch.as_mut().expect("begin opened the watch");
        loop {
            let Some(change) = watch.next().await? else {
                if let Some(group) = self.group.as_ref().filter(|_| self.unconfirmed == 0) {
                    // Commit on heartbeats, so that the group's position on an idle table does not go stale. On failure
                    // the previous position remains.
                    let _ = self.table.commit_position(group, &watch.position()).await;
                }
                continue;
            };
            let key = match &change {
                KvChange::Put(row) => Some(&row.key),
                KvChange::Delete { key, .. } => Some(key),
                KvChange::Restart => None,
            };
            if self.key.is_none() || key.is_none() || self.key.as_ref() == key {
                self.unconfirmed += 1;
                return Ok(change);
            }
        }
    }

    /// Starts the watch, so that it sees every later write. Otherwise the first call of [`next`](Self::next) starts it.
    pub async fn begin(&mut self) -> Result<()> {
        if self.watch.is_none() {
            self.watch = Some(self.open().await?);
        }
        Ok(())
    }

    async fn open(&mut self) -> Result<Watch> {
        let mut from = self.from.clone();
        if let Some(group) = &self.group {
            model::check_group(group)?;
            if matches!(from, From::Now | From::Current) {
                from = self.table.committed_position(group).await?.map_or(from, From::Place);
            }
        }
        let watch = self
            .table
            .watch(&from, &self.prefix, self.filter.as_ref(), self.skip_invalid)
            .await?;
        if let (Some(group), From::Now) = (&self.group, from) {
            // Commit the starting position. Otherwise a watcher that exits before its first `confirm` would miss
            // changes when it restarts.
            self.table.commit_position(group, &watch.position()).await?;
        }
        Ok(watch)
    }

    /// Durably stores the current position for the [group](Self::group), which will resume after it. Fails if no group is set.
    pub async fn confirm(&mut self) -> Result<()> {
        let Some(group) = &self.group else {
            return Err(Error::invalid(
                "confirm() needs a group: call group(name) on the watch first",
            ));
        };
        if let Some(position) = self.watch.as_ref().map(Watch::position) {
            self.table.commit_position(group, &position).await?;
        }
        self.unconfirmed = 0;
        Ok(())
    }

    /// Returns the position after the last change, or `None` if the watch has not started.
    pub fn cursor(&self) -> Option<WatchCursor> {
        self.watch.as_ref().map(|watch| WatchCursor(watch.position()))
    }
}
