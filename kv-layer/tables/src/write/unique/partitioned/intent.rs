//! A writer registers an intent for unique values in its own partition, then checks them with all others.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{Error, Result};
use storage::journal::GroupId;

use crate::store::{
    Blocked, Constraint, Intent, Lock, UniqueKeys, UniquenessClearance, ValuePosition, ValueQuery, ValueStatus, Write,
    WriterPriority,
};
use crate::table::Table;

/// Why a check of the other partitions ended early.
enum SiblingQueryError {
    BackOff,
    Failed(Error),
}

impl Table {
    /// Checks the new unique values of these writes with the other partitions, if necessary.
    pub(crate) async fn get_clearance(&self, writes: &[Write]) -> Result<Option<Arc<UniquenessClearance>>> {
        match self.is_partitioned() && self.has_unique_index() {
            // Boxed, to keep the futures of ordinary writes small.
            true => Box::pin(self.request_clearance(writes)).await,
            false => Ok(None),
        }
    }

    /// Whether the other partitions have checked all values that are new to these rows. The caller must hold the gate.
    pub(crate) fn has_clearance<'k>(&self, unique: &UniqueKeys, keys: impl Iterator<Item = Option<&'k Bytes>>) -> bool {
        if !self.is_partitioned() {
            return true;
        }
        let clearance = unique
            .clearance
            .as_ref()
            .filter(|it| it.write_epoch == self.write_epoch());
        debug_assert!(
            clearance.is_none_or(|it| it.is_intent_registered()),
            "a writer relies on other partitions without an intent for its unique values"
        );
        let was_checked = |constraint: &Arc<Constraint>, value: &[u8]| {
            clearance.is_some_and(|it| it.position_of(constraint, value).is_some())
        };
        let mut has_clearance = true;
        self.for_each_value(unique, keys, |index, key, value| {
            let constraint = &unique.constraints[index];
            has_clearance &= was_checked(constraint, value) || self.has_value(constraint, key, value);
        });
        has_clearance
    }

    async fn request_clearance(&self, writes: &[Write]) -> Result<Option<Arc<UniquenessClearance>>> {
        let priority = WriterPriority(self.node.clock().wall_ms(), self.partition.id.partition);
        let unique = self.uniques.extract_unique_keys(Write::values(writes));
        loop {
            let mut clearance = match self.register_intent(&unique, writes, priority) {
                Ok(Some(clearance)) => clearance,
                Ok(None) => return Ok(None),
                Err(blocked) => {
                    self.await_retry(blocked).await?;
                    continue;
                }
            };
            let query = clearance.query();
            if let Some(taken) = self.query_siblings(&query, Some(priority)).await? {
                clearance.taken = taken;
                return Ok(Some(Arc::new(clearance)));
            }
            // Withdraw the intent while waiting for the competing writers.
            drop(clearance);
            self.query_siblings(&query, None).await?;
        }
    }

    /// Registers the intent. `None` if the rows have no new values.
    fn register_intent(
        &self,
        unique: &UniqueKeys,
        writes: &[Write],
        priority: WriterPriority,
    ) -> Result<Option<UniquenessClearance>, Blocked> {
        let _gate = self.gate.lock();
        self.check_leader_ready()?;
        let unique = self.uniques.refresh_unique_keys(unique, Write::values(writes));
        let mut new = vec![BTreeSet::new(); unique.constraints.len()];
        let keys = writes.iter().map(|write| Some(&write.key));
        self.for_each_value(&unique, keys, |index, key, value| {
            if !self.has_value(&unique.constraints[index], key, value) {
                new[index].insert(Bytes::copy_from_slice(value));
            }
        });
        let new = unique
            .constraints
            .iter()
            .cloned()
            .zip(new)
            .filter(|(_, new)| !new.is_empty());
        let values: Vec<_> = new.map(|(constraint, new)| (constraint, Vec::from_iter(new))).collect();
        if values.is_empty() {
            return Ok(None);
        }
        for (constraint, values) in &values {
            if let Some(lock) = values.iter().find_map(|value| self.value_lock(constraint, value)) {
                return Err(Blocked::Lock(lock));
            }
        }
        let lock = Lock::new();
        let intent = Arc::new(Intent { priority, lock });
        for (constraint, values) in &values {
            let intents = &mut constraint.claims.lock().intents;
            values.iter().for_each(|value| intents.insert(value, &intent));
        }
        Ok(Some(UniquenessClearance {
            intent,
            write_epoch: self.write_epoch(),
            values,
            taken: HashSet::new(),
        }))
    }

    /// Visits each enforced value, with the position of its constraint and the key of its row.
    fn for_each_value<'k>(
        &self,
        unique: &UniqueKeys,
        keys: impl Iterator<Item = Option<&'k Bytes>>,
        mut visit: impl FnMut(usize, &[u8], &[u8]),
    ) {
        for (row, key) in unique.rows.iter().zip(keys) {
            let Some(key) = key else { continue };
            for (index, values) in row.iter().enumerate() {
                if unique.constraints[index].is_enforced() {
                    values.iter().for_each(|value| visit(index, key, value));
                }
            }
        }
    }

    /// Whether the row's newest version has this value. The caller must hold the gate.
    fn has_value(&self, constraint: &Constraint, key: &[u8], value: &[u8]) -> bool {
        let hash = self.keydir.hash(key);
        self.value_owners(constraint, value)
            .iter()
            .any(|holder| holder.hash == hash)
    }

    /// Returns the values that are taken in other partitions, or `None` if this writer must back off. Without a
    /// priority it waits for all competitors.
    pub(super) async fn query_siblings(
        &self,
        query: &ValueQuery,
        priority: Option<WriterPriority>,
    ) -> Result<Option<HashSet<ValuePosition>>> {
        let others = self.partition_ids().filter(|id| *id != self.partition.id);
        let lookups = others.map(|id| async move {
            let taken = self.query_sibling(id, query, priority).await;
            taken
                .map_err(SiblingQueryError::Failed)?
                .ok_or(SiblingQueryError::BackOff)
        });
        match try_join_all(lookups).await {
            Ok(taken) => Ok(Some(taken.into_iter().flatten().collect())),
            Err(SiblingQueryError::BackOff) => Ok(None),
            Err(SiblingQueryError::Failed(error)) => Err(error),
        }
    }

    async fn query_sibling(
        &self,
        id: GroupId,
        query: &ValueQuery,
        priority: Option<WriterPriority>,
    ) -> Result<Option<Vec<ValuePosition>>> {
        if let Some(participant) = &self.participant {
            return participant.cluster()?.query_unique_values(id, query, priority).await;
        }
        let table = self.sibling(id).await?;
        table.await_indexes(query).await;
        loop {
            match table.lookup_values(query).await? {
                (ValueStatus::Taken(taken), _) => return Ok(Some(taken)),
                (ValueStatus::Wanted(by), _) if by < priority => return Ok(None),
                (ValueStatus::Wanted(_), lock) => lock.expect("a wanted value has a lock").wait().await?,
            }
        }
    }
}
