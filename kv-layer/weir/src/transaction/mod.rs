//! Optimistic transactions: writes are buffered, and reads are validated at commit.

mod collection;
mod kv;
mod savepoint;
mod search;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Commit, End, Error, KvRow, Precondition, PredicateRead, Result, RowWrite};

use crate::Weir;
use crate::backend::Table;
use crate::background::lock;
use crate::collection::Row;
pub use collection::CollectionIn;
pub use kv::KvIn;
pub use savepoint::Savepoint;
use savepoint::UndoLog;

/// How long a transaction is retried after conflicts.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// An optimistic, serializable transaction, created by [`Weir::transaction`] or [`Weir::begin`]. Clones share it.
#[derive(Clone)]
pub struct Transaction {
    db: Weir,
    /// The read and write sets, by topic name.
    state: Arc<Mutex<BTreeMap<String, TableState>>>,
    /// Lock order: `state`, then `undo`.
    undo: Arc<Mutex<UndoLog>>,
}

/// A transaction's read set and write set for one table.
struct TableState {
    table: Table,
    /// The rows that were read; `None` if the row did not exist.
    reads: BTreeMap<Bytes, Option<KvRow>>,
    predicates: Vec<PredicateRead>,
    writes: BTreeMap<Bytes, Option<BufferedWrite>>,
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
        let started = Instant::now();
        loop {
            let transaction = self.begin();
            let result = work(transaction.clone()).await;
            // Validate the reads even after an error, which may have been caused by a stale read.
            match transaction.finish(result.is_ok()).await {
                Ok(()) => return result,
                Err(Error::Conflict { .. } | Error::Exists { index: None, .. })
                    if started.elapsed() < RETRY_TIMEOUT => {}
                Err(error) => return result.and(Err(error.into())),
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
        self.finish(true).await
    }

    /// Discards all writes.
    pub fn rollback(self) {
        self.state().clear();
    }

    fn state(&self) -> MutexGuard<'_, BTreeMap<String, TableState>> {
        lock(&self.state)
    }

    /// Validates the reads, and commits the writes if `with_writes` is set.
    async fn finish(self, with_writes: bool) -> Result<()> {
        let parts = std::mem::take(&mut *self.state());
        let commits = parts.into_values().map(|part| part.into_commit(with_writes));
        Table::commit_all(commits.collect()).await
    }
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Transaction")
    }
}

impl TableState {
    fn into_commit(mut self, with_writes: bool) -> (Table, Commit) {
        let mut commit = Commit {
            searches: self.predicates,
            ..Commit::default()
        };
        for (key, write) in self.writes.into_iter().filter(|_| with_writes) {
            // If the row was also read, that read becomes the write's precondition.
            let only_if = match self.reads.remove(&key) {
                Some(Some(row)) => Precondition::At(row.revision),
                Some(None) => Precondition::Absent,
                None => Precondition::None,
            };
            let end = write.as_ref().map(|write| write.end);
            let value = write.map(|write| write.value);
            commit.writes.push(RowWrite {
                key,
                value,
                only_if,
                end: end.unwrap_or_default(),
            });
        }
        let revision = |row: Option<KvRow>| row.map(|row| row.revision);
        commit.reads = self.reads.into_iter().map(|(key, row)| (key, revision(row))).collect();
        (self.table, commit)
    }
}

impl From<KvRow> for BufferedWrite {
    fn from(row: KvRow) -> Self {
        BufferedWrite {
            end: End::of(&row),
            value: row.value,
        }
    }
}
