//! Kafka transactions in a table's partition.
//!
//! A key's row is its last committed record that is either not transactional or has a commit marker. The table therefore reads past the
//! last stable offset, and defers the records of open transactions until their markers ([`markers`]). Once no transaction is open, it
//! equals what compaction keeps and what `read_committed` shows.
//!
//! Invariants:
//! - a key's row only moves to higher offsets: a commit does not replace a later record;
//! - a transaction holds its keys from their append until their rows are in the keydir. The table's own writes wait for held keys
//!   ([`locks`]), so they are never validated against a row that a marker can still change;
//! - a record below the applied offset can still become a row, but none below [`Table::decided_offset`].

pub(super) mod expired;
mod locks;
mod markers;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use consensus::{Append, AppendError};
use parking_lot::Mutex;
use storage::log::LogPosition;
use storage::record_batch::{ProducedBatch, Record};
use tokio::sync::watch;

use super::Table;
use crate::store::{KeyHash, OpenTransactions, TransactionRecords};

/// A table's state for Kafka transactions. It is derived from the log, so it survives restarts and failovers.
#[derive(Default)]
pub(crate) struct KafkaTransactions {
    open: Mutex<OpenTransactions>,
    /// Lets tables without transactions skip the mutex. Changes under it.
    has_any: AtomicBool,
    /// The pending window and `open` may lack records below this offset.
    untracked_below: AtomicI64,
    /// Wakes the waiters to recheck their condition.
    changed: watch::Sender<()>,
    /// Rows that expire by this time are hidden from readers (see [`expired`]). 0 until a leader has sent a time.
    hidden_until_ms: AtomicI64,
}

impl KafkaTransactions {
    /// Wakes the waiters, because a marker may have been committed or time has passed.
    pub(crate) fn wake(&self) {
        if self.changed.receiver_count() > 0 {
            self.changed.send_replace(());
        }
    }

    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// Whether a transaction holds this key.
    pub(crate) fn holds(&self, key: KeyHash) -> bool {
        self.read(|open| open.holders(key).next().is_some())
    }

    /// Inspects the open transactions. Returns the default if there are none.
    pub(crate) fn read<T: Default>(&self, read: impl FnOnce(&OpenTransactions) -> T) -> T {
        match self.has_any() {
            true => read(&self.open.lock()),
            false => T::default(),
        }
    }

    /// Removes something from the open transactions, if there are any.
    pub(crate) fn release(&self, release: impl FnOnce(&mut OpenTransactions)) {
        if self.has_any() {
            self.update(release);
        }
    }

    fn update(&self, update: impl FnOnce(&mut OpenTransactions)) {
        let mut open = self.open.lock();
        update(&mut open);
        self.has_any.store(!open.is_empty(), Ordering::Release);
    }
}

impl Table {
    /// The last stable offset, which limits the readers that follow the log in order.
    pub(crate) fn last_stable_position(&self) -> LogPosition {
        self.reader.watermarks().stable
    }

    /// No record below this offset can become a row anymore.
    pub(crate) fn decided_offset(&self) -> i64 {
        self.deferred_range().start
    }

    /// From the first record that waits for its marker to the applied offset. Empty if no transaction is open.
    pub(crate) fn deferred_range(&self) -> Range<i64> {
        let applied = self.applied_offset();
        let first = self.transactions.read(OpenTransactions::first_deferred);
        first.map_or(applied, |first| first.min(applied))..applied
    }

    /// Whether all records that bypassed the pending window are applied.
    pub(crate) fn has_applied_untracked(&self) -> bool {
        self.applied_offset() >= self.transactions.untracked_below.load(Ordering::Acquire)
    }

    /// Records that the pending window may lack records below `end`. The caller must hold the gate.
    pub(crate) fn set_untracked_below(&self, end: i64) {
        self.transactions.untracked_below.store(end, Ordering::Release);
    }

    /// Appends a batch whose keys are unknown, bypassing the pending window. The caller must hold the gate.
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

    /// Appends a transactional batch, and holds its keys. The caller must hold the gate, so the marker cannot precede that.
    pub(crate) fn append_transactional(
        &self,
        batch: &ProducedBatch,
        records: &[Record],
        append: impl FnOnce() -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        let appended = append()?;
        if let Append::Written(written) = &appended {
            let offsets = written.start.offset..written.end.offset;
            let keys = records.iter().zip(offsets.clone());
            let keys = keys.filter_map(|(record, offset)| Some((self.keydir.hash(record.key.as_ref()?), offset)));
            let records = TransactionRecords {
                producer_id: batch.header.producer_id,
                keys: keys.collect(),
                offsets,
            };
            self.transactions.update(|open| open.add_appended(records));
        }
        Ok(appended)
    }
}
