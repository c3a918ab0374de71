//! Tells another partition whether rows or writers here have the values that it wants.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use consensus::BatchEnd;
use model::Result;
use model::unavailable::BEING_BUILT;

use crate::store::{Blocked, Constraint, Intent, KeyHash, Lock, UniqueState, ValuePosition, ValueQuery, ValueStatus};
use crate::table::Table;

/// The result of a lookup under the gate.
enum LookupResult {
    /// The taken values, with the leader epoch and log end at the time of the lookup.
    Taken(Vec<ValuePosition>, i64, BatchEnd),
    Wanted(Arc<Intent>),
}

impl Table {
    /// Returns which of these values are taken. If a writer wants one, also returns the lock to wait for.
    pub(crate) async fn lookup_values(&self, query: &ValueQuery) -> Result<(ValueStatus, Option<Arc<Lock>>)> {
        let (taken, write_epoch, end) = loop {
            match self.try_lookup(query) {
                Ok(LookupResult::Taken(taken, write_epoch, end)) => break (taken, write_epoch, end),
                Ok(LookupResult::Wanted(intent)) => {
                    return Ok((ValueStatus::Wanted(Some(intent.priority)), Some(intent.lock.clone())));
                }
                Err(Blocked::Lock(lock)) => return Ok((ValueStatus::Wanted(None), Some(lock))),
                Err(blocked) => self
                    .await_retry(blocked)
                    .await
                    .map_err(|error| self.lookup_error(&error))?,
            }
        };
        let lost = |_| self.lookup_error(&self.out_of_service_error());
        if self.reader.high_watermark().offset < end.offset {
            self.await_commit(end).await.map_err(lost)?;
        }
        self.await_sync(end.offset).await.map_err(lost)?;
        self.confirm_leadership(write_epoch).await.map_err(lost)?;
        Ok((ValueStatus::Taken(taken), None))
    }

    /// Waits until the indexes of this query are ready or have failed.
    pub(crate) async fn await_indexes(&self, query: &ValueQuery) {
        for (name, _) in &query.0 {
            if let Some(constraint) = self.constraint(name) {
                // The lookup that follows reports a lost leadership.
                _ = self.await_constraint_state(&constraint, UniqueState::is_finished).await;
            }
        }
    }

    /// Builds a new index in the other local partitions too, because checked writes to this one wait for them.
    pub(crate) async fn build_index_in_siblings(&self, constraint: &Constraint) {
        for table in self.opened_siblings() {
            // Each partition reports its own failure.
            _ = table.build_index(&constraint.kind).await;
        }
    }

    fn try_lookup(&self, query: &ValueQuery) -> Result<LookupResult, Blocked> {
        let _gate = self.gate.lock();
        self.check_leader_ready()?;
        let constraints = self.constraints_of(query)?;
        if let Some(intent) = self.first_intent(&constraints, query)? {
            return Ok(LookupResult::Wanted(intent));
        }
        let taken = self.taken_values(&constraints, query, &HashSet::new())?;
        Ok(LookupResult::Taken(taken, self.write_epoch(), self.partition.end()))
    }

    /// The constraints that the query names, if all are enforced here. The caller must hold the gate.
    pub(crate) fn constraints_of(&self, query: &ValueQuery) -> Result<Vec<Arc<Constraint>>, Blocked> {
        if !self.serves() || !self.is_open() {
            return Err(Blocked::Failed(
                self.retriable_error(format!("{} is temporarily unavailable", self.partition)),
            ));
        }
        let constraint = |(name, _): &(String, _)| {
            let constraint = self.constraint(name).filter(|constraint| constraint.is_enforced());
            constraint.ok_or_else(|| self.index_building_error(name))
        };
        let constraints = query.0.iter().map(constraint).collect::<Result<_, _>>()?;
        // No Kafka transaction is open while a constraint is enforced.
        self.check_not_held([]).map(|()| constraints)
    }

    /// The earliest intent for any of the values, or a transaction's lock on one. The caller must hold the gate.
    pub(crate) fn first_intent(
        &self,
        constraints: &[Arc<Constraint>],
        query: &ValueQuery,
    ) -> Result<Option<Arc<Intent>>, Blocked> {
        let mut first = None;
        for (constraint, (_, values)) in constraints.iter().zip(&query.0) {
            for value in values {
                if let Some(lock) = self.value_lock(constraint, value) {
                    return Err(Blocked::Lock(lock));
                }
                let claims = constraint.claims.lock();
                let intents = first.iter().chain(claims.intents.get(value));
                first = intents.min_by_key(|intent: &&Arc<Intent>| intent.priority).cloned();
            }
        }
        Ok(first)
    }

    /// The lock of a transaction that may take this value anywhere, or free it here. The caller must hold the gate.
    pub(in crate::write::unique) fn value_lock(&self, constraint: &Constraint, value: &[u8]) -> Option<Arc<Lock>> {
        let locked = constraint.claims.lock().lock_of(value).cloned();
        locked.or_else(|| {
            let owners = self.locks.any_locked().then(|| self.value_owners(constraint, value))?;
            owners
                .iter()
                .find_map(|it| self.locks.find_lock(std::iter::once(it.hash)))
        })
    }

    /// The values that are taken, ignoring `overwritten` rows. Deletes expired owners. The caller must hold the gate.
    pub(crate) fn taken_values(
        &self,
        constraints: &[Arc<Constraint>],
        query: &ValueQuery,
        overwritten: &HashSet<KeyHash>,
    ) -> Result<Vec<ValuePosition>, Blocked> {
        let (mut taken, mut expired, now_ms) = (Vec::new(), BTreeMap::new(), self.now_ms());
        for (index, (constraint, (_, values))) in constraints.iter().zip(&query.0).enumerate() {
            for (position, value) in values.iter().enumerate() {
                let owners = self.value_owners(constraint, value);
                for owner in owners.iter().filter(|owner| !overwritten.contains(&owner.hash)) {
                    match self.tombstone_if_expired(owner, now_ms) {
                        Some(deletion) => _ = expired.insert(owner.offset, deletion),
                        None => taken.push((index, position)),
                    }
                }
            }
        }

        self.delete_expired(expired.into_values().collect())?;

        Ok(taken)
    }

    pub(crate) fn constraint(&self, id: &str) -> Option<Arc<Constraint>> {
        self.uniques
            .0
            .load()
            .iter()
            .find(|constraint| constraint.id == id)
            .cloned()
    }

    pub(crate) fn index_building_error(&self, name: &str) -> Blocked {
        let reason = format!("unique index {name} of {}{BEING_BUILT}: retry shortly", self.partition);
        Blocked::Failed(self.retriable_error(reason))
    }

    fn lookup_error(&self, why: &model::Error) -> model::Error {
        self.retriable_error(format!(
            "nothing was written, because {} cannot check unique values: {why}",
            self.partition
        ))
    }
}
