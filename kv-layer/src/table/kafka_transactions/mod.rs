//! Kafka transactions in a table's partition. The table has what `read_committed` shows: all records below the last stable offset that
//! were not aborted.
//!
//! Invariants:
//! - the table's own writes are appended only if no transaction is open and all finished ones are applied. They are therefore validated
//!   against everything before them, and are readable as soon as they are committed;
//! - no Kafka transaction starts while a multi-partition transaction holds locks here, because its rows are still to be appended;
//! - the records from a transaction's first batch to the last marker are not tracked as pending. Until they are applied, readers catch
//!   up with the log and writers wait.

pub(super) mod expired;
mod strict_isolation;

use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};

use consensus::{Append, AppendError};
use model::{Error, Result};
use parking_lot::Mutex;
use storage::log::LogPosition;
use storage::planted::Bug;
use storage::record_batch::{BatchHeader, ProducedBatch};
use tokio::sync::watch;

use super::Table;
use crate::store::Blocked;
use strict_isolation::UnstableKeys;

/// How long a request waits for Kafka transactions to finish. It is shorter than a producer's wait for a lock, so in a
/// deadlock the table's commit fails first.
const TRANSACTION_WAIT_MS: u64 = 3_000;
/// The maximum delay of a new Kafka transaction after the last one, so that waiting writers can proceed.
const WRITER_PRIORITY_MS: u64 = 200;

/// A table's state for Kafka transactions.
#[derive(Default)]
pub(crate) struct KafkaTransactions {
    /// The pending window may lack records below this offset.
    untracked_below: AtomicI64,
    /// Wakes the waiters to recheck their condition.
    changed: watch::Sender<()>,
    /// The number of waiting writers.
    writers: AtomicUsize,
    /// Waiting writers have priority over new transactions until this monotonic time.
    priority_until_ms: AtomicU64,
    unstable: Mutex<UnstableKeys>,
    /// Rows that expire by this time are hidden from readers (see [`expired`]). 0 until a leader has sent a time.
    hidden_until_ms: AtomicI64,
}

impl KafkaTransactions {
    /// Wakes the waiters, because the last stable offset may have moved or time has passed.
    pub(crate) fn wake(&self) {
        if self.changed.receiver_count() > 0 {
            self.changed.send_replace(());
        }
    }
}

/// Counts as a waiting writer until it is dropped.
struct WaitingWriterGuard<'t>(&'t AtomicUsize);

impl Drop for WaitingWriterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Table {
    /// The last stable offset, up to which records are applied.
    pub(crate) fn last_stable_position(&self) -> LogPosition {
        self.reader.watermarks().stable
    }

    /// Whether all records that bypassed the pending window are applied.
    pub(crate) fn has_applied_untracked(&self) -> bool {
        self.applied_offset() >= self.transactions.untracked_below.load(Ordering::Acquire)
    }

    /// Records that the pending window may lack records below `end`. The caller must hold the gate.
    pub(crate) fn set_untracked_below(&self, end: i64) {
        self.transactions.untracked_below.store(end, Ordering::Release);
    }

    /// Appends a batch during a Kafka transaction, bypassing the pending window. The caller must hold the gate.
    pub(crate) fn append_untracked(
        &self,
        append: impl FnOnce() -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        // The batch may be committed before the append returns.
        let before = self.transactions.untracked_below.swap(i64::MAX, Ordering::AcqRel);
        let appended = append();
        self.set_untracked_below(match &appended {
            Ok(Append::Written(written)) => written.end.offset,
            _ => before,
        });
        appended
    }

    /// Appends a transaction marker, or a batch that a cluster link has copied, without validation.
    pub(crate) fn append_marker(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        let _gate = self.gate.lock();
        let appended = self.append_untracked(|| self.partition.append_ungated(batch, None, now_ms))?;
        if !self.reader.is_in_transaction() && self.transactions.writers.load(Ordering::Acquire) > 0 {
            let until_ms = self.node.clock().monotonic_ms() + WRITER_PRIORITY_MS;
            self.transactions.priority_until_ms.store(until_ms, Ordering::Release);
            self.transactions.wake();
        }
        Ok(appended)
    }

    /// Checks whether a transactional batch may be appended now. The caller must hold the gate.
    pub(crate) fn admit_transactional(&self, header: &BatchHeader) -> Result<(), AppendError> {
        if !header.is_of_transaction() {
            return Ok(());
        }
        if self.has_unique_index() {
            let topic = &self.partition.topic;
            return Err(AppendError::Record {
                record: 0,
                reason: format!(
                    "table {topic} has a unique index and rejects transactional records: produce without transactional.id, or drop the index"
                ),
                rests_on: None,
            });
        }
        let is_writers_turn =
            || self.node.clock().monotonic_ms() < self.transactions.priority_until_ms.load(Ordering::Acquire);
        match !self.reader.is_in_transaction() && (self.locks.any_locked() || is_writers_turn()) {
            true => Err(AppendError::Held),
            false => Ok(()),
        }
    }

    /// Blocks table writes until all Kafka transactions are finished and applied. The caller must hold the gate.
    pub(crate) fn check_no_transaction(&self) -> Result<(), Blocked> {
        if Bug::WriteBehindOpenTransaction.is_planted() {
            return Ok(());
        }
        if self.reader.is_in_transaction() {
            return Err(Blocked::InTransaction);
        }
        if !self.has_applied_untracked() {
            return Err(Blocked::Retry);
        }
        self.transactions.priority_until_ms.store(0, Ordering::Release);
        Ok(())
    }

    /// Waits, as a writer, until no Kafka transaction is open.
    pub(crate) async fn await_kafka_transactions(&self) -> Result<()> {
        self.transactions.writers.fetch_add(1, Ordering::AcqRel);
        let _waiting = WaitingWriterGuard(&self.transactions.writers);
        self.wait_until(|| !self.reader.is_in_transaction() || !self.is_ready_leader())
            .await
    }

    async fn wait_until(&self, is_done: impl Fn() -> bool) -> Result<()> {
        let until_ms = self.node.clock().monotonic_ms() + TRANSACTION_WAIT_MS;
        let mut changed = self.transactions.changed.subscribe();
        while !is_done() {
            if !self.serves() {
                return Err(self.out_of_service_error());
            }
            if self.node.clock().monotonic_ms() >= until_ms {
                return Err(Error::Unavailable(format!(
                    "a Kafka transaction is open in {} since offset {}; the request had no effect: retry after it ends",
                    self.partition,
                    self.last_stable_position().offset
                )));
            }
            // Cannot fail: the sender lives as long as the table.
            let _ = changed.changed().await;
        }
        Ok(())
    }
}
