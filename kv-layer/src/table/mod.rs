//! One table: the latest record of each key in one partition, kept in step with its log.
//!
//! Invariants:
//! - the log is the only truth: all here is made of it, and made anew at each start;
//! - the keydir has committed records only. What is appended and not there yet stands in the window;
//! - a read sees every record that was committed before it began, as far as no Kafka transaction is open before it.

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
mod scan;
mod schema;
mod siblings;
mod skipped;
mod ttl;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use model::{Error, Result};
use node::{Errand, Node, Partition};
use parking_lot::Mutex;
use storage::log::LogReader;

use crate::planted::PlantedBug;
use crate::store::{
    AppendCache, CacheOwner, Constraints, Expiries, Keydir, Layout, Ledgers, Memory, PendingRecords, Reservation,
    RowLocks, SegmentFiles, ValueCheck, WriteQueue,
};
use apply::Cleaned;
use key_lists::KeyLists;
use siblings::Siblings;
use skipped::SkipLog;

pub(crate) use cluster::{ActiveTxn, Catalog, Cluster, DECISIONS, know_committed, leader_of, not_running};
pub use cluster::{Network, RpcError};
pub(crate) use handle::{Opening, TableHandle, explained, when_open};
pub use index::key_order::Walk;
pub use index::lookup::Search;
pub(crate) use index::text::{IS_THERE, TextMatches};
pub(crate) use index::{Indexes, catch_all_range, value_range};
pub(crate) use kafka_transactions::KafkaTransactions;
pub(crate) use kafka_transactions::expired::MAX_CLOCK_SKEW_MS;
pub(crate) use leadership::NO_EPOCH;
pub(crate) use leadership::removed;
pub(crate) use multi_get::PinnedRow;
pub(crate) use participant::{Participant, PreparedPart, Term, TxnId};
pub(crate) use point_in_time::{HistoryCache, TableAsOf};
pub use scan::Scan;
pub(crate) use siblings::WaitingBatch;

/// Beyond so many bytes in the window writers wait, and producers are told to try again.
const MAX_WINDOW_BYTES: usize = 64 << 20;

/// A table.
pub struct Table {
    pub(crate) node: Arc<Node>,
    pub(crate) partition: Arc<Partition>,
    pub(crate) reader: Arc<LogReader>,
    pub(crate) keydir: Keydir,
    pub(crate) files: SegmentFiles,
    pub(crate) indexes: Indexes,
    pub(crate) ends: Expiries,
    pub(crate) uniques: Constraints,
    pub(crate) siblings: OnceLock<Siblings>,
    pub(crate) pending: Mutex<PendingRecords>,
    pub(crate) holds: RowLocks,
    pub(crate) ledgers: Ledgers,
    pub(crate) transactions: KafkaTransactions,
    /// In a cluster.
    pub(crate) participant: Option<Arc<Participant>>,
    /// From the check of a write until it is appended: nothing comes between.
    pub(crate) gate: Mutex<()>,
    pub(crate) queue: WriteQueue,
    /// All below is in the keydir. Moves at the ends of batches, under `applying`.
    pub(crate) applied: AtomicI64,
    pub(crate) applying: Mutex<()>,
    /// Batches that are at hand when they are committed.
    pub(crate) own: AppendCache,
    /// Identifies its decompressed batches in the node's cache.
    pub(crate) cache_owner: CacheOwner,
    pub(crate) past: HistoryCache,
    /// What the next start does not have to read.
    pub(crate) lists: Mutex<KeyLists>,
    /// Segments that the cleaner has put in the place of others, and the keydir does not know yet.
    pub(crate) cleaned: Mutex<VecDeque<Cleaned>>,
    /// The window knows every record from here on.
    pub(crate) watched_from: AtomicI64,
    /// Whoever writes from here on is checked before: his records are rows, or deletions.
    pub(crate) checked_from: AtomicI64,
    /// The epoch that the window is of, where other nodes may lead.
    pub(crate) write_epoch: AtomicI64,
    /// The partition is out of service.
    pub(crate) has_failed: AtomicBool,
    /// Somebody has written unchecked in this life.
    pub(crate) lets_all_in: AtomicBool,
    /// It has been made of the log; until then only who makes it applies.
    pub(crate) is_made: AtomicBool,
    /// Who writes and will apply once that is committed.
    pub(crate) writers: AtomicUsize,
    /// Applies what nobody waits for.
    pub(crate) catch_up: Arc<Errand>,
    pub(crate) max_decompressed: usize,
    pub(crate) layout: Layout,
    /// Only [`Table::append_to_view`] writes to it.
    pub(crate) is_view: bool,
    pub(crate) skip_log: Mutex<SkipLog>,
    pub(crate) value_check: Arc<OnceLock<Arc<dyn ValueCheck>>>,
    pub(crate) memory: Reservation,
    pub(crate) is_open: AtomicBool,
    /// It is not the partition's table any more.
    pub(crate) is_retired: AtomicBool,
}

