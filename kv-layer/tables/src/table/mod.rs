//! One table: the latest record of each key in one partition, kept in step with its log.
//!
//! Invariants:
//! - the log is the source of truth: all state here is derived from it, and rebuilt at each start;
//! - the keydir has only committed records. Records that are appended but not yet applied are in the pending window;
//! - a read sees every record that was committed before it began, except those of open or aborted Kafka transactions.

mod apply;
mod cluster;
mod commit_wait;
mod handle;
mod index;
mod kafka_transactions;
mod key_lists;
mod leadership;
mod locks;
mod multi_get;
mod page_cache;
mod participant;
mod point_in_time;
mod read;
mod save_schedule;
mod scan;
mod schema;
mod siblings;
mod skipped;
mod ttl;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use model::columns::Columns;
use model::{Error, Result};
use node::{BackgroundTask, Node, Partition};
use parking_lot::Mutex;
use storage::log::LogReader;

use crate::store::{
    AppendCache, CacheOwner, Constraints, Expiries, Keydir, Layout, Ledgers, Memory, OpenTransactions, PendingRecords,
    Reservation, RowLocks, SegmentFiles, ValueCheck, WriteQueue, columns_of,
};
use apply::SegmentSwap;
use key_lists::KeyLists;
use siblings::Siblings;
use skipped::SkipLog;

pub(crate) use cluster::{
    ActiveTxn, Catalog, Cluster, DECISION_LOG_PARTITION, await_metadata, leader_of, not_running_error,
};
pub use cluster::{Network, RpcError};
pub(crate) use handle::{OpeningTable, TableHandle, await_open, load_error};
pub use index::key_order::Walk;
pub use index::lookup::Search;
pub(crate) use index::text::{TEXT_ENABLED, TextMatches};
pub(crate) use index::{Indexes, catch_all_range, value_range};
pub(crate) use kafka_transactions::KafkaTransactions;
pub(crate) use kafka_transactions::expired::MAX_CLOCK_SKEW_MS;
pub(crate) use leadership::NO_EPOCH;
pub use leadership::TOO_FEW_REPLICAS;
pub(crate) use leadership::replica_removed_error;
pub(crate) use multi_get::PinnedRow;
pub(crate) use page_cache::ReadBudget;
pub(crate) use participant::{Participant, PreparedPart, Term, TxnId};
pub(crate) use point_in_time::{HistoryCache, TableAsOf};
pub use scan::Scan;
pub(crate) use siblings::BatchAwaitingClearance;

/// If the pending records exceed this size, writers wait and producers get a retriable error.
const MAX_PENDING_BYTES: usize = 64 << 20;

