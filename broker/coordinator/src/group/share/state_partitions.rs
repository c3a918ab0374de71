//! The partitions for which a group has, or may have, a state in `__share_group_state`.
//!
//! Invariant: a topic is listed before any of its share state is initialized, and until all of it is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::group::topics::TopicPartition;

/// Approximate memory per topic, including its record but excluding its name.
const TOPIC_BYTES: usize = 200;
/// Approximate memory per partition, including its record.
const PARTITION_BYTES: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StatePartitions {
    /// Initialization was requested but is not confirmed.
    pub(crate) initializing: BTreeMap<Uuid, TopicEntry>,
    pub(crate) initialized: BTreeMap<Uuid, TopicEntry>,
    /// Ids and names of the topics whose share state is being deleted.
    pub(crate) deleting: BTreeMap<Uuid, Arc<str>>,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct TopicEntry {
    pub(crate) name: Arc<str>,
    pub(crate) partitions: BTreeSet<i32>,
}

impl StatePartitions {
    pub(super) fn is_initialized(&self, partition: TopicPartition) -> bool {
        contains(&self.initialized, partition)
    }

    pub(super) fn is_initializing(&self, partition: TopicPartition) -> bool {
        contains(&self.initializing, partition)
    }

    /// The topics of all three lists, possibly with duplicates.
    pub(super) fn topics(&self) -> impl Iterator<Item = Uuid> {
        let entry = self.initializing.keys().chain(self.initialized.keys());
        entry.chain(self.deleting.keys()).copied()
    }

    pub(super) fn has_topic(&self, id: Uuid) -> bool {
        self.initializing.contains_key(&id) || self.initialized.contains_key(&id) || self.deleting.contains_key(&id)
    }

    pub(super) fn mark_initializing(&mut self, name: &Arc<str>, (id, index): TopicPartition) {
        if !self.is_initialized((id, index)) {
            add(&mut self.initializing, name, (id, index));
        }
    }

    /// Does nothing if the topic was removed in the meantime.
    pub(super) fn mark_initialized(&mut self, (id, index): TopicPartition) {
        let Some(entry) = self.initializing.get_mut(&id) else {
            return;
        };
        if entry.partitions.remove(&index) {
            add(&mut self.initialized, &entry.name, (id, index));
        }
        if entry.partitions.is_empty() {
            self.initializing.remove(&id);
        }
    }

    pub(super) fn mark_deleting(&mut self, id: Uuid) {
        let (initializing, initialized) = (self.initializing.remove(&id), self.initialized.remove(&id));
        if let Some(entry) = initialized.or(initializing) {
            self.deleting.insert(id, entry.name);
        }
    }

    /// Removes a topic from all lists, after the topic or its share state was deleted.
    pub(super) fn remove_topic(&mut self, id: Uuid) {
        self.initializing.remove(&id);
        self.initialized.remove(&id);
        self.deleting.remove(&id);
    }

    /// Approximate memory usage.
    pub(super) fn memory_bytes(&self) -> usize {
        let entry = self.initializing.values().chain(self.initialized.values());
        let entry = entry.map(|entry| topic_bytes(&entry.name, entry.partitions.len()));
        entry
            .chain(self.deleting.values().map(|name| topic_bytes(name, 0)))
            .sum()
    }
}

/// Approximate memory of a topic entry with this number of partitions.
pub(super) fn topic_bytes(name: &str, partitions: usize) -> usize {
    TOPIC_BYTES + 2 * name.len() + partitions * PARTITION_BYTES
}

fn contains(list: &BTreeMap<Uuid, TopicEntry>, (id, index): TopicPartition) -> bool {
    list.get(&id).is_some_and(|entry| entry.partitions.contains(&index))
}

fn add(list: &mut BTreeMap<Uuid, TopicEntry>, name: &Arc<str>, (id, index): TopicPartition) {
    let entry = list.entry(id).or_insert_with(|| TopicEntry {
        name: Arc::clone(name),
        partitions: BTreeSet::new(),
    });
    entry.partitions.insert(index);
}