impl Table {
    /// Whether the partition still serves: one that is out of service is opened anew, and gets a new table.
    pub fn serves(&self) -> bool {
        let is_in_service = match self.has_company() {
            true => !self.has_failed.load(Ordering::Acquire),
            false => self.partition.leader_epoch().is_some(),
        };
        !self.is_retired() && is_in_service
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// The partition has no table any more, or another one: nothing is written through this one from now on.
    pub(crate) fn retire(&self) {
        let _nobody_writes = self.gate.lock();
        self.is_retired.store(true, Ordering::Release);
        self.transactions.wake();
        if let Some(participant) = &self.participant {
            participant.end_term();
        }
    }

    /// Whether it takes writes, and can be read: no rows of a decided commit are missing.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// From now on.
    pub(crate) fn open_up(&self) {
        self.is_open.store(true, Ordering::Release);
    }

    /// The partition.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// The time by which rows end.
    pub(crate) fn now_ms(&self) -> i64 {
        self.ends.now_ms(&**self.node.clock())
    }

    /// Whether a row with this end is none any more.
    pub(crate) fn has_ended(&self, ends_ms: Option<i64>) -> bool {
        ends_ms.is_some_and(|ends_ms| self.hidden_until_ms().is_some_and(|until_ms| ends_ms <= until_ms))
    }

    /// Whether a row is gone when its time has come. Among several replicas it is when the leader has deleted it.
    pub(crate) fn ends_by_clock(&self) -> bool {
        !self.has_company() || PlantedBug::EndedByOwnClock.is_planted()
    }

    /// The window is told of all from this offset on. What lies below is about to be in the table, unless a transaction is open.
    pub(crate) fn watch_from(&self, end: i64) {
        let mut from = end;
        if self.reader.is_in_transaction() {
            self.leave_unwatched(end);
            from = end.min(self.stable().offset);
        }
        self.watched_from.store(from, Ordering::Release);
    }

    /// Whether the window has all that is appended and not in the table, but for what [Kafka's transactions](kafka_transactions) keep out.
    pub(crate) fn knows_pending(&self) -> bool {
        self.applied() >= self.watched_from.load(Ordering::Acquire) && self.is_ready_leader()
    }

    /// Whether the record at this offset, which has a value, is a row. If not, its key has none.
    pub(crate) fn is_row(&self, offset: i64, key: &[u8], value: &[u8]) -> bool {
        let is_checked =
            offset >= self.checked_from.load(Ordering::Acquire) && !self.lets_all_in.load(Ordering::Acquire);
        is_checked && self.is_ready_leader() || self.layout.is_row(self.partition.id.partition, key, value)
    }

    /// Whether it has been made of the log.
    pub(crate) fn is_made(&self) -> bool {
        self.is_made.load(Ordering::Acquire)
    }

    /// Counts the memory that it takes now.
    pub(crate) fn count_memory(&self) {
        let (unique, cached) = self.index_sizes();
        self.memory
            .set(self.keydir.size() + self.ledgers.size() + self.ends.size() + unique);
        self.memory.set_cached(cached + self.indexes.texts.size());
    }

    /// Where that is counted.
    pub(crate) fn memory(&self) -> &Memory {
        self.memory.of()
    }

    /// Counts it, and refuses more where all tables take too much.
    pub(crate) fn check_memory(&self) -> Result<()> {
        self.count_memory();
        self.memory.of().check()
    }

    /// Why none of these rows may come in: the memory is full, and the key of one is new.
    pub(crate) fn refuse_new<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> Option<Error> {
        if !self.memory.of().is_full() {
            return None;
        }
        let has_new = keys.into_iter().any(|key| self.is_new_key(key));
        has_new.then(|| self.memory.of().refusal())
    }

    /// Like [`Table::refuse_new`] for a producer's batch, which can have so many new keys that the table could not be loaded again.
    pub(crate) fn refuse_batch<'k>(&self, keys: impl Iterator<Item = &'k Bytes> + Clone) -> Option<Error> {
        let pending = self.pending.lock().keys();
        let fits = |new: usize| new == 0 || self.memory.of().has_room(Keydir::size_of(pending + new));
        match fits(keys.clone().count()) || fits(keys.clone().filter(|key| self.is_new_key(key)).count()) {
            true => self.refuse_new(keys),
            false => Some(self.memory.of().refusal()),
        }
    }

    fn is_new_key(&self, key: &Bytes) -> bool {
        let hash = self.keydir.hash(key);
        match self.pending.lock().newest(hash) {
            Some(pending) => pending.value.is_none(),
            None => self.keydir.find(hash).is_none(),
        }
    }

    /// All below is in the keydir.
    pub(crate) fn applied(&self) -> i64 {
        self.applied.load(Ordering::Acquire)
    }

    pub(crate) fn is_crowded(&self) -> Option<usize> {
        let bytes = self.pending.lock().bytes();
        (bytes > MAX_WINDOW_BYTES).then_some(bytes)
    }

    pub(crate) fn out_of_service(&self) -> Error {
        let reason = self.partition.out_of_service();
        let reason = reason.unwrap_or_else(|| "this node is not its leader".to_owned());
        Error::Unavailable(format!("{}: {reason}", self.partition))
    }

    pub(crate) fn was_committed(&self) {
        self.transactions.wake();
        if self.writers.load(Ordering::Acquire) == 0 {
            self.catch_up.ask();
        }
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.memory().batches().remove(self.cache_owner, 0..i64::MAX);
    }
}

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Table({})", self.partition)
    }
}

impl Table {
    /// Whether there is a unique index.
    pub(crate) fn has_unique(&self) -> bool {
        !self.uniques.0.load().is_empty()
    }
}
