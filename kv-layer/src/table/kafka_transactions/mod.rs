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
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchHeader, ProducedBatch};
use tokio::sync::watch;

use super::Table;
use crate::store::Blocked;
use strict_isolation::Unstable;

/// So long somebody waits for the end of transactions, in milliseconds. That is less than a producer waits for a hold: where a commit
/// and a transaction wait for each other, the commit gives way.
const WAIT_MS: u64 = 3_000;
/// So long at most no transaction begins after the last one has ended, while writers wait for their turn, in milliseconds.
const TURN_MS: u64 = 200;

/// A table's state for Kafka transactions.
#[derive(Default)]
pub(crate) struct KafkaTransactions {
    /// The window lacks records below this offset.
    unwatched_below: AtomicI64,
    /// Tells those who wait to look again.
    changed: watch::Sender<()>,
    /// Writers that wait.
    writers: AtomicUsize,
    /// Until then it is their turn, by the monotonic clock.
    turn_until_ms: AtomicU64,
    unstable: Mutex<Unstable>,
    /// See [`expired`]; 0 until a leader has named a time.
    hidden_until_ms: AtomicI64,
}

impl KafkaTransactions {
    /// The last stable offset may have moved, or time has passed.
    pub(crate) fn wake(&self) {
        if self.changed.receiver_count() > 0 {
            self.changed.send_replace(());
        }
    }
}

/// Counts as a writer that waits, as long as it lives.
struct Waiting<'t>(&'t AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Table {
    /// The end of what the table is made of.
    pub(crate) fn stable(&self) -> LogPosition {
        self.reader.watermarks().stable
    }

    /// Whether the table has all that transactions have kept out of the window.
    pub(crate) fn has_all_unwatched(&self) -> bool {
        self.applied() >= self.transactions.unwatched_below.load(Ordering::Acquire)
    }

    /// The window is not told of what lies below this offset. Only under the gate.
    pub(crate) fn leave_unwatched(&self, end: i64) {
        self.transactions.unwatched_below.store(end, Ordering::Release);
    }

    /// Appends a marker, or a producer's batch in or behind an open transaction. Only under the gate.
    pub(crate) fn append_unwatched(
        &self,
        append: impl FnOnce() -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        // It may be committed before the append is over.
        let before = self.transactions.unwatched_below.swap(i64::MAX, Ordering::AcqRel);
        let appended = append();
        self.leave_unwatched(match &appended {
            Ok(Append::Written(written)) => written.end.offset,
            _ => before,
        });
        appended
    }

    /// Nothing keeps a marker out, or what a link copies.
    pub(crate) fn append_marker(&self, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        let _gate = self.gate.lock();
        let appended = self.append_unwatched(|| self.partition.append_ungated(batch, None, now_ms))?;
        if !self.reader.is_in_transaction() && self.transactions.writers.load(Ordering::Acquire) > 0 {
            let until_ms = self.node.clock().monotonic_ms() + TURN_MS;
            self.transactions.turn_until_ms.store(until_ms, Ordering::Release);
            self.transactions.wake();
        }
        Ok(appended)
    }

    /// Whether records of a transaction may come in now. Only under the gate.
    pub(crate) fn let_transaction_in(&self, header: &BatchHeader) -> Result<(), AppendError> {
        if !header.is_of_transaction() {
            return Ok(());
        }
        if self.has_unique() {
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
            || self.node.clock().monotonic_ms() < self.transactions.turn_until_ms.load(Ordering::Acquire);
        match !self.reader.is_in_transaction() && (self.holds.are_there() || is_writers_turn()) {
            true => Err(AppendError::Held),
            false => Ok(()),
        }
    }

    /// Whether the table's own writes can be checked and appended now. Only under the gate.
    pub(crate) fn check_no_transaction(&self) -> Result<(), Blocked> {
        if is_planted(Bug::WriteBehindOpenTransaction) {
            return Ok(());
        }
        if self.reader.is_in_transaction() {
            return Err(Blocked::InTransaction);
        }
        if !self.has_all_unwatched() {
            return Err(Blocked::Retry);
        }
        self.transactions.turn_until_ms.store(0, Ordering::Release);
        Ok(())
    }

    /// Waits until no transaction is open, for a writer.
    pub(crate) async fn transactions_ended(&self) -> Result<()> {
        self.transactions.writers.fetch_add(1, Ordering::AcqRel);
        let _waiting = Waiting(&self.transactions.writers);
        self.wait_until(|| !self.reader.is_in_transaction() || !self.is_ready_leader())
            .await
    }

    async fn wait_until(&self, is_over: impl Fn() -> bool) -> Result<()> {
        let until_ms = self.node.clock().monotonic_ms() + WAIT_MS;
        let mut changed = self.transactions.changed.subscribe();
        while !is_over() {
            if !self.serves() {
                return Err(self.out_of_service());
            }
            if self.node.clock().monotonic_ms() >= until_ms {
                return Err(Error::Unavailable(format!(
                    "a Kafka transaction is open in {} since offset {}; the request had no effect: retry after it ends",
                    self.partition,
                    self.stable().offset
                )));
            }
            // Its sender lives as long as the table.
            let _ = changed.changed().await;
        }
        Ok(())
    }
}
