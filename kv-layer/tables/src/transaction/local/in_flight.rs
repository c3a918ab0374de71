//! Tracks committed transactions until their rows are durable.
//!
//! Order: a decision is committed before any of its rows is appended, and deleted after all of them are synced. Until that deletion is
//! committed, the cleaner must not touch the partitions from the offset where the rows begin, because recovery looks for them there.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use node::Partition;
use parking_lot::Mutex;
use storage::journal::GroupId;

use super::Failure;
use crate::store::{Lock, OnlyIf, Write};
use crate::table::Table;
use crate::transaction::{Decision, DecisionPart};

/// The maximum number of decisions that are deleted in one batch.
const MAX_DELETES_PER_BATCH: usize = 1_000;

/// Coordinates the multi-partition transactions of a single node.
pub(crate) struct LocalCoordinator {
    /// The decision log, keyed by transaction number.
    pub(super) log: Arc<Table>,
    pub(super) txns: Arc<Mutex<InFlight>>,
}

/// Unfinished transactions by number. Of two that write the same row, the later one has the higher number.
#[derive(Default)]
pub(crate) struct InFlight {
    pub(super) commits: BTreeMap<u64, Vec<InFlightPart>>,
    /// Transactions whose decision is being deleted, each with the log offset at which that is committed.
    deleted: Vec<(i64, Vec<InFlightPart>)>,
    pub(super) last: u64,
    /// Partitions that were reopened while unfinished transactions had rows in them. [`InFlightPart::partition`] still
    /// refers to the closed instance.
    reopened: HashMap<GroupId, Arc<Partition>>,
}

/// The rows of an unfinished transaction in one partition.
pub(super) struct InFlightPart {
    pub(super) id: GroupId,
    /// `None` if the partition has not been found yet, or its topic was deleted.
    pub(crate) partition: Option<Arc<Partition>>,
    pub(crate) from: i64,
    /// An upper bound for the offsets of the rows. `None` until they are written.
    pub(super) end: Option<i64>,
    pub(super) lock: Option<(Arc<Table>, Arc<Lock>)>,
}

impl InFlightPart {
    /// A part whose rows are not known to be written.
    pub(super) fn new_unwritten(part: &DecisionPart, partition: Option<Arc<Partition>>) -> Self {
        InFlightPart {
            id: part.partition,
            partition,
            from: part.from,
            end: None,
            lock: None,
        }
    }

    pub(super) fn unlock(&mut self) {
        if let Some((table, lock)) = self.lock.take() {
            table.release(&lock);
        }
    }

    /// Whether the rows are unwritten and no task is writing them.
    pub(super) fn needs_recovery(&self) -> bool {
        let lock = self.lock.as_ref();
        self.end.is_none() && lock.is_none_or(|(_, lock)| lock.is_stalled())
    }

    fn is_synced(&self) -> bool {
        let partition = self.partition.as_ref();
        self.end
            .is_some_and(|end| partition.is_none_or(|partition| partition.is_synced_to(end)))
    }

    /// Marks the rows as unwritten if the partition failed before they were synced, so that recovery looks for them.
    fn reset_if_lost(&mut self) {
        let partition = self.partition.as_ref();
        if partition.is_some_and(|partition| partition.leader_epoch().is_none()) && !self.is_synced() {
            self.end = None;
        }
    }
}

impl InFlight {
    pub(super) fn add(&mut self, id: u64, parts: Vec<InFlightPart>) {
        for part in &parts {
            if let Some(partition) = &part.partition {
                partition.keep_uncleaned(Some(part.from.min(partition.uncleaned_from())));
            }
        }
        self.last = self.last.max(id);
        self.commits.insert(id, parts);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.commits.is_empty() && self.deleted.is_empty()
    }

    /// Whether a committed transaction still has rows to write to this partition.
    pub(crate) fn has_unwritten_rows(&self, id: GroupId) -> bool {
        let mut parts = self.commits.values().flatten();
        parts.any(|part| part.id == id && part.end.is_none())
    }

    /// The offset from which recovery would search a partition.
    pub(crate) fn recovery_offset(&self, id: GroupId) -> Option<i64> {
        let open = self.commits.values().chain(self.deleted.iter().map(|(_, parts)| parts));
        open.flatten().filter(|part| part.id == id).map(|part| part.from).min()
    }

    /// Stops compaction of a reopened partition at its recovery offset, as in its predecessor.
    pub(crate) fn hold_compaction_after_reopen(&mut self, partition: &Arc<Partition>) {
        if let Some(from) = self.recovery_offset(partition.id) {
            partition.keep_uncleaned(Some(from.min(partition.uncleaned_from())));
            self.reopened.insert(partition.id, partition.clone());
        }
    }

