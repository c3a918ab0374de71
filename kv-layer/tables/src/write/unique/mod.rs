//! Enforces unique constraints, under the table's gate and in memory only.
//!
//! [`build`] activates a constraint, and [`partitioned`] extends it to a table of several partitions.

mod build;
mod partitioned;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use consensus::{Append, AppendError};
use model::unavailable::UNIQUE_INDEX;
use model::{Error, Result};
use storage::record_batch::{BatchError, ProducedBatch, Record};

use crate::store::{Blocked, Constraint, KeyHash, Lock, OnlyIf, UniqueKeys, Violation, Write, key_text};
use crate::table::Table;

/// A row that has a given unique value.
pub(super) struct ValueOwner {
    pub(super) hash: KeyHash,
    pub(crate) offset: i64,
    /// Known only for pending records.
    key: Option<Bytes>,
}

impl Table {
    /// Checks that these rows can be written together. Returns the tombstones that must precede them, for expired rows
    /// that still own one of the values.
    pub(crate) fn check_unique(
        &self,
        unique: &UniqueKeys,
        rows: impl Iterator<Item = (usize, KeyHash)>,
        now_ms: i64,
    ) -> Result<Vec<Write>, Violation> {
        if unique.enforced().next().is_none() {
            return Ok(Vec::new());
        }
        // Only the last record of each key counts.
        let rows: HashMap<_, _> = rows.map(|(row, hash)| (hash, row)).collect();
        let mut in_order: Vec<_> = rows.iter().map(|(hash, row)| (*row, *hash)).collect();
        in_order.sort_unstable();
        let mut expired = BTreeMap::new();
        for (position, constraint) in unique.enforced() {
            let mut wanted = HashSet::new();
            for (row, _) in &in_order {
                for value in unique.rows[*row].get(position).into_iter().flatten() {
                    let violation = || Violation {
                        row: *row,
                        index: constraint.name.clone(),
                    };
                    if !wanted.insert(value) || unique.is_taken_elsewhere(constraint, value) {
                        return Err(violation());
                    }
                    let others = self.value_owners(constraint, value).into_iter();
                    for owner in others.filter(|owner| !rows.contains_key(&owner.hash)) {
                        let deletion = self.tombstone_if_expired(&owner, now_ms).ok_or_else(violation)?;
                        expired.insert(owner.offset, deletion);
                    }
                }
            }
        }
        Ok(expired.into_values().collect())
    }

    /// The lock of a transaction that may take or free one of these values. The caller must hold the gate.
    pub(crate) fn find_value_lock(&self, unique: &UniqueKeys) -> Option<Arc<Lock>> {
        if !self.locks.any_locked() {
            return None;
        }
        unique.enforced().find_map(|(position, constraint)| {
            let mut values = unique.values_at(position);
            values.find_map(|value| self.value_lock(constraint, value))
        })
    }

    /// The rows that currently have a value, including uncommitted ones.
    pub(super) fn value_owners(&self, constraint: &Constraint, value: &[u8]) -> Vec<ValueOwner> {
        let mut owners = Vec::from_iter(constraint.claims.lock().get(value).iter().map(|claim| ValueOwner {
            hash: claim.hash,
            offset: claim.offset,
            key: Some(claim.key.clone()),
        }));
        let entries = self.entries_of(&constraint.kind, value).into_iter();
        owners.extend(entries.map(|(hash, offset)| ValueOwner {
            hash,
            offset,
            key: None,
        }));
        let is_newest = |owner: &ValueOwner| self.newest_record(owner.hash).is_some_and(|(at, _)| at == owner.offset);
        owners.retain(is_newest);
        owners
    }

    /// The tombstone for a row, if it has expired.
    pub(super) fn tombstone_if_expired(&self, owner: &ValueOwner, now_ms: i64) -> Option<Write> {
        let (_, expiry_ms) = self.newest_record(owner.hash)?;
        expiry_ms.filter(|expiry_ms| *expiry_ms <= now_ms)?;
        let key = match &owner.key {
            Some(key) => key.clone(),
            // If the read fails, the row keeps its value for now.
            None => self.stored_row(owner.hash).ok()??.key,
        };
        Some(Write::new(key, None, OnlyIf::Ended(owner.offset)))
    }

