//! Watching: what becomes of the rows of a table.

use std::str::FromStr;

use bytes::Bytes;
use model::{Change as KvChange, Error, Find, From, Result, Revision, WatchPlace};

use crate::side::{Table, Watch};

/// Where a watcher goes on. It is written as text, and read from it.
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

/// What a watcher can go on from.
pub trait Resume {
    #[doc(hidden)]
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

/// The changes of a table as bytes, in the order of its log.
pub struct KvChanges {
    table: Table,
    pub(crate) from: From,
    /// Other rows than it finds need not be told as they are.
    pub(crate) only: Option<Find>,
    prefix: Bytes,
    key: Option<Bytes>,
    watch: Option<Watch>,
    has_failed: bool,
}

impl KvChanges {
    pub(crate) fn new(table: &Table) -> Self {
        KvChanges {
            table: table.clone(),
            from: From::Now,
            only: None,
            prefix: Bytes::new(),
            key: None,
            watch: None,
            has_failed: false,
        }
    }

    /// Goes on behind a cursor, or behind a revision of a row. Where deletions since then may have left the log, the first change is
    /// `Restart`, and all rows follow.
    pub fn from(mut self, place: impl Resume) -> Self {
        self.from = place.place();
        self
    }

    /// First gives the rows that there are.
    pub fn with_current(mut self) -> Self {
        self.from = From::Current;
        self
    }

    /// Only the row of this key.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.prefix = Bytes::copy_from_slice(key.as_ref());
        self.key = Some(self.prefix.clone());
        self
    }

    /// Only rows whose keys begin so.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.prefix = Bytes::copy_from_slice(prefix.as_ref());
        self
    }

    /// Waits for the next change. Nothing comes behind an error.
    pub async fn next(&mut self) -> Option<Result<KvChange>> {
        if self.has_failed {
            return None;
        }
        let change = self.wait().await;
        self.has_failed = change.is_err();
        Some(change)
    }

    async fn wait(&mut self) -> Result<KvChange> {
        self.begin().await?;
        let watch = self.watch.as_mut().expect("it was begun");
        loop {
            let change = watch.next().await?;
            let key = match &change {
                KvChange::Put(row) => Some(&row.key),
                KvChange::Delete { key, .. } => Some(key),
                KvChange::Restart => None,
            };
            if self.key.is_none() || key.is_none() || self.key.as_ref() == key {
                return Ok(change);
            }
        }
    }

    /// Begins to watch: what is written from now on will be told. Without it the first [`next`](Self::next) does.
    pub async fn begin(&mut self) -> Result<()> {
        if self.watch.is_none() {
            self.watch = Some(self.table.watch(&self.from, &self.prefix, self.only.as_ref()).await?);
        }
        Ok(())
    }

    /// The place behind the last change, to go on from later; nothing before the beginning.
    pub fn cursor(&self) -> Option<WatchCursor> {
        self.watch.as_ref().map(|watch| WatchCursor(watch.place()))
    }
}