    /// Allows compaction of the ranges that recovery no longer needs.
    fn release_compaction_holds(&mut self, parts: Vec<InFlightPart>) {
        let current = |part: InFlightPart| Some((part.id, self.reopened.get(&part.id).cloned().or(part.partition)?));
        let gone = parts.into_iter().filter_map(current);
        let gone: HashMap<_, _> = gone.collect();
        if gone.is_empty() {
            return;
        }
        let mut first: HashMap<GroupId, i64> = HashMap::new();
        let open = self.commits.values().chain(self.deleted.iter().map(|(_, parts)| parts));
        for part in open.flatten().filter(|part| gone.contains_key(&part.id)) {
            let first = first.entry(part.id).or_insert(part.from);
            *first = part.from.min(*first);
        }
        for (id, partition) in gone {
            partition.keep_uncleaned(first.get(&id).copied());
            if !first.contains_key(&id) {
                self.reopened.remove(&id);
            }
        }
    }

    /// Removes a transaction that did not commit, and releases its locks.
    pub(super) fn abort(&mut self, id: u64) {
        let mut parts = self.commits.remove(&id).unwrap_or_default();
        parts.iter_mut().for_each(InFlightPart::unlock);
        self.release_compaction_holds(parts);
    }
}

impl LocalCoordinator {
    /// Logs a decision, which is the commit point. Returns the transaction's number.
    pub(super) async fn log_decision(
        &self,
        decision: &Decision,
        tables: &[Arc<Table>],
        lock: &Arc<Lock>,
    ) -> Result<u64, Failure> {
        let parts = decision.parts.iter().zip(tables).map(|(part, table)| InFlightPart {
            lock: Some((table.clone(), lock.clone())),
            ..InFlightPart::new_unwritten(part, Some(table.partition.clone()))
        });
        let id = {
            let mut open = self.txns.lock();
            // The partition may have been reopened, as after a move, with a new table that lacks the locks. A table
            // that opens after this point sees the unwritten rows.
            if let Some(table) = tables.iter().find(|table| !table.serves()) {
                return Err(Failure::Aborted(table.out_of_service_error()));
            }
            let id = open.last + 1;
            open.add(id, parts.collect());
            id
        };
        let write = Write::new(decision_key(id), Some(decision.encode()), OnlyIf::Always);
        let decided = self
            .log
            .decide(write)
            .await
            .map_err(|error| match self.is_available() {
                true => {
                    // The decision was not appended.
                    self.txns.lock().abort(id);
                    Failure::Aborted(error)
                }
                false => Failure::Unfinished(error),
            })?;
        self.log.settled(decided).await.map_err(Failure::Unfinished)?;
        Ok(id)
    }

    /// Records that a transaction's rows are in this table below `end`, and unlocks them.
    pub(super) fn mark_written(&self, id: u64, table: &Arc<Table>, end: i64) {
        let mut open = self.txns.lock();
        let parts = open.commits.get_mut(&id).into_iter().flatten();
        for part in parts.filter(|part| part.id == table.partition.id) {
            part.end = Some(end);
            part.unlock();
        }
    }

    /// Whether the decision log is in service.
    pub(crate) fn is_available(&self) -> bool {
        self.log.serves()
    }

    /// Deletes decisions whose rows are synced. To be called about once a second.
    pub(crate) fn delete_synced_decisions(&self) {
        let mut open = self.txns.lock();
        let committed = self.log.reader.high_watermark().offset;
        let gone = open.deleted.extract_if(.., |(end, _)| *end <= committed);
        let gone = gone.flat_map(|(_, parts)| parts).collect();
        open.release_compaction_holds(gone);

        open.commits
            .values_mut()
            .flatten()
            .for_each(InFlightPart::reset_if_lost);
        let done = open
            .commits
            .iter()
            .filter(|(_, parts)| parts.iter().all(InFlightPart::is_synced));
        let done: Vec<_> = done.map(|(id, _)| *id).collect();
        let delete = |id: &u64| Write::new(decision_key(*id), None, OnlyIf::Always);
        for done in done.chunks(MAX_DELETES_PER_BATCH) {
            // The next sweep retries.
            if !self.log.try_submit(done.iter().map(delete).collect()) {
                return;
            }
            let end = self.log.reader.end_offset();
            for id in done {
                let parts = open.commits.remove(id).unwrap_or_default();
                open.deleted.push((end, parts));
            }
        }
    }
}

/// The key of a decision.
pub(super) fn decision_key(id: u64) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}
