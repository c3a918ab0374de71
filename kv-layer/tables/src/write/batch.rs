//! Builds one batch under the table's gate: writes are validated in order, in memory only, and the accepted ones are appended.

use std::sync::Arc;

use bytes::Bytes;
use consensus::{Append, AppendError, BatchEnd};
use model::{Error, Result};
use parking_lot::Mutex;
use storage::compression::Codec;
use storage::log::{Appended, LogError};
use storage::planted::Bug;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::precondition::no_op_outcome;
use crate::store::view_is_read_only;
use crate::store::{
    Blocked, Decided, KeyHash, Outcome, PendingRecord, QueuedWrites, ReadSet, ReplacedEntry, UniqueKeys, Violation,
    Write, WriteId,
};
use crate::table::{NO_EPOCH, Table};

impl QueuedWrites {
    pub(super) fn new(table: &Table, writes: Vec<Write>, read_set: Option<ReadSet>) -> Self {
        QueuedWrites {
            unique: table.uniques.extract_unique_keys(Write::values(&writes)),
            writes,
            ids: read_set.as_ref().map(|set| set.ids.clone()).unwrap_or_default(),
            read_set,
            result: Mutex::new(None),
        }
    }
}

/// The batch that is being built.
struct OpenBatch<'t> {
    table: &'t Table,
    /// The offset of the first record.
    base: i64,
    now_ms: i64,
    batch: BatchBuilder,
    /// The pending records that this batch has replaced, for a rollback.
    replaced: Vec<ReplacedEntry>,
    /// The writes that have an idempotency id, with their offsets.
    idempotent: Vec<(WriteId, Write, i64)>,
}

impl OpenBatch<'_> {
    /// Adds a write, and returns its offset.
    fn push(&mut self, hash: KeyHash, write: &Write, write_id: Option<&WriteId>) -> i64 {
        debug_assert!(
            self.table.locks.find_lock(std::iter::once(hash)).is_none(),
            "a write would change a row that a transaction has locked"
        );
        debug_assert!(
            write_id.is_none_or(|id| !self.table.is_in_ledger(id, &write.key)),
            "a second attempt of a write would be appended"
        );
        let offset = self.base + self.batch.len() as i64;
        self.idempotent
            .extend(write_id.map(|write_id| (*write_id, write.clone(), offset)));
        write.add_to(&mut self.batch, self.now_ms, write_id, None);
        let pending = PendingRecord {
            offset,
            key: write.key.clone(),
            value: write.value.clone(),
            expiry_ms: write.ends_ms,
        };
        self.replaced.push(self.table.pending.lock().insert(hash, pending));
        offset
    }

    /// Adds the tombstones that must precede another write.
    fn push_all(&mut self, rows: &[Write]) {
        for row in rows {
            self.push(self.table.keydir.hash(&row.key), row, None);
        }
    }

    /// Whether this batch may contain another attempt of these writes, which the ledger does not have yet.
    fn has_same_write_id(&self, queued: &QueuedWrites) -> bool {
        let is_in_batch = |first: &WriteId| self.idempotent.iter().any(|(write_id, ..)| write_id.has_same_id(first));
        queued.ids.first().is_some_and(is_in_batch)
    }
}

