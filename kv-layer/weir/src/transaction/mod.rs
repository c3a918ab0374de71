//! Transactions: what a closure reads and writes happens at once, or not at all.

mod collection;
mod kv;
mod savepoint;
mod search;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use model::{Commit, End, Error, KvRow, Precondition, Result, Revision, RowWrite, Searched};

use crate::Weir;
use crate::backend::Table;
use crate::collection::Row;
pub use collection::CollectionIn;
pub use kv::KvIn;
pub use savepoint::Savepoint;
use savepoint::Undo;

/// So long a transaction is tried again while others write what it has read.
const TIME_ALLOWED: Duration = Duration::from_secs(10);

/// An optimistic, serializable transaction, created by [`Weir::transaction`] or [`Weir::begin`]. Clones share it.
#[derive(Clone)]
pub struct Transaction {
    db: Weir,
    /// What it has read and written of each table, by the topics' names.
    state: Arc<Mutex<BTreeMap<String, Part>>>,
    /// It is locked after `state`.
    undo: Arc<Mutex<Undo>>,
}

/// What a transaction has read and written of one table.
struct Part {
    table: Table,
    /// What was read: the value, the revision, the end.
    reads: BTreeMap<Bytes, Option<ReadRow>>,
    searches: Vec<Searched>,
    writes: BTreeMap<Bytes, Option<BufferedWrite>>,
}

#[derive(Clone)]
struct ReadRow {
    value: Bytes,
    revision: Revision,
    expires: Option<SystemTime>,
}

#[derive(Clone)]
struct BufferedWrite {
    value: Bytes,
    end: End,
}

impl Weir {
    /// Runs `work` in a transaction and commits all its writes atomically. If `work` returns an error, nothing is written.
    ///
    /// If a concurrent write changes a row that it has read, or matches one of its queries, `work` runs again, so it must have no side
    /// effects outside the transaction. After ten seconds of conflicts this fails with [`Error::Conflict`] or [`Error::Exists`].
    ///
    /// A transaction can span any tables. Within one table of one partition it costs as much as a single write.
    pub async fn transaction<R, F: Future<Output = Result<R>>>(&self, work: impl FnMut(Transaction) -> F) -> Result<R> {
        self.try_transaction(work).await
    }

    /// Like [`transaction`](Self::transaction), with your own error type.
    pub async fn try_transaction<R, E: From<Error>, F: Future<Output = Result<R, E>>>(
        &self,
        mut work: impl FnMut(Transaction) -> F,
    ) -> Result<R, E> {
        let begun = Instant::now();
        loop {
            let transaction = self.begin();
            let done = work(transaction.clone()).await;
            // An error counts only if what was read before it holds, too.
            match transaction.end(done.is_ok()).await {
                Ok(()) => return done,
                Err(Error::Conflict { .. } | Error::Exists { index: None, .. }) if begun.elapsed() < TIME_ALLOWED => {}
                Err(error) => return done.and(Err(error.into())),
            }
        }
    }

    /// Starts a transaction without automatic retries. Finish it with [`Transaction::commit`]; dropping it rolls it back.
    pub fn begin(&self) -> Transaction {
        Transaction {
            db: self.clone(),
            state: Arc::default(),
            undo: Arc::default(),
        }
    }
}

impl Transaction {
    /// Returns the table of byte strings in `topic`, inside this transaction.
    pub fn kv(&self, topic: &str) -> KvIn {
        KvIn {
            transaction: self.clone(),
            kv: self.db.kv(topic),
        }
    }

    /// Returns the collection of `T`, inside this transaction.
    pub fn collection<T: Row>(&self) -> CollectionIn<T> {
        CollectionIn::new(KvIn {
            transaction: self.clone(),
            kv: self.db.collection::<T>().kv,
        })
    }

    /// Commits all writes atomically. If something that the transaction has read has changed, fails with [`Error::Conflict`] or
    /// [`Error::Exists`] and writes nothing; retry with a new transaction.
    pub async fn commit(self) -> Result<()> {
        self.end(true).await
    }

    /// Discards all writes.
    pub fn rollback(self) {
        self.state().clear();
    }

    fn state(&self) -> MutexGuard<'_, BTreeMap<String, Part>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes what was written, or only looks whether all that was read still holds.
    async fn end(self, writes_too: bool) -> Result<()> {
        let parts = std::mem::take(&mut *self.state());
        let commits = parts.into_values().map(|part| part.commit(writes_too));
        Table::commit_all(commits.collect()).await
    }
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Transaction")
    }
}

impl Part {
    fn commit(self, writes_too: bool) -> (Table, Commit) {
        let Part {
            table,
            mut reads,
            searches,
            writes,
        } = self;
        let mut commit = Commit {
            searches,
            ..Commit::default()
        };
        for (key, planned) in writes.into_iter().filter(|_| writes_too) {
            // What was read of a row that is written has to hold as well.
            let only_if = match reads.remove(&key) {
                Some(Some(seen)) => Precondition::At(seen.revision),
                Some(None) => Precondition::Absent,
                None => Precondition::None,
            };
            let end = planned.as_ref().map(|planned| planned.end);
            let value = planned.map(|planned| planned.value);
            commit.writes.push(RowWrite {
                key,
                value,
                only_if,
                end: end.unwrap_or_default(),
            });
        }
        let revision = |seen: Option<ReadRow>| seen.map(|seen| seen.revision);
        commit.reads = reads.into_iter().map(|(key, seen)| (key, revision(seen))).collect();
        (table, commit)
    }
}

impl From<KvRow> for ReadRow {
    fn from(row: KvRow) -> Self {
        ReadRow {
            value: row.value,
            revision: row.revision,
            expires: row.expires,
        }
    }
}

impl From<ReadRow> for BufferedWrite {
    fn from(seen: ReadRow) -> Self {
        BufferedWrite {
            value: seen.value,
            end: seen.expires.map_or(End::Never, End::At),
        }
    }
}