    /// Checks a producer's batch against the unique constraints. The caller must hold the gate.
    ///
    /// For a retried batch, returns the original append without a check, because the rows may have changed since.
    pub(crate) fn check_batch_unique(
        &self,
        batch: &ProducedBatch,
        records: Result<&[Record], &BatchError>,
        unique: &UniqueKeys,
        now_ms: i64,
    ) -> Result<Option<Append>, AppendError> {
        if unique.constraints.is_empty() {
            return Ok(None);
        }
        if let Some(duplicate) = self.partition.repeat_of(batch, now_ms)? {
            return Ok(Some(duplicate));
        }
        if let Some(reason) = self.uniques.why_blocked() {
            return Err(AppendError::NotChecked(reason));
        }
        let records = records.map_err(|error| AppendError::Record {
            record: 0,
            reason: error.to_string(),
            rests_on: None,
        })?;
        let refused = |record: usize, reason: String| AppendError::Record {
            record: record as i32,
            reason,
            rests_on: self.uncommitted_end(),
        };
        for (position, record) in records.iter().enumerate() {
            let (Some(key), Some(value)) = (&record.key, &record.value) else {
                continue;
            };
            for constraint in unique.constraints.iter() {
                let checked = constraint.check_value_count(key, value);
                checked.map_err(|error| refused(position, error.to_string()))?;
            }
        }
        if let Some(lock) = self.find_value_lock(unique) {
            return Err(lock.producer_error());
        }
        let hash = |(position, record): (usize, &Record)| Some((position, self.keydir.hash(record.key.as_ref()?)));
        if !self.has_clearance(unique, records.iter().map(|record| record.key.as_ref())) {
            return Err(self.start_lookup(batch, records));
        }
        let expired = self.check_unique(unique, records.iter().enumerate().filter_map(hash), self.now_ms());
        let expired = expired.map_err(|Violation { row, index }| {
            let key = records[row].key.as_deref().unwrap_or_default();
            let reason = format!(
                "row '{}' violates unique index {index} of table {}: another row has the same value",
                key_text(key),
                self.partition.topic
            );
            refused(row, reason)
        })?;

        self.delete_expired(expired).map_err(|blocked| match blocked {
            Blocked::Retry | Blocked::Revalidate | Blocked::InTransaction(_) => AppendError::NotReady,
            Blocked::Lock(lock) => lock.producer_error(),
            Blocked::Failed(error) | Blocked::Conflict(error) => AppendError::NotChecked(error.to_string()),
        })?;
        Ok(None)
    }

    /// Waits for leadership and unique indexes. Rejects rows that violate their schema or have too many values.
    pub(crate) async fn precheck_writes(&self, writes: &[Write]) -> Result<()> {
        self.await_leadership().await?;
        if writes.iter().all(|write| write.value.is_none()) {
            return Ok(());
        }
        self.check_values(writes).await?;
        let constraints = self.uniques.0.load_full();
        for constraint in constraints.iter() {
            self.await_constraint_state(constraint, |state| !state.blocks_writes() || state.is_finished())
                .await?;
            let state = constraint.state.borrow().clone();
            if state.blocks_writes() {
                // Hide the details: a decoding error names another row, and the writer may lack the Read permission.
                let state = match self.layout.by_schema {
                    true => "building; see `weir kv stats`".to_owned(),
                    false => state.to_string(),
                };
                return Err(Error::Unavailable(format!(
                    "{UNIQUE_INDEX}{}: {state}",
                    constraint.name
                )));
            }
            for (key, value) in writes.iter().filter_map(|it| Some((&it.key, it.value.as_ref()?))) {
                constraint.check_value_count(key, value)?;
            }
        }
        Ok(())
    }
}
