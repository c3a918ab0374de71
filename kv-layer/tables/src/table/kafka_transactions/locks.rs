//! Who waits for the keys that a Kafka transaction holds: table writes always, readers and producers with `kv.isolation=strict`.
//!
//! Invariant of strict isolation: a read waits until the records of its key that were committed at its start are decided. A client that
//! has seen a transaction's row in one partition therefore sees its rows in all others.

use bytes::Bytes;
use consensus::AppendError;
use model::{Error, Result};
use storage::planted::Bug;
use storage::record_batch::BatchHeader;

use super::KafkaTransactions;
use crate::store::{Blocked, KeyHash};
use crate::table::Table;

/// How long a request waits for Kafka transactions to finish. It is shorter than a producer's wait for a lock, so in a
/// deadlock the table's commit fails first.
const TRANSACTION_WAIT_MS: u64 = 3_000;

/// Counts as a write that waits for a key, until it is dropped.
struct WaitingWrite<'t>(&'t KafkaTransactions, KeyHash);

impl Drop for WaitingWrite<'_> {
    fn drop(&mut self) {
        self.0.update(|open| open.remove_waiter(self.1));
    }
}

impl Table {
    /// Blocks while a Kafka transaction holds one of these keys. The caller must hold the gate.
    pub(crate) fn check_not_held<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> Result<(), Blocked> {
        if !self.has_applied_untracked() {
            return Err(Blocked::Retry);
        }
        if !self.transactions.has_any() || Bug::WriteBehindOpenTransaction.is_planted() {
            return Ok(());
        }
        let mut hashes = keys.into_iter().map(|key| self.keydir.hash(key));
        let held = hashes.find(|hash| self.transactions.holds(*hash));
        held.map_or(Ok(()), |hash| Err(Blocked::InTransaction(hash)))
    }

    /// Waits, as a writer, until no Kafka transaction holds this key. Meanwhile no further one can take it once it is free.
    pub(crate) async fn await_key_released(&self, key: KeyHash) -> Result<()> {
        self.transactions.update(|open| open.add_waiter(key));
        let _waiting = WaitingWrite(&self.transactions, key);
        self.wait_until(|| !self.transactions.holds(key) || !self.is_ready_leader())
            .await
    }

    /// Waits until no Kafka transaction is open.
    pub(crate) async fn await_kafka_transactions(&self) -> Result<()> {
        self.wait_until(|| !self.reader.is_in_transaction() || !self.is_ready_leader())
            .await
    }

    /// Waits until the transactions that began below this offset have ended.
    pub(crate) async fn await_stable(&self, end: i64) -> Result<()> {
        self.wait_until(|| self.last_stable_position().offset >= end).await
    }

    /// Whether isolation is strict and a transaction is open.
    pub(crate) fn has_strict_locks(&self) -> bool {
        self.reader.has_unstable() && self.partition.settings().is_strict
    }

    /// Waits until the currently committed records of a key are decided.
    pub(crate) async fn await_decided(&self, key: &[u8]) -> Result<()> {
        let (hash, end) = (self.keydir.hash(key), self.reader.committed());
        self.wait_until(|| !self.is_held_below(hash, end)).await
    }

    /// Whether a strict read of this key has to wait.
    pub(crate) fn is_undecided(&self, key: &[u8]) -> bool {
        let end = self.reader.committed();
        self.apply_to(end).is_err() || self.is_held_below(self.keydir.hash(key), end)
    }

    /// Whether an undecided record below `end` has this key.
    pub(crate) fn is_held_below(&self, key: KeyHash, end: i64) -> bool {
        self.transactions
            .read(|open| open.holders(key).any(|(_, offset)| offset < end))
    }

    /// Checks whether a producer's batch with these keys may be appended now. The caller must hold the gate.
    pub(crate) fn admit_keys(
        &self,
        header: &BatchHeader,
        keys: impl Iterator<Item = KeyHash>,
    ) -> Result<(), AppendError> {
        let is_transactional = header.is_of_transaction();
        if is_transactional && self.has_unique_index() {
            let topic = &self.partition.topic;
            return Err(AppendError::Record {
                record: 0,
                reason: format!(
                    "table {topic} has a unique index and rejects transactional records: produce without transactional.id, or drop the index"
                ),
                rests_on: None,
            });
        }
        let is_strict = self.reader.is_in_transaction() && self.partition.settings().is_strict;
        if is_strict && !(self.is_loaded() && self.tracks_all_pending() && self.has_applied_untracked()) {
            // The held keys are not known yet.
            self.catch_up.schedule();
            return Err(AppendError::Held);
        }
        if !is_strict && !is_transactional {
            return Ok(());
        }
        // For each contended key: whether a table write waits for it, and its holders.
        let contended: Vec<(bool, Vec<(i64, i64)>)> = self.transactions.read(|open| {
            let keys = keys.map(|key| (key, is_transactional && open.is_awaited(key)));
            let keys = keys.filter(|(key, is_awaited)| *is_awaited || is_strict && open.holders(*key).next().is_some());
            keys.map(|(key, is_awaited)| (is_awaited, open.holders(key).collect()))
                .collect()
        });
        if contended.is_empty() {
            return Ok(());
        }
        let must_wait = self.partition.with_producers(|producers| {
            contended.iter().any(|(is_awaited, holders)| {
                // For producers, a transaction ends as soon as its marker is appended.
                let is_open =
                    |(id, offset): &&(i64, i64)| producers.open_since(*id).is_some_and(|first| first <= *offset);
                let open = || holders.iter().filter(is_open);
                *is_awaited && open().next().is_none() || is_strict && open().any(|(id, _)| *id != header.producer_id)
            })
        });
        match must_wait {
            Some(true) => Err(AppendError::Held),
            _ => Ok(()),
        }
    }

    /// Applies the committed records until a condition holds.
    async fn wait_until(&self, is_done: impl Fn() -> bool) -> Result<()> {
        let until_ms = self.node.clock().monotonic_ms() + TRANSACTION_WAIT_MS;
        let mut changed = self.transactions.changed.subscribe();
        loop {
            self.apply_committed()?;
            if is_done() {
                return Ok(());
            }
            if !self.serves() {
                return Err(self.out_of_service_error());
            }
            if self.node.clock().monotonic_ms() >= until_ms {
                return Err(Error::Unavailable(format!(
                    "a Kafka transaction is open in {} since offset {} and holds rows that the request needs; the request had no \
                     effect: retry after the transaction ends",
                    self.partition,
                    self.last_stable_position().offset
                )));
            }
            // Cannot fail: the sender lives as long as the table.
            let _ = changed.changed().await;
        }
    }
}
