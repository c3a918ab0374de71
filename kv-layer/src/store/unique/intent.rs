//! Write intents: how the partitions of a table agree on who gets a unique value. See `write::unique::partitioned`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Constraint, UniqueKeys};
use crate::store::{Blob, Lock};

/// The values to look up, by index name.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ValueQuery(pub(crate) Vec<(String, Vec<Blob>)>);

/// A value in a [`ValueQuery`]: the position of its index, and its position there.
pub(crate) type ValuePosition = (usize, usize);

/// Orders competing writers by start time, then partition. Any order would do if all nodes agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Priority(pub(crate) i64, pub(crate) i32);

/// A partition's response to a [`ValueQuery`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ValueStatus {
    /// Rows have these, and the others are free.
    Taken(Vec<ValuePosition>),
    /// A writer wants one, or a transaction, which has no rank and comes before all.
    Wanted(Option<Priority>),
}

/// That a writer wants values.
pub(crate) struct Intent {
    pub(crate) rank: Priority,
    /// Over when he does not any more.
    pub(crate) hold: Arc<Lock>,
}

/// The intents by one rule. Several writers of a partition can want the same: its gate decides among them.
#[derive(Default)]
pub(crate) struct Intents(HashMap<Vec<u8>, Vec<Arc<Intent>>>);

impl Intents {
    pub(crate) fn of(&self, value: &[u8]) -> &[Arc<Intent>] {
        self.0.get(value).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn enter(&mut self, value: &[u8], intent: &Arc<Intent>) {
        self.0.entry(value.to_vec()).or_default().push(intent.clone());
    }

    fn leave(&mut self, value: &[u8], intent: &Arc<Intent>) {
        if let Some(intents) = self.0.get_mut(value) {
            intents.retain(|other| !Arc::ptr_eq(other, intent));
            if intents.is_empty() {
                self.0.remove(value);
            }
        }
    }
}

/// An intent and the responses of the other partitions. Dropping it ends the intent. Do not keep it across any other wait.
pub(crate) struct Clearance {
    pub(crate) intent: Arc<Intent>,
    pub(crate) write_epoch: i64,
    /// The values of each rule, in their order.
    pub(crate) values: Vec<(Arc<Constraint>, Vec<Bytes>)>,
    /// Those that rows of other partitions have.
    pub(crate) taken: HashSet<ValuePosition>,
}

impl Clearance {
    pub(crate) fn sought(&self) -> ValueQuery {
        let of_rule = |(rule, values): &(Arc<Constraint>, Vec<Bytes>)| {
            (rule.name.to_string(), values.iter().cloned().map(Blob).collect())
        };
        ValueQuery(self.values.iter().map(of_rule).collect())
    }

    pub(crate) fn place_of(&self, rule: &Arc<Constraint>, value: &[u8]) -> Option<ValuePosition> {
        let place = self.values.iter().position(|(own, _)| Arc::ptr_eq(own, rule))?;
        let found = self.values[place].1.binary_search_by(|own| own[..].cmp(value));
        Some((place, found.ok()?))
    }
}

impl Drop for Clearance {
    fn drop(&mut self) {
        for (rule, values) in &self.values {
            let intents = &mut rule.claims.lock().intents;
            values.iter().for_each(|value| intents.leave(value, &self.intent));
        }
        self.intent.hold.is_over();
    }
}

impl UniqueKeys {
    /// Whether another partition has said that one of its rows has a value.
    pub(crate) fn is_taken_elsewhere(&self, rule: &Arc<Constraint>, value: &[u8]) -> bool {
        let is_taken = |cleared: &Clearance| {
            cleared
                .place_of(rule, value)
                .is_some_and(|at| cleared.taken.contains(&at))
        };
        self.cleared.as_deref().is_some_and(is_taken)
    }
}