impl Table {
    /// Validates the writes in order, and appends the accepted ones. The caller must hold the gate.
    pub(super) fn validate_and_append(&self, queued: &[Arc<QueuedWrites>]) {
        let prepared = self.check_leader_ready().and_then(|epoch| {
            if queued.iter().any(|queued| !queued.writes.is_empty()) {
                self.skip_reused_offsets(epoch)
                    .map_err(|error| self.to_blocked(error))?;
            }
            Ok(epoch)
        });
        let epoch = match prepared {
            Ok(epoch) if self.backlog_bytes_if_over_limit().is_none() => epoch,
            taken => {
                let blocked = taken.err().unwrap_or(Blocked::Retry);
                queued.iter().for_each(|queued| queued.set_result(Err(blocked.clone())));
                return;
            }
        };
        let space = self.check_disk_space();
        // Read the time once, so that no row expires between the validation and the append of atomic writes.
        let now_ms = self.now_ms();
        let mut open = OpenBatch {
            table: self,
            base: self.reader.end_offset(),
            now_ms: self.node.clock().wall_ms(),
            batch: BatchBuilder::new(Codec::None),
            replaced: Vec::new(),
            idempotent: Vec::new(),
        };
        let mut outcomes = Vec::with_capacity(queued.len());
        for queued in queued {
            let unique = self
                .uniques
                .refresh_unique_keys(&queued.unique, Write::values(&queued.writes));
            match self.check_admission(queued, &unique, &space, now_ms) {
                Ok(()) if open.has_same_write_id(queued) => queued.set_result(Err(Blocked::Revalidate)),
                Ok(()) => outcomes.push((queued, Ok(self.add_writes(queued, &unique, now_ms, &mut open)))),
                Err(changed @ Blocked::Conflict(_)) => outcomes.push((queued, Err(changed))),
                Err(blocked) => queued.set_result(Err(blocked)),
            }
        }
        let (base, batch, replaced, id) = (open.base, open.batch, open.replaced, open.idempotent);
        let is_appended = !batch.is_empty();
        let appended = self.append_batch(&batch, base, epoch);
        if appended.is_err() {
            self.roll_back_pending(replaced, base);
        }
        for (id, write, offset) in id.iter().filter(|_| appended.is_ok()) {
            self.record_write_id(id, &write.key, write.value.as_deref(), *offset);
        }
        for (queued, outcomes) in outcomes {
            let decided = |outcome| Decided {
                depends_on: match appended {
                    Ok(end) if matches!(outcome, Outcome::Written(_)) || !Bug::RefusalAnsweredEarly.is_planted() => end,
                    _ => None,
                },
                outcome,
                is_appended,
                write_epoch: epoch.map_or(NO_EPOCH, i64::from),
            };
            queued.set_result(match &appended {
                Ok(_) => outcomes.map(|outcomes| outcomes.into_iter().map(decided).collect()),
                // Rejections fail too, because they may depend on records that were not written.
                Err(blocked) => Err(blocked.clone()),
            });
        }
    }

    /// Fails if the writes must wait or cannot be admitted.
    fn check_admission(
        &self,
        queued: &QueuedWrites,
        unique: &UniqueKeys,
        space: &Result<()>,
        now_ms: i64,
    ) -> Result<(), Blocked> {
        self.check_writable(&queued.writes)?;
        self.check_write_ids(&queued.ids, &queued.writes)?;
        let waits = self.waits_for_kafka_transactions(queued, now_ms);
        self.check_not_held(queued.keys().filter(|_| waits))?;
        // A re-elected leader must verify its unique indexes before it relies on them.
        let writes_rows = || queued.writes.iter().any(|write| write.value.is_some());
        if self.partition.may_be_replicated() && writes_rows() && self.uniques.why_blocked().is_some() {
            return Err(Blocked::Retry);
        }
        self.check_unlocked(queued.keys(), unique)?;
        if !self.has_clearance(unique, queued.writes.iter().map(|write| Some(&write.key))) {
            return Err(Blocked::Revalidate);
        }
        // Deletions may use the reserved disk space.
        if let Err(full) = space
            && writes_rows()
        {
            return Err(Blocked::Failed(full.clone()));
        }
        self.check_memory_for_inserts(&queued.writes)?;
        match &queued.read_set {
            Some(read_set) => self.check_phantoms(&read_set.searches, waits),
            None => Ok(()),
        }
    }