/// The table of one partition.
pub struct Table {
    pub(crate) node: Arc<Node>,
    pub(crate) partition: Arc<Partition>,
    pub(crate) reader: Arc<LogReader>,
    pub(crate) keydir: Keydir,
    pub(crate) files: SegmentFiles,
    pub(crate) indexes: Indexes,
    pub(crate) expiries: Expiries,
    pub(crate) uniques: Constraints,
    pub(crate) siblings: OnceLock<Siblings>,
    pub(crate) pending: Mutex<PendingRecords>,
    pub(crate) locks: RowLocks,
    pub(crate) ledgers: Ledgers,
    pub(crate) transactions: KafkaTransactions,
    /// Set only in a cluster.
    pub(crate) participant: Option<Arc<Participant>>,
    /// Held from a write's validation until its append, so that no other write intervenes.
    pub(crate) gate: Mutex<()>,
    pub(crate) queue: WriteQueue,
    /// All records below this offset are in the keydir, or deferred until their markers. Advances by whole batches, under `applying`.
    pub(crate) applied: AtomicI64,
    pub(crate) applying: Mutex<()>,
    pub(crate) append_cache: AppendCache,
    /// Identifies this table's decompressed batches in the node's cache.
    pub(crate) cache_owner: CacheOwner,
    pub(crate) history: HistoryCache,
    pub(crate) key_lists: Mutex<KeyLists>,
    pub(crate) save_schedule: Mutex<save_schedule::SaveSchedule>,
    /// Compacted segments whose record positions the keydir does not have yet.
    pub(crate) cleaned: Mutex<VecDeque<SegmentSwap>>,
    /// The pending window tracks every record from this offset on.
    pub(crate) tracked_from: AtomicI64,
    /// Records from this offset on were validated before their append, so they are rows or tombstones.
    pub(crate) checked_from: AtomicI64,
    /// The leader epoch for which the pending window is valid, in a replicated partition.
    pub(crate) write_epoch: AtomicI64,
    /// The end of the log when the declared columns last changed, or -1.
    pub(crate) retyped_at: AtomicI64,
    /// The partition is out of service.
    pub(crate) has_failed: AtomicBool,
    /// Unvalidated records were appended since the table was opened.
    pub(crate) has_unchecked: AtomicBool,
    /// Until this is set, only the loading thread applies records.
    pub(crate) is_loaded: AtomicBool,
    /// The number of writers that wait for a commit and will then apply it.
    pub(crate) writers: AtomicUsize,
    /// The background task that applies records for which no writer waits.
    pub(crate) catch_up: Arc<BackgroundTask>,
    pub(crate) max_decompressed: usize,
    pub(crate) layout: Layout,
    /// Whether the table is a materialized view, to which only [`Table::append_to_view`] writes.
    pub(crate) is_view: bool,
    pub(crate) skip_log: Mutex<SkipLog>,
    pub(crate) value_check: Arc<OnceLock<Arc<dyn ValueCheck>>>,
    pub(crate) memory: Reservation,
    pub(crate) is_open: AtomicBool,
    /// The table was closed or replaced.
    pub(crate) is_retired: AtomicBool,
}

