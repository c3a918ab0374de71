//! What becomes of the rows of a collection.

use model::{Change as KvChange, Condition, Find, Result, Revision, Sieve};

use super::shape::Typed;
use super::{Collection, Row, Where, key_fields, stored, version};
use crate::changes::{KvChanges, Resume, WatchCursor};

/// What has become of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change<T> {
    /// It was written.
    Put {
        /// The row.
        row: T,
        /// Which state of it this is.
        revision: Revision,
    },
    /// It was deleted.
    Delete {
        /// The text of its key.
        key: String,
        /// The deletion's.
        revision: Revision,
        /// Whether it had come to its end.
        expired: bool,
    },
    /// Drop what you have: all rows follow.
    Restart,
}

/// The changes of a collection, in the order of its log: `users.watch().with_current()`.
pub struct Changes<T> {
    changes: KvChanges,
    /// Which rows are meant, or why a value in it cannot be compared with.
    condition: Result<Condition>,
    /// It is there from the beginning on, if not all rows are meant.
    sieve: Option<Sieve<Typed<T>>>,
    has_failed: bool,
}

impl<T: Row> Collection<T> {
    /// Watches the rows, from [`Changes::begin`] or the first `next` on. Who lags may miss overwritten values, never the latest.
    pub fn watch(&self) -> Changes<T> {
        Changes {
            changes: self.kv.watch(),
            condition: Ok(Condition::All),
            sieve: None,
            has_failed: false,
        }
    }
}

impl<T: Row> Changes<T> {
    fn with(self, change: impl FnOnce(KvChanges) -> KvChanges) -> Self {
        Changes {
            changes: change(self.changes),
            sieve: None,
            ..self
        }
    }

    /// Goes on behind a cursor, or behind a revision of a row. Where deletions since then may have left the log, the first change is
    /// [`Change::Restart`], and all rows follow.
    pub fn from(self, place: impl Resume) -> Self {
        self.with(|changes| changes.from(place))
    }

    /// First gives the rows that there are.
    pub fn with_current(self) -> Self {
        self.with(KvChanges::with_current)
    }

    /// Goes on behind what was last [confirmed](Self::confirm) under this name, by whichever process. Where nothing was, it begins as it
    /// would without a name. A place that is given by [`from`](Self::from) comes first.
    pub fn group(self, name: impl Into<String>) -> Self {
        self.with(|changes| changes.group(name))
    }

    /// Says that all changes so far are dealt with: the [group](Self::group) goes on behind them. It waits for the disk.
    pub async fn confirm(&mut self) -> Result<()> {
        self.changes.confirm().await
    }

    /// Only the row of this key.
    pub fn key(self, key: T::Key<'_>) -> Result<Self> {
        let key = T::key_of(key).text()?;
        Ok(self.with(|changes| changes.key(key)))
    }

    /// Only rows whose keys begin so, as text.
    pub fn prefix(self, prefix: &str) -> Self {
        self.with(|changes| changes.prefix(prefix))
    }

    /// Only rows that meet a condition. One that is written and does not meet it comes as [`Change::Delete`], so who applies all
    /// changes has what a search would find. A deletion can come for a row that was never told.
    pub fn find<W: Into<Where<T>>>(mut self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Self {
        let more = condition(&T::handles(&[])).into().into_condition();
        self.condition = self.condition.and_then(|condition| Ok(condition & more?));
        self.sieve = None;
        self
    }

    /// Waits for the next change. A row that does not fit the type is [`Error::Decode`](crate::Error::Decode), and the next one
    /// follows; nothing comes behind another error.
    pub async fn next(&mut self) -> Option<Result<Change<T>>> {
        if self.has_failed {
            return None;
        }
        if let Err(error) = self.prepare() {
            self.has_failed = true;
            return Some(Err(error));
        }
        let change = loop {
            let passed = match (self.changes.next().await?, &mut self.sieve) {
                (Ok(change), Some(sieve)) => sieve.pass(change),
                (change, _) => change.map(Some),
            };
            match passed {
                Ok(Some(change)) => break change,
                // Nobody has to deal with it.
                Ok(None) => self.changes.unconfirmed -= 1,
                Err(error) => return Some(Err(error)),
            }
        };
        Some(match change {
            KvChange::Put(row) => stored::read(&row.key, &row.value).map(|read| Change::Put {
                row: read,
                revision: row.revision,
            }),
            KvChange::Delete { key, revision, expired } => Ok(Change::Delete {
                key: String::from_utf8_lossy(&key).into_owned(),
                revision,
                expired,
            }),
            KvChange::Restart => Ok(Change::Restart),
        })
    }

    /// Begins to watch: what is written from now on will be told. Without it the first [`next`](Self::next) does.
    pub async fn begin(&mut self) -> Result<()> {
        self.prepare()?;
        self.changes.begin().await
    }

    fn prepare(&mut self) -> Result<()> {
        let condition = self.condition.as_ref().map_err(Clone::clone)?;
        if self.sieve.is_none() && *condition != Condition::All {
            // Who has begun already, or in an earlier life, may have rows, wherever that was.
            let from = match self.changes.cursor().is_some() || self.changes.group.is_some() {
                true => &model::From::Now,
                false => &self.changes.from,
            };
            self.sieve = Some(Sieve::new(condition, Typed::converted(condition), from));
            self.changes.only = Some(Find::keyed(version::or_older::<T>(condition), key_fields::<T>()));
        }
        Ok(())
    }

    /// The place behind the last change, to go on from later; nothing before the beginning.
    pub fn cursor(&self) -> Option<WatchCursor> {
        self.changes.cursor()
    }
}