    /// Blocks while a transaction has locked one of these rows or unique values.
    pub(crate) fn check_unlocked<'k>(
        &self,
        keys: impl Iterator<Item = &'k Bytes>,
        unique: &UniqueKeys,
    ) -> Result<(), Blocked> {
        let lock = self.find_row_lock(keys).or_else(|| self.find_value_lock(unique));
        lock.map_or(Ok(()), |lock| Err(Blocked::Lock(lock)))
    }

    /// Rejects writes to a view, or to a topic that a cluster link mirrors.
    pub(crate) fn check_writable(&self, writes: &[Write]) -> Result<(), Blocked> {
        match writes {
            [] => Ok(()),
            _ if self.is_view => Err(Blocked::Failed(Error::invalid(view_is_read_only(
                &self.partition.topic,
            )))),
            _ => self
                .partition
                .check_not_linked()
                .map_err(|linked| self.to_blocked(linked)),
        }
    }

    /// Whether a request waits for the rows of open Kafka transactions. One that only reads is ordered before them instead, unless
    /// isolation is strict or it has to delete an expired row.
    fn waits_for_kafka_transactions(&self, queued: &QueuedWrites, now_ms: i64) -> bool {
        !queued.writes.is_empty()
            || !self.transactions.has_any()
            || self.partition.settings().is_strict
            || !self.expiry_tombstones(queued.observed_keys(), now_ms).is_empty()
    }

    /// Adds the writes that pass validation to the batch, and returns all outcomes.
    fn add_writes(
        &self,
        queued: &QueuedWrites,
        unique: &UniqueKeys,
        now_ms: i64,
        open: &mut OpenBatch<'_>,
    ) -> Vec<Outcome> {
        open.push_all(&self.expiry_tombstones(queued.observed_keys(), now_ms));
        let mut decided = Vec::new();
        if let Some(ReadSet { reads, .. }) = &queued.read_set {
            if let Some(refused) = self.check_preconditions(reads, &queued.writes, now_ms) {
                return refused;
            }
            decided.resize(reads.len(), Outcome::Unneeded);
            let rows = queued.writes.iter().map(|write| self.keydir.hash(&write.key));
            match self.check_unique(unique, rows.enumerate(), now_ms) {
                Ok(expired) => open.push_all(&expired),
                Err(violation) => return violation.into_outcomes(reads.len(), queued.writes.len()),
            }
        }
        for (row, write) in queued.writes.iter().enumerate() {
            let hash = self.keydir.hash(&write.key);
            let newest = self.newest_visible_offset(hash, write.only_if, now_ms);
            if let Some(outcome) = no_op_outcome(write.only_if, newest, write.value.is_none()) {
                decided.push(outcome);
                continue;
            }
            let claimed = match queued.read_set {
                Some(_) => Ok(Vec::new()),
                None => self.check_unique(unique, std::iter::once((row, hash)), now_ms),
            };
            decided.push(match claimed {
                Ok(expired) => {
                    open.push_all(&expired);
                    let offset = open.push(hash, write, queued.ids.get(row));
                    self.uniques.claim_row_values(unique, row, hash, &write.key, offset);
                    Outcome::Written(offset)
                }
                Err(Violation { index, .. }) => Outcome::Taken(index),
            });
        }
        decided
    }

    /// Appends the batch. Returns the end of the uncommitted records, if any.
    fn append_batch(&self, batch: &BatchBuilder, base: i64, epoch: Option<i32>) -> Result<Option<BatchEnd>, Blocked> {
        if batch.is_empty() {
            return Ok(self.uncommitted_end());
        }
        let bytes = batch
            .try_build()
            .map_err(|error| Blocked::Failed(Error::invalid(error.to_string())))?;
        let header = BatchHeader::parse(&bytes).expect("the builder builds whole batches");
        let batch = ProducedBatch::new(header, bytes);
        let appended = self.node.append_past_gate(&self.partition, &batch, epoch);
        if let Ok(Append::Written(written)) = &appended {
            self.assert_appended_at(written, base);
            self.append_cache.push(*written, batch.bytes);
        }
        let appended = appended.map(|append| Some(append.end()));
        appended.map_err(|error| self.to_blocked(error))
    }

    /// Asserts that a batch has the offsets that its pending records were given.
    pub(super) fn assert_appended_at(&self, written: &Appended, base: i64) {
        assert_eq!(
            written.start.offset, base,
            "wrong pending offsets in {}",
            self.partition
        );
    }

    /// Removes the pending records and claims of a batch that was not appended at `base`.
    pub(super) fn roll_back_pending(&self, replaced: Vec<ReplacedEntry>, base: i64) {
        let mut pending = self.pending.lock();
        replaced.into_iter().rev().for_each(|before| pending.roll_back(before));
        self.uniques.roll_back(base);
    }

    pub(crate) fn check_disk_space(&self) -> Result<()> {
        let room = self.node.check_room(&self.partition);
        room.map_err(|full| Error::Full(full.to_string()))
    }

    pub(super) fn to_blocked(&self, error: AppendError) -> Blocked {
        match error {
            AppendError::Backlog { .. } | AppendError::NotReady | AppendError::Held => Blocked::Retry,
            AppendError::Log(error @ LogError::Full { .. }) => Blocked::Failed(Error::Full(error.to_string())),
            linked @ AppendError::Linked(_) => Blocked::Failed(Error::invalid(linked.to_string())),
            AppendError::Full(reason) => Blocked::Failed(Error::Full(reason)),
            AppendError::NotLeader if self.is_replicated() => Blocked::Failed(self.not_leader()),
            AppendError::NotLeader | AppendError::Replica(_) => Blocked::Failed(self.out_of_service_error()),
            error => Blocked::Failed(Error::Unavailable(error.to_string())),
        }
    }
}