impl Table {
    /// Whether the table is still in service. A failed partition is reopened with a new table.
    pub fn serves(&self) -> bool {
        let is_in_service = match self.is_replicated() {
            true => !self.has_failed.load(Ordering::Acquire),
            false => self.partition.leader_epoch().is_some(),
        };
        !self.is_retired() && is_in_service
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// Rejects all further writes, because the table is closed or replaced.
    pub(crate) fn retire(&self) {
        let _gate = self.gate.lock();
        self.is_retired.store(true, Ordering::Release);
        self.uniques.wake_waiters();
        self.transactions.wake();
        if let Some(participant) = &self.participant {
            participant.end_term();
        }
    }

    /// Whether reads and writes are allowed: no rows of a committed transaction are missing.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    pub(crate) fn set_open(&self) {
        self.is_open.store(true, Ordering::Release);
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub(crate) fn declared_columns(&self) -> Option<Arc<Columns>> {
        columns_of(&self.node.image(), &self.partition.topic)
    }

    /// The declared columns, or else the registry's.
    pub(crate) fn columns(&self) -> Option<Arc<Columns>> {
        self.declared_columns().or_else(|| self.schema_codec()?.columns())
    }

    /// Whether the registry may have other types than [`Table::columns`] returns.
    pub(crate) fn has_outdated_columns(&self) -> bool {
        self.schema_codec().is_some_and(|it| it.is_outdated()) && self.declared_columns().is_none()
    }

    /// The current time for expiry.
    pub(crate) fn now_ms(&self) -> i64 {
        self.expiries.now_ms(&**self.node.clock())
    }

    /// Whether a row with this expiry time is hidden from readers.
    pub(crate) fn is_expired(&self, expiry_ms: Option<i64>) -> bool {
        expiry_ms.is_some_and(|expiry_ms| self.expiry_cutoff_ms().is_some_and(|until_ms| expiry_ms <= until_ms))
    }

    /// Whether rows expire by the local clock. A replicated row expires only when the leader deletes it.
    pub(crate) fn expires_by_clock(&self) -> bool {
        !self.is_replicated()
    }

    /// Tracks pending records from `end` on. Earlier ones will be applied soon.
    pub(crate) fn track_pending_from(&self, end: i64) {
        self.tracked_from.store(end, Ordering::Release);
    }

    /// Whether the pending window has all unapplied records, except those of [Kafka transactions](kafka_transactions).
    pub(crate) fn tracks_all_pending(&self) -> bool {
        self.applied_offset() >= self.tracked_from.load(Ordering::Acquire) && self.is_ready_leader()
    }

    /// Whether this record is a valid row. If not, its key has no row.
    pub(crate) fn is_valid_row(&self, offset: i64, key: &[u8], value: &[u8]) -> bool {
        let is_checked =
            offset >= self.checked_from.load(Ordering::Acquire) && !self.has_unchecked.load(Ordering::Acquire);
        is_checked && self.is_ready_leader() && !crate::store::is_view_state_key(key)
            || self.layout.is_valid_row(self.partition.id.partition, key, value)
    }

    pub(crate) fn has_unique_index(&self) -> bool {
        !self.uniques.0.load().is_empty()
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// Updates the table's reservation in the memory budget.
    pub(crate) fn update_memory_reservation(&self) {
        let (unique, cached) = self.index_sizes();
        let held = Keydir::memory_for_keys(self.transactions.read(OpenTransactions::key_count));
        self.memory
            .set_unevictable_bytes(self.keydir.size() + held + self.ledgers.size() + self.expiries.size() + unique);
        self.memory.set_cached_bytes(cached + self.indexes.texts.size());
    }

    /// The memory budget of all tables.
    pub(crate) fn memory(&self) -> &Arc<Memory> {
        self.memory.budget()
    }

    /// Updates the reservation, and fails if the budget is exceeded.
    pub(crate) fn check_memory(&self) -> Result<()> {
        self.update_memory_reservation();
        self.memory.budget().check_limit()
    }

    /// Returns an error if memory is full and one of these keys is new.
    pub(crate) fn reject_new_keys_if_full<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> Option<Error> {
        if !self.memory.budget().is_full() {
            return None;
        }
        let has_new = keys.into_iter().any(|key| self.is_new_key(key));
        has_new.then(|| self.memory.budget().full_error())
    }

    /// Like [`Table::reject_new_keys_if_full`] for a producer's batch, which can have so many new keys that the table could not
    /// be loaded again.
    pub(crate) fn reject_batch_if_full<'k>(&self, keys: impl Iterator<Item = &'k Bytes> + Clone) -> Option<Error> {
        let pending = self.pending.lock().key_count();
        let fits = |new: usize| new == 0 || self.memory.budget().has_room(Keydir::memory_for_keys(pending + new));
        match fits(keys.clone().count()) || fits(keys.clone().filter(|key| self.is_new_key(key)).count()) {
            true => self.reject_new_keys_if_full(keys),
            false => Some(self.memory.budget().full_error()),
        }
    }

    fn is_new_key(&self, key: &Bytes) -> bool {
        let hash = self.keydir.hash(key);
        match self.pending.lock().newest(hash) {
            Some(pending) => pending.value.is_none(),
            None => self.keydir.find(hash).is_none(),
        }
    }

    /// The offset below which all records are applied. See also [`Table::decided_offset`].
    pub(crate) fn applied_offset(&self) -> i64 {
        self.applied.load(Ordering::Acquire)
    }

    pub(crate) fn backlog_bytes_if_over_limit(&self) -> Option<usize> {
        let bytes = self.pending.lock().bytes();
        (bytes > MAX_PENDING_BYTES).then_some(bytes)
    }

    pub(crate) fn out_of_service_error(&self) -> Error {
        let reason = self.partition.out_of_service();
        let reason = reason.unwrap_or_else(|| "this node is not its leader".to_owned());
        Error::Unavailable(format!("{}: {reason}", self.partition))
    }

    pub(crate) fn on_commit(&self) {
        self.transactions.wake();
        if self.writers.load(Ordering::Acquire) == 0 {
            self.catch_up.schedule();
        }
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.memory().batch_cache().remove(self.cache_owner, 0..i64::MAX);
    }
}

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Table({})", self.partition)
    }
}
