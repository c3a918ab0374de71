//! Write intents: how the partitions of a table agree on who gets a unique value. See `write::unique::partitioned`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Constraint, UniqueKeys};
use crate::store::{Blob, Lock};

/// The values to look up, by constraint id.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ValueQuery(pub(crate) Vec<(String, Vec<Blob>)>);

/// A value in a [`ValueQuery`]: the position of its index, and its position there.
pub(crate) type ValuePosition = (usize, usize);

/// Orders competing writers by start time, then partition. Any order would do if all nodes agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct WriterPriority(pub(crate) i64, pub(crate) i32);

/// A partition's response to a [`ValueQuery`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ValueStatus {
    /// These values are taken, and the others are free.
    Taken(Vec<ValuePosition>),
    /// A writer with this priority wants one of the values. `None` is a transaction, which precedes all writers.
    Wanted(Option<WriterPriority>),
}

/// A writer's intent to take unique values.
pub(crate) struct Intent {
    pub(crate) priority: WriterPriority,
    /// Released when the intent ends.
    pub(crate) lock: Arc<Lock>,
}

/// The intents of one constraint. Several writers of a partition can want the same value; its gate serializes them.
#[derive(Default)]
pub(crate) struct Intents(HashMap<Vec<u8>, Vec<Arc<Intent>>>);

impl Intents {
    pub(crate) fn get(&self, value: &[u8]) -> &[Arc<Intent>] {
        self.0.get(value).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn insert(&mut self, value: &[u8], intent: &Arc<Intent>) {
        self.0.entry(value.to_vec()).or_default().push(intent.clone());
    }

    fn remove(&mut self, value: &[u8], intent: &Arc<Intent>) {
        if let Some(intents) = self.0.get_mut(value) {
            intents.retain(|other| !Arc::ptr_eq(other, intent));
            if intents.is_empty() {
                self.0.remove(value);
            }
        }
    }
}

/// An intent and the responses of the other partitions. Dropping it ends the intent. Do not keep it across any other wait.
pub(crate) struct UniquenessClearance {
    pub(crate) intent: Arc<Intent>,
    pub(crate) write_epoch: i64,
    /// The values of each constraint, sorted.
    pub(crate) values: Vec<(Arc<Constraint>, Vec<Bytes>)>,
    /// The values that are taken in other partitions.
    pub(crate) taken: HashSet<ValuePosition>,
}

impl UniquenessClearance {
    pub(crate) fn query(&self) -> ValueQuery {
        let entry = |(constraint, values): &(Arc<Constraint>, Vec<Bytes>)| {
            (constraint.id.clone(), values.iter().cloned().map(Blob).collect())
        };
        ValueQuery(self.values.iter().map(entry).collect())
    }

    /// Whether the intent is still registered for all its values, so that competing writers find it.
    pub(crate) fn is_intent_registered(&self) -> bool {
        let is_own = |intent: &Arc<Intent>| Arc::ptr_eq(intent, &self.intent);
        self.values.iter().all(|(constraint, values)| {
            let intents = &constraint.claims.lock().intents;
            values.iter().all(|value| intents.get(value).iter().any(is_own))
        })
    }

    pub(crate) fn position_of(&self, constraint: &Arc<Constraint>, value: &[u8]) -> Option<ValuePosition> {
        let index = self.values.iter().position(|(own, _)| Arc::ptr_eq(own, constraint))?;
        let found = self.values[index].1.binary_search_by(|own| own[..].cmp(value));
        Some((index, found.ok()?))
    }
}

impl Drop for UniquenessClearance {
    fn drop(&mut self) {
        for (constraint, values) in &self.values {
            let intents = &mut constraint.claims.lock().intents;
            values.iter().for_each(|value| intents.remove(value, &self.intent));
        }
        self.intent.lock.release();
    }
}

impl UniqueKeys {
    /// Whether another partition has reported this value as taken.
    pub(crate) fn is_taken_elsewhere(&self, constraint: &Arc<Constraint>, value: &[u8]) -> bool {
        let is_taken = |clearance: &UniquenessClearance| {
            clearance
                .position_of(constraint, value)
                .is_some_and(|at| clearance.taken.contains(&at))
        };
        self.clearance.as_deref().is_some_and(is_taken)
    }
}
